//! The lines of the stream `/regency/endpoints?follow=true`. Each line is encoded once, and shared by all clients.
//!
//! A *follower* is a client of this stream. It receives the complete list first, then a line for each change or
//! heartbeat. For each follower, the feed remembers only the number of its next line.
//!
//! Each line begins with its *position* in the Raft log: the JSON fields from `cluster` to `index`.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use axum::body::Bytes;
use regency_api::endpoints::EndpointList;
use regency_endpoints::Snapshot;
use tokio::sync::{Notify, watch};

use crate::flags::ServiceFlags;
use crate::metrics::services::ENDPOINT_GAPS;
use crate::slots::{Slot, SlotLimit};

/// Most lines that are kept, however small they are.
const LINES_MAX: usize = 10_000;
/// The field that follows `cluster` and `index` in the JSON of a list.
const FIELD_AFTER_POSITION: &[u8] = b"\"complete\"";

#[derive(Debug)]
pub(crate) struct EndpointFeed {
    slots: SlotLimit,
    kept_bytes_max: usize,
    /// Notified by each new follower.
    pub(crate) joined: Notify,
    /// Where a new follower begins; `None` while nothing is published.
    start: watch::Sender<Option<StreamStart>>,
    buffer: watch::Sender<LineBuffer>,
}

/// A snapshot, and the number of the first line after it.
#[derive(Debug, Clone)]
pub(crate) struct StreamStart {
    snapshot: Snapshot,
    /// The snapshot's encoded list, without its position. Snapshots share it until an endpoint
    /// changes.
    encoded_endpoints: Arc<OnceLock<Bytes>>,
    next_line: usize,
}

/// The newest lines. All lines are numbered in the order in which they were published.
#[derive(Debug, Default)]
struct LineBuffer {
    /// The number of the oldest line that is kept.
    first_line: usize,
    lines: VecDeque<Bytes>,
    bytes: usize,
}

#[derive(Debug)]
pub(crate) struct Follower {
    buffer: watch::Receiver<LineBuffer>,
    next_line: usize,
    _slot: Slot,
}

impl EndpointFeed {
    pub(crate) fn new(flags: &ServiceFlags) -> Self {
        Self {
            slots: SlotLimit::new(flags.max_endpoint_streams),
            kept_bytes_max: flags.endpoint_changes_kept_bytes,
            joined: Notify::new(),
            start: watch::Sender::new(None),
            buffer: watch::Sender::default(),
        }
    }

    pub(crate) fn n_followers(&self) -> usize {
        self.slots.n_taken()
    }

    pub(crate) fn kept_bytes(&self) -> usize {
        self.buffer.borrow().bytes
    }

    /// The snapshot that was published last.
    pub(crate) fn snapshot(&self) -> Option<Snapshot> {
        self.start.borrow().as_ref().map(|it| it.snapshot.clone())
    }

    /// Publishes the changes that lead to a snapshot, and returns whether there are any.
    pub(crate) fn publish(&self, snapshot: Snapshot) -> bool {
        let previous_start = self.start.borrow().clone();
        let changes = previous_start
            .as_ref()
            .map(|it| snapshot.changes_since(&it.snapshot));
        // A list without any change equals a heartbeat.
        let changes = changes.filter(|list| *list != snapshot.heartbeat());
        if let Some(list) = &changes {
            self.append(list);
        }
        let next_line = self.buffer.borrow().next_line_number();
        let encoded_endpoints = match previous_start {
            Some(previous) if changes.is_none() => previous.encoded_endpoints,
            _ => Arc::default(),
        };
        self.start.send_replace(Some(StreamStart {
            encoded_endpoints,
            snapshot,
            next_line,
        }));
        changes.is_some()
    }

    pub(crate) fn send_heartbeat(&self) {
        if let Some(snapshot) = self.snapshot() {
            self.append(&snapshot.heartbeat());
        }
    }

    fn append(&self, list: &EndpointList) {
        let line = encode(list);
        self.buffer.send_modify(|buffer| {
            // Trim before appending, so that followers that keep up get the new line whatever the limit is.
            while (buffer.bytes > self.kept_bytes_max || buffer.lines.len() >= LINES_MAX)
                && let Some(oldest) = buffer.lines.pop_front()
            {
                buffer.bytes -= oldest.len();
                buffer.first_line += 1;
            }
            buffer.bytes += line.len();
            buffer.lines.push_back(line);
        });
    }

    /// Ends all streams: skipping a line number makes every follower see a gap.
    pub(crate) fn close(&self) {
        self.start.send_replace(None);
        self.buffer.send_modify(|buffer| {
            *buffer = LineBuffer {
                first_line: buffer.next_line_number() + 1,
                ..LineBuffer::default()
            }
        });
    }

    /// Adds a follower, once there is a snapshot with at least this Raft index. `None` if there are too many followers.
    pub(crate) async fn join(
        &self,
        principal: Option<&str>,
        index: u64,
    ) -> Option<(StreamStart, Follower)> {
        let slot = self.slots.try_acquire(principal)?;
        self.joined.notify_one();
        let mut starts = self.start.subscribe();
        let is_recent_enough = |start: &StreamStart| start.snapshot.index() >= index;
        let start = starts
            .wait_for(|start| start.as_ref().is_some_and(is_recent_enough))
            .await;
        let start = start.expect("the sender is part of the feed").clone()?;
        let follower = Follower {
            buffer: self.buffer.subscribe(),
            next_line: start.next_line,
            _slot: slot,
        };
        Some((start, follower))
    }
}

impl StreamStart {
    /// The first line of a stream in two pieces: its position, then the shared `encoded_endpoints`.
    /// Encoding may take long.
    pub(crate) fn complete_line(&self) -> [Bytes; 2] {
        let (position, _) = split_after_position(encode(&self.snapshot.position()));
        let encoded_endpoints = self
            .encoded_endpoints
            .get_or_init(|| split_after_position(encode(&self.snapshot.list())).1);
        [position, encoded_endpoints.clone()]
    }
}

impl LineBuffer {
    /// The number that the next line will get.
    fn next_line_number(&self) -> usize {
        self.first_line + self.lines.len()
    }
}

impl Follower {
    /// Waits for the next line. Returns `None` if the feed was closed, or no longer keeps that line.
    pub(crate) async fn next_line(&mut self) -> Option<Bytes> {
        let number = self.next_line;
        let buffer = self
            .buffer
            .wait_for(|buffer| buffer.next_line_number() > number)
            .await
            .ok()?;
        self.next_line += 1;
        let Some(offset) = number.checked_sub(buffer.first_line) else {
            ::metrics::counter!(ENDPOINT_GAPS).increment(1);
            return None;
        };
        Some(buffer.lines[offset].clone())
    }
}

fn encode(list: &EndpointList) -> Bytes {
    let mut line = serde_json::to_vec(list).expect("all maps have text as keys");
    line.push(b'\n');
    line.into()
}

/// Splits an encoded list into its position, which is the fields up to `index`, and the rest.
fn split_after_position(mut line: Bytes) -> (Bytes, Bytes) {
    let mut windows = line.windows(FIELD_AFTER_POSITION.len());
    let offset = windows
        .position(|it| it == FIELD_AFTER_POSITION)
        .expect("each list has that field");
    (line.split_to(offset), line)
}
