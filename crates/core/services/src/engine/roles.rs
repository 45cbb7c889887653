//! The roles of the services framework: those of its apps, and which of them need offers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_state::model::Framework;
use regency_workload::Call;

use super::Demand;
use super::app_index::AppIndex;
use crate::PathId;
use crate::volume::VolumeSet;

/// The UPDATE_FRAMEWORK, REVIVE and SUPPRESS calls that are due. `before` is the queue of the last round. Destroying
/// volumes needs offers, too.
pub(super) fn calls(
    index: &AppIndex,
    framework: &Framework,
    before: &BTreeMap<PathId, Demand>,
    queue: &BTreeMap<PathId, Demand>,
    obsolete: &[&Arc<VolumeSet>],
) -> Vec<Call> {
    let due = || queue.values().filter(|it| it.hold.is_none());
    let mut needy: BTreeSet<&String> = due().map(|it| &it.definition.app.role).collect();
    needy.extend(obsolete.iter().map(|set| &set.role));
    let mut roles = needy.clone();
    roles.extend(index.roles.keys());
    // What was declined may fit a new demand, or fit the constraints now that other instances are placed.
    let is_news = |demand: &&Demand| {
        before.get(&demand.definition.app.id).is_none_or(|it| {
            it.hold.is_some()
                || it.definition.version != demand.definition.version
                || (it.count != demand.count && !demand.definition.app.constraints.is_empty())
        })
    };
    let changed: BTreeSet<&String> = due()
        .filter(is_news)
        .map(|it| &it.definition.app.role)
        .collect();
    regency_workload::roles::calls(framework, &roles, &needy, &changed)
}
