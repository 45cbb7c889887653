//! The choice of the tasks of jobs to preempt for a waiting app or run.
//!
//! A *victim* is one task, or a whole gang (tasks that only run together), that may be killed.
//! A *pool* is a top-level role, and its *guarantee* is the resources that it is promised. The use of a pool is
//! compared with its guarantee only in the *scarce* resources: those that the waiting work lacks.
//! Nothing is killed here: victims are only counted as killed in the *model*, the planner's `Cluster`.
//!
//! | module | job |
//! |---|---|
//! | `scarcity` | which resources are scarce |
//! | `candidates` | which victims may be killed, and in which order |
//! | `search` | which of those candidates a request needs |
//! | `node_ranking` | which of equal candidates free the best agents |
//! | `for_quotas` | preemption for a lowered limit, or for the guarantee of a framework |

mod candidates;
mod for_quotas;
mod node_ranking;
mod scarcity;
mod search;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use regency_types::TaskId;

use crate::cluster::{Cluster, VictimIndex};
use crate::owner::Owner;
use crate::placement::{Placement, PlacementRequest};
use crate::room_rules::RoomRules;

/// The maximum number of tasks that are killed for one request. One log entry must hold all the kills.
const TASKS_MAX: usize = 2_000;
/// The maximum total size of the stored records of their runs, which the same entry rewrites.
const RECORD_BYTES_MAX: usize = 3 << 20;

/// Attempts of one run that are killed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Preemption {
    /// Their tasks.
    pub tasks: Vec<TaskId>,
    /// The app or run that gets their room, if any does.
    pub claimant: Option<Owner>,
    /// Why the kills are allowed, as text for users. It is printed after the claimant, if there is one.
    pub rule: String,
}

/// Victims by their index in the model, each with the rule that allows its kill.
pub(crate) type Kills = Vec<(VictimIndex, String)>;

/// What entitles work to preempt.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Justification {
    /// The work stays within its pool's guarantee, and so may preempt in pools of any priority.
    Guarantee,
    /// The work has a higher priority than its victims.
    Priority,
}

/// One way to make room for a request.
struct VictimSet {
    justification: Justification,
    victims: Vec<VictimIndex>,
    /// Where the tasks fit once the victims have ended.
    placement: Placement,
}

impl<'a> Cluster<'a> {
    /// Chooses the victims that make room for a request, and counts them as killed. Returns `None` if
    /// preemption cannot make room. `run_priority` is `None` for an app.
    pub(crate) fn preempt_for(
        &mut self,
        request: PlacementRequest<'_, 'a>,
        run_priority: Option<u8>,
        rules: RoomRules<'_>,
    ) -> Option<(Kills, Placement)> {
        let pool = request.pool();
        if !self.has_victims_for(pool, run_priority) {
            return None;
        }
        let best = self.best_victim_set(request, run_priority, rules)?;
        self.count_as_killed(&best.victims);
        let mut kills = Kills::with_capacity(best.victims.len());
        for victim in best.victims {
            let rule = self.describe_rule(victim, pool, run_priority, best.justification);
            kills.push((victim, rule));
        }
        Some((kills, best.placement))
    }

    /// The set that places the most tasks, and then has the fewest victims. The model is the same afterwards.
    fn best_victim_set(
        &mut self,
        request: PlacementRequest<'_, 'a>,
        run_priority: Option<u8>,
        rules: RoomRules<'_>,
    ) -> Option<VictimSet> {
        let pool = request.pool();
        let scarce = self.scarce_resources(request, rules);
        let find = |cluster: &mut Self, justification| {
            cluster.find_victim_set(request, run_priority, rules, &scarce, justification)
        };
        if self.account(pool).quota.guarantees.is_empty() {
            return find(self, Justification::Priority);
        }
        let Some(by_guarantee) = find(self, Justification::Guarantee) else {
            return find(self, Justification::Priority);
        };
        let is_own = |victim: &VictimIndex| self.attempts.victims[*victim].pool == pool;
        if !by_guarantee.victims.iter().any(is_own) {
            return Some(by_guarantee);
        }
        // Victims in the request's own pool may have been chosen only to bring that pool back within its guarantee.
        // Preemption by priority does not require that, so it may need fewer victims.
        let by_priority = find(self, Justification::Priority);
        std::iter::once(by_guarantee)
            .chain(by_priority)
            .min_by_key(|set| (Reverse(set.placement.len()), set.victims.len()))
    }

