//! Property test of the incremental allocator view: on random histories it equals the view built from scratch.

use std::collections::BTreeSet;

use regency_allocator::{ClusterView, Cycle, OfferPlan, Options, allocate};
use regency_leader_core::allocation;
use regency_leader_core::view_tracker::ViewTracker;
use regency_state::State;
use regency_state_testkit::Workload;
use regency_testkit::Rng;
use regency_types::AgentId;

const N_HISTORIES: u64 = 150;
const N_ENTRIES: usize = 200;

fn plans(view: &ClusterView, state: &State, seed: u64) -> Vec<OfferPlan> {
    let now = state.now();
    allocate(view, &Options::default(), &Cycle { now, seed })
}

#[test]
fn a_tracked_view_is_the_counted_one_and_a_partial_round_offers_the_same() {
    let mut n_offers_under_quotas = 0;
    for seed in 0..N_HISTORIES {
        let mut workload = Workload::new(seed);
        let mut rng = Rng::new(seed);
        let mut state = State::default();
        let mut tracker = ViewTracker::default();
        let mut attached = BTreeSet::new();
        for entry in 0..N_ENTRIES {
            let proposal = workload.next(&state);
            let applied = state.apply(&proposal);
            workload.applied(&proposal, &applied);
            // A round may see several entries at once.
            if rng.chance(40) {
                continue;
            }
            let mut changes: Vec<(AgentId, bool)> = Vec::new();
            for agent in state.agents() {
                if rng.chance(30) {
                    changes.push((agent.id.clone(), rng.chance(80)));
                }
            }
            for (agent, is_attached) in &changes {
                attached.remove(agent);
                attached.extend(is_attached.then(|| agent.clone()));
            }
            tracker.follow(&state, changes);

            let connected = state.frameworks().map(|f| f.id.clone()).collect();
            let mut counted = allocation::view(&state, &attached, &connected, |_| false);
            let tracked = tracker.view(None, &connected, |_| false);
            assert_eq!(tracked, counted, "seed {seed}, entry {entry}");

            let mut only: BTreeSet<AgentId> = state.agents().map(|a| a.id.clone()).collect();
            only.retain(|_| rng.chance(50));
            for agent in &mut counted.agents {
                agent.may_be_offered &= only.contains(&agent.id);
            }
            let partial = tracker.view(Some(&only), &connected, |_| false);
            let offers = plans(&partial, &state, seed);
            let expected = plans(&counted, &state, seed);
            assert_eq!(offers, expected, "seed {seed}, entry {entry}");
            if state.role_configs().any(|c| !c.quota.guarantees.is_empty()) {
                n_offers_under_quotas += offers.len();
            }
        }
    }
    assert!(n_offers_under_quotas > 50, "{n_offers_under_quotas}");
}
