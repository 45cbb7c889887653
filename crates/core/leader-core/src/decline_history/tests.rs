//! Tests of the decline history: rotation among frameworks, expiry of declines, bounded re-offers and memory.

use regency_allocator::{AgentView, Cycle, FrameworkView, Options, allocate};
use regency_resources::{Resources, parse};
use regency_types::{OfferId, WallTime};

use super::*;

fn resources(text: &str) -> Resources {
    parse::resources(text, "*").expect("good resources")
}

fn framework(id: &str) -> FrameworkId {
    FrameworkId::new(id).expect("a good id")
}

/// One agent of 4 cpus, and these frameworks.
fn view(frameworks: &[&str]) -> ClusterView {
    let agent = AgentId::new("s1").expect("a good id");
    ClusterView {
        agents: vec![AgentView::new(agent, resources("cpus:4"))],
        frameworks: frameworks
            .iter()
            .map(|id| FrameworkView::new(framework(id), ["r"]))
            .collect(),
        roles: Vec::new(),
    }
}

fn offer(plan: &OfferPlan) -> Arc<Offer> {
    Arc::new(Offer {
        id: OfferId(1),
        framework: plan.framework.clone(),
        role: plan.role.clone(),
        agent: plan.agent.clone(),
        resources: plan.resources.clone(),
        deadline: None,
        created_at: WallTime(0),
    })
}

/// One round: who is offered the agent.
fn round(
    turns: &mut DeclineHistory,
    frameworks: &[&str],
    is_full: bool,
    now: ClusterTime,
) -> Option<OfferPlan> {
    let mut view = view(frameworks);
    turns.annotate(&mut view, is_full, now);
    let plans = allocate(&view, &Options::default(), &Cycle { now, seed: 1 });
    turns.record_offers(&plans);
    plans.into_iter().next()
}

/// Runs a round and declines its offer; returns the framework that got it.
fn declined(
    turns: &mut DeclineHistory,
    frameworks: &[&str],
    is_full: bool,
    now: ClusterTime,
) -> Option<String> {
    let plan = round(turns, frameworks, is_full, now)?;
    turns.record_declines(&[offer(&plan)], now);
    Some(plan.framework.to_string())
}

const T0: ClusterTime = ClusterTime(1000);

#[test]
fn each_framework_gets_one_offer_between_two_full_rounds() {
    let mut turns = DeclineHistory::new(100);
    let all = ["a", "b", "c"];
    let mut recipients = vec![declined(&mut turns, &all, true, T0)];
    for _ in 0..3 {
        recipients.push(declined(&mut turns, &all, false, T0));
    }
    let recipients: Vec<_> = recipients.iter().map(Option::as_deref).collect();
    assert_eq!(recipients, [Some("a"), Some("b"), Some("c"), None]);
    // Then in the order of their declines.
    assert_eq!(declined(&mut turns, &all, true, T0).as_deref(), Some("a"));
    assert_eq!(declined(&mut turns, &all, false, T0).as_deref(), Some("b"));
}

#[test]
fn a_decline_counts_until_another_framework_got_an_offer_and_its_time_is_over() {
    let mut turns = DeclineHistory::new(100);
    let later = T0 + DECLINE_RETENTION_MIN;
    assert_eq!(declined(&mut turns, &["a"], true, T0).as_deref(), Some("a"));
    // However late: the other one was not asked.
    let plan = round(&mut turns, &["a", "b"], true, later).expect("an offer");
    assert_eq!(plan.framework, framework("b"));
    assert_eq!(turns.n_declines(), 1);
    // Now it was. Both got one offer, so the name decides.
    let plan = round(&mut turns, &["a", "b"], true, later).expect("an offer");
    assert_eq!(plan.framework, framework("a"));
    assert_eq!(turns.n_declines(), 0);

    assert_eq!(declined(&mut turns, &["a"], true, T0).as_deref(), Some("a"));
    for _ in 0..5 {
        let plan = round(&mut turns, &["a", "b"], true, T0).expect("an offer");
        assert_eq!(plan.framework, framework("b"), "it is too early");
    }
}

#[test]
fn idle_frameworks_do_not_pass_agents_round_without_pause() {
    let mut turns = DeclineHistory::new(1000);
    let plan = round(&mut turns, &["a"], true, T0).expect("an offer");
    let offers = vec![offer(&plan); REOFFERS_MIN - 1];
    assert_eq!(turns.record_declines(&offers, T0).len(), REOFFERS_MIN - 1);
    assert_eq!(turns.record_declines(&offers, T0).len(), 1);
    assert_eq!(turns.record_declines(&offers, T0), []);
    round(&mut turns, &["a"], true, T0);
    assert_eq!(turns.record_declines(&offers[..2], T0).len(), 2);
}

#[test]
fn equals_take_turns() {
    let mut turns = DeclineHistory::new(0);
    let order: Vec<String> = (0..4)
        .filter_map(|_| round(&mut turns, &["a", "b"], true, T0))
        .map(|plan| plan.framework.to_string())
        .collect();
    assert_eq!(order, ["a", "b", "a", "b"]);
}

#[test]
fn memory_is_bounded_and_who_is_gone_is_forgotten() {
    let mut turns = DeclineHistory::new(3);
    let plan = |id: &str, what: &str| OfferPlan {
        framework: framework(id),
        role: "r".to_owned(),
        agent: AgentId::new("s1").expect("a good id"),
        resources: resources(what),
    };
    for id in ["a", "b", "c", "c", "d"] {
        turns.record_declines(&[offer(&plan(id, "cpus:4"))], T0);
    }
    let remembered = |turns: &mut DeclineHistory, frameworks: &[&str]| -> Vec<String> {
        let mut view = view(frameworks);
        turns.annotate(&mut view, true, T0);
        let declined = view.agents[0].declined.iter();
        declined.map(|d| d.framework.to_string()).collect()
    };
    let all = ["a", "b", "c", "d"];
    assert_eq!(remembered(&mut turns, &all), ["b", "c", "d"]);
    assert_eq!(remembered(&mut turns, &["a", "d"]), ["d"]);
    // One that takes more bytes than all may.
    let ranges: Vec<String> = (0..1000)
        .map(|n| format!("{}-{}", 3 * n, 3 * n + 1))
        .collect();
    let large = format!("ports:[{}]", ranges.join(","));
    turns.record_declines(&[offer(&plan("a", &large))], T0);
    assert_eq!((turns.n_declines(), turns.bytes), (0, 0));
    turns.record_offers(&[plan("a", "cpus:4")]);
    assert_eq!(turns.n_offers.len(), 1);
    remembered(&mut turns, &["d"]);
    assert!(turns.n_offers.is_empty());
}
