//! The message for users about the gate at which an upgrade waits.
//!
//! A *gate* is a step that a new version passes while the old one serves: the wait for dependencies, the `beforeDeploy`
//! command, or a canary.

use super::{BeforeDeployPhase, CanaryPhase};
use crate::{Service, before_deploy};

impl Service {
    /// A message that names the gate at which the app waits, and what a user can do about it.
    pub(crate) fn gate_message(&self) -> Option<String> {
        let id = &self.id;
        let newest = self.definition()?;
        if let Some(cause) = &newest.progress.halt {
            return Some(format!(
                "its new version is halted, because {cause}; apply the app again, roll it back, or remove it"
            ));
        }
        if newest.progress.waiting_since.is_some() && newest.progress.failure().is_none() {
            return Some(
                "its new version waits for a dependency that has a beforeDeploy or a canary"
                    .to_owned(),
            );
        }
        let job = || before_deploy::job_id(id);
        Some(
            match (&newest.progress.before_deploy, newest.progress.canary) {
                (Some(BeforeDeployPhase::Due { .. }), _) => {
                    "its beforeDeploy starts after its dependencies and any earlier run".to_owned()
                }
                (Some(BeforeDeployPhase::Started { .. }), _) => format!(
                    "waits for its beforeDeploy; see 'regency job status {}'",
                    job()
                ),
                (Some(BeforeDeployPhase::Failed { run, cause }), _) => {
                    let logs = run
                        .as_ref()
                        .map(|_| format!("see 'regency job logs {}', then ", job()));
                    format!(
                        "its beforeDeploy failed: {cause}; {}apply the app again, or roll it back",
                        logs.unwrap_or_default()
                    )
                }
                (None, Some(CanaryPhase::Serving { .. })) => {
                    let delay = newest.app.canary?.promote_after_seconds;
                    format!(
                        "{} canary instance(s) serve{}; go on with 'regency service promote {id}', or back with 'regency service rollback {id}'",
                        newest.app.n_canaries(),
                        delay
                            .map(|seconds| format!(", and are promoted after {seconds} s"))
                            .unwrap_or_default()
                    )
                }
                (None, _) => return None,
            },
        )
    }
}
