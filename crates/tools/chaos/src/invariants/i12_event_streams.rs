//! Invariant I12: operator events are ordered, without duplicates and equal on all masters, and a stream can be
//! resumed.
//!
//! Each event has a *position* in the log, such as `17.2`, and is compared by the digest of its content. A stream
//! either begins with the whole state, or is resumed after a position.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};

use super::Verdict;
use crate::history::{History, RecordedStream};
use crate::narrative::index_events;

/// Log index, and number of the event in that entry; `u64::MAX` means after all of its events.
type Position = (u64, u64);
type Digest = u64;

/// The first recorded copy of an event.
struct FirstCopy {
    digest: Digest,
    master: u64,
}

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "I12",
        "event streams are ordered and complete",
        "Event streams are ordered, without duplicates and equal on all masters, and can be \
         resumed at any master",
    );
    let streams: Vec<(&RecordedStream, Vec<(Position, Digest)>)> = history
        .streams
        .iter()
        .map(|stream| (stream, check_order(history, stream, &mut verdict)))
        .collect();
    let mut all_events: BTreeMap<Position, FirstCopy> = BTreeMap::new();
    for (stream, events) in &streams {
        for (at, digest) in events {
            let first = all_events.entry(*at).or_insert(FirstCopy {
                digest: *digest,
                master: stream.master,
            });
            if first.digest != *digest {
                let (index, part) = at;
                let description = format!(
                    "masters {} and {} sent different events at {index}.{part}",
                    first.master, stream.master
                );
                verdict.add_violation_with(description, || index_events(history, *index));
            }
        }
    }
    for (stream, events) in &streams {
        check_complete(history, stream, events, &all_events, &mut verdict);
    }
    if !history.streams.iter().any(was_resumed) {
        // Without a resumed stream, the invariant counts as not tested.
        verdict.checked = 0;
    }
    verdict
}

/// Checks that a stream has all events that any reader received between the stream's start and its end.
fn check_complete(
    history: &History,
    stream: &RecordedStream,
    events: &[(Position, Digest)],
    all_events: &BTreeMap<Position, FirstCopy>,
    verdict: &mut Verdict,
) {
    let (Some((first, _)), Some((last, _))) = (events.first(), events.last()) else {
        return;
    };
    let begin = resumed_after(stream).unwrap_or(*first);
    if *last <= begin {
        // The range is empty. If events are out of order, `check_order` has reported that.
        return;
    }
    let mut positions = events.iter().map(|(at, _)| *at).collect::<Vec<_>>();
    positions.sort_unstable();
    for (at, copy) in all_events.range((Excluded(begin), Included(*last))) {
        if positions.binary_search(at).is_err() {
            let (index, part) = at;
            let description = format!(
                "reader {} did not get {index}.{part} from master {}, but master {} sent it",
                stream.reader, stream.master, copy.master
            );
            verdict.add_violation_with(description, || index_events(history, *index));
        }
    }
}

/// The position after which a stream must have every event; `None` if it began with the whole state.
fn resumed_after(stream: &RecordedStream) -> Option<Position> {
    parse_position(&stream.after).filter(|_| !stream.began_with_state)
}

/// Whether a stream was resumed where another one had ended, and not at the start of the log.
fn was_resumed(stream: &RecordedStream) -> bool {
    resumed_after(stream).is_some_and(|(index, _)| index > 0)
}

/// Checks that the positions of a stream rise. Returns the position and the digest of each event.
fn check_order(
    history: &History,
    stream: &RecordedStream,
    verdict: &mut Verdict,
) -> Vec<(Position, Digest)> {
    let mut last = resumed_after(stream);
    let mut events = Vec::new();
    for (text, digest) in &stream.events {
        verdict.count_check();
        let Some(at) = parse_position(text) else {
            verdict.add_violation(format!(
                "invalid position '{text}' from master {}",
                stream.master
            ));
            continue;
        };
        if let Some((index, _)) = last.filter(|last| at <= *last) {
            let description = format!(
                "reader {} got {text} from master {} again or too late, at log entry {index}",
                stream.reader, stream.master
            );
            verdict.add_violation_with(description, || index_events(history, index));
        }
        last = Some(at);
        events.push((at, *digest));
    }
    events
}

fn parse_position(text: &str) -> Option<Position> {
    let (index, part) = match text.split_once('.') {
        None => (text, u64::MAX),
        Some((index, part)) => (index, part.parse().ok()?),
    };
    Some((index.parse().ok()?, part))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stream(master: u64, after: &str, events: &[(&str, u64)]) -> RecordedStream {
        RecordedStream {
            master,
            after: after.to_owned(),
            events: events
                .iter()
                .map(|(at, d)| ((*at).to_owned(), *d))
                .collect(),
            ..RecordedStream::default()
        }
    }

    fn n_violations(streams: &[RecordedStream]) -> u64 {
        let history = History {
            streams: streams.to_vec(),
            ..History::default()
        };
        check(&history).n_violations
    }

    #[test]
    fn repeated_missing_and_different_events_are_found() {
        let whole = stream(1, "5", &[("6.0", 60), ("6.1", 61), ("7.0", 70)]);
        let rest = stream(2, "6.0", &[("6.1", 61), ("7.0", 70)]);
        assert_eq!(n_violations(&[whole.clone(), rest]), 0);
        let twice = stream(1, "5", &[("6.0", 60), ("6.0", 60)]);
        assert_eq!(n_violations(&[twice]), 1);
        let back = stream(1, "6.1", &[("6.0", 60)]);
        assert_eq!(n_violations(&[back]), 1, "before where it broke");
        let gap = stream(2, "6.0", &[("7.0", 70)]);
        assert_eq!(n_violations(&[whole.clone(), gap]), 1);
        let other = stream(2, "6.1", &[("7.0", 71)]);
        assert_eq!(n_violations(&[whole.clone(), other]), 1);
        let mut fresh = stream(2, "", &[("7.0", 70)]);
        fresh.began_with_state = true;
        assert_eq!(
            n_violations(&[whole, fresh]),
            0,
            "it was told the whole state"
        );
    }

    #[test]
    fn streams_that_are_never_resumed_prove_nothing() {
        let mut fresh = stream(1, "6.0", &[("7.0", 70)]);
        fresh.began_with_state = true;
        let went_on = stream(1, "7.0", &[("8.0", 80)]);
        let mut history = History {
            streams: vec![fresh],
            ..History::default()
        };
        assert_eq!(check(&history).checked, 0);
        history.streams.push(went_on);
        assert!(check(&history).holds());
    }
}
