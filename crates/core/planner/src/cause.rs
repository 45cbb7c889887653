//! The reason why an app or run gets no room, and its text. Queues, `explain`, `plan` and the status
//! of pools all print it.
//!
//! A *demand* is the tasks that one app or run lacks. *Outside* frameworks are those that are not built in.

use regency_resources::{Milli, Quantities};
use regency_workload::Rights;
use regency_workload::explain::agent_count_with_verb;

use crate::owner::Owner;

/// The maximum number of pools, claims or frameworks that one message names.
const NAMED_MAX: usize = 3;

/// What is in the way of a demand.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cause {
    /// Nothing blocks the demand.
    Room {
        /// The agents on which one task fits.
        n_agents: usize,
        /// Whether it has room only when tasks that are being killed have ended.
        awaits_kills: bool,
    },
    /// Its room is offered to the outside frameworks with these names.
    Offered(Vec<String>),
    /// Its room is claimed: kept for these other waiting apps or runs, each given with its pool.
    Claims(Vec<(Owner, String)>),
    /// Its pool may take no more.
    Limit {
        /// The pool.
        pool: String,
        /// The resource.
        resource: String,
        /// The use of the pool.
        used: Milli,
        /// Its limit.
        limit: Milli,
        /// `Some(amount needed)` if the demand would exceed the limit even after all jobs ended; `None` if waiting helps.
        never_fits: Option<Milli>,
    },
    /// Its room is kept for other pools.
    Guarantees {
        /// The resource.
        resource: String,
        /// The pools, each with whether it lends its unused guarantee to preemptible runs.
        holders: Vec<(String, bool)>,
        /// Whether a preemptible run would have room.
        could_borrow: bool,
    },
    /// Too few agents have room.
    Agents {
        /// The whole message, which says what the agents that come nearest to fitting lack for one task.
        nearest: String,
        /// How many of the required tasks would fit if they did not have to start together.
        n_fitting: usize,
        /// The tasks that would fit if all jobs ended.
        n_fitting_after_jobs: usize,
    },
}

/// Another party that a cause names, unless the ACLs hide it from the reader.
#[derive(Debug, Clone, Copy)]
pub enum Rival<'a> {
    /// The app or run that has a claim.
    Claimant(&'a Owner),
    /// The pool of a claim or of a guarantee.
    Pool(&'a str),
    /// The outside frameworks that hold offers.
    Frameworks,
}

impl Rival<'_> {
    /// Whether the reader may see this party. For a claimant `may_see` decides, because that needs
    /// the definition of its app or job.
    pub fn is_visible(self, rights: &dyn Rights, may_see: impl Fn(&Owner) -> bool) -> bool {
        match self {
            Self::Claimant(owner) => may_see(owner),
            Self::Pool(pool) => rights.may_view_pool(pool),
            Self::Frameworks => rights.may_view_frameworks(),
        }
    }
}

/// A cause, and whether waiting or preemption would remove it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Diagnosis {
    /// The cause.
    pub cause: Cause,
    /// Whether the demand would fit if all jobs ended.
    pub fits_after_jobs: bool,
    /// The tasks that it would preempt, if that would make room.
    pub n_victims: Option<usize>,
}

/// An app that lacks instances, for the status of its pool.
#[derive(Debug, Clone)]
pub struct WaitingApp {
    /// Its id; `None` if the reader may not see it.
    pub id: Option<String>,
    /// Its role.
    pub role: String,
    /// The amounts of one instance.
    pub each: Quantities,
    /// The amounts of all that it lacks.
    pub amounts: Quantities,
    /// What blocks the missing instances; `None` if they were not diagnosed.
    pub cause: Option<Cause>,
}

impl Cause {
    /// Whether the demand will start without intervention.
    #[must_use]
    pub fn has_room(&self) -> bool {
        matches!(self, Self::Room { .. } | Self::Offered(_))
    }

