//! Tests of the explanation of missing offers: each rule, the nearest agent, and a property test on random clusters.

use proptest::prelude::*;
use regency_resources::{Milli, Quantities};

use super::properties::some_view;
use super::*;
use crate::DeclineFilter;
use crate::explain::{
    AllocationSnapshot, Explainer, NearestAgent, Obstacle, Obstacles, Rule, Shortfall, Verdict,
};

fn explain_for(view: &ClusterView, offers: &[OfferPlan], framework: &str, role: &str) -> Verdict {
    let options = Options::default();
    let situation = AllocationSnapshot {
        view,
        options: &options,
        cycle: cycle(7),
        offers,
    };
    let framework = FrameworkId::new(framework).unwrap();
    Explainer::new(situation)
        .explain(&framework, role)
        .expect("the framework has that role")
}

fn stopped(view: &ClusterView) -> Obstacles {
    match explain_for(view, &[], "f1", "a") {
        Verdict::Stopped(stopped) => stopped,
        Verdict::Offered(plans) => panic!("offered {plans:?}"),
    }
}

fn agent_id(id: &str) -> AgentId {
    AgentId::new(id).unwrap()
}

/// Two agents and a framework that would be offered both.
fn idle() -> ClusterView {
    view(
        vec![agent("s1", "cpus:4;mem:512"), agent("s2", "cpus:8;mem:512")],
        vec![framework("f1", &["a"])],
    )
}

#[test]
fn each_rule_is_named() {
    let is = |change: &dyn Fn(&mut ClusterView)| {
        let mut view = idle();
        change(&mut view);
        stopped(&view).by.rule
    };
    assert!(
        matches!(explain_for(&idle(), &[], "f1", "a"), Verdict::Offered(plans) if plans.len() == 2)
    );
    assert_eq!(is(&|v| v.frameworks[0].active = false), Rule::Inactive);
    assert_eq!(
        is(&|v| v.frameworks[0].roles[0].active = false),
        Rule::Suppressed
    );
    assert_eq!(is(&|v| v.agents.clear()), Rule::NoAgents);
    assert_eq!(
        is(&|v| for agent in &mut v.agents {
            agent.may_be_offered = false;
            agent.available = Resources::empty();
        }),
        Rule::OutOfUse
    );
    assert_eq!(
        is(&|v| for agent in &mut v.agents {
            agent.total += &text("gpus:1");
        }),
        Rule::Gpus
    );
    assert_eq!(
        is(&|v| for agent in &mut v.agents {
            agent.remote = true;
        }),
        Rule::OtherRegion
    );
    assert_eq!(
        is(&|v| for agent in &mut v.agents {
            agent.capabilities.multi_role = false;
            v.frameworks[0].capabilities.multi_role = true;
        }),
        Rule::Capabilities
    );
    assert_eq!(
        is(&|v| {
            let all = v.agents.iter().map(|agent| agent.id.clone()).collect();
            v.frameworks[0].roles[0].excluded_agents = all;
        }),
        Rule::Excluded
    );
    assert_eq!(
        is(&|v| for agent in &mut v.agents {
            agent.available = text("cpus(b):4");
            agent.total = text("cpus(b):4");
        }),
        Rule::Reserved
    );
    assert_eq!(
        is(&|v| v.roles = vec![role("b", "cpus:12;mem:1024", "")]),
        Rule::Guarantees
    );
    assert_eq!(
        is(&|v| v.roles = vec![role("a", "", "cpus:0;mem:0;disk:0")]),
        Rule::Limit
    );
}

#[test]
fn the_nearest_agent_misses_by_least() {
    let wants = |cpus: i64| {
        let mut view = idle();
        let minimum = [("cpus".to_owned(), Milli::from_units(cpus))];
        let minimum: Quantities = minimum.into_iter().collect();
        view.frameworks[0].roles[0].min_allocatable = Some(vec![minimum]);
        view
    };
    let nearest = |agent: &str, has: i64, needs: i64| {
        Some(NearestAgent {
            agent: agent_id(agent),
            short_of: vec![Shortfall {
                name: "cpus".to_owned(),
                has: Milli::from_units(has),
                needs: Milli::from_units(needs),
            }],
        })
    };
    let too_large = stopped(&wants(100));
    assert_eq!(too_large.by.rule, Rule::TooLarge);
    assert_eq!(too_large.by.nearest, nearest("s2", 8, 100));
    assert_eq!((too_large.and, too_large.or), (vec![], vec![]));

    let mut view = wants(4);
    view.agents[0].available = text("cpus:3;mem:512");
    view.agents[1].available = text("cpus:1;mem:512");
    let in_use = stopped(&view);
    assert_eq!(in_use.by.rule, Rule::InUse);
    assert_eq!(in_use.by.nearest, nearest("s1", 3, 4));
    assert_eq!(in_use.by.n_agents, 2);
}

