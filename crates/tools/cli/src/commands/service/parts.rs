//! The rows of `regency service status` on what an instance consists of.

use regency_services::app::{App, Member};
use serde::Deserialize as _;
use serde_json::Value;

use crate::commands::clusters::with_cluster_flag;

/// The heading and text of each row, given the JSON definition of an app. Empty rows are left out.
pub(super) fn rows(definition: &Value) -> Vec<(&'static str, String)> {
    let app = match App::deserialize(definition) {
        Ok(app) => app,
        Err(error) => return vec![("each instance", format!("unknown to this release: {error}"))],
    };
    let names =
        |members: &[Member]| Vec::from_iter(members.iter().map(|it| it.name.as_str())).join(", ");
    let amounts = app
        .instance_amounts()
        .into_iter()
        .zip(["cpus", "MiB mem", "MiB disk", "gpus"]);
    let resources = amounts
        .filter(|(amount, _)| *amount > 0.0)
        .map(|(amount, unit)| format!("{} {unit}", (amount * 1e3).round() / 1e3));
    let mut rows = vec![
        ("each instance", Vec::from_iter(resources).join(", ")),
        (
            "files",
            Vec::from_iter(app.files.iter().map(|it| it.path.as_str())).join(", "),
        ),
        ("init steps", names(&app.init)),
        ("sidecars", names(&app.sidecars)),
    ];
    let mut tasks = definition["tasks"].as_array().into_iter().flatten();
    // An instance that runs and is not ready is listed as starting too, but has a start time.
    if let Some(first) = app.init.first()
        && tasks.any(|task| task["state"] == "TASK_STARTING" && task["startedAt"].is_null())
    {
        let hint = format!(
            "init steps run before the command; 'regency logs --member {} {}' shows the output of the first",
            first.name, app.id
        );
        rows.push(("starting", with_cluster_flag(hint)));
    }
    rows.retain(|(_, text)| !text.is_empty());
    rows
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_starting_instance_points_to_the_output_of_its_init_steps() {
        for (task, expected) in [
            (json!({"state": "TASK_STARTING"}), true),
            (
                json!({"state": "TASK_STARTING", "startedAt": "2026-01-01T00:00:00.000Z"}),
                false,
            ),
            (json!({"state": "TASK_RUNNING"}), false),
        ] {
            let app = json!({"id": "/w", "init": [{"name": "wait"}], "tasks": [task]});
            let has_hint = rows(&app)
                .iter()
                .any(|(_, text)| text.contains("--member wait"));
            assert_eq!(has_hint, expected, "{task}");
        }
    }

    #[test]
    fn sidecars_count_in_the_resources() {
        let rows = rows(&json!({"cpus": 0.2, "mem": 64, "sidecars": [{"name": "log"}]}));
        assert_eq!(rows[0].1, "0.3 cpus, 96 MiB mem");
        assert_eq!(rows[1], ("sidecars", "log".to_owned()));
    }
}
