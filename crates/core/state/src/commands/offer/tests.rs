//! Tests of offers in the state: stale plans, expiry, ownership, declines, the bound on consumed offers.

use regency_types::{AgentId, DurationMs, FrameworkId, OfferId, StreamId};

use crate::bounds;
use crate::command::{
    Command, ExpireOffers, FrameworkDisconnected, IssueOffers, OfferPlan, SuppressOffers,
};
use crate::commands::fixture::{TestCluster, resources};
use crate::effect::Effect;
use crate::model::{ConsumedOffer, Consumption};
use crate::outcome::{Outcome, Refusal};

fn plan(framework: &FrameworkId, role: &str, agent: &AgentId, what: &str) -> OfferPlan {
    OfferPlan {
        framework: framework.clone(),
        role: role.to_owned(),
        agent: agent.clone(),
        resources: resources(what),
        description_version: 0,
    }
}

fn issue_command(plans: Vec<OfferPlan>, timeout_ms: Option<u64>) -> Command {
    Command::IssueOffers(IssueOffers {
        plans,
        timeout: timeout_ms.map(DurationMs),
    })
}

#[test]
fn plans_that_no_longer_fit_are_left_out() {
    let (mut given, agent, framework) = TestCluster::with_framework();
    let away = given.agent(2, "cpus:4");
    given.mark_unreachable(&away);
    let gone = given.subscribe(None, 2);
    given.ok(Command::FrameworkDisconnected(FrameworkDisconnected {
        framework: gone.clone(),
        stream: StreamId(2),
    }));
    let quiet = given.subscribe(None, 3);
    given.ok(Command::SuppressOffers(SuppressOffers {
        framework: quiet.clone(),
        roles: Vec::new(),
    }));
    let unknown_id = AgentId::new("nobody").expect("a valid id");
    let (outcome, effects) = given.ok(issue_command(
        vec![
            plan(&framework, "*", &agent, "cpus:3"),
            plan(&framework, "*", &agent, "cpus:1.001"),
            plan(&framework, "other", &agent, "cpus:1"),
            plan(&framework, "*", &away, "cpus:1"),
            plan(&framework, "*", &unknown_id, "cpus:1"),
            plan(&gone, "*", &agent, "cpus:1"),
            plan(&quiet, "*", &agent, "cpus:1"),
            plan(&framework, "*", &agent, ""),
            plan(&framework, "*", &agent, "cpus:1"),
        ],
        None,
    ));
    let Outcome::OffersIssued { offers, n_skipped } = outcome else {
        panic!("{outcome:?}");
    };
    assert_eq!((offers.len(), n_skipped), (2, 7));
    assert_eq!(effects, [Effect::SendOffers { framework, offers }]);
}

#[test]
fn an_offer_expires_at_its_deadline_and_not_before() {
    let (mut given, agent, framework) = TestCluster::with_framework();
    given.advance_time(50);
    given.ok(issue_command(
        vec![plan(&framework, "*", &agent, "cpus:1")],
        Some(100),
    ));
    given.ok(issue_command(
        vec![plan(&framework, "*", &agent, "cpus:1")],
        None,
    ));
    let all: Vec<OfferId> = given.state.offers().map(|o| o.id).collect();
    let expire = |offers: &[OfferId]| {
        Command::ExpireOffers(ExpireOffers {
            offers: offers.to_vec(),
        })
    };
    given.advance_time(99);
    assert_eq!(given.ok(expire(&all)).0, Outcome::Affected { n: 0 });
    given.advance_time(1);
    let (outcome, effects) = given.ok(expire(&all));
    assert_eq!(outcome, Outcome::Affected { n: 1 });
    let rescind = Effect::SendRescind {
        framework,
        offer: all[0],
    };
    assert_eq!(effects, [rescind, Effect::ReofferAgent { agent }]);
    assert!(given.state.offer(all[1]).is_some(), "it has no deadline");
}

#[test]
fn another_framework_can_neither_accept_nor_decline_an_offer() {
    let (mut given, ..) = TestCluster::with_framework();
    let unknown_framework = FrameworkId::new("stranger").expect("a valid id");
    let unknown = Refusal::FrameworkUnknown(unknown_framework.clone());
    let call = TestCluster::accept(&unknown_framework, &[OfferId(0)], Vec::new());
    assert_eq!(given.refused(call), unknown);
    let call = TestCluster::decline(&unknown_framework, vec![OfferId(0)], DurationMs(0));
    assert_eq!(given.refused(call), unknown);
}

#[test]
fn a_decline_frees_and_filters_and_ignores_what_is_not_its_own() {
    let (mut given, agent, framework) = TestCluster::with_framework();
    let other = given.subscribe(None, 2);
    let mine = given.offer(&framework, &agent, "cpus:1");
    let foreign = given.offer(&other, &agent, "cpus:1");
    let declined = given.state.offer(mine).expect("outstanding").clone();
    let (outcome, effects) = given.ok(TestCluster::decline(
        &framework,
        vec![mine, foreign, mine, OfferId(99)],
        DurationMs(u64::MAX),
    ));
    assert_eq!(outcome, Outcome::Affected { n: 1 });
    let offers = vec![declined];
    assert_eq!(effects, [Effect::ReofferDeclined { offers }]);
    assert!(given.state.offer(mine).is_none());
    assert!(given.state.offer(foreign).is_some());
    let filters = &given
        .state
        .framework(&framework)
        .expect("it is there")
        .filters;
    assert_eq!(filters[&agent].len(), 1);
    assert_eq!(filters[&agent][0].until, given.at + bounds::REFUSE_MAX);
    let (reason, _) = given.invalid(TestCluster::accept(&framework, &[mine], Vec::new()));
    assert_eq!(reason, "an offer is no longer valid");
}

#[test]
fn consumed_offers_are_bounded_and_the_oldest_are_forgotten() {
    let (mut given, agent, framework) = TestCluster::with_framework();
    let offer = given.offer(&framework, &agent, "cpus:1");
    let used = ConsumedOffer {
        framework: framework.clone(),
        consumption: Consumption::Rescinded,
    };
    // As after that many offers.
    let n = bounds::CONSUMED_OFFERS_MIN as u64;
    given.state.consumed_offers = (1..=n).map(|id| (OfferId(id), used.clone())).collect();
    given.state.counters.offer = n + 1;
    given.ok(TestCluster::decline(&framework, vec![offer], DurationMs(0)));
    let second = given.offer(&framework, &agent, "cpus:1");
    given.ok(TestCluster::decline(
        &framework,
        vec![second],
        DurationMs(0),
    ));
    assert_eq!(given.state.n_consumed(), bounds::CONSUMED_OFFERS_MIN);
    assert!(given.state.consumed_offer(OfferId(1)).is_none());
    assert!(given.state.consumed_offer(OfferId(2)).is_some());
    assert!(given.state.consumed_offer(second).is_some());
}
