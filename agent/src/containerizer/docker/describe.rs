//! The Docker part of a status update: the output of `docker inspect` and the container's IP addresses, which service
//! discovery reads.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message;
use regency_wire::v1;
use regency_wire::v1::network_info::{IpAddress, Protocol};
use serde_json::Value;

use crate::containerizer::launcher::environment::secret_variables;
use crate::shim::docker::inspect::InspectedContainer;

/// Encodes a `mesos.v1.TaskStatus` that has only `data` and `container_status`, as Mesos fills them (docker/executor.cpp).
pub(crate) fn describe(task_info: &[u8], inspect_output: Vec<u8>) -> Bytes {
    // `task_info` was validated at the launch.
    let task = v1::TaskInfo::decode(task_info).unwrap_or_default();
    let addresses = match InspectedContainer::read(inspect_output.clone()) {
        Ok(container) => container.addresses,
        Err(_) => return Bytes::new(),
    };
    let requested = task
        .container
        .as_ref()
        .and_then(|container| container.network_infos.first());
    let network = v1::NetworkInfo {
        ip_addresses: addresses.into_iter().map(address).collect(),
        ..requested.cloned().unwrap_or_default()
    };
    let networks = if network.ip_addresses.is_empty() {
        // The container uses the host network.
        Vec::new()
    } else {
        vec![network]
    };
    v1::TaskStatus {
        data: Some(without_secrets(inspect_output, &task).into()),
        container_status: Some(v1::ContainerStatus {
            network_infos: networks,
            ..v1::ContainerStatus::default()
        }),
        ..v1::TaskStatus::default()
    }
    .encode_to_vec()
    .into()
}

fn address(text: String) -> IpAddress {
    let protocol = if text.contains(':') {
        Protocol::IPv6
    } else {
        Protocol::IPv4
    };
    IpAddress {
        protocol: Some(protocol as i32),
        ip_address: Some(text),
    }
}

/// Returns Docker's output without the values of secret variables.
fn without_secrets(inspect_output: Vec<u8>, task: &v1::TaskInfo) -> Vec<u8> {
    let secrets = task.command.iter().flat_map(secret_variables);
    let secrets: BTreeSet<String> = secrets.map(|(name, _)| name).collect();
    if secrets.is_empty() {
        return inspect_output;
    }
    let mut containers: Value = serde_json::from_slice(&inspect_output).unwrap_or_default();
    if let Some(Value::Array(variables)) = containers.pointer_mut("/0/Config/Env") {
        for variable in variables {
            let name = variable.as_str().and_then(|text| text.split_once('='));
            if let Some((name, _)) = name.filter(|(name, _)| secrets.contains(*name)) {
                *variable = format!("{name}=").into();
            }
        }
    }
    containers.to_string().into_bytes()
}

#[cfg(test)]
mod tests {
    use regency_wire::{ContentType, decode};

    use super::*;

    const INSPECT_OUTPUT: &str = r#"[{"Id":"c","State":{"Status":"running","Running":true,"Pid":7,"StartedAt":"2026-12-01T10:00:00Z"},
        "Config":{"Env":["A=1","KEY=hidden"]},"HostConfig":{"NetworkMode":"mine"},
        "NetworkSettings":{"Networks":{"mine":{"IPAddress":"10.1.0.1","GlobalIPv6Address":""}}}}]"#;

    fn described(more: &str) -> v1::TaskStatus {
        let json =
            format!(r#"{{"name":"t","task_id":{{"value":"t"}},"agent_id":{{"value":"a"}}{more}}}"#);
        let task: v1::TaskInfo = decode(ContentType::Json, json.as_bytes()).expect("it decodes");
        let description = describe(&task.encode_to_vec(), INSPECT_OUTPUT.as_bytes().to_vec());
        v1::TaskStatus::decode(description).expect("just written")
    }

    #[test]
    fn the_status_has_the_inspect_output_and_the_address() {
        let status = described(
            r#","container":{"type":"DOCKER","network_infos":[{"name":"mine","groups":["g"]}]}"#,
        );
        assert_eq!(status.data(), INSPECT_OUTPUT.as_bytes());
        let container = status.container_status.expect("a container");
        let [network] = &container.network_infos[..] else {
            panic!("{container:?}");
        };
        assert_eq!(
            (network.name(), &network.groups[..]),
            ("mine", &["g".to_owned()][..])
        );
        assert_eq!(network.ip_addresses[0].ip_address(), "10.1.0.1");
        assert_eq!(network.ip_addresses.len(), 1);
    }

    #[test]
    fn secrets_are_left_out() {
        let secret = r#","command":{"environment":{"variables":[{"name":"KEY","type":"SECRET",
            "secret":{"type":"VALUE","value":{"data":"aGlkZGVu"}}}]}}"#;
        let data = described(secret).data.expect("data");
        let containers: Value = serde_json::from_slice(&data).expect("JSON");
        assert_eq!(
            containers[0]["Config"]["Env"],
            serde_json::json!(["A=1", "KEY="])
        );
        assert_eq!(containers[0]["Id"], "c");
    }
}
