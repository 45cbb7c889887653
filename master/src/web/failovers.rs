//! Changes of leader: who led when, why it changed, and how long each stage took.

use std::collections::BTreeMap;

use maud::{Markup, html};
use regency_state::State;
use regency_state::model::{LeaderChange, LeaderChangeReason};
use regency_types::{DurationMs, NodeId};

use super::bars::{Span, bar, swatch};
use super::page::Page;
use super::parts::at;

/// A lane for each master that led, then each change, the newest first.
pub(super) fn time_line(state: &State) -> Markup {
    // One scale for all, so that a slow one stands out.
    let ends = state.leader_changes().flat_map(stages);
    let longest = ends.map(|(_, (_, _, end))| end).fold(0.0, f64::max);
    html! {
        h2 { "Changes of leader" }
        @match lanes(state) {
            None => p.card.dim { "None is recorded yet." },
            Some(lanes) => {
                (lanes)
                ol.changes { @for change in state.leader_changes().rev() { (entry(change, longest)) } }
            }
        }
    }
}

fn lanes(state: &State) -> Option<Markup> {
    let first = state.leader_changes().next()?.wall;
    let changes = state
        .leader_changes()
        .map(|change| (change.to.node, change.wall));
    // The current term is recorded as a change only when the agents are back.
    let current = state.term().map(|term| (term.master.node, term.wall));
    let terms: Vec<_> = changes.chain(current).collect();
    let ends = terms
        .iter()
        .skip(1)
        .map(|(_, wall)| *wall)
        .chain([state.wall()]);
    let mut lanes: BTreeMap<NodeId, Vec<Span>> = BTreeMap::new();
    let since_first = |ms: u64| ms.saturating_sub(first.0) as f64;
    for ((node, began), ended) in terms.iter().zip(ends) {
        lanes
            .entry(*node)
            .or_default()
            .push(("used", since_first(began.0), since_first(ended.0)));
    }
    Some(html! {
        div.card.lanes role="img" aria-label="Which master led when; the list below has the same in words" {
            @for (node, spans) in lanes {
                span { "master " (node) }
                (bar(since_first(state.wall().0), spans))
            }
            div.axis.dim { (at(first)) (at(state.wall())) }
        }
    })
}

fn entry(change: &LeaderChange, longest: f64) -> Markup {
    let stages = stages(change);
    html! {
        li.card id={ "term-" (change.term) } {
            div {
                h3 {
                    @if let Some(from) = &change.from { "master " (from.node) " → " }
                    "master " (change.to.node)
                }
                p.dim { "term " (change.term) ", " (at(change.wall)) }
                p { (reason(change.reason)) }
                @if let Some(DurationMs(ms)) = change.outage() { p { "No writes for " strong { (ms) " ms" } "." } }
                @if change.timed_out() {
                    p.warn { (change.agents_returned) " of " (change.agents_expected) " agents came back in time." }
                }
            }
            div.stages {
                @for (name, (class, from, to)) in stages {
                    span { (name) }
                    (bar(longest, [(class, from, to)]))
                    span.n { (to - from) " ms" }
                }
            }
        }
    }
}

/// The stages that were measured, in milliseconds. Offers and agents both begin at the first commit.
fn stages(change: &LeaderChange) -> Vec<(&'static str, Span)> {
    let took = &change.stages;
    let all = [
        ("detection", "detection", took.detection, true),
        ("election", "election", took.election, true),
        ("first commit", "used", took.first_commit, true),
        ("first offer", "serving", took.first_offer, false),
        ("agents back", "serving", took.agents_back, false),
    ];
    let mut begin = 0.0;
    let measured = all.into_iter().filter_map(|(name, class, took, blocks)| {
        let span = (class, begin, begin + took?.0 as f64);
        if blocks {
            begin = span.2;
        }
        Some((name, span))
    });
    measured.collect()
}

/// The reason of a change, as a link to its stages, and those without writes as one bar.
pub(super) fn summary(change: &LeaderChange) -> Markup {
    let stages = stages(change);
    let without_writes = stages.iter().take(3);
    html! {
        p { a href={ (Page::Masters.path()) "#term-" (change.term) } { (reason(change.reason)) } }
        @if let Some(DurationMs(ms)) = change.outage() {
            (bar(ms as f64, without_writes.clone().map(|(_, span)| *span)))
            ul.legend {
                @for (name, (class, from, to)) in without_writes { li { (swatch(class)) (name) " " (to - from) " ms" } }
            }
        }
    }
}

fn reason(reason: LeaderChangeReason) -> &'static str {
    match reason {
        LeaderChangeReason::Unknown => "The reason of the change is unknown.",
        LeaderChangeReason::ConnectionLost => "The connection to the old leader was lost.",
        LeaderChangeReason::Silent => "The old leader was silent for an election timeout.",
        LeaderChangeReason::HandedOver => "The old leader handed over.",
        LeaderChangeReason::Disk => "The old leader's disk was full or stalled.",
        LeaderChangeReason::Overload => "The leader was overloaded, and leads again.",
        LeaderChangeReason::QuorumLost => "The leader lost its quorum, and leads again.",
        LeaderChangeReason::ClusterStarted => "The cluster was started.",
    }
}
