//! Translation of a pod of Marathon into an app: the first container is the main task, and the others are sidecars.
//!
//! Each field that an app can express is moved out of the pod, and keeps its line number for error
//! messages. If any value is left in the pod afterwards, the pod is refused with that value's path.
//! A *path* is keys and indexes with dots between them, such as `networks.0.mode`.

use std::fmt;

use regency_wire::expansion::escape;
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
    if matches!(node_at(pod, "networks.0.mode"), Some(Node::Scalar(mode, _)) if mode != "host") {
        move_fields(pod, &mut app, &[("networks", "networks")]);
    }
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
    let has_mappings = app.get("networks").is_some();
    let ports = take_ports(containers, has_mappings);
    let variables = endpoint_variables(&ports);
    // Shells can set the variables without `expand`, which agents before 0.5.0 lack.
    let has_shells = containers
        .iter_mut()
        .all(|it| node_at(it, "exec.command.shell").is_some());
    let port_exports = match has_shells {
        true => export_commands(&variables),
        false => String::new(),
    };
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
    if !has_shells && !variables.is_empty() {
        add_expanded_variables(app, variables.into_iter().flatten());
    }
    let ports_field = match has_mappings {
        true => "container.portMappings",
        false => "portDefinitions",
    };
    set_field(app, ports_field, Node::List(ports), NO_LINE);
    if app.get("container").is_some() {
        set_field(
            app,
            "container.type",
            Node::from_json(json!("MESOS")),
            NO_LINE,
        );
    }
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

/// Takes the endpoints out of all containers, as the port definitions of an app or, with `has_mappings`, as its port
/// mappings.
fn take_ports(containers: &mut [Node], has_mappings: bool) -> Vec<Node> {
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
        if let [Node::Scalar(Value::String(protocol), _)] = elements_at(endpoint, "protocol")
            && let Some(transport) = transport_of(protocol)
        {
            set_field(
                &mut port,
                "protocol",
                Node::from_json(json!(transport)),
                NO_LINE,
            );
            take_field(endpoint, "protocol");
        }
        if has_mappings {
            move_fields(
                endpoint,
                &mut port,
                &["containerPort", "hostPort"].map(|it| (it, it)),
            );
        }
        remove_if_default(endpoint, "hostPort", &json!(0));
        ports.push(port);
    }
    ports
}

fn transport_of(protocol: &str) -> Option<&'static str> {
    match protocol.to_lowercase().as_str() {
        "tcp" | "http" | "https" => Some("tcp"),
        "udp" => Some("udp"),
        _ => None,
    }
}

/// The value of a variable that names a port.
#[derive(Clone)]
enum PortValue {
    /// The agent's port for the endpoint with this index.
    Host(usize),
    Number(String),
}

/// For each endpoint, the variables by which the containers of a pod know it (`endpointEnvVars` in Marathon's
/// `TaskGroupBuilder.scala`).
fn endpoint_variables(ports: &[Node]) -> Vec<Vec<(String, PortValue)>> {
    let endpoints = ports.iter().enumerate().filter_map(|(index, port)| {
        let Node::Scalar(Value::String(name), _) = port.get("name")? else {
            return None;
        };
        let name = name
            .to_uppercase()
            .replace(|it: char| !it.is_ascii_alphanumeric(), "_");
        let inner = match port.get("containerPort") {
            Some(Node::Scalar(Value::Number(number), _)) => {
                Some(PortValue::Number(number.to_string()))
            }
            _ => None,
        };
        let is_published = inner.is_none()
            || matches!(
                port.get("hostPort"),
                Some(Node::Scalar(Value::Number(_), _))
            );
        let host = is_published.then_some(PortValue::Host(index));
        let values = [
            ("ENDPOINT", inner.clone().or(host.clone())),
            ("EP_HOST", host),
            ("EP_CONTAINER", inner),
        ];
        let variables = values
            .into_iter()
            .filter_map(|(prefix, value)| Some((format!("{prefix}_{name}"), value?)));
        Some(variables.collect())
    });
    endpoints.collect()
}

/// Shell commands that set these variables.
fn export_commands(endpoints: &[Vec<(String, PortValue)>]) -> String {
    let commands = endpoints.iter().map(|variables| {
        let assignments = variables.iter().map(|(name, value)| match value {
            PortValue::Host(index) => format!("{name}=$PORT{index}"),
            PortValue::Number(number) => format!("{name}={number}"),
        });
        format!("export {}; ", Vec::from_iter(assignments).join(" "))
    });
    commands.collect()
}

