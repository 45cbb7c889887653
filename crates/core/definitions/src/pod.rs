//! Translation of a pod of Marathon into an app: the first container is the main task, and the others are sidecars.
//!
//! Each field that an app can express is moved out of the pod, and keeps its line number for error
//! messages. If any value is left in the pod afterwards, the pod is refused with that value's path.
//! A *path* is keys and indexes with dots between them, such as `networks.0.mode`.

use std::fmt;

use serde_json::{Value, json};

use crate::fields::FieldWarning;
use crate::node_paths::{
    elements_at, move_fields, node_at, path_of_first_value, remove_if_default, set_field,
    take_field,
};
use crate::syntax::Node;

/// The line number of a field that the translation creates.
const NO_LINE: u64 = 0;

/// The fields that move unchanged: the path in a pod, and the path in an app.
const POD_FIELDS: [(&str, &str); 14] = [
    ("id", "id"),
    ("labels", "labels"),
    ("user", "user"),
    ("role", "role"),
    ("secrets", "secrets"),
    ("environment", "env"),
    ("scaling.instances", "instances"),
    ("scheduling.backoff.backoff", "backoffSeconds"),
    ("scheduling.backoff.backoffFactor", "backoffFactor"),
    ("scheduling.backoff.maxLaunchDelay", "maxLaunchDelaySeconds"),
    ("scheduling.upgrade", "upgradeStrategy"),
    ("scheduling.killSelection", "killSelection"),
    ("scheduling.unreachableStrategy", "unreachableStrategy"),
    (
        "scheduling.placement.acceptedResourceRoles",
        "acceptedResourceRoles",
    ),
];
/// The fields of a health check that have the same name in both.
const CHECK_FIELDS: [&str; 5] = [
    "gracePeriodSeconds",
    "intervalSeconds",
    "maxConsecutiveFailures",
    "timeoutSeconds",
    "delaySeconds",
];

/// A field of a pod that an app cannot express.
#[derive(Debug, PartialEq, Eq)]
pub struct PodError {
    /// Keys and indexes from the root of the document, with dots between them.
    pub path: String,
    remedy: &'static str,
}

impl std::error::Error for PodError {}

impl fmt::Display for PodError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "this is a pod, and its '{}' cannot be translated; {}",
            self.path, self.remedy
        )
    }
}

impl PodError {
    fn prefixed_with(self, parent: impl fmt::Display) -> Self {
        Self {
            path: format!("{parent}.{}", self.path),
            ..self
        }
    }
}

/// Replaces the pods in a document, and those of its groups, by apps.
///
/// # Errors
/// The first field that cannot be translated.
pub fn translate_all(node: &mut Node, warnings: &mut Vec<FieldWarning>) -> Result<(), PodError> {
    if let Node::List(items) = node {
        for (index, item) in items.iter_mut().enumerate() {
            translate_all(item, warnings).map_err(|error| error.prefixed_with(index))?;
        }
    } else if is_pod(node) {
        warnings.push(FieldWarning {
            line: node.line_of(["containers"].into_iter()).unwrap_or(NO_LINE),
            text: "this pod becomes an app, with its further containers as sidecars; they share one sandbox, and an instance ends with any of them".to_owned(),
            is_unknown_field: false,
        });
        *node = pod_to_app(node)?;
    } else {
        for key in ["groups", "pods"] {
            if let Some(members) = node_at(node, key) {
                translate_all(members, warnings).map_err(|error| error.prefixed_with(key))?;
            }
        }
        move_translated_pods_to_apps(node);
    }
    Ok(())
}

/// Appends the `pods` of a group, which are apps by now, to its `apps`. A malformed `apps` is left as it is.
fn move_translated_pods_to_apps(group: &mut Node) {
    let pods = elements_at(group, "pods").to_vec();
    if !pods.is_empty() && matches!(group.get("apps"), None | Some(Node::List(_))) {
        let apps = [elements_at(group, "apps").to_vec(), pods].concat();
        take_field(group, "pods");
        set_field(group, "apps", Node::List(apps), NO_LINE);
    }
}

fn is_pod(node: &Node) -> bool {
    let app_fields = ["cmd", "args", "container"];
    matches!(node.get("containers"), Some(Node::List(_)))
        && app_fields.iter().all(|key| node.get(key).is_none())
}

/// Empties a pod into a new app.
fn pod_to_app(pod: &mut Node) -> Result<Node, PodError> {
    let mut app = Node::Object(Vec::new());
    move_fields(pod, &mut app, &POD_FIELDS);
    // These fields are discarded, so that they do not count as left over.
    take_field(pod, "version");
    take_field(pod, "executorResources");
    remove_if_default(pod, "scaling.kind", &json!("fixed"));
    remove_if_default(pod, "networks.0.mode", &json!("host"));
    set_field(&mut app, "constraints", take_constraints(pod), NO_LINE);
    move_containers(elements_at(pod, "containers"), &mut app)?;

    // Everything that an app can express has been moved out, so any remaining value cannot be translated.
    match path_of_first_value(pod) {
        Some(path) => Err(PodError {
            remedy: "write it as an app with sidecars",
            path: path.trim_end_matches('.').to_owned(),
        }),
        None => Ok(app),
    }
}