#[test]
fn a_declined_agent_comes_back_when_its_filter_expires() {
    let mut view = idle();
    let decline = |agent: &str, role: &str, refused: &str, at: u64| DeclineFilter {
        role: role.to_owned(),
        agent: agent_id(agent),
        refused: text(refused),
        expires_at: ClusterTime(at),
    };
    view.frameworks[0].filters = vec![
        // Neither holds the whole of what there is, so neither matters.
        decline("s1", "a", "cpus:1", 2_000),
        decline("s1", "b", "cpus:100;mem:9999", 2_500),
        decline("s1", "a", "cpus:100;mem:9999", 9_000),
        decline("s2", "a", "cpus:100;mem:9999", 5_000),
    ];
    let declined = stopped(&view).by;
    let until = ClusterTime(5_000);
    assert_eq!(declined.rule, Rule::Declined { until });
    assert_eq!(declined.nearest.unwrap().agent, agent_id("s2"));
    assert_eq!(declined.n_agents, 2);
}

#[test]
fn offered_resources_are_distinguished_from_used_ones() {
    let mut view = idle();
    view.frameworks.push(framework("f2", &["b"]));
    let offers = run(&view);
    let given = n_offers(&offers);
    let next = after(&view, &offers);
    assert_eq!((given["f1"], given["f2"]), (1, 1));
    let held = |offers: &[OfferPlan]| match explain_for(&next, offers, "f1", "a") {
        Verdict::Stopped(stopped) => stopped.by.rule,
        Verdict::Offered(plans) => panic!("{plans:?}"),
    };
    assert_eq!(held(&offers), Rule::HoldsOffers);
    let of_others: Vec<OfferPlan> = offers
        .iter()
        .filter(|offer| offer.framework.as_str() == "f2")
        .cloned()
        .collect();
    assert_eq!(held(&of_others), Rule::HeldByOthers);
    assert_eq!(held(&[]), Rule::InUse);
}

#[test]
fn a_claim_that_keeps_the_free_resources_is_the_reason() {
    let mut view = idle();
    for agent in &mut view.agents {
        agent.claimed = std::mem::take(&mut agent.available);
    }
    let verdict = explain_for(&view, &[], "f1", "a");
    assert!(
        matches!(&verdict, Verdict::Stopped(it) if it.by.rule == Rule::Claimed),
        "{verdict:?}"
    );
}

#[test]
fn the_framework_that_is_served_first_is_named() {
    let mut view = view(
        vec![agent("s1", "cpus:4;mem:512")],
        vec![framework("f1", &["a"]), framework("f2", &["b"])],
    );
    view.frameworks[0].roles[0].charge(&text("cpus:2"));
    let taker = Some((FrameworkId::new("f2").unwrap(), "b".to_owned()));
    assert_eq!(stopped(&view).by.rule, Rule::OthersFirst { taker });
}

#[test]
fn rules_that_hold_together_are_named_together_and_others_apart() {
    let mut view = idle();
    view.roles = vec![role("a", "", "cpus:0;mem:0")];
    for agent in &mut view.agents {
        agent.available = Resources::empty();
    }
    let both = stopped(&view);
    assert_eq!(both.by.rule, Rule::Limit);
    assert_eq!(both.and.len(), 1);
    assert_eq!(both.and[0].rule, Rule::InUse);

    // One agent is used, and the other one is drained: either would do.
    let mut view = idle();
    view.agents[0].available = Resources::empty();
    view.agents[1].available = Resources::empty();
    view.agents[1].may_be_offered = false;
    let either = stopped(&view);
    assert_eq!(either.by.rule, Rule::InUse);
    let rules = |all: &[Obstacle]| all.iter().map(|one| one.rule.clone()).collect::<Vec<_>>();
    assert_eq!(rules(&either.or), [Rule::OutOfUse]);
}

