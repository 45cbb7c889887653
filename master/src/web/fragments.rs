//! HTML fragments and formatting for web pages: links, badges, times, sizes and amounts.

use std::borrow::Cow;
use std::time::Duration;

use maud::{Markup, html};
use regency_resources::{Milli, Quantities, Resources};
use regency_types::{FrameworkId, TaskKey, TaskState, WallTime};
use serde_json::Value;

use super::page::Page;

/// The resources that have columns, with their titles, as in Mesos.
pub(super) const RESOURCES: [(&str, &str); 4] = [
    ("cpus", "CPUs"),
    ("gpus", "GPUs"),
    ("mem", "Mem"),
    ("disk", "Disk"),
];
/// Maximum displayed characters of a name, and of a message or command. They bound the size of a page.
const NAME_CHARS_MAX: usize = 200;
const PARAGRAPH_CHARS_MAX: usize = 4000;
/// The end of the year 9999, after which RFC 3339 has no dates. A task can give its files any time.
const WALL_MS_MAX: u64 = 253_402_300_799_000;

/// A name from outside, cut if it is very long.
pub(super) fn clip_name(text: &str) -> Cow<'_, str> {
    truncated(text, NAME_CHARS_MAX)
}

/// Truncates a longer external text if it is very long.
pub(super) fn clip_text(text: &str) -> Cow<'_, str> {
    truncated(text, PARAGRAPH_CHARS_MAX)
}

pub(super) fn truncated(text: &str, chars_max: usize) -> Cow<'_, str> {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}…", &text[..end]).into(),
        None => text.into(),
    }
}

/// An id without most of the cluster's uuid, which all have in common: of its 36 characters the last 4 remain. An id
/// that is no longer than a uuid is shown whole.
pub(super) fn short_id(id: &str) -> Markup {
    const UUID_CHARS: usize = 36;
    const KEPT_UUID_CHARS: usize = 4;
    html! {
        code title=(id) {
            @match id.get(UUID_CHARS - KEPT_UUID_CHARS..).filter(|rest| rest.len() > KEPT_UUID_CHARS) {
                Some(rest) => { "…" (rest) }
                None => (id),
            }
        }
    }
}

/// A time; the script displays how long ago it was.
pub(super) fn time_element(wall: WallTime) -> Markup {
    let text = time_text(wall);
    html! { time datetime=(text) { (text) } }
}

/// Formats a time as RFC 3339 text.
fn time_text(wall: WallTime) -> String {
    let time = std::time::UNIX_EPOCH + Duration::from_millis(wall.0.min(WALL_MS_MAX));
    humantime::format_rfc3339_seconds(time).to_string()
}

/// Formats a duration or an age.
pub(super) fn duration_text(span: Duration) -> String {
    match span.as_secs() {
        0..=9 => format!("{:.1} s", span.as_secs_f64()),
        seconds @ 10..=119 => format!("{seconds} s"),
        seconds => {
            let exact = humantime::format_duration(Duration::from_secs(seconds)).to_string();
            exact.split(' ').take(2).collect::<Vec<_>>().join(" ")
        }
    }
}

/// `1 agent`, `3 agents`.
pub(super) fn count_text(n: usize, noun: &str) -> String {
    match n {
        1 => format!("1 {noun}"),
        n => format!("{n} {noun}s"),
    }
}

/// Formats a number of bytes in the largest unit that fits: `1.5 KB` for 1536.
pub(super) fn bytes_text(mut n: f64) -> String {
    let mut unit = "B";
    for larger_unit in ["KB", "MB", "GB", "TB", "PB"] {
        if n >= 1024.0 {
            n /= 1024.0;
            unit = larger_unit;
        }
    }
    format!("{} {unit}", (n * 10.0).round() / 10.0)
}

/// Formats a size that is given in MiB.
pub(super) fn mebibytes_text(n: f64) -> String {
    bytes_text(n * 1024.0 * 1024.0)
}

/// The elements of a JSON array; none for any other value.
pub(super) fn json_items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// A field of a definition without the syntax of JSON: `batch, spot` for `["batch", "spot"]`, and `2` for `2.0`.
pub(super) fn json_text(value: &Value) -> String {
    let text = match value {
        Value::Null => String::new(),
        Value::Bool(true) => "yes".to_owned(),
        Value::Bool(false) => "no".to_owned(),
        Value::Number(number) => number.to_string().trim_end_matches(".0").to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(items) => Vec::from_iter(items.iter().map(json_text)).join(", "),
        Value::Object(_) => value.to_string(),
    };
    clip_text(&text).into_owned()
}

/// A shell script with its line breaks or, without one, the arguments of a program.
pub(super) fn command_block(script: Option<&str>, args: &[String]) -> Markup {
    let text = script.map_or_else(|| args.join(" "), str::to_owned);
    html! { @if !text.is_empty() { code.command { (clip_text(text.trim_end())) } } }
}