/// Moves the first container to the app itself, and the others to its sidecars.
fn move_containers(containers: &mut [Node], app: &mut Node) -> Result<(), PodError> {
    let first_is_server = containers.first_mut().is_some_and(|first| {
        first.get("healthCheck").is_some() || !elements_at(first, "endpoints").is_empty()
    });
    let ports = take_ports(containers);
    let port_exports = port_export_commands(&ports);
    // The containers of a pod are equals, but sidecars start before the main task and stop after it. So the first of
    // several becomes the main task only if it is evidently the server.
    let first_can_be_main = containers.len() == 1 || first_is_server;
    let Some((main, others)) = containers.split_first_mut().filter(|_| first_can_be_main) else {
        return Err(PodError {
            path: "containers".to_owned(),
            remedy: "the first becomes the main task, and needs an endpoint or a health check to show that; reorder them, or write it as an app with sidecars",
        });
    };
    move_main_fields(main, others, app);
    if let Some(check) = node_at(main, "healthCheck").and_then(|it| take_health_check(it, &ports)) {
        set_field(app, "healthChecks", Node::List(vec![check]), NO_LINE);
    }
    move_command_and_resources(main, app, &port_exports);
    take_field(main, "name");
    let sidecars = others
        .iter_mut()
        .map(|container| translate_sidecar(container, &port_exports));
    set_field(app, "sidecars", Node::List(sidecars.collect()), NO_LINE);
    set_field(app, "portDefinitions", Node::List(ports), NO_LINE);
    Ok(())
}

/// Takes the constraints out of a pod, as the `[field, operator, value]` lists of an app.
fn take_constraints(pod: &mut Node) -> Node {
    let mut constraints = Vec::new();
    for constraint in elements_at(pod, "scheduling.placement.constraints") {
        let members = ["fieldName", "operator", "value"].map(|key| take_field(constraint, key));
        let words = members.into_iter().flatten().map(|member| member.value);
        constraints.push(Node::List(words.collect()));
    }
    Node::List(constraints)
}

/// Moves the image, variables, disk and gpus of the main container to the app.
fn move_main_fields(main: &mut Node, others: &[Node], app: &mut Node) {
    // Sidecars would inherit the image and the variables of the main task, so those move only
    // where no sidecar is affected. Otherwise they are left over, and the pod is refused.
    if others.iter().all(|it| it.get("image").is_some()) {
        move_fields(main, app, &[("image.id", "container.docker.image")]);
    }
    if others.is_empty() && app.get("env").is_none() {
        move_fields(main, app, &[("environment", "env")]);
    }
    if app.get("container").is_some() {
        set_field(
            app,
            "container.type",
            Node::from_json(json!("MESOS")),
            NO_LINE,
        );
    }
    move_fields(
        main,
        app,
        &[("resources.disk", "disk"), ("resources.gpus", "gpus")],
    );
}

fn translate_sidecar(container: &mut Node, port_exports: &str) -> Node {
    let mut sidecar = Node::Object(Vec::new());
    move_fields(
        container,
        &mut sidecar,
        &[("image.id", "image"), ("environment", "env")],
    );
    move_command_and_resources(container, &mut sidecar, port_exports);
    move_fields(container, &mut sidecar, &[("name", "name")]);
    sidecar
}

/// Takes the endpoints out of all containers, as the port definitions of an app.
fn take_ports(containers: &mut [Node]) -> Vec<Node> {
    let mut ports = Vec::new();
    for endpoint in containers
        .iter_mut()
        .flat_map(|it| elements_at(it, "endpoints"))
    {
        let mut port = Node::Object(Vec::new());
        move_fields(
            endpoint,
            &mut port,
            &[("name", "name"), ("labels", "labels")],
        );
        if let [protocol] = elements_at(endpoint, "protocol") {
            set_field(&mut port, "protocol", protocol.clone(), NO_LINE);
            take_field(endpoint, "protocol");
        }
        remove_if_default(endpoint, "hostPort", &json!(0));
        ports.push(port);
    }
    ports
}

/// Shell commands that set the variables by which the containers of a pod know its ports.
fn port_export_commands(ports: &[Node]) -> String {
    let commands = ports.iter().enumerate().filter_map(|(index, port)| {
        let Node::Scalar(Value::String(name), _) = port.get("name")? else {
            return None;
        };
        let name = name
            .to_uppercase()
            .replace(|it: char| !it.is_ascii_alphanumeric(), "_");
        Some(format!(
            "export ENDPOINT_{name}=$PORT{index} EP_HOST_{name}=$PORT{index}; "
        ))
    });
    commands.collect()
}

