//! Equivalence of `ExecutorInfo`s, as Mesos compares them.
//!
//! Mesos ignores the order of variables, URIs and resources, and frameworks build them from unordered maps. The state
//! compares bytes. So a task is given the description that its executor already has, if both are equivalent.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use regency_state::model::ExecutorKey;
use regency_state::{LaunchSpec, Operation, State, TaskSpec};
use regency_types::{AgentId, ExecutorId, FrameworkId};
use regency_wire::resources;
use regency_wire::v1::executor_info::Type;
use regency_wire::v1::{CommandInfo, ExecutorInfo};

/// Gives tasks the descriptions that their executors have: on the agent, or from an earlier task of the
/// same call.
pub(super) fn unify_descriptions(
    state: &State,
    framework: &FrameworkId,
    operations: &mut [Operation],
) {
    let mut infos_in_call: BTreeMap<(AgentId, ExecutorId), Bytes> = BTreeMap::new();
    for task in valid_tasks(operations) {
        let Some(executor) = &mut task.executor else {
            continue;
        };
        let location = (task.agent.clone(), executor.executor.clone());
        let key = ExecutorKey {
            framework: framework.clone(),
            executor: executor.executor.clone(),
        };
        let info_on_agent = || Some(state.agent(&task.agent)?.executors.get(&key)?.info.clone());
        let existing_info = infos_in_call.get(&location).cloned().or_else(info_on_agent);
        if let Some(existing_info) = existing_info
            && are_equivalent_bytes(&existing_info, &executor.info)
        {
            executor.info = existing_info;
        }
        infos_in_call
            .entry(location)
            .or_insert_with(|| executor.info.clone());
    }
}

fn valid_tasks(operations: &mut [Operation]) -> impl Iterator<Item = &mut TaskSpec> {
    let launches = operations
        .iter_mut()
        .filter_map(|operation| match operation {
            Operation::Launch(tasks) | Operation::LaunchGroup(tasks) => Some(tasks),
            Operation::Convert(_) => None,
        });
    launches.flatten().filter_map(|task| match task {
        LaunchSpec::Valid(spec) => Some(spec),
        LaunchSpec::Invalid { .. } | LaunchSpec::Unauthorized { .. } => None,
    })
}

fn are_equivalent_bytes(one: &Bytes, other: &Bytes) -> bool {
    let read = |bytes: &Bytes| ExecutorInfo::decode(bytes.clone());
    one == other
        || matches!((read(one), read(other)), (Ok(one), Ok(other)) if are_equivalent(&one, &other))
}

/// Returns whether both describe the same executor, as Mesos compares them: labels and the shutdown grace period are
/// ignored, and unset fields count as their defaults.
pub(super) fn are_equivalent(one: &ExecutorInfo, other: &ExecutorInfo) -> bool {
    let resources = |info: &ExecutorInfo| {
        let read = resources::from_wire(&info.resources);
        read.ok().map(|allocated| allocated.resources)
    };
    one == other || (normalized(one) == normalized(other) && resources(one) == resources(other))
}

/// The compared fields of a description, without resources and in a canonical order.
fn normalized(info: &ExecutorInfo) -> ExecutorInfo {
    let text = |text: &Option<String>| text.clone().filter(|text| !text.is_empty());
    let mut canonical = ExecutorInfo {
        r#type: Some(match info.r#type() {
            Type::Unknown => Type::Custom,
            other => other,
        } as i32),
        // Only executors of one framework are compared.
        framework_id: None,
        resources: Vec::new(),
        labels: None,
        shutdown_grace_period: None,
        name: text(&info.name),
        source: text(&info.source),
        data: info.data.clone().filter(|data| !data.is_empty()),
        ..info.clone()
    };
    if let Some(command) = &mut canonical.command {
        normalize_command(command);
    }
    canonical
}