    /// The victims that make room under one justification. The model is the same afterwards.
    fn find_victim_set(
        &mut self,
        request: PlacementRequest<'_, 'a>,
        run_priority: Option<u8>,
        rules: RoomRules<'_>,
        scarce: &[String],
        justification: Justification,
    ) -> Option<VictimSet> {
        let pool = request.pool();
        // A candidate must rank below the request, and no guarantee may protect it. The latter holds if it is in the
        // request's own pool, or in a pool that has no guarantee or uses more than its guarantee.
        let candidates = self.victims_in_order(pool, scarce, |victim| {
            self.is_outranked_by(victim, pool, run_priority, justification)
                && self.is_unprotected(victim, pool, scarce)
                && self.frees_room_or_quota(victim, pool)
        });
        let justified_rules = RoomRules {
            within_own_guarantee_of: match justification {
                Justification::Guarantee => Some(scarce),
                Justification::Priority => None,
            },
            ..rules
        };
        let (victims, placement) =
            self.choose_on_best_nodes(&candidates, scarce, request, justified_rules)?;
        Some(VictimSet {
            justification,
            victims,
            placement,
        })
    }

    /// Whether the kills of these victims and the records of their runs fit into one log entry.
    fn kills_fit_one_log_entry(&self, victims: &[VictimIndex]) -> bool {
        let victims = victims.iter().map(|index| &self.attempts.victims[*index]);
        let records: BTreeMap<_, _> = victims
            .clone()
            .map(|victim| (victim.run, victim.record_bytes))
            .collect();
        victims.map(|victim| victim.tasks.len()).sum::<usize>() <= TASKS_MAX
            && records.values().sum::<usize>() <= RECORD_BYTES_MAX
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::fixture::{Pool, Site, Work};

    #[test]
    fn the_example_of_the_first_page() {
        let mut site = Site::new(&["cpus:4", "cpus:4"]);
        site.set_pool(Pool::new("ml").guarantee("cpus:4").lending());
        site.want(Work::run("render", 1, 7).in_role("batch").preemptible());
        site.settle();
        site.want(Work::run("train", 4, 1).in_role("ml"));
        site.want(Work::app("web", 1, 1).in_role("batch"));
        site.settle();
        assert_eq!(site.running(), json!({"render": 3, "train": 1, "web": 1}));
    }

    #[test]
    fn a_task_on_a_deactivated_agent_does_not_prevent_the_preemption_of_another() {
        let mut site = Site::new(&["cpus:2", "cpus:2"]);
        site.set_pool(Pool::new("batch").guarantee("cpus:2"));
        site.set_pool(Pool {
            priority: 90,
            ..Pool::new("high")
        });
        site.want(Work::run("render", 2, 2).in_role("batch").preemptible());
        site.settle();
        site.deactivate(0);
        site.want(Work::app("web", 2, 1).in_role("high"));
        site.settle();
        assert_eq!(site.running(), json!({"render": 1, "web": 1}));
    }

    #[test]
    fn a_planned_loan_does_not_let_a_borrower_pass_earlier_work() {
        let mut site = Site::new(&["cpus:4"]);
        site.set_pool(Pool::new("ml").guarantee("cpus:2").lending());
        site.want(Work::run("first", 2, 1).in_role("batch").preemptible());
        site.want(Work::run("second", 2, 1).in_role("batch"));
        site.want(Work::run("third", 2, 1).in_role("batch").preemptible());
        site.settle();
        assert_eq!(site.running(), json!({"first": 1, "second": 1}));
    }

    #[test]
    fn lent_gpus_return_from_a_pool_within_its_guarantee_of_cpus() {
        let mut site = Site::new(&["cpus:8;gpus:2"]);
        site.set_pool(Pool::new("ml").guarantee("cpus:2;gpus:2").lending());
        site.set_pool(Pool::new("web").guarantee("cpus:4"));
        site.want(
            Work::run("borrower", 1, 2)
                .in_role("web")
                .preemptible()
                .with_gpus(1),
        );
        site.settle();
        assert_eq!(site.running(), json!({"borrower": 2}));
        // Its third cpu is above its guarantee, but cpus are not short.
        site.want(Work::run("train", 3, 1).in_role("ml").with_gpus(2));
        site.settle();
        assert_eq!(site.running(), json!({"train": 1}));
    }

    #[test]
    fn lent_disk_returns_for_a_volume() {
        let mut site = Site::new(&["cpus:4;disk:4000"]);
        site.set_pool(Pool::new("a").guarantee("disk:3000").lending());
        site.set_pool(Pool::new("b").guarantee("cpus:2"));
        site.want(Work {
            disk: 4000,
            ..Work::run("borrower", 1, 1).in_role("b").preemptible()
        });
        site.settle();
        assert_eq!(site.running(), json!({"borrower": 1}));
        site.want(Work {
            volume: 2000,
            ..Work::app("database", 1, 1).in_role("a")
        });
        site.settle();
        assert_eq!(site.running(), json!({"database": 1}));
    }

    #[test]
    fn a_victim_that_leaves_its_pool_the_guarantee_goes_before_a_younger_one() {
        let mut site = Site::new(&["cpus:4"]);
        site.set_pool(Pool::new("a").guarantee("cpus:1").lending());
        site.set_pool(Pool::new("b").guarantee("cpus:3"));
        for (name, cpus) in [("small", 1), ("large", 3)] {
            site.want(Work::run(name, cpus, 1).in_role("b").preemptible());
            site.settle();
        }
        site.want(Work::run("owner", 1, 1).in_role("a"));
        site.settle();
        assert_eq!(site.running(), json!({"large": 1, "owner": 1}));
    }

    #[test]
    fn a_victim_on_a_deactivated_agent_frees_the_limit_of_its_pool() {
        let mut site = Site::new(&["cpus:2"]);
        site.set_pool(Pool::new("p").limit("cpus:2"));
        site.want(Work::run("low", 1, 2).in_role("p").preemptible());
        site.settle();
        site.add_agent("cpus:2");
        site.deactivate(0);
        site.want(Work {
            priority: Some(90),
            ..Work::run("urgent", 1, 1).in_role("p")
        });
        site.settle();
        assert_eq!(site.running(), json!({"low": 1, "urgent": 1}));
    }

    #[test]
    fn nothing_is_killed_for_a_demand_that_would_not_fit() {
        let mut site = Site::new(&["cpus:2", "cpus:2"]);
        site.set_pool(Pool::new("p"));
        site.want(Work::run("low", 1, 4).in_role("p").preemptible());
        site.settle();
        site.want(Work::app("large", 3, 1).in_role("p"));
        site.settle();
        assert_eq!(site.n_killed, 0);
    }

    #[test]
    fn a_pool_above_its_guarantee_preempts_no_more_of_its_own_work_than_needed() {
        let mut site = Site::new(&["cpus:6"]);
        site.set_pool(Pool::new("p").guarantee("cpus:2"));
        site.want(Work::run("batch", 1, 6).in_role("p").preemptible());
        site.settle();
        site.want(Work::app("web", 2, 1).in_role("p"));
        site.settle();
        assert_eq!(site.running(), json!({"batch": 4, "web": 1}));
        assert_eq!(site.n_killed, 2);
    }

    #[test]
    fn a_borrower_on_an_agent_that_is_out_of_use_covers_no_loan() {
        let mut site = Site::new(&["cpus:2", "cpus:2"]);
        site.set_pool(Pool::new("ml").guarantee("cpus:2").lending());
        site.want(Work::run("borrower", 2, 1).in_role("batch").preemptible());
        site.settle();
        site.deactivate(0);
        site.want(Work::app("web", 2, 1).in_role("web"));
        site.settle();
        assert_eq!(site.running(), json!({"borrower": 1}));
    }
}
