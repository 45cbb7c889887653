//! Tests of the allocator's view, of pending calls, and of the entries of a round.

use std::collections::BTreeSet;
use std::sync::Arc;

use prost::Message;
use regency_allocator::{Cycle, allocate};
use regency_leader_core::allocation::{self, ENTRY_BYTES_MAX, entries, size};
use regency_resources::Quantities;
use regency_state::model::{Capabilities, Quota};
use regency_state::{
    Command, IssueOffers, OfferPlan, Outcome, QuotaConfig, RescindOffers, ReviveOffers,
    SubscribeFramework, UpdateQuota,
};
use regency_types::{AgentId, DurationMs, FrameworkId};

use super::cluster_view::{is_remote, view};
use super::pending_calls::{apply_pending_subscription, with_pending_revives};
use crate::query::fixture::{Cluster, resources};

#[test]
fn offers_come_from_attached_agents_and_go_to_connected_frameworks() {
    let mut cluster = Cluster::new();
    let here = cluster.agent(1, "cpus:2;mem:64");
    let away = cluster.agent(2, "cpus:2;mem:64");
    let framework = cluster.subscribe("eng", Capabilities::default());
    let attached = BTreeSet::from([here.clone()]);
    let connected = BTreeSet::from([framework.clone()]);
    let plan = |attached: &BTreeSet<AgentId>, connected: &BTreeSet<FrameworkId>| {
        let view = view(&cluster.state, attached, connected, None);
        let cycle = Cycle {
            now: cluster.state.now(),
            seed: 1,
        };
        allocate(&view, &regency_allocator::Options::default(), &cycle)
    };
    let plans = plan(&attached, &connected);
    assert_eq!(plans.len(), 1);
    assert_eq!((&plans[0].agent, &plans[0].framework), (&here, &framework));
    assert_eq!(plan(&attached, &BTreeSet::new()), []);
    assert_eq!(plan(&BTreeSet::new(), &connected), []);
    assert_eq!(
        plan(&BTreeSet::from([away.clone()]), &connected)[0].agent,
        away
    );
}

#[test]
fn agents_of_other_regions_are_for_region_aware_frameworks() {
    let domain = |region: &str| {
        let json = format!(
            r#"{{"fault_domain":{{"region":{{"name":"{region}"}},"zone":{{"name":"z"}}}}}}"#
        );
        regency_wire::flags::domain(&json).expect("a domain")
    };
    let mut agent = {
        let mut cluster = Cluster::new();
        let id = cluster.agent(1, "cpus:2;mem:64");
        cluster.state.agent(&id).expect("an agent").as_ref().clone()
    };
    assert!(!is_remote(&agent, "eu"), "it says nothing");
    for (region, remote) in [("eu", false), ("us", true)] {
        let info = regency_wire::v1::AgentInfo {
            hostname: "h".to_owned(),
            domain: Some(domain(region)),
            ..regency_wire::v1::AgentInfo::default()
        };
        agent.spec.info = info.encode_to_vec().into();
        assert_eq!(is_remote(&agent, "eu"), remote, "{region}");
    }
}

/// Gives roles quotas that nothing forbids: guarantees and limits, as text.
fn decide(cluster: &mut Cluster, quotas: &[(&str, &str, &str)]) {
    let amounts = |text: &str| Quantities::from(&resources(text));
    let configs = quotas
        .iter()
        .map(|(role, guarantees, limits)| QuotaConfig {
            role: (*role).to_owned(),
            quota: Quota {
                guarantees: amounts(guarantees),
                limits: amounts(limits).into(),
            },
        })
        .collect();
    cluster.ok(Command::UpdateQuota(UpdateQuota {
        configs,
        force: false,
    }));
}

