//! The handler of `ChangeCluster`: continues a restored or recovered state under a new cluster id.
//!
//! The former cluster is recorded as an *ancestor*. Each agent then owes an *inventory*, the list of all that it runs.

use crate::applied::ApplyResult;
use crate::bounds;
use crate::command::ChangeCluster;
use crate::commands::outbox;
use crate::model::{Ancestor, Consumption};
use crate::outcome::Refusal;
use crate::state::State;

/// Gives the state a new cluster id. What the former cluster did after this state was saved is unknown here, so nothing
/// issued from now on may collide with it: ids carry the new cluster, launch generations skip far ahead, and each
/// agent's command numbers start again from the inventory that is requested when it attaches.
pub(crate) fn change_cluster(state: &mut State, command: ChangeCluster) -> ApplyResult {
    if state.cluster == Some(command.to) {
        return ApplyResult::done(Vec::new());
    }
    let is_ancestor = state.ancestors.iter().any(|a| a.cluster == command.to);
    if state.cluster != Some(command.from) || is_ancestor {
        return Refusal::WrongCluster.into();
    }
    discard_offers(state);
    // These digests of the state were reported by the masters of the former cluster, for positions in its log.
    state.state_hashes.clear();
    require_inventories(state);
    state.counters.generation += bounds::GENERATIONS_SKIPPED;
    // A hold suspends an order from the backup, such as a drain, until an operator releases it. Clusters at older
    // feature levels have no holds.
    let allows_holds = state.feature_level() >= crate::level::FEATURE_LEVEL_ORPHANS;
    state.ancestors.push_back(Ancestor {
        cluster: command.from,
        index: command.index,
        wall: state.wall,
        n_frameworks: state.counters.framework,
        allows_holds,
    });
    while state.ancestors.len() > bounds::ANCESTORS_MAX {
        state.ancestors.pop_front();
    }
    state.cluster = Some(command.to);
    ApplyResult::done(Vec::new())
}

/// Forgets the former cluster's offers. No framework has an open stream before a term begins, so nothing is sent.
fn discard_offers(state: &mut State) {
    let offers: Vec<_> = state.offers.keys().copied().collect();
    for offer in offers {
        state.consume_offer(offer, Consumption::Rescinded);
    }
    let inverse_offers: Vec<_> = state.inverse_offers.keys().copied().collect();
    for offer in inverse_offers {
        state.remove_inverse_offer(offer);
    }
    state.consumed_offers.clear();
}

/// Makes every agent owe an inventory, and drops the launches that are queued for it: the former cluster may have
/// delivered them after the backup, and no task may run twice.
fn require_inventories(state: &mut State) {
    let agents: Vec<_> = state.agents.keys().cloned().collect();
    for id in agents {
        // The agent may have received commands after the backup, so it is treated like one that has reported a higher
        // command number than the state knows. That drops its queued launches, and queues its other commands again.
        let higher_seq = state.agents.get(&id).map_or(0, |a| a.command_seq) + 1;
        outbox::renumber_if_agent_is_ahead(state, &id, higher_seq);
        if let Some(agent) = state.agent_mut(&id) {
            agent.awaits_inventory = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use regency_types::{AgentEpoch, ClusterId, FrameworkId};

    use super::*;
    use crate::command::{Command, KillTask};
    use crate::commands::fixture::{TestCluster, begin_term};

    fn change(from: u128, to: u128) -> Command {
        Command::ChangeCluster(ChangeCluster {
            from: ClusterId(from),
            to: ClusterId(to),
            index: 9,
        })
    }

    #[test]
    fn a_state_goes_on_under_another_id_once_and_never_back() {
        let mut given = TestCluster::new();
        given.agent(1, "cpus:4");
        assert_eq!(given.refused(change(6, 8)), Refusal::WrongCluster);
        given.ok(change(7, 8));
        let once = given.state.clone();
        given.ok(change(7, 8));
        assert_eq!(given.state.ancestors, once.ancestors);
        assert_eq!(given.state.agents, once.agents);
        assert_eq!(given.state.cluster(), Some(ClusterId(8)));
        assert_eq!(given.refused(change(8, 7)), Refusal::WrongCluster);
        assert_eq!(
            given.refused(Command::BeginTerm(begin_term(2))),
            Refusal::WrongCluster
        );
        let known = given.state.ancestors().next().expect("one");
        assert_eq!((known.cluster, known.index), (ClusterId(7), 9));
    }

    #[test]
    fn no_offer_and_no_launch_of_the_former_cluster_is_left() {
        let (mut given, agent, framework, key) = TestCluster::with_task();
        let before = given.state.counters().generation;
        given.ok(Command::KillTask(KillTask {
            task: key.clone(),
            agent: None,
            grace: None,
        }));
        given.offer(&framework, &agent, "cpus:1");
        given.ok(change(7, 8));
        assert_eq!(given.state.offers().count(), 0);
        assert_eq!(given.state.n_consumed(), 0);
        assert!(given.state.counters().generation > before + u64::from(u32::MAX));
        let outbox = given.outbox(&agent);
        assert!(
            !outbox.iter().any(|c| c.launches().next().is_some()),
            "{outbox:?}"
        );
        let record = given.state.agent(&agent).expect("kept");
        assert!(record.awaits_inventory && record.available().is_empty());
        // Nothing is placed on an agent before it has sent its inventory.
        assert_eq!(
            given
                .state
                .agent_of_epoch(AgentEpoch(1))
                .map(|a| a.id.clone()),
            Some(agent)
        );
    }

    #[test]
    fn a_framework_that_ended_before_stays_removed_and_a_later_one_may_come() {
        let mut given = TestCluster::new();
        given.subscribe(None, 1);
        given.state.frameworks.clear();
        given.ok(change(7, 8));
        let of = |n: u64| -> FrameworkId { ClusterId(7).framework_id(n) };
        assert!(given.state.is_framework_removed(&of(0)));
        assert!(!given.state.is_framework_removed(&of(1)));
        assert_eq!(given.subscribe(Some(of(1)), 2), of(1));
        assert_eq!(given.subscribe(None, 3), ClusterId(8).framework_id(1));
    }
}
