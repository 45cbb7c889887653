//! The phase of a rollout in words, with what a user can do about it.

use super::{Canary, Migration, Phase};
use crate::{Definition, Service, before_deploy};

impl Service {
    /// The gate at which its candidate waits. `None` also while its canary starts.
    pub(crate) fn gate_message(&self) -> Option<String> {
        let id = &self.id;
        let job = || before_deploy::job_id(id);
        Some(match self.rollout.phase() {
            Phase::Steady | Phase::Replacing | Phase::Deleting => return None,
            Phase::Halted(cause) => format!(
                "its new version is halted, because {cause}; apply the app again, roll it back, or remove it"
            ),
            Phase::Waiting(wait) if wait.is_behind_gate => {
                "its new version waits for a dependency that has a beforeDeploy or a canary"
                    .to_owned()
            }
            Phase::Waiting(_) => {
                "its new version waits for an app that is deployed before it".to_owned()
            }
            Phase::Migrating(Migration::Started {
                awaits_room: true, ..
            }) => {
                format!(
                    "its beforeDeploy waits for room; see 'regency job status {}'",
                    job()
                )
            }
            Phase::Migrating(Migration::Started { .. }) => {
                format!(
                    "waits for its beforeDeploy; see 'regency job status {}'",
                    job()
                )
            }
            Phase::Migrating(_) => {
                "its beforeDeploy starts after its dependencies and any earlier run".to_owned()
            }
            Phase::Failed { run, cause } => {
                let logs = run.map_or_else(String::new, |_| {
                    format!("see 'regency job logs {}', then ", job())
                });
                format!(
                    "its beforeDeploy failed: {cause}; {logs}apply the app again, or roll it back"
                )
            }
            Phase::Canary(canary) => {
                canary.serving_since?;
                let newest = self.definition()?;
                let promotion = canary.promotion_seconds(newest);
                let promotion = promotion
                    .map_or_else(String::new, |it| format!(", and are promoted after {it} s"));
                format!(
                    "{} canary instance(s) serve{promotion}; go on with 'regency service promote {id}', or back with 'regency service rollback {id}'",
                    newest.app.n_canaries()
                )
            }
        })
    }

    /// A phrase for each gate that its candidate has yet to pass, in their order.
    pub(crate) fn gates_ahead(&self) -> Vec<String> {
        let phrases = self.rollout.gates().filter_map(|gate| {
            Some(match gate {
                Phase::Halted(cause) => format!("starts nothing new, because {cause}"),
                Phase::Waiting(wait) if wait.is_behind_gate => {
                    "waits for the gates of its dependencies".to_owned()
                }
                Phase::Migrating(Migration::Due { .. }) => "runs beforeDeploy first".to_owned(),
                Phase::Migrating(_) => {
                    "waits for the run of beforeDeploy that has started".to_owned()
                }
                Phase::Failed { .. } => {
                    "starts nothing new, because its beforeDeploy has not succeeded".to_owned()
                }
                Phase::Canary(canary) => {
                    let newest = self.definition()?;
                    let seconds = canary.promotion_seconds(newest);
                    let end = seconds.map_or("until it is promoted".to_owned(), |it| {
                        format!("for {it} s")
                    });
                    format!(
                        "pauses at {} canary instance(s) {end}",
                        newest.app.n_canaries()
                    )
                }
                // The order of a plan shows the plain wait.
                Phase::Waiting(_) | Phase::Steady | Phase::Replacing | Phase::Deleting => {
                    return None;
                }
            })
        });
        phrases.collect()
    }
}

impl Canary {
    /// The time after which it is promoted without an order.
    pub(crate) fn promotion_seconds(self, candidate: &Definition) -> Option<u32> {
        candidate
            .app
            .canary?
            .promote_after_seconds
            .filter(|_| !self.needs_order)
    }
}
