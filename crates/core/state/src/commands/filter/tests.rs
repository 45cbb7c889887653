//! Tests of decline filters: those left by an ACCEPT, zero durations, bounds and expiry.

use regency_types::{ClusterTime, DurationMs};

use crate::bounds;
use crate::command::{AcceptOffers, Command, ExpireFilters, Operation};
use crate::commands::fixture::{TestCluster, resources};
use crate::model::Filter;
use crate::outcome::Outcome;

#[test]
fn what_an_accept_leaves_is_not_offered_again_for_a_while() {
    let (mut given, agent, framework) = TestCluster::with_framework();
    let offer = given.offer(&framework, &agent, "cpus:4;mem:1024");
    given.ok(Command::AcceptOffers(AcceptOffers {
        framework: framework.clone(),
        offers: vec![Some(offer)],
        operations: vec![Operation::Launch(vec![TestCluster::task(
            "t", &agent, "cpus:4",
        )])],
        refuse_for: DurationMs(5_000),
        content_digest: 1,
    }));
    let framework = given.state.framework(&framework).expect("it is there");
    assert_eq!(
        framework.filters[&agent],
        [Filter {
            role: "*".into(),
            refused: resources("mem:1024"),
            until: given.at + DurationMs(5_000),
        }]
    );
}

#[test]
fn a_decline_for_no_time_leaves_no_filter() {
    let (mut given, agent, framework) = TestCluster::with_framework();
    let offer = given.offer(&framework, &agent, "cpus:1");
    given.ok(TestCluster::decline(&framework, vec![offer], DurationMs(0)));
    let framework = given.state.framework(&framework).expect("it is there");
    assert!(framework.filters.is_empty());
}

#[test]
fn filters_are_bounded_and_end() {
    let (mut given, agent, framework) = TestCluster::with_framework();
    for n in 0..=bounds::FILTERS_PER_AGENT_MAX as u64 {
        let offer = given.offer(&framework, &agent, "cpus:1");
        given.ok(TestCluster::decline(
            &framework,
            vec![offer],
            DurationMs(1_000 + n),
        ));
    }
    let filters = |given: &TestCluster| {
        let framework = given.state.framework(&framework).expect("it is there");
        framework.filters.get(&agent).cloned().unwrap_or_default()
    };
    assert_eq!(filters(&given).len(), bounds::FILTERS_PER_AGENT_MAX);
    assert_eq!(
        filters(&given)[0].until,
        ClusterTime(1_001),
        "the oldest went"
    );
    given.advance_time(1_003);
    let (outcome, effects) = given.ok(Command::ExpireFilters(ExpireFilters));
    assert_eq!(outcome, Outcome::Affected { n: 3 });
    assert_eq!(effects, [], "they ended by themselves in the allocator");
    assert_eq!(filters(&given)[0].until, ClusterTime(1_004));
    given.advance_time(1_000);
    given.ok(Command::ExpireFilters(ExpireFilters));
    let framework = given.state.framework(&framework).expect("it is there");
    assert!(framework.filters.is_empty());
}