/// An amount of a resource in the unit that people read it in.
pub(super) fn amount_text(name: &str, amount: Milli) -> String {
    match name {
        "mem" | "disk" if !amount.is_zero() => mebibytes_text(amount.to_f64()),
        _ => amount.to_string(),
    }
}

/// `2 cpus, 1.5 GB mem`.
pub(super) fn quantities_text(all: &Quantities) -> String {
    let mut all: Vec<_> = all.iter().collect();
    // The order is that of `RESOURCES`, followed by all other resources.
    all.sort_by_key(|(name, _)| {
        RESOURCES
            .iter()
            .position(|(resource, _)| resource == name)
            .unwrap_or(RESOURCES.len())
    });
    let texts = all
        .into_iter()
        .map(|(name, quantity)| format!("{} {name}", amount_text(name, quantity)));
    texts.collect::<Vec<_>>().join(", ")
}

pub(super) fn quantities(resources: &Resources) -> Quantities {
    let mut sum = Quantities::new();
    crate::query::role::add_amounts(&mut sum, resources);
    sum
}

/// Returns whether a task state is terminal, but neither finished nor killed.
pub(super) fn has_failed(state: TaskState) -> bool {
    state.is_terminal() && !matches!(state, TaskState::Finished | TaskState::Killed)
}

/// The state of a task, without `TASK_` as on Mesos' pages. The style adds a shape to the colour.
pub(super) fn task_state_badge(state: TaskState) -> Markup {
    let class = match state {
        TaskState::Running => "good",
        _ if has_failed(state) => "bad",
        _ if state.is_terminal() => "dim",
        _ => "warn",
    };
    html! { span class={ "badge " (class) } { (state.name().trim_start_matches("TASK_")) } }
}

/// A badge for a state such as `active`; nothing for an empty word.
pub(super) fn badge(word: &str) -> Markup {
    html! { @if !word.is_empty() { span class={ "badge " (state_class(word)) } { (word) } } }
}

/// The class of the style sheet that colours a state.
pub(super) fn state_class(word: &str) -> &'static str {
    match word {
        "active" | "healthy" | "in use" | "leader" | "reachable" | "running" | "succeeded" => {
            "good"
        }
        "failed" | "failing" | "lost" | "timed out" | "unreachable" | "unhealthy" => "bad",
        "completed" | "follower" | "idle" | "learner" | "no run" | "skipped" | "stopped"
        | "suspended" => "dim",
        _ => "warn",
    }
}

/// The top of the page of one object, such as an agent.
pub(super) fn heading(kind: &str, name: &str, state: &Markup, buttons: &Markup) -> Markup {
    html! {
        div.heading { h1 { span.dim { (kind) } " " (clip_name(name)) } (state) div.buttons { (buttons) } }
    }
}

pub(super) fn page_link(page: &Page, text: &str) -> Markup {
    html! { a href=(page.path()) { (clip_name(text)) } }
}

pub(super) fn job_link(id: &str) -> Markup {
    page_link(&Page::Job(id.to_owned()), id)
}

pub(super) fn agent_link(id: &str, text: &str) -> Markup {
    link(&Page::Agent(id.to_owned()), id, text)
}

pub(super) fn framework_link(id: &FrameworkId, text: &str) -> Markup {
    link(&Page::Framework(id.to_string()), id.as_str(), text)
}

pub(super) fn task_link(TaskKey { framework, task }: &TaskKey) -> Markup {
    let page = Page::Task {
        framework: framework.to_string(),
        task: task.to_string(),
    };
    link(
        &page,
        task.as_str(),
        &regency_api::short_id::task(task.as_str()),
    )
}

/// The text of a column of [`task_link`]s: a search finds either form of the id.
pub(super) fn searchable_task_ids(key: &TaskKey) -> String {
    format!(
        "{} {}",
        key.task,
        regency_api::short_id::task(key.task.as_str())
    )
}

fn link(page: &Page, id: &str, text: &str) -> Markup {
    html! { a href=(page.path()) { @if text.trim().is_empty() { (short_id(id)) } @else { (clip_name(text)) } } }
}

/// A list of names and values, without the empty values.
pub(super) fn definition_list(facts: Vec<(&str, Markup)>) -> Markup {
    let entries = facts.into_iter().filter(|(_, value)| !value.0.is_empty());
    html! {
        dl { @for (name, value) in entries { div { dt { (name) } dd { (value) } } } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_and_spans_are_short() {
        assert_eq!(amount_text("mem", Milli::from_units(512)), "512 MB");
        assert_eq!(amount_text("disk", Milli::from_units(1536)), "1.5 GB");
        assert_eq!(amount_text("cpus", Milli(500)), "0.5");
        for (ms, text) in [(1_500, "1.5 s"), (61_000, "61 s"), (3_723_000, "1h 2m")] {
            assert_eq!(duration_text(Duration::from_millis(ms)), text);
        }
        assert_eq!(time_text(WallTime(0)), "1970-01-01T00:00:00Z");
        assert_eq!(time_text(WallTime(u64::MAX)), "9999-12-31T23:59:59Z");
        assert_eq!(truncated("äöü", 2), "äö…");
    }
}
