//! The command of an instance, and the environment that programs written for Marathon expect.

use std::collections::BTreeMap;

use regency_wire::v1::CommandInfo;
use regency_workload::template::{Environment, upstream_variables};

use super::{InstanceLaunch, comma_separated};
use crate::app::NetworkMode;

/// Longer labels, such as templates for a load balancer, do not become variables.
const LABEL_BYTES_MAX: usize = 512;

impl InstanceLaunch<'_> {
    pub(super) fn command(&self) -> CommandInfo {
        self.definition
            .app
            .command()
            .command_info(self.environment())
    }

    pub(crate) fn environment(&self) -> Environment {
        let app = &self.definition.app;
        let mut all = BTreeMap::new();
        let mut set =
            |name: &str, value: &dyn ToString| all.insert(name.to_owned(), value.to_string());
        set("HOST", &self.hostname);
        set("MESOS_TASK_ID", &self.task);
        set("MARATHON_APP_ID", &app.id);
        set("MARATHON_APP_VERSION", &self.definition.version);
        // `{:?}` prints `128.0`, not `128`. Start scripts expect the decimal point, and cut it off.
        set("MARATHON_APP_RESOURCE_CPUS", &format!("{:?}", app.cpus));
        set("MARATHON_APP_RESOURCE_MEM", &format!("{:?}", app.mem));
        set("MARATHON_APP_RESOURCE_DISK", &format!("{:?}", app.disk));
        set("MARATHON_APP_RESOURCE_GPUS", &app.gpus);
        if let Some(image) = app.image() {
            set("MARATHON_APP_DOCKER_IMAGE", &image);
        }
        self.add_label_variables(&mut all);
        self.add_port_variables(&mut all);
        all.extend(upstream_variables(&self.definition.upstreams));
        let mut all = Environment::from(all);
        all.0.extend(app.env.0.clone());
        all
    }

    /// Sets a variable for each label, and lists the labels in `MARATHON_APP_LABELS`.
    fn add_label_variables(&self, variables: &mut BTreeMap<String, String>) {
        let mut set =
            |name: &str, value: &dyn ToString| variables.insert(name.to_owned(), value.to_string());
        let mut names = Vec::new();
        for (name, value) in &self.definition.app.labels {
            if name.len().max(value.len()) <= LABEL_BYTES_MAX && !value.contains('\0') {
                // The label `a--b` is set as `A__B`, as in earlier releases, and as `A_B`, as in Marathon.
                let legacy_name = variable_name(name);
                let marathon_name = collapsed_variable_name(name);
                set(&format!("MARATHON_APP_LABEL_{legacy_name}"), value);
                set(&format!("MARATHON_APP_LABEL_{marathon_name}"), value);
                names.push(marathon_name);
            }
        }
        set("MARATHON_APP_LABELS", &names.join(" "));
    }

    /// Sets each port by its position (`PORT0`), its declared number (`PORT_80`) and its name (`PORT_HTTP`).
    fn add_port_variables(&self, variables: &mut BTreeMap<String, String>) {
        let app = &self.definition.app;
        let mut set =
            |name: &str, value: &dyn ToString| variables.insert(name.to_owned(), value.to_string());
        let mut numbers = Vec::new();
        for (index, (port, host_port)) in app.ports().iter().zip(self.host_ports).enumerate() {
            let number = host_port.unwrap_or(port.container);
            let has_container_port = port.container != 0;
            // `service` is the app's cluster-wide port, which load balancers listen on.
            let declared = if has_container_port {
                port.container
            } else {
                port.service
            };
            set(&format!("PORT{index}"), &number);
            set(&format!("PORT_{declared}"), &number);
            // In a container's own network, a container port of 0 gets the number of the port on the agent. That
            // number then names a variable like a declared one: `PORT_31000=31000`.
            if !has_container_port && app.network_mode() != NetworkMode::Host {
                set(&format!("PORT_{number}"), &number);
            }
            if let Some(name) = port.name {
                // The port `web-ui` is set as `PORT_WEB-UI`, and as `PORT_WEB_UI`, which a shell can read.
                set(&format!("PORT_{}", name.to_ascii_uppercase()), &number);
                set(&format!("PORT_{}", variable_name(name)), &number);
            }
            numbers.push(number);
        }
        // `PORT` and `PORTS` list container ports only if the instance has no port on the agent.
        if self.host_ports.iter().any(Option::is_some) {
            numbers = self.host_ports.iter().flatten().copied().collect();
        }
        if let Some(first) = numbers.first() {
            set("PORT", first);
            set("PORTS", &comma_separated(numbers.iter()));
        }
    }
}

fn variable_name(text: &str) -> String {
    text.replace(|it: char| !it.is_ascii_alphanumeric(), "_")
        .to_ascii_uppercase()
}

/// Like `variable_name`, but a run of characters that a name cannot have becomes one underscore (`labelsToEnvVars` in
/// Marathon's `TaskBuilder.scala`).
fn collapsed_variable_name(text: &str) -> String {
    let is_illegal = |it: &char| !it.is_ascii_alphanumeric() && *it != '_';
    let mut characters: Vec<char> = text.chars().collect();
    characters.dedup_by(|a, b| is_illegal(a) && is_illegal(b));
    variable_name(&String::from_iter(characters))
}
