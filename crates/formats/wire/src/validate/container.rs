//! Validation of a task's `ContainerInfo` and `limits`, as in Mesos 1.11 (`common/validation.cpp`,
//! `master/validation.cpp`). Whether its agent supports them is not checked here.

use super::InvalidTask;
use crate::v1::container_info::Type;
use crate::v1::container_info::docker_info::Network;
use crate::v1::volume::source::Type as SourceType;
use crate::v1::{ContainerInfo, TaskInfo, Volume};

/// Checks that a container is described completely.
///
/// # Errors
/// What is wrong, for the message of a TASK_ERROR.
pub fn container(container: &ContainerInfo) -> Result<(), InvalidTask> {
    for volume in &container.volumes {
        validate_volume(volume).map_err(|reason| {
            InvalidTask(format!(
                "Container has an invalid volume at '{}': {reason}",
                volume.container_path
            ))
        })?;
    }
    match Type::try_from(container.r#type) {
        Ok(Type::Docker) => validate_docker(container),
        // Mesos would run it without the image, which cannot be what the framework meant.
        Ok(Type::Mesos) if container.docker.is_some() => Err(InvalidTask(
            "'ContainerInfo.docker' is set, and 'ContainerInfo.type' is not DOCKER".to_owned(),
        )),
        Ok(Type::Mesos) => Ok(()),
        Err(_) => Err(InvalidTask(format!(
            "'ContainerInfo.type' is {}, neither DOCKER nor MESOS",
            container.r#type
        ))),
    }
}

fn validate_docker(container: &ContainerInfo) -> Result<(), InvalidTask> {
    let Some(docker) = &container.docker else {
        return Err(InvalidTask(
            "DockerInfo 'docker' is not set for DOCKER typed ContainerInfo".to_owned(),
        ));
    };
    if docker.image.is_empty() {
        return Err(InvalidTask("'DockerInfo.image' is empty".to_owned()));
    }
    // An unknown network would be read as the default, the host network.
    if let Some(network) = docker.network
        && Network::try_from(network).is_err()
    {
        return Err(InvalidTask(format!(
            "'DockerInfo.network' is {network}, not one of HOST, BRIDGE, NONE and USER"
        )));
    }
    // The agent identifies its containers by the names that it gives them (MESOS-8497).
    if docker
        .parameters
        .iter()
        .any(|parameter| parameter.key == "name")
    {
        return Err(InvalidTask(
            "Parameter in DockerInfo must not be 'name'".to_owned(),
        ));
    }
    Ok(())
}

fn validate_volume(volume: &Volume) -> Result<(), InvalidTask> {
    let origins = [
        volume.host_path.is_some(),
        volume.image.is_some(),
        volume.source.is_some(),
    ];
    if origins.into_iter().filter(|is_set| *is_set).count() != 1 {
        return Err(InvalidTask(
            "exactly one of 'host_path', 'image' and 'source' must be set".to_owned(),
        ));
    }
    let Some(source) = &volume.source else {
        return Ok(());
    };
    let (is_set, part) = match source.r#type() {
        SourceType::DockerVolume => (source.docker_volume.is_some(), "docker_volume"),
        SourceType::HostPath => (source.host_path.is_some(), "host_path"),
        SourceType::SandboxPath => (source.sandbox_path.is_some(), "sandbox_path"),
        SourceType::Secret => (source.secret.is_some(), "secret"),
        SourceType::CsiVolume => (source.csi_volume.is_some(), "csi_volume"),
        SourceType::Unknown => {
            return Err(InvalidTask(
                "'source.type' is not set or not known".to_owned(),
            ));
        }
    };
    if is_set {
        Ok(())
    } else {
        Err(InvalidTask(format!(
            "'source.{part}' is not set for its type"
        )))
    }
}

