//! The parts of DC/OS and of the cluster that a definition expects and will not find.

use regency_state::State;
use serde_json::Value;

use crate::template::Network;

/// A part of DC/OS that Regency lacks.
struct MissingPart {
    /// Whether a key, or a word of a value, names it.
    is_named_by: fn(&str) -> bool,
    what: &'static str,
    remedy: &'static str,
}

const MISSING_PARTS: [MissingPart; 6] = [
    MissingPart {
        is_named_by: |word| word.contains("libmesos") || word.starts_with("MESOS_NATIVE_"),
        what: "libmesos, whose protocol the masters refuse",
        remedy: "use the framework's HTTP client, or on the JVM the replacement driver",
    },
    MissingPart {
        is_named_by: is_zookeeper_for_storage,
        what: "a ZooKeeper on the masters that stores data",
        remedy: "run a ZooKeeper of your own; --zk-facade only names the leader",
    },
    MissingPart {
        is_named_by: |word| {
            let mut names = word.match_indices(".l4lb.thisdcos.directory");
            names.any(|(at, _)| !word[..at].ends_with(".marathon"))
        },
        what: "a VIP of another framework",
        remedy: "only apps have VIPs, below marathon.l4lb.thisdcos.directory; give the service's own address",
    },
    MissingPart {
        is_named_by: |word| word == "DCOS_SERVICE_PORT_INDEX",
        what: "a route of Admin Router, /service/NAME",
        remedy: "publish that port with Traefik",
    },
    MissingPart {
        is_named_by: |word| {
            let addresses = [
                "//master.mesos/",
                "//leader.mesos/",
                "marathon.mesos:8080",
                "master.mesos:8080",
                "leader.mesos:8080",
            ];
            // An app's name is below `marathon.mesos`.
            addresses.iter().any(|it| word.contains(it)) && !word.contains(".marathon.mesos")
        },
        what: "Admin Router or Marathon at a port of DC/OS",
        remedy: "give the masters' HTTP port, which is 5050 by default",
    },
    MissingPart {
        is_named_by: |word| word.contains("/opt/mesosphere") && !word.contains("libmesos"),
        what: "files of DC/OS in /opt/mesosphere",
        remedy: "put them into the image, or install them on the agents",
    },
];

/// Whether it is an address of the ZooKeeper of DC/OS, other than the one at which Mesos names its leader.
fn is_zookeeper_for_storage(word: &str) -> bool {
    let hosts = ["master.mesos:2181", "leader.mesos:2181", ".zk:2181"];
    hosts.iter().any(|it| word.contains(it)) && !word.trim_end_matches('/').ends_with(":2181/mesos")
}

/// One warning for each part of DC/OS that the JSON of an app or job names. It has the field, but not the value, which
/// may contain a password.
#[must_use]
pub fn dcos_warnings(definition: &Value) -> Vec<String> {
    let warnings = MISSING_PARTS.iter().filter_map(|part| {
        let MissingPart { what, remedy, .. } = part;
        let path = find_path(definition, part.is_named_by)?;
        let field = path.trim_start_matches('.');
        Some(format!(
            "'{field:.200}' expects {what}, and that will not work here: {remedy}"
        ))
    });
    warnings.collect()
}

/// The path of the first key or text with such a word, with a dot before each step.
fn find_path(value: &Value, is_match: fn(&str) -> bool) -> Option<String> {
    match value {
        Value::String(text) => {
            let mut words = text.split(|it: char| it.is_whitespace() || "\"';".contains(it));
            words.any(is_match).then(String::new)
        }
        Value::Array(items) => {
            let mut items = items.iter().enumerate();
            items.find_map(|(index, item)| Some(format!(".{index}{}", find_path(item, is_match)?)))
        }
        Value::Object(fields) => fields.iter().find_map(|(key, field)| {
            let rest = is_match(key)
                .then(String::new)
                .or_else(|| find_path(field, is_match))?;
            Some(format!(".{key}{rest}"))
        }),
        _ => None,
    }
}

/// The warning about a named network, if agents name their Docker networks and none has it.
#[must_use]
pub fn network_warning(networks: &[Network], state: &State) -> Option<String> {
    let name = networks.first()?.name.as_deref()?;
    let mut is_known = false;
    for network in state.agents().flat_map(|it| it.spec.docker_networks()) {
        if network == name {
            return None;
        }
        is_known = true;
    }
    is_known.then(|| {
        format!("no agent reports a Docker network '{name:.200}', and without it no container starts: run 'docker network create' on the agents, or use the mode container/bridge")
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_missing_part_is_named_once_with_its_field() {
        for (text, expected) in [
            (
                "export LD_LIBRARY_PATH=$MESOS_SANDBOX/libmesos-bundle/lib",
                Some("libmesos"),
            ),
            (
                "--zk 'master.mesos:2181/kafka' --again master.mesos:2181",
                Some("ZooKeeper"),
            ),
            ("zk://zk-1.zk:2181,zk-2.zk:2181/chronos", Some("ZooKeeper")),
            ("--master=zk://zk-1.zk:2181,zk-2.zk:2181/mesos", None),
            ("my.zookeeper:2181", None),
            ("broker.kafka.l4lb.thisdcos.directory:9092", Some("VIP")),
            ("db.marathon.l4lb.thisdcos.directory:5432", None),
            ("http://master.mesos/service/marathon", Some("HTTP port")),
            ("http://marathon.mesos:8080", Some("HTTP port")),
            ("http://web.marathon.mesos:8080", None),
            ("/opt/mesosphere/bin/python", Some("/opt/mesosphere")),
        ] {
            let warnings = dcos_warnings(&json!({"args": ["a", text]}));
            assert_eq!(warnings.len(), usize::from(expected.is_some()), "{text}");
            for (warning, part) in warnings.iter().zip(expected) {
                assert!(
                    warning.starts_with("'args.1'") && warning.contains(part),
                    "{warning}"
                );
            }
        }
        let routed = dcos_warnings(&json!({"labels": {"DCOS_SERVICE_PORT_INDEX": "0"}}));
        assert!(routed[0].starts_with("'labels.DCOS_SERVICE_PORT_INDEX' expects a route"));
    }
}