    /// The cause in words. `may_see` is whether the reader may know a rival.
    #[must_use]
    pub fn describe(&self, may_see: &dyn Fn(Rival<'_>) -> bool) -> String {
        let pool_text = |pool: &str| {
            if may_see(Rival::Pool(pool)) {
                format!("pool '{pool}'")
            } else {
                "a pool that you may not view".to_owned()
            }
        };
        match self {
            Self::Room {
                n_agents,
                awaits_kills,
            } => {
                let suffix = if *awaits_kills {
                    " once the tasks that are being killed have ended"
                } else {
                    "; launching"
                };
                format!(
                    "{} room{suffix}",
                    agent_count_with_verb(*n_agents, "has", "have")
                )
            }
            Self::Offered(_) if !may_see(Rival::Frameworks) => {
                "its room is offered to other frameworks; offers that are held expire".to_owned()
            }
            Self::Offered(frameworks) => format!(
                "its room is offered to {}; offers that are held expire",
                list_first_names(frameworks.iter().map(|it| format!("framework '{it}'")))
            ),
            Self::Claims(claims) => {
                let names = claims.iter().map(|(owner, pool)| {
                    if may_see(Rival::Claimant(owner)) {
                        format!("{owner} in {}", pool_text(pool))
                    } else {
                        format!("another user in {}", pool_text(pool))
                    }
                });
                format!(
                    "waits for what is kept by the claim of {}",
                    list_first_names(names)
                )
            }
            Self::Limit {
                pool,
                resource,
                used,
                limit,
                never_fits,
            } => {
                let suffix = never_fits.map(|needed| {
                    format!(", and it needs {needed}, which would not fit if all jobs ended; raise it with 'regency pool set'")
                });
                format!(
                    "waits at the limit of pool '{pool}', which uses {used} of {limit} {resource}{}",
                    suffix.unwrap_or_default()
                )
            }
            Self::Guarantees {
                resource, holders, ..
            } => {
                let names = holders.iter().map(|(pool, lends)| {
                    let policy = if *lends {
                        "lends while no framework wants offers in it"
                    } else {
                        "does not lend"
                    };
                    format!("{}, which {policy}", pool_text(pool))
                });
                format!(
                    "waits because the free {resource} are kept for the guarantee of {}",
                    list_first_names(names)
                )
            }
            Self::Agents { nearest, .. } => nearest.clone(),
        }
    }
}

fn list_first_names(mut names: impl Iterator<Item = String>) -> String {
    let named: Vec<String> = names.by_ref().take(NAMED_MAX).collect();
    match names.count() {
        0 => named.join(", and "),
        n => format!("{}, and {n} more", named.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use crate::fixture::{Pool, Site, Work};

    #[test]
    fn each_obstacle_is_named_by_the_queue_and_foreseen_by_a_trial() {
        let limited = |site: &mut Site| site.set_pool(Pool::new("team").limit("cpus:1"));
        let guaranteed = |site: &mut Site| site.set_pool(Pool::new("ml").guarantee("cpus:3"));
        let claimed = |site: &mut Site| {
            site.set_pool(Pool::new("ml"));
            site.want(Work::run("long", 1, 1).in_role("ml"));
            site.settle();
            site.want(Work::run("large", 4, 1).in_role("ml"));
        };
        let full = |site: &mut Site| site.want(Work::app("other", 3, 1));
        let cases = [
            (
                limited as fn(&mut Site),
                "the limit of pool 'team', which uses 0 of 1 cpus",
            ),
            (
                guaranteed,
                "the guarantee of pool 'ml', which does not lend",
            ),
            (claimed, "the claim of run 1 of large in pool 'ml'"),
            (full, "none has 2 cpus free"),
        ];
        for (arrange, words) in cases {
            let mut site = Site::new(&["cpus:4"]);
            arrange(&mut site);
            site.settle();
            let work = Work::app("web", 2, 1).in_role("team");
            let preview = site.preview(&work).unwrap();
            site.want(work);
            site.settle();
            let cause = site.cause("web");
            assert!(cause.contains(words), "{cause}");
            assert_eq!(preview, format!("0 of 1 fit; {cause}"));
        }
    }

    #[test]
    fn a_hidden_rival_is_not_named() {
        let name = || "payroll".to_owned();
        for cause in [
            super::Cause::Offered(vec![name()]),
            super::Cause::Claims(vec![(super::Owner::app("/payroll"), name())]),
            super::Cause::Guarantees {
                resource: "cpus".to_owned(),
                holders: vec![(name(), true), (name(), false)],
                could_borrow: false,
            },
        ] {
            assert!(cause.describe(&|_| true).contains("payroll"));
            assert!(!cause.describe(&|_| false).contains("payroll"));
        }
    }

    #[test]
    fn offered_room_is_named_with_its_framework() {
        let mut site = Site::new(&["cpus:4"]);
        site.offer_outside(0);
        site.want(Work::app("web", 2, 1));
        site.settle();
        assert!(site.cause("web").contains("offered to framework 'outside'"));
    }
}