/// Moves the command and the resources of a container to an app or sidecar.
fn move_command_and_resources(container: &mut Node, target: &mut Node, port_exports: &str) {
    if let Some(Node::Scalar(Value::String(command), _)) = node_at(container, "exec.command.shell")
    {
        command.insert_str(0, port_exports);
    } else if !port_exports.is_empty() {
        // Only a shell command can export the variables of the ports, so this pod must be refused.
        mark_exec_as_untranslatable(container);
    }
    let fields = [
        ("exec.command.shell", "cmd"),
        ("exec.command.argv", "args"),
        ("resources.cpus", "cpus"),
        ("resources.mem", "mem"),
    ];
    move_fields(container, target, &fields);
    if let Some(name) = container.get("name") {
        set_field(target, "env.MARATHON_CONTAINER_ID", name.clone(), NO_LINE);
    }
    remove_if_default(container, "image.kind", &json!("DOCKER"));
    remove_if_default(container, "image.forcePull", &json!(false));
    remove_if_default(container, "resources.disk", &json!(0));
    remove_if_default(container, "resources.gpus", &json!(0));
}

/// Makes `pod_to_app` refuse the pod because of this container's `exec`. A refusal names the first value that is left
/// in the pod, so the whole container is replaced by a placeholder `exec` that no step moves out.
fn mark_exec_as_untranslatable(container: &mut Node) {
    *container = Node::from_json(json!({"exec": "no shell"}));
}

/// Moves an HTTP or TCP check into the form of an app, which names its port by index.
fn take_health_check(source: &mut Node, ports: &[Node]) -> Option<Node> {
    let kind = ["http", "tcp"]
        .into_iter()
        .find(|it| source.get(it).is_some())?;
    let endpoint = source.get(kind)?.get("endpoint")?;
    let index = ports
        .iter()
        .position(|it| it.get("name") == Some(endpoint))?;
    let protocol = format!("MESOS_{}", kind.to_uppercase());
    let mut check = Node::from_json(json!({"protocol": protocol, "portIndex": index}));
    take_field(source, &format!("{kind}.endpoint"));
    remove_if_default(source, "http.scheme", &json!("HTTP"));
    move_fields(source, &mut check, &[("http.path", "path")]);
    move_fields(source, &mut check, &CHECK_FIELDS.map(|it| (it, it)));
    Some(check)
}

#[cfg(test)]
mod tests {
    use regency_services::{PathId, app};

    use super::*;
    use crate::{fields, syntax};

    const GROUP: &str = "
pods:
- id: shop
  scaling: {kind: fixed, instances: 2}
  networks: [{mode: host}]
  containers:
  - name: web
    exec: {command: {shell: ./web}}
    endpoints: [{name: http, hostPort: 0, protocol: [tcp]}]
    healthCheck: {http: {endpoint: http, path: /}}
  - {name: helper, resources: {cpus: 0.5, mem: 64, disk: 0}, exec: {command: {shell: ./help}}}
";

    fn translated(text: &str) -> Result<Value, PodError> {
        let mut node = syntax::parse(text).unwrap().remove(0);
        let mut warnings = Vec::new();
        translate_all(&mut node, &mut warnings)?;
        let group = fields::convert(&node, &app::schema::GROUP, "", &mut warnings);
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        Ok(group["apps"][0].clone())
    }

    #[test]
    fn a_pod_becomes_a_valid_app_whose_members_know_its_endpoints() {
        let body = translated(GROUP).unwrap();
        assert_eq!(
            body["sidecars"][0]["cmd"],
            "export ENDPOINT_HTTP=$PORT0 EP_HOST_HTTP=$PORT0; ./help"
        );
        assert_eq!(body["healthChecks"][0]["protocol"], "MESOS_HTTP");
        let defaults = app::Defaults {
            role: "*",
            network: None,
        };
        let app = app::with_defaults(&PathId::new("shop").unwrap(), &body, defaults).unwrap();
        assert_eq!(app.instances, 2);
        assert_eq!(app.instance_amounts(), [1.5, 192.0, 0.0, 0.0]);
    }

    #[test]
    fn the_field_that_cannot_be_translated_is_named() {
        for (from, to, path) in [
            ("mode: host", "mode: container", "networks.0.mode"),
            (
                "hostPort: 0",
                "hostPort: 80",
                "containers.0.endpoints.0.hostPort",
            ),
            ("name: web", "image: {id: web}", "containers.0.image.id"),
            ("shell: ./help", "argv: [help]", "containers.1.exec"),
            (
                "containers:",
                "containers:\n  - {name: logger}",
                "containers",
            ),
            ("disk: 0", "disk: 5", "containers.1.resources.disk"),
        ] {
            let error = translated(&GROUP.replace(from, to)).unwrap_err();
            assert_eq!(error.path, format!("pods.0.{path}"));
        }
    }
}
