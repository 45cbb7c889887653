//! The text that explains to a user why a run is still waiting for resources. The planner diagnoses the cause, and this
//! module puts it into words.
//!
//! Jobs and pools that the reader may not see are not named. The explanation also quotes the run's last preemption,
//! whose text was stored without regard to any reader, so `without_hidden_pool` removes a hidden pool from it.
//!
//! A *claim* keeps room on agents for one run; an *assured* claim waits only for killed tasks to end. A *gang* is a run
//! that needs room for all its tasks at once. In a pool that has a price, runs *bid* for room, so a run may also wait
//! because it cannot bid or has lost to another job.

use regency_planner::{Cause, Cluster, Diagnosis, Owner, PoolName, Rival, Shape};
use regency_state::model::Claim;
use regency_workload::constraint::ConstraintError;

use super::{View, WaitingKind};
use crate::planning::{active_runs, demand};
use crate::run::Run;
use crate::spec::RunSpec;
use crate::{Definition, RunKey};

/// Clients recognize this prefix as an ordinary short wait.
const SHORT_WAIT_PREFIX: &str = "waits for an offer";
/// In a larger cluster, a run that has room on some of this many agents is not tried on the others.
const SAMPLE_AGENTS: usize = 16;

/// The reason why the planner cannot diagnose a run.
#[derive(Debug, thiserror::Error)]
pub(super) enum DiagnosisError {
    #[error("its definition cannot be read")]
    UnreadableDefinition,
    #[error(transparent)]
    Constraint(#[from] ConstraintError),
}

impl<'a> View<'a> {
    /// All reasons in one text: the run's claim, its lack of room, its lost bids and its last
    /// preemption.
    pub(super) fn no_room_reason(&self, run: &Run, definition: &Definition) -> String {
        let state = &self.catalog.state;
        let spec = &definition.job.run;
        let claim = state.claim(run.key.owner().as_str());
        let mut parts = Vec::new();
        if let Some(claim) = claim {
            parts.push(describe_claim(claim));
        }
        if claim.is_none_or(|it| !it.is_assured) {
            parts.push(self.cached_shortage(run, definition, claim.is_some()));
            parts.extend(
                self.priced_pools(spec)
                    .filter_map(|(pool, pricing)| self.outbid_reason(run, spec, pool, &pricing)),
            );
        }
        if run.is_preempted
            && let Some(last) = run.preemptions.last()
        {
            parts.push(format!("was preempted {}", self.preemption(last).cause));
        }
        parts.join("; ")
    }

    /// The lack of room in words. It is computed once for all runs of the same `WaitingKind`.
    fn cached_shortage(&self, run: &Run, definition: &Definition, has_claim: bool) -> String {
        // The priority matters only for whom a run may preempt, and a preempted run may preempt nobody.
        let preempting_priority = if run.is_preempted {
            None
        } else {
            Some(run.priority)
        };
        let mut cache = self.shortages.borrow_mut();
        let kind = WaitingKind {
            job: run.key.job.clone(),
            version: run.version,
            priority: preempting_priority,
            has_claim,
        };
        let shortage = cache
            .entry(kind)
            .or_insert_with(|| self.shortage_in_all_roles(run, definition));
        shortage.clone()
    }

    /// The planner's model of the state.
    pub(crate) fn cluster_model(&self) -> Cluster<'a> {
        let catalog = self.catalog;
        let runs = active_runs(catalog);
        let mut cluster = Cluster::for_status_queries(
            &catalog.state,
            &catalog.hosts,
            self.reader.conditions,
            &runs,
        );
        let every_claim = |_: &Claim| true;
        cluster.add_claims(every_claim);
        cluster
    }

