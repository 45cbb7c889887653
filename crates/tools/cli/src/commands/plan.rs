//! The output of the `plan` commands and of `regency service versions`.
//!
//! A *plan* says what applying one definition would change. It *fits* if nothing keeps its tasks from starting now.

use anyhow::ensure;
use regency_api::plan::{AppVersion, ChangePlan, FieldChange, VersionList};
use regency_jobs::federation::ROOM_UNCHECKED_WARNING;
use regency_telemetry::printable;
use regency_workload::preview::text_diff;
use serde_json::{Value, json};

use super::QueryFlags;
use super::clusters::with_cluster_flag;
use super::execute::print;
use super::exit_status::Completion;

/// Prints a plan. It is an error if a part of it does not fit, or would be refused.
pub(super) fn show(common: &QueryFlags, plans: &[ChangePlan]) -> anyhow::Result<()> {
    print(if common.json {
        json!({"plan": plans}).to_string()
    } else {
        text(plans)
    })?;
    check_fit(plans)
}

pub(super) const fn completion(plans: &[ChangePlan]) -> Completion {
    match plans {
        [] => Completion::Done,
        _ => Completion::HasChanges,
    }
}

pub(super) fn text(plans: &[ChangePlan]) -> String {
    match plans {
        [] => "no changes".to_owned(),
        _ => plans.iter().map(describe).collect::<Vec<_>>().join("\n\n"),
    }
}

pub(super) fn check_fit(plans: &[ChangePlan]) -> anyhow::Result<()> {
    let n_refused = plans.iter().filter(|it| it.refusal.is_some()).count();
    ensure!(
        n_refused == 0,
        "{n_refused} of {} definition(s) would cut off traffic, which apply refuses without --force",
        plans.len()
    );
    let n_blocked = plans.iter().filter(|it| it.obstacle.is_some()).count();
    ensure!(
        n_blocked == 0,
        "{n_blocked} of {} definition(s) could not start now, and would wait",
        plans.len()
    );
    Ok(())
}

fn describe(plan: &ChangePlan) -> String {
    let mut effects = instance_effects(plan);
    effects.extend(describe_fit(plan));
    let warnings = plan
        .warnings
        .iter()
        .filter(|it| plan.refusal.as_ref() != Some(it))
        .map(|it| format!("warning: {}", printable(&with_cluster_flag(it))));
    let refusal = plan
        .refusal
        .iter()
        .map(|it| format!("REFUSED: {}", printable(it)));
    // Gates are what the deployment would wait for: a `beforeDeploy` job, or the pause at a canary.
    let gates = plan.gates.iter().map(|it| with_cluster_flag(printable(it)));
    let remarks: String = gates
        .chain(volume_effects(plan))
        .chain(warnings)
        .chain(refusal)
        .map(|it| format!("\n  {it}"))
        .collect();
    format!(
        "{} {}{}\n  {}{remarks}",
        plan.action,
        plan.id,
        describe_field_changes(&plan.fields),
        effects.join("; ")
    )
}

fn instance_effects(plan: &ChangePlan) -> Vec<String> {
    // A start and a stop make one restart: 5 starts and 3 stops are printed as 3 restarts and 2 starts.
    let restarts = plan.starts.min(plan.stops);
    let counts = [
        ("restarts", restarts),
        ("starts", plan.starts - restarts),
        ("stops", plan.stops - restarts),
    ];
    let mut effects: Vec<_> = counts
        .iter()
        .filter(|(_, n)| *n > 0)
        .map(|(verb, n)| format!("{verb} {n} instance(s)"))
        .collect();
    if effects.is_empty() {
        effects.push("restarts nothing".to_owned());
    }
    effects
}

fn describe_fit(plan: &ChangePlan) -> Option<String> {
    if let Some(obstacle) = &plan.obstacle {
        return Some(format!(
            "DOES NOT FIT: {}",
            printable(&with_cluster_flag(obstacle))
        ));
    }
    // The masters check no room for a removal, nor for a job that names a peer cluster, which has this warning.
    let was_room_checked =
        plan.action != "remove" && !plan.warnings.iter().any(|it| it == ROOM_UNCHECKED_WARNING);
    was_room_checked.then(|| match plan.preempts {
        0 => "fits".to_owned(),
        n => format!("fits after preempting {n} task(s) of jobs"),
    })
}

/// A line for each volume that is concerned.
pub(super) fn volume_effects(plan: &ChangePlan) -> impl Iterator<Item = String> {
    let effects = [
        ("DESTROYS", &plan.volumes.destroyed, "with its data"),
        ("leaves", &plan.volumes.orphaned, "as an orphan"),
        ("takes over", &plan.volumes.adopted, "with its data"),
    ];
    effects.into_iter().flat_map(|(verb, names, rest)| {
        names
            .iter()
            .map(move |name| format!("{verb} the volume {}, {rest}", printable(name)))
    })
}

fn describe_field_changes(changes: &[FieldChange]) -> String {
    changes.iter().map(describe_field_change).collect()
}

fn describe_field_change(change: &FieldChange) -> String {
    let path = printable(&change.path);
    let (sign, values) = match (&change.before, &change.after) {
        (Value::Null, after) => ('+', after.to_string()),
        (before, Value::Null) => ('-', before.to_string()),
        (before, after) => ('~', format!("{before} -> {after}")),
    };
    let Some(diff) = text_diff(change) else {
        return format!("\n  {sign} {path}: {values}");
    };
    let lines: String = diff
        .iter()
        .map(|it| format!("\n    {}", printable(it)))
        .collect();
    format!("\n  {sign} {path}:{lines}")
}

pub(super) fn history(list: &VersionList) -> String {
    let versions = list.versions.iter().enumerate().map(|(n, version)| {
        let is_current = n == 0;
        describe_version(version, is_current)
    });
    versions.collect::<Vec<_>>().join("\n")
}

fn describe_version(version: &AppVersion, is_current: bool) -> String {
    let rollback = version
        .rollback_reason
        .as_deref()
        .map(|it| format!("\n  {}", printable(it)))
        .unwrap_or_default();
    let mut remarks = String::new();
    if is_current {
        remarks += ", current";
    }
    if version.serving > 0 {
        remarks += &format!(", {} serving", version.serving);
    }
    if version.crashed > 0 {
        remarks += &format!(", {} CRASHED", version.crashed);
    }
    remarks += match version.fields.as_deref() {
        Some([]) => ", no changed field",
        Some(_) => "",
        None => ", the oldest that is kept",
    };
    format!(
        "{}  {} by {}{remarks}{rollback}{}",
        version.name(),
        version.version,
        printable(version.author.as_deref().unwrap_or("anonymous")),
        describe_field_changes(version.fields.as_deref().unwrap_or_default())
    )
}
