//! The short history of a violation: the observations that show it, among the faults and leaders of that time.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::history::{
    FrameworkEventKind, History, LeaderObservation, Operation, OperationOutcome, RegisterCall,
};

/// Maximum number of observations in a history, and of changes of faults and of leaders.
const EVENTS_MAX: usize = 6;

/// One line of a history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimedEvent {
    /// Microseconds since the start of the run.
    pub at_us: u64,
    /// The event in words.
    pub text: String,
}

impl TimedEvent {
    pub(crate) fn new(at_us: u64, text: impl Into<String>) -> Self {
        Self {
            at_us,
            text: text.into(),
        }
    }
}

impl fmt::Display for TimedEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:8.3} s  {}", self.at_us as f64 / 1e6, self.text)
    }
}

/// Adds the faults and leaders of their time to observations, and sorts all by time.
pub(crate) fn with_context(history: &History, mut events: Vec<TimedEvent>) -> Vec<TimedEvent> {
    events.sort_by_key(|event| event.at_us);
    let (Some(first), Some(last)) = (events.first(), events.last()) else {
        return events;
    };
    let span_us = first.at_us..=last.at_us;

    // Back to the beginning of the faults that are in force, or that ended last.
    let phases = &history.phases;
    let n_before = phases.partition_point(|phase| phase.at_us <= *span_us.start());
    let earlier = &phases[..n_before.saturating_sub(1)];
    let last_calm = earlier.iter().rposition(|phase| phase.in_force.is_empty());
    let phases = phases[last_calm.map_or(0, |n| n + 1)..].iter();
    let phases = phases.take_while(|phase| phase.at_us <= *span_us.end());
    let phases = phases.map(|phase| TimedEvent::new(phase.at_us, &phase.description));

    let leaders = &history.leaders;
    let n_before = leaders.partition_point(|leader| leader.at_us <= *span_us.start());
    let leaders = leaders[n_before.saturating_sub(1)..].iter();
    let leaders = leaders.take_while(|leader| leader.at_us <= *span_us.end());

    let mut all = shorten(phases.collect(), "changes of faults");
    all.extend(shorten(
        leaders.map(leader_event).collect(),
        "changes of leader",
    ));
    all.extend(shorten(events, "observations"));
    all.sort_by_key(|event| event.at_us);
    all
}

/// Replaces the middle of a long list by its length.
fn shorten(mut events: Vec<TimedEvent>, noun: &str) -> Vec<TimedEvent> {
    if events.len() > EVENTS_MAX + 1 {
        let middle = EVENTS_MAX / 2..events.len() - EVENTS_MAX / 2;
        let text = format!("… {} more {noun}", middle.len());
        let gap = TimedEvent::new(events[middle.start].at_us, text);
        events.splice(middle, [gap]);
    }
    events
}

pub(crate) fn leader_event(leader: &LeaderObservation) -> TimedEvent {
    let text = match leader.master {
        Some(id) => format!("master {id} leads term {}", leader.term),
        None => "no master leads".to_owned(),
    };
    TimedEvent::new(leader.at_us, text)
}

/// An operation on a register, at its end.
pub(crate) fn operation_event(operation: &Operation) -> TimedEvent {
    let Operation { key, master, .. } = operation;
    let call = match operation.call {
        RegisterCall::Write(value) => format!("a write of {key} = {value}"),
        RegisterCall::Read => format!("a consistent read of {key}"),
        RegisterCall::ReadStale(_) => format!("a read of {key}"),
    };
    let outcome = match operation.outcome {
        OperationOutcome::Written => "is acknowledged".to_owned(),
        OperationOutcome::Read { value, index, .. } => {
            format!("returns {} at index {index}", value_text(value))
        }
        OperationOutcome::Failed => "fails".to_owned(),
        OperationOutcome::Unknown => "has an unknown outcome".to_owned(),
    };
    let ms = operation.to_us.saturating_sub(operation.from_us) / 1000;
    let text = format!("{call} at master {master} {outcome}, after {ms} ms");
    TimedEvent::new(operation.to_us, text)
}

pub(crate) fn value_text(value: Option<u64>) -> String {
    value.map_or_else(|| "nothing".to_owned(), |value| value.to_string())
}

/// The first read that included a log entry, for observations that have an index but no time.
pub(crate) fn index_events(history: &History, index: u64) -> Vec<TimedEvent> {
    let first = history.operations.iter().find(|operation| {
        matches!(operation.outcome, OperationOutcome::Read { index: read, .. } if read >= index)
    });
    let text = format!("a read first includes log entry {index}");
    Vec::from_iter(first.map(|read| TimedEvent::new(read.to_us, text)))
}

/// All that the framework did and received concerning the task, offer or framework with this id.
pub(crate) fn framework_events(history: &History, id: &str) -> Vec<TimedEvent> {
    use FrameworkEventKind::*;
    let events = history.framework_events.iter().filter_map(|event| {
        let text = match &event.kind {
            Subscribed { master, framework } if framework == id => {
                format!("framework {framework} subscribes at {master}")
            }
            Offered { offer, content } if offer == id => {
                format!("the framework receives offer {offer}: {content}")
            }
            Rescinded { offer } if offer == id => format!("offer {offer} is rescinded"),
            Launching { task, offer, .. } if task == id || offer == id => {
                format!("the framework launches {task} with offer {offer}")
            }
            Launched { task } if task == id => format!("the launch of {task} is accepted"),
            Updated { task, state, .. } if task == id => {
                format!("the framework receives {state} of {task}")
            }
            Acknowledged { task, .. } if task == id => {
                format!("the framework acknowledges an update of {task}")
            }
            _ => return None,
        };
        Some(TimedEvent::new(event.at_us, text))
    });
    events.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::phase;

    #[test]
    fn a_history_has_only_the_faults_and_leaders_of_its_time() {
        let leader = |ms: u64| LeaderObservation {
            at_us: ms * 1000,
            master: Some(1),
            term: ms,
            old: false,
        };
        let mut history = History {
            phases: [10, 20, 30, 40, 70].map(|ms| phase(0, ms, None)).to_vec(),
            leaders: [5, 25, 55, 80].map(leader).to_vec(),
            ..History::default()
        };
        history.phases[1].in_force.clear();
        let observations = [60_000, 50_000].map(|us| TimedEvent::new(us, "x"));
        let events = with_context(&history, observations.to_vec());
        let times_ms: Vec<u64> = events.iter().map(|event| event.at_us / 1000).collect();
        assert_eq!(times_ms, [25, 30, 40, 50, 55, 60]);
        assert_eq!(events[0].to_string(), "   0.025 s  master 1 leads term 25");
    }

    #[test]
    fn a_long_history_keeps_its_beginning_and_its_end() {
        let many = (0..100).map(|us| TimedEvent::new(us, us.to_string()));
        let events = with_context(&History::default(), many.collect());
        let texts: Vec<&str> = events.iter().map(|event| event.text.as_str()).collect();
        let expected = ["0", "1", "2", "… 94 more observations", "97", "98", "99"];
        assert_eq!(texts, expected);
    }
}
