//! The checks for persistent volumes, which keep the scaler from destroying a machine with data.
//!
//! A cluster that is restored from a backup learns of newer volumes only from the *inventory* that each agent sends.

use regency_state::model::Agent;
use regency_state::{FEATURE_LEVEL_ORPHANS, State};
use regency_workload::restore;

use crate::document::Machine;

pub(crate) fn has_volumes(agent: &Agent) -> bool {
    !agent.checkpointed.persistent_volumes().is_empty()
}

/// Whether an agent may have idle volumes that a restored cluster does not know.
pub(crate) fn may_have_unreported_volumes(state: &State, record: &Machine, agent: &Agent) -> bool {
    let is_old_release = ["0.1.", "0.2.", "0.3."]
        .iter()
        .any(|it| agent.spec.version.starts_with(it));
    // The id of an agent begins with that of the cluster in which it first registered.
    let predates_restore = || {
        let mut ancestors = state.ancestors();
        ancestors.any(|ancestor| agent.id.as_str().starts_with(&ancestor.cluster.to_string()))
            && restore::restored_at(state).is_some()
    };
    // An inventory includes unused volumes only with a newer agent, and from this feature level on.
    let cannot_report_volumes = is_old_release || state.feature_level() < FEATURE_LEVEL_ORPHANS;
    record.may_have_unreported_volumes || (cannot_report_volumes && predates_restore())
}
