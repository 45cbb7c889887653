//! Tests of claims, and of changes of pools.

use regency_resources::Milli;
use regency_types::FrameworkId;

use super::*;
use crate::command::{
    Command, ExpireFilters, IssueOffers, KillTask, OfferPlan, Transaction, UpdatePool,
};
use crate::commands::fixture::{TestCluster, resources};
use crate::model::{PoolPolicy, RoleConfig};
use crate::outcome::Outcome;

fn put(
    framework: &FrameworkId,
    agent: &AgentId,
    what: &Resources,
    is_assured: bool,
) -> ClaimChange {
    ClaimChange::Put(ClaimRequest {
        owner: "run".to_owned(),
        framework: framework.clone(),
        role: "*".to_owned(),
        is_assured,
        resources: [(agent.clone(), what.clone())].into(),
    })
}

fn changes(claims: impl Into<Vec<ClaimChange>>) -> Command {
    Command::Transaction(Transaction {
        claims: claims.into(),
        ..Transaction::default()
    })
}

fn offer_request() -> ClaimChange {
    ClaimChange::Offer("run".to_owned())
}

fn cpus(given: &TestCluster, agent: &AgentId) -> Resources {
    given
        .state
        .agent(agent)
        .expect("it is registered")
        .total
        .named("cpus")
}

/// Whether an ordinary offer of one cpu is made.
fn is_offered(given: &mut TestCluster, framework: &FrameworkId, agent: &AgentId) -> bool {
    let plan = OfferPlan {
        framework: framework.clone(),
        role: "*".to_owned(),
        agent: agent.clone(),
        resources: resources("cpus:1"),
        description_version: 0,
    };
    let (outcome, _) = given.ok(Command::IssueOffers(IssueOffers {
        plans: vec![plan],
        timeout: None,
    }));
    matches!(outcome, Outcome::OffersIssued { n_skipped: 0, .. })
}

fn limit(before: RoleConfig, cpus: i64) -> UpdatePool {
    let mut after = RoleConfig {
        pool: Some(PoolPolicy::DEFAULT),
        ..before.clone()
    };
    after
        .quota
        .limits
        .insert("cpus".to_owned(), Milli::from_units(cpus));
    UpdatePool {
        before,
        after,
        force: false,
    }
}

#[test]
fn a_claim_rescinds_only_the_offers_that_cut_into_it_and_keeps_new_ones_away_until_it_expires() {
    let (mut given, agent, framework) = TestCluster::with_framework();
    let of_cpus = given.offer(&framework, &agent, "cpus:1");
    let of_mem = given.offer(&framework, &agent, "mem:1");
    let all = cpus(&given, &agent);
    given.ok(changes([put(&framework, &agent, &all, false)]));
    assert!(given.state.offer(of_cpus).is_none() && given.state.offer(of_mem).is_some());
    assert!(!is_offered(&mut given, &framework, &agent));
    given.advance_time(bounds::CLAIM_LIFE.0);
    assert_eq!(
        given.ok(Command::ExpireFilters(ExpireFilters)).1,
        [Effect::WakeAllocator]
    );
    assert!(is_offered(&mut given, &framework, &agent));
}

#[test]
fn no_task_is_killed_for_an_assured_claim_that_would_not_be_free() {
    let (mut given, agent, framework, task) = TestCluster::with_task();
    let all = cpus(&given, &agent);
    let with_kill = |what: &Resources| {
        Command::Transaction(Transaction {
            kills: vec![KillTask {
                task: task.clone(),
                agent: None,
                grace: None,
            }],
            claims: vec![put(&framework, &agent, what, true)],
            ..Transaction::default()
        })
    };
    let without_kill = changes([put(&framework, &agent, &all, true)]);
    for command in [
        without_kill,
        with_kill(&(all.clone() + &resources("cpus:1"))),
    ] {
        assert!(matches!(given.refused(command), Refusal::ResourcesInUse(_)));
    }
    given.ok(with_kill(&all));
    assert!(
        matches!(
            given.refused(changes([offer_request()])),
            Refusal::ResourcesInUse(_)
        ),
        "its task has not ended"
    );
}

#[test]
fn a_claim_counts_against_the_limit_of_its_pool_and_is_offered_only_within_it() {
    let (mut given, agent, framework) = TestCluster::with_framework();
    let update = limit(RoleConfig::new("*"), 1);
    given.ok(Command::UpdatePool(update.clone()));
    let earlier = given.offer(&framework, &agent, "cpus:1");
    given.ok(changes([put(
        &framework,
        &agent,
        &resources("cpus:1"),
        true,
    )]));
    assert!(given.state.offer(earlier).is_none() && !is_offered(&mut given, &framework, &agent));
    let (_, effects) = given.ok(changes([offer_request()]));
    let offers: Vec<OfferId> = given
        .state
        .claim("run")
        .expect("it stays")
        .offers()
        .collect();
    assert_eq!(effects, [Effect::SendOffers { framework, offers }]);
    given.ok(Command::UpdatePool(limit(update.after, 0)));
    assert!(matches!(
        given.refused(changes([offer_request()])),
        Refusal::QuotaExceeded(_)
    ));
}

#[test]
fn a_pool_is_changed_only_from_the_configuration_that_it_has_and_may_be_limited_below_its_use() {
    let (mut given, ..) = TestCluster::with_task();
    given.ok(Command::UpdatePool(limit(RoleConfig::new("*"), 0)));
    let stale = given.refused(Command::UpdatePool(limit(RoleConfig::new("*"), 2)));
    assert_eq!(stale, Refusal::PoolChanged("*".to_owned()));
    let nested = given.refused(Command::UpdatePool(limit(RoleConfig::new("a/b"), 2)));
    assert!(
        nested.to_string().contains("'a/b' is a nested role"),
        "{nested}"
    );
}
