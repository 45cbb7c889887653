//! The volumes that Docker's drivers provide. The agent creates those that are missing, and never removes one.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, bail};
use serde::Deserialize;

use crate::containerizer::volumes::DockerVolume;
use crate::shim::docker::spec::DockerClient;

/// How long a driver may take to make its storage.
const CREATE_TIMEOUT: Duration = Duration::from_secs(120);
/// Docker's own driver.
const LOCAL: &str = "local";

/// A part of `Volume` in Docker's Engine API.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct InspectedVolume {
    driver: String,
    options: Option<BTreeMap<String, String>>,
}

impl InspectedVolume {
    /// The first of these options that it was not created with. Docker shows none for a volume that a plugin already
    /// had, and those cannot be compared.
    fn other_option<'a>(&self, wanted: &'a BTreeMap<String, String>) -> Option<&'a String> {
        let none = BTreeMap::new();
        let recorded = self.options.as_ref().unwrap_or(&none);
        let is_known = !recorded.is_empty() || self.driver == LOCAL;
        let mut others = wanted
            .keys()
            .filter(|key| recorded.get(*key) != wanted.get(*key));
        others.next().filter(|_| is_known)
    }
}

/// Creates a volume unless it exists. Left to `docker create`, a missing plugin would be taken for a missing image, and
/// an existing volume would be mounted whatever its options are (observed with Docker 20.10).
///
/// # Errors
/// If the driver is missing or refuses, or the volume exists with another driver or other options.
pub(super) async fn provide(client: &DockerClient, volume: &DockerVolume) -> anyhow::Result<()> {
    let name = &volume.name;
    let driver = volume.driver.as_deref().unwrap_or(LOCAL);
    let options = volume.options.iter();
    let mut command = client.command();
    command
        .args(["volume", "create", &format!("--driver={driver}")])
        .args(options.map(|(key, value)| format!("--opt={key}={value}")))
        .args(["--", name])
        .stdout(std::process::Stdio::null());
    let creation = client.run_to_completion(command, CREATE_TIMEOUT).await;
    creation.with_context(|| format!("the volume driver '{driver}' does not provide '{name}'"))?;
    if volume.options.is_empty() {
        return Ok(());
    }
    let output = client.call(["volume", "inspect", "--", name]).await?;
    let [found]: [InspectedVolume; 1] =
        serde_json::from_slice(&output).context("unexpected output of 'docker volume inspect'")?;
    // The values stay out of the message, since they may be passwords.
    if let Some(key) = found.other_option(&volume.options) {
        bail!(
            "the volume '{name}' exists on this machine with another option '{key}', and options count only at creation; give those of 'docker volume inspect', or another name"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn options_are_compared_where_docker_knows_them() {
        let wanted = BTreeMap::from([("path".to_owned(), "/a".to_owned())]);
        for (driver, options, differs) in [
            ("plugin", json!({"path": "/a", "size": "1"}), false),
            ("plugin", json!({"path": "/b"}), true),
            ("plugin", json!({"size": "1"}), true),
            ("plugin", json!(null), false),
            (LOCAL, json!(null), true),
        ] {
            let found = json!({"Driver": driver, "Options": options});
            let other = InspectedVolume::deserialize(&found)
                .unwrap()
                .other_option(&wanted);
            assert_eq!(other.is_some(), differs, "{found}");
        }
    }
}
