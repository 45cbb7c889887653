//! Docker labels by which an agent recognizes its containers. Several agents, Mesos agents included, may share a
//! daemon.

use crate::containerizer::launcher::LaunchContext;

/// Epoch of the agent's checkpoints.
pub(super) const EPOCH: &str = "regency.agent-epoch";
/// The agent's HTTP address.
pub(super) const ADDRESS: &str = "regency.agent-address";
/// The network namespace of an agent with a loopback address.
pub(super) const NETWORK: &str = "regency.agent-network";
/// The agent's work directory.
const WORK_DIR: &str = "regency.agent-work-dir";
/// The work directory as identified by [`crate::os::mountinfo::directory_id`]; releases before 0.3.0 do not set
/// this label.
pub(super) const WORK_DIR_ID: &str = "regency.agent-work-dir-id";
/// The container's id, as the agent gave it.
pub(super) const CONTAINER: &str = "regency.container-id";

/// Returns the labels of the container `name`.
pub(crate) fn labels(context: &LaunchContext, name: String) -> Vec<(&'static str, String)> {
    let mut labels = location_labels(context).to_vec();
    labels.push((
        WORK_DIR,
        context.paths.root().to_string_lossy().into_owned(),
    ));
    labels.extend(loopback_network(context).map(|it| (NETWORK, it)));
    labels.push((EPOCH, context.epoch.to_string()));
    labels.push((CONTAINER, name));
    labels
}

/// The value of [`NETWORK`]. Each network namespace has its own loopback addresses (`network_namespaces(7)`).
pub(super) fn loopback_network(context: &LaunchContext) -> Option<String> {
    let namespace = std::fs::read_link("/proc/self/ns/net").ok()?;
    context
        .address
        .ip()
        .is_loopback()
        .then(|| namespace.display().to_string())
}

/// The labels that an earlier agent with the same address or work directory shares with this one.
pub(super) fn location_labels(context: &LaunchContext) -> [(&'static str, String); 2] {
    [
        (ADDRESS, context.address.to_string()),
        (WORK_DIR_ID, context.work_dir_id.clone()),
    ]
}
