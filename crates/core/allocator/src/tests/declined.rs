//! Tests of the offer order after a decline: a framework that declined an agent is tried last for it.

use super::*;
use crate::RecentDecline;

fn declined(framework: &str, role: &str, resources: &str) -> RecentDecline {
    RecentDecline {
        framework: FrameworkId::new(framework).unwrap(),
        role: role.to_owned(),
        resources: text(resources),
        may_be_offered_again: true,
    }
}

/// One agent of 4 cpus for `f1`, whose share is zero, and `f2`, which holds something.
fn contended() -> ClusterView {
    let mut used = agent("used", "cpus:4");
    used.available = Resources::empty();
    let mut rich = framework("f2", &["b"]);
    rich.roles[0].charge(&text("cpus:2"));
    view(
        vec![agent("s1", "cpus:4"), used],
        vec![framework("f1", &["a"]), rich],
    )
}

#[test]
fn others_are_offered_first_whatever_their_share() {
    let mut view = contended();
    assert_eq!(lines(&run(&view)), ["f1 a s1 cpus:4"]);
    view.agents[0].declined = vec![declined("f1", "a", "cpus:4")];
    assert_eq!(lines(&run(&view)), ["f2 b s1 cpus:4"]);
}

#[test]
fn declined_resources_that_no_other_takes_are_offered_again_but_not_too_early() {
    let mut view = contended();
    view.frameworks[1].active = false;
    view.agents[0].declined = vec![declined("f1", "a", "cpus:4")];
    assert_eq!(lines(&run(&view)), ["f1 a s1 cpus:4"]);
    view.agents[0].declined[0].may_be_offered_again = false;
    assert_eq!(run(&view), []);
}

#[test]
fn an_offer_larger_than_the_declined_one_does_not_count_as_declined() {
    let mut view = contended();
    view.agents[0].declined = vec![declined("f1", "a", "cpus:3")];
    assert_eq!(lines(&run(&view)), ["f1 a s1 cpus:4"]);
}

#[test]
fn the_framework_that_declined_earliest_is_offered_first() {
    let mut view = contended();
    view.agents[0].declined = vec![
        declined("f2", "b", "cpus:4"),
        declined("f1", "a", "cpus:4"),
        // Neither exists any more.
        declined("f3", "a", "cpus:4"),
        declined("f1", "c", "cpus:4"),
    ];
    assert_eq!(lines(&run(&view)), ["f2 b s1 cpus:4"]);
}

#[test]
fn a_guarantee_also_holds_for_a_framework_that_declined() {
    let mut view = contended();
    view.roles = vec![role("a", "cpus:3", "")];
    view.agents[0].declined = vec![declined("f1", "a", "cpus:4")];
    // `f1` is the only framework with a guarantee, so being tried last still makes it first.
    assert_eq!(lines(&run(&view)), ["f1 a s1 cpus:4"]);
    view.agents[0].declined[0].may_be_offered_again = false;
    assert_eq!(lines(&run(&view)), ["f2 b s1 cpus:1"]);
}
