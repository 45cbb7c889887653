//! The message for users about the gate at which an upgrade waits.
//!
//! A *gate* is a step that a new version passes while the old one serves: the wait for dependencies, the `beforeDeploy`
//! command, or a canary.

use super::{BeforeDeployPhase, CanaryPhase};
use crate::{Definition, PathId, Service, before_deploy};

impl Service {
    /// A message that names the gate at which the app waits, and what a user can do about it.
    pub(crate) fn gate_message(&self) -> Option<String> {
        let id = &self.id;
        let newest = self.definition()?;
        if let Some(cause) = &newest.progress.halt_reason {
            return Some(format!(
                "its new version is halted, because {cause}; apply the app again, roll it back, or remove it"
            ));
        }
        let awaits_dependencies = newest.progress.awaits_dependencies_since.is_some();
        let has_before_deploy_failed = newest.progress.before_deploy_failure().is_some();
        if awaits_dependencies && !has_before_deploy_failed {
            return Some(
                "its new version waits for a dependency that has a beforeDeploy or a canary"
                    .to_owned(),
            );
        }

        match &newest.progress.before_deploy {
            Some(phase) => Some(before_deploy_message(id, phase)),
            None => canary_message(id, newest),
        }
    }
}

fn before_deploy_message(id: &PathId, phase: &BeforeDeployPhase) -> String {
    let job = || before_deploy::job_id(id);
    match phase {
        BeforeDeployPhase::Due { .. } => {
            "its beforeDeploy starts after its dependencies and any earlier run".to_owned()
        }
        BeforeDeployPhase::Started { .. } => format!(
            "waits for its beforeDeploy; see 'regency job status {}'",
            job()
        ),
        BeforeDeployPhase::Failed { run, cause } => {
            let logs = match run {
                Some(_) => format!("see 'regency job logs {}', then ", job()),
                None => String::new(),
            };
            format!("its beforeDeploy failed: {cause}; {logs}apply the app again, or roll it back")
        }
    }
}

/// `None` unless the canary instances serve.
fn canary_message(id: &PathId, newest: &Definition) -> Option<String> {
    if newest.progress.canary? == CanaryPhase::Starting {
        return None;
    }
    let promotion = match newest.app.canary?.promote_after_seconds {
        Some(seconds) => format!(", and are promoted after {seconds} s"),
        None => String::new(),
    };
    Some(format!(
        "{} canary instance(s) serve{promotion}; go on with 'regency service promote {id}', or back with 'regency service rollback {id}'",
        newest.app.n_canaries()
    ))
}
