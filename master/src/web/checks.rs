//! The section of an app's page with its health checks, readiness check and general check, from its JSON.

use maud::{Markup, html};
use regency_services::app::App;
use serde_json::{Value, json};

use super::column::Column;
use super::fragments::{command_block, json_items, json_text};
use super::table::table_unless_empty;

struct CheckRow<'a> {
    kind: &'static str,
    protocol: &'a str,
    /// The object with the command, or with the port and path.
    target: &'a Value,
    /// The object with the intervals and limits.
    settings: &'a Value,
}

impl CheckRow<'_> {
    fn probe(&self) -> Markup {
        let command = &self.target["command"];
        if let Some(script) = command["value"].as_str().or(command["shell"].as_str()) {
            return command_block(Some(script), &[]);
        }
        html! {
            @if let Some(path) = self.target.get("path") { code { (json_text(path)) } " on " }
            @if let Some(port) = self.target.get("port").or(self.target.get("portName")) {
                "port " (json_text(port))
            } @else {
                "the port at index " (self.target["portIndex"].as_u64().unwrap_or(0))
            }
        }
    }

    fn seconds_text(&self, field: &str) -> String {
        self.settings
            .get(field)
            .map(|seconds| format!("{seconds} s"))
            .unwrap_or_default()
    }

    fn failure_limit(&self) -> String {
        match self.settings["maxConsecutiveFailures"].as_u64() {
            None => String::new(),
            Some(0) => "never".to_owned(),
            Some(1) => "at the first failure".to_owned(),
            Some(limit) => format!("after {limit} failures"),
        }
    }
}

pub(super) fn section(app: &App) -> Markup {
    let app = json!(app);
    let mut rows = Vec::new();
    for (kind, field) in [("health", "healthChecks"), ("readiness", "readinessChecks")] {
        rows.extend(json_items(&app[field]).iter().map(|check| CheckRow {
            kind,
            protocol: check["protocol"].as_str().unwrap_or_default(),
            target: check,
            settings: check,
        }));
    }
    // The general check is the one object `check`, which has its target in a field named after the protocol.
    for (protocol, field) in [("HTTP", "http"), ("TCP", "tcp"), ("COMMAND", "exec")] {
        rows.extend(app["check"].get(field).map(|target| CheckRow {
            kind: "general",
            protocol: target["scheme"].as_str().unwrap_or(protocol),
            target,
            settings: &app["check"],
        }));
    }
    let columns: [Column<CheckRow<'_>>; 7] = [
        Column::text("Kind", |row| row.kind.to_owned()),
        Column::text("Protocol", |row| row.protocol.to_owned()),
        Column::markup("Probe", CheckRow::probe),
        Column::text("Interval", |row| row.seconds_text("intervalSeconds")),
        Column::text("Timeout", |row| row.seconds_text("timeoutSeconds")),
        Column::text("Grace period", |row: &CheckRow<'_>| {
            row.seconds_text("gracePeriodSeconds")
        })
        .hidden_if_empty(),
        Column::text("Kills", CheckRow::failure_limit).hidden_if_empty(),
    ];
    table_unless_empty("checks", &columns, &rows)
}
