//! JSON of executors within `/frameworks` and `/state`.

use regency_state::model::Executor;
use regency_types::AgentId;
use regency_wire::legacy::ResourceTotals;
use regency_wire::v1::{CommandInfo, ContainerInfo, DiscoveryInfo, Environment, Label};
use serde::Serialize;

use crate::query::executor::executor_info_without_secrets;

#[derive(Serialize)]
pub(super) struct ExecutorJson<'a> {
    executor_id: &'a str,
    name: String,
    framework_id: &'a str,
    command: CommandJson,
    resources: ResourceTotals,
    role: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    labels: Option<Vec<Label>>,
    r#type: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    source: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    discovery: Option<DiscoveryInfo>,
    #[serde(skip_serializing_if = "Option::is_none")]
    container: Option<ContainerInfo>,
    slave_id: &'a str,
}

impl<'a> ExecutorJson<'a> {
    pub(super) fn new(agent: &'a AgentId, executor: &'a Executor) -> Self {
        let info = executor_info_without_secrets(executor);
        let kind = match info.r#type {
            Some(_) => info.r#type().as_str_name(),
            None => "CUSTOM",
        };
        Self {
            executor_id: executor.key.executor.as_str(),
            name: info.name.unwrap_or_default(),
            framework_id: executor.key.framework.as_str(),
            command: CommandJson::new(info.command.unwrap_or_default()),
            resources: ResourceTotals(executor.resources.clone()),
            role: &executor.role,
            labels: info.labels.map(|labels| labels.labels),
            r#type: kind,
            source: info.source,
            discovery: info.discovery.map(|discovery| *discovery),
            container: info.container.map(|container| *container),
            slave_id: agent.as_str(),
        }
    }
}

/// A `CommandInfo` with the legacy keys, such as `argv` for `arguments`.
#[derive(Serialize)]
struct CommandJson {
    #[serde(skip_serializing_if = "Option::is_none")]
    shell: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    argv: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    environment: Option<Environment>,
    uris: Vec<UriJson>,
}

#[derive(Serialize)]
struct UriJson {
    value: String,
    executable: bool,
}

impl CommandJson {
    fn new(command: CommandInfo) -> Self {
        let uris = command.uris.into_iter().map(|uri| UriJson {
            value: uri.value,
            executable: uri.executable.unwrap_or(false),
        });
        Self {
            shell: command.shell,
            value: command.value,
            argv: command.arguments,
            environment: command.environment,
            uris: uris.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::fixture::Cluster;
    use regency_state::model::Capabilities;
    use serde_json::json;

    #[test]
    fn a_command_has_the_older_keys() {
        let to_json = |json| {
            let command = serde_json::from_value(json).expect("a command");
            serde_json::to_value(CommandJson::new(command)).expect("it is JSON")
        };
        assert_eq!(to_json(json!({})), json!({"argv": [], "uris": []}));
        let environment = json!({"variables": [{"name": "A", "value": "b"}]});
        assert_eq!(
            to_json(
                json!({"shell": false, "value": "run", "arguments": ["run", "it"],
                "environment": environment, "user": "ops",
                "uris": [{"value": "http://a/b", "extract": false},
                    {"value": "http://a/c", "executable": true}]})
            ),
            json!({"shell": false, "value": "run", "argv": ["run", "it"],
                "environment": {"variables": [{"name": "A", "type": "VALUE", "value": "b"}]},
                "uris": [{"value": "http://a/b", "executable": false},
                    {"value": "http://a/c", "executable": true}]})
        );
    }

    #[test]
    fn an_executor_has_a_type() {
        let mut cluster = Cluster::new();
        let id = cluster.agent(1, "cpus:4;mem:64");
        let framework = cluster.subscribe("eng", Capabilities::default());
        cluster.launch_in_executor(&framework, &id, "t", "cpus:1", "e");
        let agent = cluster.state.agent(&id).expect("it is there");
        let executor = agent.executors.values().next().expect("it was launched");
        let json = serde_json::to_value(ExecutorJson::new(&id, executor)).expect("it is JSON");
        assert_eq!(json["type"], "CUSTOM");
        assert_eq!(json["command"]["uris"], json!([]));
    }
}