/// One round over the state as it is, all connected; what it issued.
fn issue(cluster: &mut Cluster, seed: u64) -> (Vec<regency_types::OfferId>, u64) {
    let attached = cluster.state.agents().map(|a| a.id.clone()).collect();
    let connected = cluster.state.frameworks().map(|f| f.id.clone()).collect();
    let view = view(&cluster.state, &attached, &connected, None);
    let now = cluster.state.now();
    let plans = allocate(
        &view,
        &regency_allocator::Options::default(),
        &Cycle { now, seed },
    );
    let plans = allocation::plans(&cluster.state, plans);
    let mut issued = (Vec::new(), 0);
    for entry in allocation::entries(plans, None) {
        match cluster.ok(Command::IssueOffers(entry)) {
            Outcome::OffersIssued { offers, n_skipped } => {
                issued.0.extend(offers);
                issued.1 += n_skipped;
            }
            other => panic!("{other:?}"),
        }
    }
    issued
}

#[test]
fn quotas_and_weights_reach_the_allocator() {
    let mut cluster = Cluster::new();
    cluster.agent(1, "cpus:8;mem:64");
    let framework = cluster.subscribe("eng/web", Capabilities::default());
    let task = (Cluster::task_info("t"), "cpus:1");
    let agent = cluster.state.agents().next().expect("one").id.clone();
    cluster.launch(&framework, "eng/web", &agent, vec![task]);
    // Of the seven free cpus, three are guaranteed to another role; of the limit of four, one is in use.
    decide(
        &mut cluster,
        &[("eng", "", "cpus:4"), ("other", "cpus:3", "")],
    );
    let (offers, n_skipped) = issue(&mut cluster, 1);
    assert_eq!((offers.len(), n_skipped), (1, 0));
    let offer = cluster.state.offer(offers[0]).expect("outstanding");
    assert_eq!(offer.resources, resources("cpus:3;mem:64"));
    assert_eq!(issue(&mut cluster, 2), (Vec::new(), 0));
    // A plan of a leader that did not know of the limit yet is left out.
    cluster.ok(Command::RescindOffers(RescindOffers { offers }));
    let plan = OfferPlan {
        framework,
        role: "eng/web".into(),
        agent,
        resources: resources("cpus:3.001"),
        description_version: 0,
    };
    let outcome = cluster.ok(Command::IssueOffers(IssueOffers {
        plans: vec![plan],
        timeout: None,
    }));
    assert!(matches!(
        outcome,
        Outcome::OffersIssued { n_skipped: 1, .. }
    ));
}

#[test]
fn offers_planned_on_the_newest_state_are_never_skipped() {
    for seed in 0..30 {
        let mut cluster = Cluster::new();
        for n in 1..=4 {
            cluster.agent(n, "cpus:4;mem:512;cpus(eng/web):1;ports:[1-9]");
        }
        for role in ["eng", "eng/web", "ops", "*"] {
            cluster.subscribe(role, Capabilities::default());
        }
        decide(
            &mut cluster,
            &[
                ("eng", "cpus:5", "cpus:6.5;mem:700"),
                ("ops", "mem:300", "mem:333.333"),
                ("*", "", "cpus:0.5"),
            ],
        );
        for round in 0..3 {
            let (offers, n_skipped) = issue(&mut cluster, seed * 10 + round);
            assert_eq!(n_skipped, 0, "seed {seed}, round {round}");
            // Some come back, so that the next round has something to divide.
            let offers = offers.into_iter().step_by(2).collect();
            cluster.ok(Command::RescindOffers(RescindOffers { offers }));
        }
        let roles = ["eng", "ops", "*"].into();
        for (role, has) in cluster.state.consumed_quotas(&roles) {
            for (name, limit) in cluster.state.quota_of(role).limits {
                assert!(
                    has.including_offers().get(&name) <= limit,
                    "{role}: {has:?}"
                );
            }
        }
    }
}