/// Adds variables that the agent fills in. The texts of the pod keep their meaning.
fn add_expanded_variables(app: &mut Node, variables: impl Iterator<Item = (String, PortValue)>) {
    escape_texts(app);
    elements_at(app, "sidecars")
        .iter_mut()
        .for_each(escape_texts);
    set_field(app, "expand", Node::from_json(json!(true)), NO_LINE);
    for (name, value) in variables {
        let text = match value {
            PortValue::Host(index) => format!("${{PORT{index}}}"),
            PortValue::Number(number) => number,
        };
        set_field(
            app,
            &format!("env.{name}"),
            Node::from_json(json!(text)),
            NO_LINE,
        );
    }
}

/// Protects `env` and `args` of an app or sidecar from `expand`.
fn escape_texts(target: &mut Node) {
    let escape_text = |node: &mut Node| {
        if let Node::Scalar(Value::String(text), _) = node {
            *text = escape(text);
        }
    };
    elements_at(target, "args").iter_mut().for_each(escape_text);
    if let Some(Node::Object(variables)) = node_at(target, "env") {
        variables
            .iter_mut()
            .map(|it| &mut it.value)
            .for_each(escape_text);
    }
}

/// Moves the command and the resources of a container to an app or sidecar.
fn move_command_and_resources(container: &mut Node, target: &mut Node, port_exports: &str) {
    if let Some(Node::Scalar(Value::String(command), _)) = node_at(container, "exec.command.shell")
    {
        command.insert_str(0, port_exports);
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

/// Moves an HTTP or TCP check into the form of an app, which names its port by index.
fn take_health_check(source: &mut Node, ports: &[Node]) -> Option<Node> {
    let kind = ["http", "tcp"]
        .into_iter()
        .find(|it| source.get(it).is_some())?;
    let endpoint = source.get(kind)?.get("endpoint")?;
    let index = ports
        .iter()
        .position(|it| it.get("name") == Some(endpoint))?;
    let scheme = match node_at(source, "http.scheme") {
        Some(Node::Scalar(Value::String(scheme), _)) => Some(scheme.to_uppercase()),
        _ => None,
    };
    let scheme = scheme.filter(|it| it == "HTTP" || it == "HTTPS");
    if scheme.is_some() {
        take_field(source, "http.scheme");
    }
    let protocol = format!("MESOS_{}", scheme.unwrap_or_else(|| kind.to_uppercase()));
    let mut check = Node::from_json(json!({"protocol": protocol, "portIndex": index}));
    take_field(source, &format!("{kind}.endpoint"));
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
    fn a_pod_on_a_bridge_needs_no_shell() {
        let body = translated(
            "
pods:
- id: shop
  networks: [{mode: container/bridge}]
  containers:
  - name: web
    image: {kind: DOCKER, id: web}
    endpoints: [{name: http, containerPort: 80, hostPort: 0, protocol: [http]}]
    healthCheck: {http: {endpoint: http, scheme: https}}
  - {name: helper, image: {id: helper}, exec: {command: {argv: ['${TEXT}']}}}
",
        )
        .unwrap();
        assert_eq!(body["container"]["portMappings"][0]["containerPort"], 80);
        assert_eq!(body["env"]["ENDPOINT_HTTP"], "80");
        assert_eq!(body["env"]["EP_HOST_HTTP"], "${PORT0}");
        assert_eq!(body["sidecars"][0]["args"][0], "$${TEXT}");
        assert_eq!(body["healthChecks"][0]["protocol"], "MESOS_HTTPS");
        let defaults = app::Defaults {
            role: "*",
            network: None,
        };
        let app = app::with_defaults(&PathId::new("shop").unwrap(), &body, defaults).unwrap();
        assert_eq!(app.unsupported_reason(), None);
    }

    #[test]
    fn the_field_that_cannot_be_translated_is_named() {
        for (from, to, path) in [
            ("[tcp]", "[sctp]", "containers.0.endpoints.0.protocol.0"),
            (
                "hostPort: 0",
                "hostPort: 80",
                "containers.0.endpoints.0.hostPort",
            ),
            ("name: web", "image: {id: web}", "containers.0.image.id"),
            ("name: helper", "user: nobody", "containers.1.user"),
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
