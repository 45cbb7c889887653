//! Tasks as targets of Prometheus' HTTP service discovery.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use regency_api::targets::{Target, TargetLabels};
use regency_services::Catalog;
use regency_state::model::Task;
use regency_types::TaskState;
use regency_wire::labels::label_map;

use crate::task::{endpoints, task_info};

/// Longer labels, such as templates for a load balancer, are of no use for relabelling.
const LABEL_BYTES_MAX: usize = 512;

/// One target for each TCP port of a running task; also of an unhealthy one, so that its `up` becomes 0.
#[must_use]
pub fn scrape_targets(catalog: &Catalog, task: &Task, shows_labels: bool) -> Vec<Target> {
    if task.state != TaskState::Running {
        return Vec::new();
    }
    let state = catalog.newest_state();
    let task_labels = if shows_labels {
        label_map(task_info(task).labels.as_ref())
    } else {
        BTreeMap::new()
    };
    let framework = state
        .framework(&task.key.framework)
        .map(|framework| framework.spec.name.clone());
    let tcp = endpoints(catalog, task)
        .into_iter()
        .filter(|endpoint| endpoint.protocol.as_deref() != Some("udp"));
    let targets = tcp.filter_map(|endpoint| {
        let address = SocketAddr::new(endpoint.address?, endpoint.port?);
        let fields = [
            ("app", endpoint.app),
            ("framework", framework.clone()),
            ("task", Some(endpoint.task)),
            ("task_name", Some(endpoint.name)),
            ("port_name", endpoint.port_name),
            ("port_index", Some(endpoint.port_index.to_string())),
            ("serving", Some(endpoint.serving.to_string())),
        ];
        let fields = fields
            .into_iter()
            .filter_map(|(name, value)| Some((format!("__meta_regency_{name}"), value?)));
        let labels =
            meta_labels("label", &task_labels).chain(meta_labels("port_label", &endpoint.labels));
        Some(Target {
            targets: vec![address.to_string()],
            labels: TargetLabels {
                kind: Some("task".to_owned()),
                agent_id: Some(endpoint.agent),
                hostname: state
                    .agent(&task.agent)
                    .map(|agent| agent.spec.hostname.clone()),
                of_task: fields.chain(labels).collect(),
                ..TargetLabels::default()
            },
        })
    });
    targets.collect()
}

/// Converts labels to `__meta_regency_KIND_NAME`. It leaves out long labels, Regency's own, and those of
/// routes, which may hold password hashes.
fn meta_labels(
    kind: &str,
    labels: &BTreeMap<String, String>,
) -> impl Iterator<Item = (String, String)> {
    let listed = labels.iter().filter(|(name, value)| {
        name.len().max(value.len()) <= LABEL_BYTES_MAX
            && !name.starts_with("regency.")
            && !regency_routing::is_route_label(name)
    });
    listed.map(move |(name, value)| {
        // Prometheus 2 refuses the whole list if one name has other characters than letters, digits and `_`
        // (`LabelSet.UnmarshalJSON` in `prometheus/common/model`).
        let name = name.replace(|character: char| !character.is_ascii_alphanumeric(), "_");
        (format!("__meta_regency_{kind}_{name}"), value.clone())
    })
}
