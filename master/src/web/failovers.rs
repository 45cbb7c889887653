//! The web UI's timeline of leader changes: each master's time as leader, the cause of each change, and the durations
//! of its stages.
//!
//! A *lane* is one bar of the timeline.

use std::collections::BTreeMap;

use maud::{Markup, html};
use regency_state::State;
use regency_state::model::{LeaderChange, LeaderChangeReason};
use regency_types::{DurationMs, NodeId, WallTime};

use super::bars::{Colour, Segment, bar, swatch};
use super::fragments::time_element;
use super::page::Page;

/// A lane for each master that led, then each change, the newest first.
pub(super) fn timeline(state: &State) -> Markup {
    html! {
        h2 { "Changes of leader" }
        @match lanes(state) {
            None => p.card.dim { "None is recorded yet." },
            Some(lanes) => {
                (lanes)
                ol.changes { @for change in state.leader_changes().rev() { (change_card(change)) } }
            }
        }
    }
}

/// Draws one lane for each master, and one for the *outages*, the times between two terms in which no writes were
/// possible. Positions are milliseconds since the first recorded change.
///
/// A change records when a term began and how long the outage before it lasted, but not when the term ended. The
/// changes are therefore visited from the newest to the oldest. Each adds a term and an outage, and the start of that
/// outage is the end of the term that is visited next.
fn lanes(state: &State) -> Option<Markup> {
    let first_change = state.leader_changes().next()?.wall;
    let since_first = |wall: WallTime| wall.0.saturating_sub(first_change.0) as f64;
    let total_ms = since_first(state.wall());
    let mut lanes: BTreeMap<NodeId, Vec<Segment>> = BTreeMap::new();
    // A leader records its change only when the agents are back, so the current term may not be among the changes yet.
    let current = state.term()?;
    let mut term_end = since_first(current.wall);
    lanes.insert(
        current.master.node,
        vec![Segment::new(Colour::Primary, term_end..total_ms)],
    );
    let mut outages = Vec::new();
    let mut leader_replaced_by_later_change = None;
    let mut has_unrecorded_leaders = false;
    for change in state.leader_changes().rev() {
        let term_start = since_first(change.wall);
        // Normally the later change replaces the master that this change elected. Suppose instead that this change
        // elected master 1, and the later one is from master 2 to master 3. Then master 2 led for a part of this
        // segment, and was replaced before it recorded its own change.
        let hides_unrecorded_leader =
            leader_replaced_by_later_change.is_some_and(|node| node != change.to.node);
        let colour = if hides_unrecorded_leader {
            Colour::Secondary
        } else {
            Colour::Primary
        };
        lanes
            .entry(change.to.node)
            .or_default()
            .push(Segment::new(colour, term_start..term_end));
        has_unrecorded_leaders |= hides_unrecorded_leader;
        leader_replaced_by_later_change = change.from.as_ref().map(|from| from.node);
        let outage_ms = change.outage().map_or(0.0, |ms| ms.0 as f64);
        let outage_start = (term_start - outage_ms).max(0.0);
        outages.push(Segment::new(Colour::Bad, outage_start..term_start));
        term_end = outage_start;
    }
    Some(html! {
        div.card.lanes role="img" aria-label="Which master led when; the list below has the same in words" {
            @for (node, segments) in lanes {
                span { "master " (node) }
                (bar(total_ms, segments))
            }
            span { "no writes" }
            (bar(total_ms, outages))
            div.axis.dim { (time_element(first_change)) (time_element(state.wall())) }
        }
        @if has_unrecorded_leaders {
            p.legend { (swatch(Colour::Secondary)) "for a part of this time: the next leader was replaced before it recorded its change" }
        }
    })
}

fn change_card(change: &LeaderChange) -> Markup {
    let stages = measured_stages(change);
    let longest = stages
        .iter()
        .map(|(_, segment)| segment.end)
        .fold(0.0, f64::max);
    html! {
        li.card id={ "term-" (change.term) } {
            div {
                h3 {
                    @if let Some(from) = &change.from { "master " (from.node) " → " }
                    "master " (change.to.node)
                }
                p.dim { "term " (change.term) ", " (time_element(change.wall)) }
                p { (reason_text(change.reason)) }
                @if let Some(DurationMs(ms)) = change.outage() { p { "No writes for " strong { (ms) " ms" } "." } }
                @if change.timed_out() {
                    p.warn { (change.agents_returned) " of " (change.agents_expected) " agents came back in time." }
                }
            }
            div.stages {
                @for (name, segment) in stages {
                    span { (name) }
                    (bar(longest, [segment]))
                    span.n { (segment.length()) " ms" }
                }
            }
        }
    }
}

/// The stages that were measured, in milliseconds. Offers and agents both begin at the first commit.
fn measured_stages(change: &LeaderChange) -> Vec<(&'static str, Segment)> {
    let durations = &change.stages;
    let consecutive = [
        ("detection", Colour::Detection, durations.detection),
        ("election", Colour::Election, durations.election),
        ("first commit", Colour::Primary, durations.first_commit),
    ];
    let concurrent = [
        ("first offer", Colour::Good, durations.first_offer),
        ("agents back", Colour::Good, durations.agents_back),
    ];
    let mut measured = Vec::new();
    let mut begin = 0.0;
    for (name, colour, duration) in consecutive {
        if let Some(DurationMs(ms)) = duration {
            let end = begin + ms as f64;
            measured.push((name, Segment::new(colour, begin..end)));
            begin = end;
        }
    }
    for (name, colour, duration) in concurrent {
        if let Some(DurationMs(ms)) = duration {
            measured.push((name, Segment::new(colour, begin..begin + ms as f64)));
        }
    }
    measured
}

/// The reason of a change as a link to its stages, and the stages without writes as one bar.
pub(super) fn summary(change: &LeaderChange) -> Markup {
    let stages = measured_stages(change);
    // Detection, election and first commit. They are shown only if the outage is known, which needs all three.
    let without_writes = stages.iter().take(3);
    html! {
        p { a href={ (Page::Masters.path()) "#term-" (change.term) } { (reason_text(change.reason)) } }
        @if let Some(DurationMs(ms)) = change.outage() {
            (bar(ms as f64, without_writes.clone().map(|(_, segment)| *segment)))
            ul.legend {
                @for (name, segment) in without_writes { li { (swatch(segment.colour)) (name) " " (segment.length()) " ms" } }
            }
        }
    }
}

fn reason_text(reason: LeaderChangeReason) -> &'static str {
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
