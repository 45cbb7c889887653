//! The web UI's timeline of leader changes: each master's time as leader, the cause of each change, and the durations
//! of its stages.
//!
//! A *lane* is one bar of the timeline.

use std::collections::BTreeMap;
use std::ops::Range;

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

/// Draws one lane for each master, and one for the *outages*, the times between two terms without writes.
fn lanes(state: &State) -> Option<Markup> {
    let first_change = state.leader_changes().next()?.wall;
    let since_first = |wall: WallTime| wall.0.saturating_sub(first_change.0) as f64;
    let total_ms = since_first(state.wall());
    // A leader records its change only when the agents are back, so the current term may not be among the changes yet.
    let current = state.term()?;
    let mut lanes =
        Lanes::with_current_term(current.master.node, since_first(current.wall)..total_ms);
    for change in state.leader_changes().rev() {
        lanes.add_earlier_change(change, since_first(change.wall));
    }
    Some(html! {
        div.card.lanes role="img" aria-label="Which master led when; the list below has the same in words" {
            @for (node, segments) in lanes.terms {
                span { "master " (node) }
                (bar(total_ms, segments))
            }
            span { "no writes" }
            (bar(total_ms, lanes.outages))
            div.axis.dim { (time_element(first_change)) (time_element(state.wall())) }
        }
        @if lanes.has_unrecorded_leaders {
            p.legend { (swatch(Colour::Secondary)) "for a part of this time: the next leader was replaced before it recorded its change" }
        }
    })
}

/// The segments of the timeline, in milliseconds since the first change.
///
/// They are added from the newest to the oldest, because a change does not record when its term ended. A change at
/// 5000 with an outage of 300 adds the outage 4700..5000, so the term before it ends at 4700.
struct Lanes {
    terms: BTreeMap<NodeId, Vec<Segment>>,
    outages: Vec<Segment>,
    has_unrecorded_leaders: bool,
    /// The end of the term that is added next.
    term_end: f64,
    /// The master that led at `term_end`, according to the change that replaced it.
    replaced_leader: Option<NodeId>,
}

impl Lanes {
    fn with_current_term(leader: NodeId, span: Range<f64>) -> Self {
        let term_end = span.start;
        Self {
            terms: BTreeMap::from([(leader, vec![Segment::new(Colour::Primary, span)])]),
            outages: Vec::new(),
            has_unrecorded_leaders: false,
            term_end,
            replaced_leader: None,
        }
    }

    fn add_earlier_change(&mut self, change: &LeaderChange, term_start: f64) {
        self.add_term(change.to.node, term_start);
        let outage_ms = change.outage().map_or(0.0, |ms| ms.0 as f64);
        let outage_start = (term_start - outage_ms).max(0.0);
        self.outages
            .push(Segment::new(Colour::Bad, outage_start..term_start));
        self.term_end = outage_start;
        self.replaced_leader = change.from.as_ref().map(|from| from.node);
    }

    fn add_term(&mut self, leader: NodeId, term_start: f64) {
        // If master 1 was elected, and the next change is from 2 to 3, then 2 led in between and recorded no change.
        let hides_unrecorded_leader = self.replaced_leader.is_some_and(|node| node != leader);
        let colour = if hides_unrecorded_leader {
            Colour::Secondary
        } else {
            Colour::Primary
        };
        let segment = Segment::new(colour, term_start..self.term_end);
        self.terms.entry(leader).or_default().push(segment);
        self.has_unrecorded_leaders |= hides_unrecorded_leader;
    }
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