#[test]
fn a_framework_sets_its_own_minimum_offer() {
    let mut cluster = Cluster::new();
    let agent = cluster.agent(1, "cpus:2;mem:64");
    let framework = cluster.subscribe("eng", Capabilities::default());
    let plans = |cluster: &Cluster| {
        let agents = BTreeSet::from([agent.clone()]);
        let frameworks = BTreeSet::from([framework.clone()]);
        let view = view(&cluster.state, &agents, &frameworks, None);
        let cycle = Cycle {
            now: cluster.state.now(),
            seed: 1,
        };
        allocate(&view, &regency_allocator::Options::default(), &cycle).len()
    };
    assert_eq!(plans(&cluster), 1);
    for (cpus, expected) in [(4, 0), (2, 1)] {
        let json = format!(
            r#"{{"user":"root","name":"golden","offer_filters":{{"eng":
                {{"min_allocatable_resources":{{"quantities":[
                    {{"quantities":{{"cpus":{{"value":{cpus}}}}}}}]}}}}}}}}"#
        );
        let info: regency_wire::v1::FrameworkInfo =
            regency_wire::json::from_slice(json.as_bytes()).expect("it reads");
        let known = cluster.state.framework(&framework).expect("known");
        let mut spec = known.spec.clone();
        spec.info = info.encode_to_vec().into();
        cluster.update(&framework, spec);
        assert_eq!(plans(&cluster), expected, "at least {cpus} cpus");
    }
}

#[test]
fn a_revive_lifts_filters_ahead_of_its_commit_but_none_after_its_answer() {
    let mut cluster = Cluster::new();
    let agent = cluster.agent(1, "cpus:2;mem:64");
    let framework = cluster.subscribe("eng", Capabilities::default());
    cluster.offer(&framework, "eng", &agent, "cpus:2;mem:64");
    cluster.ok(Command::DeclineOffers(regency_state::DeclineOffers {
        framework: framework.clone(),
        offers: cluster.state.offers().map(|offer| offer.id).collect(),
        refuse_for: DurationMs::from_secs(3600),
    }));
    let call = Arc::new(ReviveOffers {
        framework: framework.clone(),
        roles: Vec::new(),
    });
    let calls = [Arc::downgrade(&call)];
    let n_filters = || {
        let state = with_pending_revives(cluster.state.clone(), &calls);
        state.framework(&framework).expect("known").filters.len()
    };
    assert_eq!(n_filters(), 0);
    drop(call);
    assert_eq!(n_filters(), 1);
}

#[test]
fn a_subscription_is_planned_for_under_the_id_that_it_gets_and_only_once() {
    let mut cluster = Cluster::new();
    let first = cluster.subscribe("eng", Capabilities::default());
    let spec = cluster.state.framework(&first).expect("known").spec.clone();
    let call = SubscribeFramework {
        framework: None,
        spec,
        suppressed: Vec::new(),
        stream: regency_types::StreamId(u128::MAX),
        offers_to_keep: None,
    };
    let framework =
        apply_pending_subscription(&mut cluster.state.clone(), &call).expect("it is valid");
    let outcome = cluster.ok(Command::SubscribeFramework(call.clone()));
    assert_eq!(
        apply_pending_subscription(&mut cluster.state, &call).as_ref(),
        Some(&framework)
    );
    assert_eq!(
        (outcome, cluster.state.frameworks().count()),
        (Outcome::Subscribed { framework }, 2)
    );
}

#[test]
fn offered_resources_are_not_offered_again() {
    let mut cluster = Cluster::new();
    let agent = cluster.agent(1, "cpus:2;mem:64");
    let framework = cluster.subscribe("eng", Capabilities::default());
    cluster.offer(&framework, "eng", &agent, "cpus:2;mem:64");
    let view = view(
        &cluster.state,
        &BTreeSet::from([agent]),
        &BTreeSet::from([framework]),
        None,
    );
    assert!(view.agents[0].available.is_empty());
    assert_eq!(view.frameworks[0].roles[0].allocations, 1);
}

#[test]
fn a_round_is_cut_into_entries_of_bounded_size_and_loses_nothing() {
    let plan = |n: u64| OfferPlan {
        framework: FrameworkId::new("f").expect("valid"),
        role: "eng".into(),
        agent: AgentId::new(format!("a{n}")).expect("valid"),
        resources: resources("cpus:1;mem:64;ports:[31000-32000]"),
        description_version: 0,
    };
    let plans: Vec<OfferPlan> = (0..10_000).map(plan).collect();
    let entries = entries(plans.clone(), None);
    assert!(entries.len() > 1);
    for entry in &entries {
        assert!(entry.plans.iter().map(size).sum::<usize>() <= ENTRY_BYTES_MAX);
    }
    let all: Vec<OfferPlan> = entries.into_iter().flat_map(|e| e.plans).collect();
    assert_eq!(all, plans);
}
