//! The `regency explain service` command: why an app lacks instances.

use regency_telemetry::printable;
use serde_json::json;

use super::api::{MarathonClient, app_path};
use super::app::App;
use crate::commands::QueryFlags;
use crate::commands::clusters::with_cluster_flag;
use crate::commands::execute::print;

pub(in crate::commands) async fn explain(common: &QueryFlags, id: &str) -> anyhow::Result<()> {
    let api = MarathonClient::connect(&common.masters).await?;
    let path = app_path(id) + "?embed=app.condition";
    let app: App = api.get(&path, "/app").await?;
    let mut reasons = api.wait_reasons().await?;
    let reason = reasons.remove(&app.id).or(app.condition.obstacle);
    let serving = app.condition.serving;
    if common.json {
        return print(
            json!({"app": app.id, "instances": app.instances, "serving": serving, "waiting": reason}),
        );
    }
    let explanation = match reason {
        Some(reason) => printable(&reason).to_string(),
        None => format!(
            "no instance waits to be launched; 'regency service status {}' shows them all",
            app.id
        ),
    };
    print(with_cluster_flag(format!(
        "{}: {serving} of {} serving; {explanation}",
        app.id, app.instances
    )))
}
