//! Property test of the incremental statistics: after every entry of random histories they equal a full recount.

use std::collections::{BTreeMap, BTreeSet};

use regency_resources::{Quantities, role};
use regency_state::State;
use regency_state::model::AgentPhase;
use regency_state::model::DrainProgress;
use regency_state_testkit::Workload;
use regency_stats::{AgentState, ClusterStats};
use regency_testkit::Rng;
use regency_types::TaskState;

const N_HISTORIES: u64 = 24;
/// So many must launch a task and end an offer; some do not, by chance.
const N_BUSY_MIN: u64 = 20;
const N_ENTRIES: usize = 300;

/// Counts everything, record by record.
fn check(stats: &ClusterStats, state: &State) {
    let agents = |is: &dyn Fn(&AgentPhase) -> bool| {
        state.agents().filter(|agent| is(&agent.phase)).count() as u64
    };
    let registered = agents(&|phase| matches!(phase, AgentPhase::Registered));
    assert_eq!(stats.agents_registered(), registered);
    let active = state.agents().filter(|agent| agent.is_active());
    assert_eq!(stats.agents(AgentState::Active), active.count() as u64);
    let draining = state.agents().filter(|a| {
        a.is_registered() && a.deactivated && a.drain_progress() == Some(DrainProgress::Draining)
    });
    assert_eq!(stats.agents(AgentState::Draining), draining.count() as u64);
    let unreachable = agents(&|phase| matches!(phase, AgentPhase::Unreachable { .. }));
    assert_eq!(stats.agents(AgentState::Unreachable), unreachable);
    assert_eq!(
        stats.agents(AgentState::Gone),
        state.gone_agents().count() as u64
    );
    let since = state.agents().filter_map(|agent| match agent.phase {
        AgentPhase::Unreachable { since, .. } => Some(state.now().since(since)),
        _ => None,
    });
    let longest = since.max().unwrap_or_default();
    assert_eq!(stats.unreachable_max(state.now()), longest);

    for one in TaskState::ALL {
        let tasks = state.tasks().filter(|task| task.state == one);
        assert_eq!(stats.tasks(one), tasks.count() as u64, "{one:?}");
    }
    let on_unreachable = state.tasks().filter(|task| {
        let agent = state.agent(&task.agent);
        let unreachable = |phase: &_| matches!(phase, AgentPhase::Unreachable { .. });
        !task.is_terminal() && agent.is_some_and(|agent| unreachable(&agent.phase))
    });
    let n_reported = stats.agent_tasks(AgentState::Unreachable);
    assert_eq!(n_reported, on_unreachable.count() as u64);
    let unacked: u64 = state.frameworks().map(|f| f.n_unacked).sum();
    assert_eq!(stats.updates_unacknowledged(), unacked);
    assert_eq!(stats.offers(), state.offers().count() as u64);
    let subscribed = state.frameworks().filter(|f| f.is_subscribed()).count() as u64;
    assert_eq!(stats.frameworks().subscribed, subscribed);

    let (mut total, mut used, mut offered) = <(Quantities, Quantities, Quantities)>::default();
    for agent in state.agents().filter(|agent| agent.is_registered()) {
        total.add_resources(&agent.total);
        used.add_resources(&agent.allocated);
        offered.add_resources(&agent.offered);
    }
    assert_eq!((stats.total(), stats.used()), (&total, &used));
    assert_eq!(stats.offered(), &offered);
    check_roles(stats, state);
}

fn check_roles(stats: &ClusterStats, state: &State) {
    let mut used: BTreeMap<&str, Quantities> = BTreeMap::new();
    let mut add = |name, resources: &_| {
        for name in std::iter::once(name).chain(role::ancestors(name)) {
            used.entry(name).or_default().add_resources(resources);
        }
    };
    for task in state.tasks() {
        if !task.is_terminal() && task.state != TaskState::Unreachable {
            add(&task.role, &task.resources);
        }
    }
    for agent in state.agents().filter(|agent| agent.is_registered()) {
        for executor in agent.executors.values() {
            add(&executor.role, &executor.resources);
        }
    }
    let roles = stats.roles(usize::MAX, &BTreeSet::new(), state.now());
    for role in &roles {
        let counted = used.remove(role.role.as_str()).unwrap_or_default();
        assert_eq!(role.used, counted, "{}", role.role);
        assert_eq!(role.weight, state.weight_of(&role.role));
        assert_eq!(role.guarantees, state.quota_of(&role.role).guarantees);
        let wanting = state.frameworks().filter(|framework| {
            framework.is_subscribed()
                && framework.spec.roles.contains(&role.role)
                && !framework.suppressed.contains(&role.role)
        });
        assert_eq!(role.frameworks.wanting, wanting.count() as u64);
    }
    used.retain(|_, used| !used.is_empty());
    assert!(used.is_empty(), "roles that are not told: {used:?}");
    // Roles that are gone leave nothing.
    let recomputed =
        ClusterStats::from_state(state).roles(usize::MAX, &BTreeSet::new(), state.now());
    let shares = |roles: &[regency_stats::RoleStats]| -> Vec<_> {
        let shares = roles.iter().map(|role| (role.role.clone(), role.share));
        shares.collect()
    };
    assert_eq!(shares(&roles), shares(&recomputed));
}

#[test]
fn incremental_stats_equal_a_full_recount() {
    let mut n_busy = 0;
    for seed in 0..N_HISTORIES {
        let mut workload = Workload::new(seed);
        let mut rng = Rng::new(seed);
        let mut state = State::default();
        let mut kept = ClusterStats::default();
        let mut skipping = ClusterStats::default();
        let mut begun = 0;
        let mut ended = 0;
        let mut offers_made = 0;
        let mut offers_ended = 0;
        for _ in 0..N_ENTRIES {
            let proposal = workload.next(&state);
            let before = state.clone();
            let applied = state.apply(&proposal);
            workload.applied(&proposal, &applied);

            let ends = kept.follow(&state);
            check(&kept, &state);
            begun += state
                .tasks()
                .filter(|task| !task.is_terminal())
                .filter(|task| {
                    let old = before.task(&task.key);
                    old.is_none_or(|old| old.generation != task.generation)
                })
                .count() as u64;
            ended += ends.tasks.values().sum::<u64>();
            assert_eq!(begun - ended, kept.tasks_active(), "seed {seed}");
            let new = state
                .offers()
                .filter(|offer| before.offer(offer.id).is_none());
            offers_made += new.count() as u64;
            offers_ended += ends.offers.values().sum::<u64>();
            assert_eq!(offers_made - offers_ended, kept.offers(), "seed {seed}");
            // A snapshot took the place of entries.
            if rng.chance(10) {
                skipping.follow(&state);
                check(&skipping, &state);
            }
        }
        n_busy += u64::from(begun > 0 && offers_ended > 0);
    }
    assert!(n_busy >= N_BUSY_MIN, "only {n_busy} did anything");
}
