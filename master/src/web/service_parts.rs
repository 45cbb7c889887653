//! The sections of an app's page on its gate, members, mounts and config files.
//!
//! The *gate* is the point at which a new version waits: for example for its `beforeDeploy` job, or for the promotion
//! of its *canary*, the first new instances. *Members* are the init steps and sidecars of each instance.

use maud::{Markup, html};
use regency_services::app::{App, Member};
use regency_services::view::bodies::RolloutGate;
use regency_services::{Service, before_deploy};
use serde_json::{Value, json};

use super::column::Column;
use super::fragments::{clip_name, command_block, json_items, json_text, mebibytes_text};
use super::page::Page;
use super::table::table_unless_empty;

pub(super) fn rollout_gate(service: &Service) -> Markup {
    let name = match service.gate() {
        Some(RolloutGate::Dependencies) => "waits for a dependency",
        Some(RolloutGate::Halted) => "halted",
        Some(RolloutGate::BeforeDeployDue) => "beforeDeploy is due",
        Some(RolloutGate::BeforeDeployRunning) => "beforeDeploy runs",
        Some(RolloutGate::BeforeDeployFailed) => "beforeDeploy failed",
        Some(RolloutGate::CanaryStarting) => "canary starts",
        Some(RolloutGate::CanaryServing) => "paused at its canary",
        Some(RolloutGate::Unknown) | None => return html! {},
    };
    let run = service.before_deploy_run().map(|run| Page::JobRun {
        job: before_deploy::job_id(&service.id),
        run: run.to_owned(),
    });
    html! { (name) @if let Some(page) = run { ": " a href=(page.path()) { "its run" } } }
}

pub(super) fn member_table(app: &App) -> Markup {
    struct Row<'a> {
        kind: &'static str,
        member: &'a Member,
    }
    let columns = [
        Column::text("Name", |row: &Row<'_>| row.member.name.clone()),
        Column::text("Kind", |row: &Row<'_>| row.kind.to_owned()),
        Column::text("Image", |row: &Row<'_>| {
            row.member.image.clone().unwrap_or_default()
        })
        .hidden_if_empty(),
        Column::markup("Command", |row: &Row<'_>| {
            command_block(row.member.cmd.as_deref(), &row.member.args)
        }),
    ];
    let steps = app.init.iter().map(|member| Row {
        kind: "init step",
        member,
    });
    let sidecars = app.sidecars.iter().map(|member| Row {
        kind: "sidecar",
        member,
    });
    table_unless_empty("members", &columns, &Vec::from_iter(steps.chain(sidecars)))
}

/// The entries of `container.volumes`.
pub(super) fn mount_table(app: &App) -> Markup {
    let columns: [Column<Value>; 3] = [
        Column::text("Path", |mount| json_text(&mount["containerPath"])),
        Column::text("Source", |mount| {
            if let Some(size) = mount["persistent"]["size"].as_f64() {
                format!("persistent volume of {}", mebibytes_text(size))
            } else if let Some(key) = mount["secret"].as_str() {
                format!("secret {key}")
            } else {
                json_text(&mount["hostPath"])
            }
        }),
        Column::text("Mode", |mount| json_text(&mount["mode"])),
    ];
    let app = json!(app);
    table_unless_empty("mounts", &columns, json_items(&app["container"]["volumes"]))
}

pub(super) fn config_files(app: &App) -> Markup {
    html! {
        @if !app.files.is_empty() {
            section #config-files {
                h2 { "Files" }
                @for file in &app.files {
                    details.card {
                        summary { code { (clip_name(&file.path)) } @if file.expand { span.dim { " with variables" } } }
                        pre { (file.text) }
                    }
                }
            }
        }
    }
}