/// Fills in the defaults of unset fields, and sorts the URIs and the environment variables.
fn normalize_command(command: &mut CommandInfo) {
    command.shell.get_or_insert(true);
    for uri in &mut command.uris {
        uri.extract.get_or_insert(true);
        uri.executable.get_or_insert(false);
        uri.cache.get_or_insert(false);
    }
    command.uris.sort_by_cached_key(Message::encode_to_vec);
    let environment = command.environment.get_or_insert_default();
    let variables = &mut environment.variables;
    variables.sort_by_cached_key(Message::encode_to_vec);
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::query::fixture::Cluster;
    use crate::scheduler::launch;
    use crate::scheduler::launch_target::LaunchTarget;

    fn info(change: impl FnOnce(&mut Value)) -> ExecutorInfo {
        let scalar = |name: &str| json!({"name": name, "type": "SCALAR", "scalar": {"value": 1.0}});
        let mut info = json!({
            "executor_id": {"value": "e"},
            "resources": [scalar("cpus"), scalar("mem")],
            "command": {
                "value": "run",
                "uris": [{"value": "http://h/a"}, {"value": "http://h/b", "extract": true}],
                "environment": {"variables": [{"name": "A", "value": "1"}, {"name": "B", "value": "2"}]},
            },
        });
        change(&mut info);
        serde_json::from_value(info).expect("an executor")
    }

    fn swap(list: &mut Value) {
        list.as_array_mut().expect("a list").reverse();
    }

    #[test]
    fn order_is_ignored_and_everything_else_is_compared() {
        let first = info(|_| {});
        let same: [fn(&mut Value); 5] = [
            |i| swap(&mut i["resources"]),
            |i| swap(&mut i["command"]["uris"]),
            |i| swap(&mut i["command"]["environment"]["variables"]),
            |i| i["command"]["shell"] = json!(true),
            |i| i["labels"] = json!({"labels": [{"key": "k"}]}),
        ];
        for (n, change) in same.into_iter().enumerate() {
            assert!(are_equivalent(&first, &info(change)), "change {n}");
        }
        let other: [fn(&mut Value); 6] = [
            |i| i["resources"][0]["scalar"]["value"] = json!(2.0),
            |i| i["command"]["uris"][0]["executable"] = json!(true),
            |i| i["command"]["environment"]["variables"][0]["value"] = json!("2"),
            |i| i["command"]["arguments"] = json!(["x"]),
            |i| i["data"] = json!("AAAA"),
            |i| i["name"] = json!("n"),
        ];
        for (n, change) in other.into_iter().enumerate() {
            assert!(!are_equivalent(&first, &info(change)), "change {n}");
        }
    }

    #[test]
    fn tasks_of_one_call_get_one_description() {
        let cluster = Cluster::new();
        let framework = FrameworkId::new("f").expect("an id");
        let task = |id: &str, executor: &ExecutorInfo| {
            json!({"name": id, "task_id": {"value": id}, "agent_id": {"value": "a"},
                "executor": executor})
        };
        let turned = info(|i| swap(&mut i["command"]["environment"]["variables"]));
        let other = info(|i| i["data"] = json!("AAAA"));
        let tasks = [
            task("one", &info(|_| {})),
            task("two", &turned),
            task("three", &other),
        ];
        let launch = json!({"type": "LAUNCH", "launch": {"task_infos": tasks}});
        let launch = serde_json::from_value(launch).expect("an operation");
        let ids = regency_runtime::RandomIds;
        let target = LaunchTarget {
            framework: &framework,
            role: "*",
            agent: None,
        };
        let mut operations = launch::convert_operations(vec![launch], target, &ids);
        unify_descriptions(&cluster.state, &framework, &mut operations);
        let infos: Vec<Bytes> = super::valid_tasks(&mut operations)
            .map(|task| task.executor.clone().expect("an executor").info)
            .collect();
        assert_eq!(infos.len(), 3);
        assert_eq!(infos[0], infos[1]);
        assert_ne!(infos[0], infos[2], "what differs stays different");
    }
}
