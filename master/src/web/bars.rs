//! Bar charts of the web UI. They are SVG, because the pages allow no style attributes, and always come with the same
//! values as text.

use std::ops::Range;

use maud::{Markup, html};
use regency_api::usage::{Consumption, MachineUsage, Usage};
use regency_resources::{Milli, Quantities};
use regency_types::TaskKey;

use super::fragments::{RESOURCES, amount_text, definition_list};

/// The colour of a segment of a bar, and of its swatch in a legend.
#[derive(Debug, Clone, Copy)]
pub(super) enum Colour {
    Primary,
    /// A muted shade of `Primary`.
    Secondary,
    Background,
    AtLimit,
    Good,
    Bad,
    /// The detection stage of a leader change.
    Detection,
    /// The election stage of a leader change.
    Election,
}

impl Colour {
    fn css_class(self) -> &'static str {
        match self {
            Self::Primary => "used",
            Self::Secondary => "offered",
            Self::Background => "idle",
            Self::AtLimit => "full",
            Self::Good => "serving",
            Self::Bad => "outage",
            Self::Detection => "detection",
            Self::Election => "election",
        }
    }
}

/// A coloured part of a bar.
#[derive(Debug, Clone, Copy)]
pub(super) struct Segment {
    pub(super) colour: Colour,
    start: f64,
    pub(super) end: f64,
}

impl Segment {
    pub(super) fn new(colour: Colour, range: Range<f64>) -> Self {
        Self {
            colour,
            start: range.start,
            end: range.end,
        }
    }

    pub(super) fn length(self) -> f64 {
        self.end - self.start
    }
}

/// A bar from 0 to `whole`.
pub(super) fn bar(whole: f64, segments: impl IntoIterator<Item = Segment>) -> Markup {
    let visible_length_min = whole / 500.0;
    let percent = |value: f64| format!("{:.1}%", (value / whole * 100.0).clamp(0.0, 100.0));
    html! {
        svg.bar aria-hidden="true" {
            @for segment in segments {
                @if whole > 0.0 && segment.end > segment.start {
                    @let width = percent(segment.length().max(visible_length_min));
                    rect class=(segment.colour.css_class()) x=(percent(segment.start)) width=(width) height="100%" {}
                }
            }
        }
    }
}

/// A sample of a colour, for legends.
pub(super) fn swatch(colour: Colour) -> Markup {
    html! { span class={ "swatch " (colour.css_class()) } {} }
}

/// The legend of the bars of roles and pools.
pub(super) fn quota_legend(use_label: &str) -> Markup {
    html! {
        ul.legend {
            li { (swatch(Colour::Primary)) (use_label) }
            li { (swatch(Colour::AtLimit)) "at the limit" }
            li { (swatch(Colour::Secondary)) "unused guarantee" }
            li { (swatch(Colour::Background)) "up to the limit, or without one, the size of the cluster" }
        }
    }
}

/// Renders the used share of a resource.
pub(super) fn used_share_bar(name: &str, used: Milli, total: Milli) -> Markup {
    html! {
        div.share {
            (amount_text(name, used)) span.dim { " / " (amount_text(name, total)) }
            (bar(total.to_f64(), [Segment::new(Colour::Primary, 0.0..used.to_f64())]))
        }
    }
}

/// Total, allocated, offered and idle of each resource.
pub(super) fn resource_cards(
    total: &Quantities,
    used: &Quantities,
    offered: &Quantities,
) -> Markup {
    let idle = total.less(used).less(offered);
    let resource_names = RESOURCES
        .into_iter()
        .filter(|(name, _)| *name != "gpus" || total.has(name));
    html! {
        div.cards {
            @for (name, title) in resource_names {
                @let [whole, used_amount, offered_amount] = [total, used, offered].map(|quantities| quantities.get(name).to_f64());
                section.card {
                    h2 { (title) span.dim { (amount_text(name, total.get(name))) " total" } }
                    (bar(whole, [
                        Segment::new(Colour::Primary, 0.0..used_amount),
                        Segment::new(Colour::Secondary, used_amount..used_amount + offered_amount),
                    ]))
                    ul.legend {
                        li { (swatch(Colour::Primary)) (amount_text(name, used.get(name))) " allocated" }
                        li { (swatch(Colour::Secondary)) (amount_text(name, offered.get(name))) " offered" }
                        li { (swatch(Colour::Background)) (amount_text(name, idle.get(name))) " idle" }
                    }
                }
            }
        }
    }
}

/// The measured use of an agent, or of one of its tasks.
pub(super) fn measured_usage(usage: &Usage, task: Option<&TaskKey>) -> Markup {
    let Some(agent) = usage.agents.first() else {
        return html! {};
    };
    if let Some(error) = &agent.error {
        return html! { p.note.warn { "The agent does not report what is in use: " (error) } };
    }
    let Some(key) = task else {
        return usage_card(agent.total, agent.machine);
    };
    agent
        .tasks
        .iter()
        .find(|task| task.id == key.task.as_str() && task.framework == key.framework.as_str())
        .map(|task| usage_card(task.total, None))
        .unwrap_or_default()
}

/// A measured amount of a resource against its limit.
pub(super) fn gauge(name: &str, used: f64, total: f64) -> Markup {
    let milli = |value| Milli::from_f64(value).unwrap_or_default();
    used_share_bar(name, milli(used), milli(total))
}

fn usage_card(tasks: Consumption, machine: Option<MachineUsage>) -> Markup {
    let mut rows = vec![
        ("CPUs in use", gauge("cpus", tasks.cpus_used, tasks.cpus)),
        ("Memory in use", gauge("mem", tasks.mem_used, tasks.mem)),
    ];
    if let Some(MachineUsage {
        total,
        disk_used,
        disk,
    }) = machine
    {
        rows.extend([
            ("Machine's CPUs", gauge("cpus", total.cpus_used, total.cpus)),
            ("Machine's memory", gauge("mem", total.mem_used, total.mem)),
            ("Machine's disk", gauge("disk", disk_used, disk)),
        ]);
    }
    html! { div #usage .card { (definition_list(rows)) } }
}
