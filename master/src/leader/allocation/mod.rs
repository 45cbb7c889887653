//! The leader's allocation loop: runs the planner and the allocator over a view of the state, and proposes their claims,
//! and their offers in entries of bounded size.
//!
//! - The *planner* assigns resources to the built-in *engines*, which run apps and jobs. A *claim* holds resources
//!   for one of their demands.
//! - The *allocator* makes Mesos offers to *outside* frameworks: all that are not built in.
//! - A *full* round considers all agents, a *partial* round only those where resources became free.
//!
//! For example, a task ends on one agent. That requests a partial round, which plans for this agent, commits any
//! claims and preemptions, and then the offers. If planning took 2 ms, the next partial round starts no sooner than 8
//! ms later ([`PAUSE_FACTOR`]).
//!
//! | file | job |
//! |---|---|
//! | this one | when a round runs, and on which thread |
//! | `planning` | the plan of one round |
//! | `cluster_view` | the allocator's input |
//! | `pending_calls` | planning for calls that are not committed yet |
//! | `proposals` | the log entries of a plan |
//! | `round_metrics` | the durations of rounds, and the count of withheld offers |

mod cluster_view;
mod pending_calls;
mod planning;
mod proposals;
mod round_metrics;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use regency_workload::framework::{JOBS, SERVICES};

pub(crate) use self::cluster_view::{could_be_offered, view};
use self::planning::AllocationRounds;
use self::proposals::commit;
use super::Leader;
use super::allocation_requests::DueRound;

/// Pause between two rounds, as a multiple of the first one's duration: allocation for a large cluster must not keep
/// the leader busy.
const PAUSE_FACTOR: u32 = 4;
/// The smaller factor that applies after a plan with as many launches as one plan may have. More tasks may fit, so the
/// engines are waiting for the next plan, and their backlog already paces the planner.
const LAUNCH_LIMIT_PAUSE_FACTOR: u32 = 1;
/// After a round shorter than this, the pause applies only to partial rounds.
const LONG_ROUND: Duration = Duration::from_millis(10);
/// A round over more agents is planned on a thread of its own.
const INLINE_AGENTS_MAX: usize = 200;

/// Runs allocation rounds until the term ends. Each iteration waits until a round is requested or the allocation
/// interval has passed, plans the round, computes the next pause from the time that planning took, and commits the
/// plan.
pub(crate) async fn run(leader: Arc<Leader>) {
    let mut period = tokio::time::interval(leader.config.allocation_interval);
    period.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut rounds = AllocationRounds::default();
    let mut pause_until = Instant::now();
    // The time at which the planner wants to run again, even if nothing requests a round.
    let mut replan_at = None;
    loop {
        let replan_due = async {
            match replan_at {
                Some(at) => tokio::time::sleep_until(Instant::max(at, pause_until).into()).await,
                None => std::future::pending().await,
            }
        };
        let round = tokio::select! {
            round = leader.allocation_requests.next(pause_until) => round,
            tick = period.tick() => leader.allocation_requests.take_as_full_round(tick.into_std()),
            () = replan_due => {
                replan_at = None;
                leader.allocation_requests.request_round_for_demands();
                continue;
            }
        };
        let started = Instant::now();
        let round_plan = if needs_blocking_thread(&leader, &round) {
            let leader = Arc::clone(&leader);
            let planning = move || (rounds.plan(&leader, &round), rounds);
            let (round_plan, updated_rounds) = match regency_runtime::spawn_blocking(planning).await
            {
                Ok(planned) => planned,
                // This loop is one of the leader's background tasks, so returning from it makes the leader step down.
                Err(error) => return tracing::error!(%error, "allocation failed"),
            };
            rounds = updated_rounds;
            round_plan
        } else {
            rounds.plan(&leader, &round)
        };
        let duration = started.elapsed();
        // A leader that is behind with its work keeps the long pause, because more offers would only make its queues
        // longer.
        let pause_factor = if round_plan.plan.is_at_launch_limit && !leader.is_backed_up() {
            LAUNCH_LIMIT_PAUSE_FACTOR
        } else {
            PAUSE_FACTOR
        };
        pause_until = Instant::now() + duration * pause_factor;
        let replan_delay = commit(&leader, round_plan).await;
        replan_at = replan_delay.map(|delay| Instant::now() + delay);
        let applied = leader.state();
        rounds.planner.assign_offers_to_owners(&applied.state);
        leader.publish_planner_report(&rounds.planner, &applied.state);
        drop(applied);
        if duration > LONG_ROUND {
            // Full rounds pause as well.
            tokio::time::sleep_until(pause_until.into()).await;
        }
    }
}

/// Whether the round may take too long to run on a thread of the async runtime: it covers many agents, or the
/// framework of a built-in engine exists.
fn needs_blocking_thread(leader: &Leader, round: &DueRound) -> bool {
    let n_agents = round.agents.as_ref().map(BTreeSet::len);
    let state = &leader.state().state;
    n_agents.unwrap_or_else(|| state.n_agents()) > INLINE_AGENTS_MAX
        || [SERVICES, JOBS]
            .iter()
            .any(|it| it.current(state).is_some())
}
