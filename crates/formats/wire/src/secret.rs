//! The secrets in `TaskInfo` and `ExecutorInfo`. The agent that runs them needs the values; responses, events and logs
//! show only that a secret exists.

use bytes::Bytes;

use crate::v1::secret::{Reference, Type, Value};
use crate::v1::{CommandInfo, ContainerInfo, ExecutorInfo, Image, Secret, TaskInfo, Volume};

impl Secret {
    /// A secret that the masters store under this name.
    #[must_use]
    pub fn from_name(name: &str) -> Self {
        let reference = Some(Reference {
            name: name.to_owned(),
            key: None,
        });
        Self {
            r#type: Some(Type::Reference as i32),
            reference,
            value: None,
        }
    }

    /// Whether a message that was encoded here may have a secret of [`Self::from_name`]. `false` is certain.
    #[must_use]
    pub fn may_be_named_in(encoded: &[u8]) -> bool {
        /// Field 1 with the type REFERENCE, and the key of field 2.
        const START: [u8; 3] = [0x08, Type::Reference as u8, 0x12];
        encoded.windows(START.len()).any(|it| it == START)
    }

    /// A secret with its value.
    #[must_use]
    pub fn from_value(data: Bytes) -> Self {
        Self {
            r#type: Some(Type::Value as i32),
            reference: None,
            value: Some(Value { data }),
        }
    }
}

impl TaskInfo {
    /// Returns this message with the values of all secrets removed, for display.
    #[must_use]
    pub fn without_secrets(mut self) -> Self {
        SecretFields::in_task(&mut self).redact();
        self
    }

    /// All its secrets, with those of its executor and checks.
    pub fn secrets_mut(&mut self) -> Vec<&mut Secret> {
        SecretFields::in_task(self).secrets
    }
}

impl ExecutorInfo {
    /// Returns this message with the values of all secrets removed, for display.
    #[must_use]
    pub fn without_secrets(mut self) -> Self {
        let mut fields = SecretFields::default();
        fields.add_executor(&mut self);
        fields.redact();
        self
    }
}

/// References to all fields of a message that hold a secret.
#[derive(Default)]
struct SecretFields<'a> {
    secrets: Vec<&'a mut Secret>,
    /// The passwords of Docker registries, which are plain strings.
    passwords: Vec<&'a mut Option<String>>,
}

impl<'a> SecretFields<'a> {
    fn in_task(task: &'a mut TaskInfo) -> Self {
        let mut fields = Self::default();
        if let Some(command) = &mut task.command {
            fields.add_command(command);
        }
        if let Some(extension) = &mut task.regency {
            for member in &mut extension.members {
                fields.add_command(&mut member.command);
            }
        }
        if let Some(health_check) = &mut task.health_check
            && let Some(command) = &mut health_check.command
        {
            fields.add_command(command);
        }
        if let Some(check) = &mut task.check
            && let Some(command_check) = &mut check.command
        {
            fields.add_command(&mut command_check.command);
        }
        if let Some(executor) = &mut task.executor {
            fields.add_executor(executor);
        }
        if let Some(container) = &mut task.container {
            fields.add_container(container);
        }
        fields
    }

    fn add_executor(&mut self, executor: &'a mut ExecutorInfo) {
        if let Some(command) = &mut executor.command {
            self.add_command(command);
        }
        if let Some(container) = &mut executor.container {
            self.add_container(container);
        }
    }

    fn add_command(&mut self, command: &'a mut CommandInfo) {
        let variables = command
            .environment
            .iter_mut()
            .flat_map(|environment| &mut environment.variables);
        self.secrets
            .extend(variables.flat_map(|variable| &mut variable.secret));
    }

    fn add_container(&mut self, container: &'a mut ContainerInfo) {
        for volume in &mut container.volumes {
            self.add_volume(volume);
        }
        if let Some(mesos) = &mut container.mesos
            && let Some(image) = &mut mesos.image
        {
            self.add_image(image);
        }
    }

    fn add_volume(&mut self, volume: &'a mut Volume) {
        if let Some(image) = &mut volume.image {
            self.add_image(image);
        }
        let Some(source) = &mut volume.source else {
            return;
        };
        self.secrets.extend(&mut source.secret);
        if let Some(csi) = source
            .csi_volume
            .as_mut()
            .and_then(|it| it.static_provisioning.as_mut())
        {
            self.secrets.extend(
                csi.node_stage_secrets
                    .values_mut()
                    .chain(csi.node_publish_secrets.values_mut()),
            );
        }
    }

    fn add_image(&mut self, image: &'a mut Image) {
        if let Some(docker) = &mut image.docker {
            self.secrets.extend(&mut docker.config);
            self.passwords.extend(
                docker
                    .credential
                    .iter_mut()
                    .map(|credential| &mut credential.secret),
            );
        }
    }

    fn redact(self) {
        for secret in self.secrets {
            if let Some(value) = &mut secret.value {
                value.data.clear();
            }
        }
        for password in self.passwords {
            *password = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn secrets_are_redacted_in_every_field() {
        // "hunter2"
        let secret = json!({"type": "VALUE", "value": {"data": "aHVudGVyMg=="}});
        let command = json!({"value": "x", "environment": {"variables": [
            {"name": "PLAIN", "value": "shown"},
            {"name": "HIDDEN", "type": "SECRET", "secret": secret}]}});
        let image = json!({"type": "DOCKER", "docker": {"name": "i", "config": secret,
            "credential": {"principal": "p", "secret": "aHVudGVyMg=="}}});
        let capability = json!({"mount": {}, "access_mode": {"mode": "SINGLE_NODE_WRITER"}});
        let container = json!({"type": "MESOS", "mesos": {"image": image}, "volumes": [
            {"mode": "RO", "container_path": "a", "source": {"type": "SECRET", "secret": secret}},
            {"mode": "RO", "container_path": "b", "image": image},
            {"mode": "RO", "container_path": "c", "source": {"type": "CSI_VOLUME", "csi_volume": {
                "plugin_name": "p", "static_provisioning": {"volume_id": "v",
                    "volume_capability": capability,
                    "node_stage_secrets": {"k": secret}, "node_publish_secrets": {"k": secret}}}}}]});
        let task = json!({"name": "t", "task_id": {"value": "t"}, "agent_id": {"value": "a"},
            "command": command, "container": container,
            "executor": {"executor_id": {"value": "e"}, "command": command, "container": container},
            "health_check": {"type": "COMMAND", "command": command},
            "check": {"type": "COMMAND", "command": {"command": command}}});
        let task: TaskInfo = serde_json::from_value(task).expect("a task");
        let to_json = |task: &TaskInfo| serde_json::to_string(task).expect("it is JSON");
        let all = to_json(&task).matches("aHVudGVyMg==").count();
        assert_eq!(all, 18, "all of them were read");
        let redacted = to_json(&task.without_secrets());
        assert!(!redacted.contains("aHVudGVyMg=="), "{redacted}");
        for kept in ["PLAIN", "shown", "HIDDEN"] {
            assert_eq!(redacted.matches(kept).count(), 4, "{kept}: {redacted}");
        }
    }

    #[test]
    fn a_name_is_found_without_decoding() {
        let is_found = |it: Secret| Secret::may_be_named_in(&prost::Message::encode_to_vec(&it));
        assert!(is_found(Secret::from_name("")));
        assert!(is_found(Secret::from_name("db/password")));
        assert!(!is_found(Secret::from_value(Bytes::from_static(b"text"))));
    }
}