/// Returns the view with the rule's obstacle removed, and the time at which to evaluate it.
fn without(
    view: &ClusterView,
    rule: &Rule,
    at: (usize, usize),
    now: ClusterTime,
) -> (ClusterView, ClusterTime) {
    let mut view = view.clone();
    let mut now = now;
    let usable = |agent: &mut AgentView| agent.available = agent.total.clone();
    let own = view.frameworks[at.0].roles[at.1].role.clone();
    let top = regency_resources::role::top(&own).to_owned();
    let framework = &mut view.frameworks[at.0];
    match rule {
        Rule::Inactive => framework.active = true,
        Rule::Suppressed => framework.roles[at.1].active = true,
        Rule::TooLarge => framework.roles[at.1].min_allocatable = Some(vec![]),
        Rule::Excluded => framework.roles[at.1].excluded_agents.clear(),
        Rule::Gpus | Rule::OtherRegion | Rule::Capabilities => {
            framework.capabilities = FrameworkCapabilities {
                multi_role: false,
                ..EVERYTHING
            };
            for agent in &mut view.agents {
                agent.capabilities.hierarchical_role = true;
            }
        }
        Rule::Declined { until } => now = *until,
        Rule::Reserved => {
            for agent in &mut view.agents {
                agent.total = agent.total.to_unreserved();
                agent.available = agent.available.to_unreserved();
            }
        }
        Rule::OutOfUse => {
            for agent in view.agents.iter_mut().filter(|agent| !agent.may_be_offered) {
                agent.may_be_offered = true;
                usable(agent);
            }
        }
        Rule::InUse => view
            .agents
            .iter_mut()
            .filter(|a| a.may_be_offered)
            .for_each(usable),
        Rule::Limit => {
            for role in view.roles.iter_mut().filter(|one| one.role == top) {
                role.limits.clear();
            }
        }
        Rule::Guarantees => {
            for role in view.roles.iter_mut().filter(|one| one.role != top) {
                role.guarantees = Quantities::new();
            }
        }
        Rule::OthersFirst { .. } => {
            for (n, framework) in view.frameworks.iter_mut().enumerate() {
                for (m, role) in framework.roles.iter_mut().enumerate() {
                    role.active &= (n, m) == at;
                }
            }
        }
        Rule::NoAgents | Rule::HoldsOffers | Rule::HeldByOthers | Rule::Claimed => {
            unreachable!("there are agents, and nothing is offered or claimed yet")
        }
    }
    (view, now)
}

/// Returns the verdict for each framework and role in a view.
fn all_verdicts(view: &ClusterView, cycle: Cycle) -> Vec<((usize, usize), Verdict)> {
    let options = Options::default();
    let situation = AllocationSnapshot {
        view,
        options: &options,
        cycle,
        offers: &[],
    };
    let explainer = Explainer::new(situation);
    let mut verdicts = Vec::new();
    for (n, framework) in view.frameworks.iter().enumerate() {
        for (m, role) in framework.roles.iter().enumerate() {
            let verdict = explainer.explain(&framework.id, &role.role);
            verdicts.push(((n, m), verdict.expect("it has that role")));
        }
    }
    verdicts
}

/// Checks the verdicts for all frameworks in a view.
fn check(view: &ClusterView, start: Cycle) -> Result<(), TestCaseError> {
    let plans = allocate(view, &Options::default(), &start);
    for (at, verdict) in all_verdicts(view, start) {
        let framework = &view.frameworks[at.0];
        let role = &framework.roles[at.1].role;
        let own: Vec<&OfferPlan> = plans
            .iter()
            .filter(|plan| plan.framework == framework.id && plan.role == *role)
            .collect();
        let stopped = match &verdict {
            Verdict::Offered(offered) => {
                prop_assert_eq!(offered.iter().collect::<Vec<_>>(), own);
                continue;
            }
            Verdict::Stopped(stopped) => stopped,
        };
        prop_assert!(own.is_empty(), "offered, though {:?}", stopped);
        if stopped.by.rule == Rule::NoAgents {
            prop_assert!(view.agents.iter().all(|agent| agent.total.is_empty()));
            continue;
        }
        // Without the rule another one is first, or there is an offer.
        let (lifted, now) = without(view, &stopped.by.rule, at, start.now);
        let next = all_verdicts(&lifted, Cycle { now, ..start });
        let next = next.into_iter().find(|(other, _)| *other == at).unwrap().1;
        if let Verdict::Stopped(next) = next {
            let kind = |rule: &Rule| std::mem::discriminant(rule);
            prop_assert_ne!(kind(&next.by.rule), kind(&stopped.by.rule), "{:?}", next);
        }
        // With all named obstacles removed, only competing frameworks can prevent an offer.
        let all = std::iter::once(&stopped.by).chain(&stopped.and);
        let (free, now) = all.fold((view.clone(), start.now), |(view, now), obstacle| {
            without(&view, &obstacle.rule, at, now)
        });
        if !matches!(stopped.by.rule, Rule::Inactive | Rule::Suppressed) {
            let taker = Rule::OthersFirst { taker: None };
            let (free, now) = without(&free, &taker, at, now);
            let plans = allocate(&free, &Options::default(), &Cycle { now, ..start });
            prop_assert!(!plans.is_empty(), "{:?}", stopped);
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn a_framework_without_offers_is_blocked_by_the_named_rules(view in some_view(), seed: u64) {
        let mut view = view;
        for framework in &mut view.frameworks {
            framework.new_offers_max = None;
        }
        let start = cycle(seed);
        check(&view, start)?;
        // The same when much is in use.
        let plans = allocate(&view, &Options::default(), &start);
        check(&after(&view, &plans), start)?;
    }
}