    /// What keeps a run from its room in one role.
    ///
    /// # Errors
    /// If its definition cannot be read, or its constraints are invalid.
    pub(super) fn diagnose(&self, key: &RunKey, role: &str) -> Result<Diagnosis, DiagnosisError> {
        let catalog = self.catalog;
        let lookup = catalog.runs.get(key).and_then(|run| {
            let definition = catalog.definition_of(run)?;
            // Take the catalog's copy of the role, because the cached cluster model outlives the argument `role`.
            let role = definition.job.run.roles().iter().find(|it| *it == role)?;
            Some((run, definition, role))
        });
        let (run, definition, role) = lookup.ok_or(DiagnosisError::UnreadableDefinition)?;
        let needs = definition.requirements(role, self.reader.default_roles, self.reader.region)?;
        let demand = demand(definition, run, self.reader.now);
        let mut cluster = self.cluster.borrow_mut();
        let cluster = cluster.get_or_insert_with(|| self.cluster_model());
        Ok(cluster.diagnose(&Shape::for_run(needs), &demand, Some(run.priority)))
    }

    /// The lack of room in each role of a job. The roles are named if there are several.
    fn shortage_in_all_roles(&self, run: &Run, definition: &Definition) -> String {
        let roles = definition.job.run.roles();
        if let [role] = roles {
            return self.shortage(run, definition, role);
        }
        let in_role = |role: &String| format!("'{role}': {}", self.shortage(run, definition, role));
        roles.iter().map(in_role).collect::<Vec<_>>().join("; ")
    }

    fn shortage(&self, run: &Run, definition: &Definition, role: &str) -> String {
        if let Some(room) = self.room_in_sample(run, definition, role) {
            let text = room.describe(&|_| false);
            return format!("{SHORT_WAIT_PREFIX}; at least {text}");
        }
        let diagnosis = match self.diagnose(&run.key, role) {
            Ok(diagnosis) => diagnosis,
            Err(error) => return error.to_string(),
        };
        let text = self.describe_cause(&diagnosis.cause, &definition.job.run);
        let lacks_agents = matches!(diagnosis.cause, Cause::Agents { .. });
        match diagnosis.n_victims {
            Some(n) => format!(
                "{text}; it preempts {n} task(s) when they have had the minimum run time of their pool, by default 60 s"
            ),
            None if lacks_agents && diagnosis.fits_after_jobs && self.has_pool_settings() => {
                format!(
                    "{text}; it can preempt nothing, and waits for jobs to end, after the more urgent and earlier runs of its pool"
                )
            }
            None => text,
        }
    }

    /// A [`Cause::Room`], if a few agents of a large cluster show that nothing blocks the run.
    fn room_in_sample(&self, run: &Run, definition: &Definition, role: &str) -> Option<Cause> {
        let catalog = self.catalog;
        if catalog.state.n_agents() <= SAMPLE_AGENTS || self.cluster.borrow().is_some() {
            return None;
        }
        let reader = &self.reader;
        let shape = Shape::for_run(
            definition
                .requirements(role, reader.default_roles, reader.region)
                .ok()?,
        );
        let mut sample = Cluster::sample(
            &catalog.state,
            &catalog.hosts,
            reader.conditions,
            &shape,
            SAMPLE_AGENTS,
        )?;
        let demand = demand(definition, run, reader.now);
        let cause = sample.diagnose(&shape, &demand, Some(run.priority)).cause;
        matches!(cause, Cause::Room { .. }).then_some(cause)
    }

    /// Whether any job uses a feature of pools, or any role is configured. Only then does a reason add whether waiting
    /// for other jobs to end would help; otherwise it gives only the cause.
    fn has_pool_settings(&self) -> bool {
        !self.catalog.pool_jobs.is_empty() || self.catalog.state.role_configs().next().is_some()
    }

    /// A cause in words, with what it means for the job.
    pub(super) fn describe_cause(&self, cause: &Cause, spec: &RunSpec) -> String {
        let text = cause.describe(&|rival| self.may_see_rival(rival));
        match *cause {
            Cause::Room { .. } | Cause::Offered(_) => format!("{SHORT_WAIT_PREFIX}; {text}"),
            Cause::Guarantees {
                could_borrow: true, ..
            } => format!("{text}; with 'preemptible' it could borrow them"),
            Cause::Agents {
                ref nearest,
                n_fitting,
                n_fitting_after_jobs,
            } => {
                if let Some(gang_text) =
                    describe_gang_shortage(spec, n_fitting, n_fitting_after_jobs)
                {
                    return gang_text;
                }
                let is_one_task_too_large =
                    n_fitting_after_jobs == 0 && lacks_scalar_resource(nearest);
                if is_one_task_too_large && self.has_pool_settings() {
                    format!(
                        "waits for resources: {text}; it would not fit if all jobs ended, so it needs a larger agent, or what services and frameworks use"
                    )
                } else {
                    format!("waits for resources: {text}")
                }
            }
            _ => text,
        }
    }