/// Validates a task's `limits`: only cpus and mem can have limits, and none may be below the task's request.
///
/// # Errors
/// The reason, for the message of a TASK_ERROR.
pub fn limits(task: &TaskInfo) -> Result<(), InvalidTask> {
    for (name, limit) in &task.limits {
        if name != "cpus" && name != "mem" {
            return Err(InvalidTask(format!(
                "Task has a limit for '{name}'; only 'cpus' and 'mem' can have one"
            )));
        }
        let resources = task
            .resources
            .iter()
            .filter(|resource| resource.name == *name);
        let requested: f64 = resources
            .filter_map(|resource| resource.scalar.as_ref())
            .map(|scalar| scalar.value)
            .sum();
        if limit.value.is_nan() || limit.value < requested {
            return Err(InvalidTask(format!(
                "Task's limit for '{name}' is {}, less than the {requested} that it asks for",
                limit.value
            )));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::container_info::DockerInfo;
    use serde_json::{Value, json};

    fn checked(more: &Value) -> Result<(), InvalidTask> {
        let mut info = json!({"type": "MESOS"});
        for (key, value) in more.as_object().expect("an object") {
            info[key] = value.clone();
        }
        container(&serde_json::from_value(info).expect("a container"))
    }

    #[test]
    fn a_container_is_complete() {
        let docker = |docker: Value| json!({"type": "DOCKER", "docker": docker});
        let volume = |more: &Value| {
            let mut volume = json!({"mode": "RW", "container_path": "at"});
            for (key, value) in more.as_object().expect("an object") {
                volume[key] = value.clone();
            }
            json!({ "volumes": [volume] })
        };
        for good in [
            json!({}),
            docker(json!({"image": "busybox", "network": "USER"})),
            docker(json!({"image": "busybox", "parameters": [{"key": "label", "value": "a"}]})),
            volume(&json!({"host_path": "/etc"})),
            volume(&json!({"source": {"type": "HOST_PATH", "host_path": {"path": "/etc"}}})),
        ] {
            assert_eq!(checked(&good), Ok(()), "{good}");
        }
        for (bad, part) in [
            (json!({"type": "DOCKER"}), "DockerInfo"),
            (docker(json!({"image": ""})), "image"),
            (json!({"docker": {"image": "busybox"}}), "not DOCKER"),
            (
                docker(json!({"image": "busybox", "parameters": [{"key": "name", "value": "a"}]})),
                "'name'",
            ),
            (volume(&json!({})), "'at'"),
            (
                volume(&json!({"host_path": "/etc", "source": {"type": "SECRET"}})),
                "exactly one",
            ),
            (
                volume(&json!({"source": {"type": "HOST_PATH"}})),
                "'source.host_path'",
            ),
            (volume(&json!({"source": {}})), "'source.type'"),
        ] {
            let error = checked(&bad).expect_err(part).to_string();
            assert!(error.contains(part), "{bad}: {error}");
        }
        let mut unknown = ContainerInfo {
            r#type: Type::Docker as i32,
            docker: Some(Box::new(DockerInfo {
                image: "busybox".to_owned(),
                network: Some(77),
                ..DockerInfo::default()
            })),
            ..ContainerInfo::default()
        };
        assert!(
            container(&unknown)
                .expect_err("a network")
                .to_string()
                .contains("77")
        );
        unknown.r#type = 78;
        assert!(
            container(&unknown)
                .expect_err("a type")
                .to_string()
                .contains("78")
        );
    }

    #[test]
    fn limits_are_not_below_the_request() {
        let checked = |limits: Value| {
            let mem = json!({"name": "mem", "type": "SCALAR", "scalar": {"value": 32}});
            let task = json!({"name": "t", "task_id": {"value": "t"}, "agent_id": {"value": "a"},
                "resources": [mem, mem], "limits": limits});
            super::limits(&serde_json::from_value(task).expect("a task"))
        };
        assert_eq!(
            checked(json!({"mem": {"value": 64}, "cpus": {"value": 1}})),
            Ok(())
        );
        assert_eq!(checked(json!({"mem": {"value": "Infinity"}})), Ok(()));
        for (bad, part) in [
            (json!({"mem": {"value": 63}}), "63"),
            (json!({"mem": {"value": "NaN"}}), "NaN"),
            (json!({"disk": {"value": 64}}), "'disk'"),
        ] {
            let error = checked(bad).expect_err(part).to_string();
            assert!(error.contains(part), "{error}");
        }
    }
}