    pub(super) fn may_see_rival(&self, rival: Rival<'_>) -> bool {
        rival.is_visible(self.reader.rights, |owner| self.may_see_owner(owner))
    }

    /// Whether the reader may know the owner of a claim.
    pub(super) fn may_see_owner(&self, owner: &Owner) -> bool {
        let rights = self.reader.rights;
        let is_visible = |key: RunKey| self.catalog.visible_job(&key.job, rights).is_ok();
        rights.may_view(None) || RunKey::from_owner(owner.as_str()).is_some_and(is_visible)
    }
}

/// What a gang waits for, given how many of its tasks fit one by one: now, and if all jobs ended. `None` if the run is
/// no gang, or the obstacle is that not even one task fits.
fn describe_gang_shortage(
    spec: &RunSpec,
    n_fitting: usize,
    n_fitting_after_jobs: usize,
) -> Option<String> {
    let size = spec.gang? as usize;
    if n_fitting == size {
        // Every task fits, so what is missing is the port on which one task listens for the others.
        Some(format!(
            "waits for a free port for its gang, on one of the agents with room for its {size} members"
        ))
    } else if n_fitting_after_jobs == size {
        Some(format!(
            "waits for room for its gang of {size}; {n_fitting} would fit now"
        ))
    } else if n_fitting_after_jobs > 0 {
        Some(format!(
            "waits for room for its gang of {size}, each with {} cpus and {} mem; only {n_fitting_after_jobs} would fit if all jobs ended, so it needs more agents",
            spec.cpus, spec.mem
        ))
    } else {
        None
    }
}

fn describe_claim(claim: &Claim) -> String {
    let pool = PoolName::from_role(&claim.role);
    let agents = match claim.parts.len() {
        1 => "1 agent".to_owned(),
        n_agents => format!("{n_agents} agents"),
    };
    if claim.is_assured {
        format!(
            "has a claim in pool '{pool}' on {agents}, and starts when the tasks that are being killed there have ended"
        )
    } else {
        format!(
            "is first in pool '{pool}', and has a claim on {agents} that keeps what becomes free there"
        )
    }
}

/// Whether the best agent lacks cpus, mem, disk or gpus, as opposed to failing a constraint, for example. The planner
/// gives only a text, and only this case reads like "none has 512 mem free; the nearest is node1 with 256".
fn lacks_scalar_resource(nearest_miss: &str) -> bool {
    nearest_miss.contains("the nearest is")
}

/// Removes the name of a pool that the reader may not see from the stored text of a preemption
/// rule. The text names at most one other pool, and a role has no spaces.
pub(super) fn without_hidden_pool(rule: &str, may_view: impl Fn(&str) -> bool) -> String {
    let Some((head, rest)) = rule.split_once("pool '") else {
        return rule.to_owned();
    };
    let word = rest.split(' ').next().unwrap_or_default();
    // The closing quote is missing if the stored text was truncated within the name.
    let pool = word.rsplit_once('\'').map_or(word, |(pool, _)| pool);
    if may_view(pool) {
        rule.to_owned()
    } else {
        let after_closing_quote = rest.get(pool.len() + 1..).unwrap_or_default();
        format!("{head}pool (hidden){after_closing_quote}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rule_of_a_preemption_names_no_hidden_pool() {
        for (rule, expected) in [
            ("of pool 'bank', in which", "of pool (hidden), in which"),
            ("of pool 'ban", "of pool (hidden)"),
            ("pool 'shop' is above", "pool 'shop' is above"),
        ] {
            assert_eq!(without_hidden_pool(rule, |it| it == "shop"), expected);
        }
    }
}
