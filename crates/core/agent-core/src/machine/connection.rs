//! The state of the agent's connection to a master, with flow control for reports in flight. A report tells the
//! masters a task's newest state and its oldest unacknowledged status update.

use regency_types::DurationMs;

use crate::message::Fence;
use crate::step::StreamNo;

/// Most bytes of reports in flight. Further reports wait until the masters have committed those sent.
pub(super) const IN_FLIGHT_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Most messages of reports in flight.
pub(super) const IN_FLIGHT_MESSAGES_MAX: usize = 64;

/// The longest delay of a report that brings no new update and no end.
pub(super) const REPORT_HOLD_MS: u64 = 100;

/// A leader's *proof* that it still leads is its last acknowledgement by a quorum of masters, and its pings carry the
/// age of that proof. The agent disconnects if the proof is older than this many ping intervals.
const PROOF_INTERVALS_MAX: u64 = 2;

/// A proof of up to this age is accepted however short the ping interval is. Otherwise an ordinary election would make
/// every agent disconnect.
const PROOF_AGE_MIN: DurationMs = DurationMs(1_000);

/// The state of the connection to a master.
#[derive(Debug)]
pub(super) enum Connection {
    /// No stream.
    Closed,
    /// `Attach` was sent on this stream and is not answered yet.
    Attaching(StreamNo),
    /// Attached.
    Attached(Attachment),
}

/// An established attachment.
#[derive(Debug)]
pub(super) struct Attachment {
    pub(super) stream: StreamNo,
    /// The cluster, term and leader that every message on this stream must name.
    pub(super) fence: Fence,
    pub(super) ping_interval: DurationMs,
    pub(super) ping_timeout: DurationMs,
    pub(super) last_contact_ms: u64,
    /// Reports at or below were sent on this stream.
    pub(super) sent_report_seq: u64,
    /// Until this time the unsent reports are held back, since none of them is urgent; see `reports`.
    pub(super) reports_held_until_ms: Option<u64>,
    /// Reports in flight.
    pub(super) in_flight: ReportsInFlight,
}

/// Reports that were sent and are not known to be committed.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ReportsInFlight {
    pub(super) last_report_seq: u64,
    pub(super) bytes: usize,
    pub(super) messages: usize,
}

impl ReportsInFlight {
    pub(super) fn is_full(self) -> bool {
        self.bytes >= IN_FLIGHT_BYTES_MAX || self.messages >= IN_FLIGHT_MESSAGES_MAX
    }
}

impl Attachment {
    pub(super) fn silence_deadline_ms(&self) -> u64 {
        self.last_contact_ms.saturating_add(self.ping_timeout.0)
    }

    /// The greatest accepted age of the leader's proof: 10 s with a ping every 5 s, but 1 s with one every 100 ms.
    pub(super) fn quorum_ack_age_max(&self) -> DurationMs {
        let span = DurationMs(self.ping_interval.0.saturating_mul(PROOF_INTERVALS_MAX));
        span.max(PROOF_AGE_MIN)
    }
}

impl Connection {
    pub(super) fn attached(&self) -> Option<&Attachment> {
        match self {
            Self::Attached(attached) => Some(attached),
            Self::Closed | Self::Attaching(_) => None,
        }
    }

    pub(super) fn attached_mut(&mut self) -> Option<&mut Attachment> {
        match self {
            Self::Attached(attached) => Some(attached),
            Self::Closed | Self::Attaching(_) => None,
        }
    }

    pub(super) fn stream(&self) -> Option<StreamNo> {
        match self {
            Self::Closed => None,
            Self::Attaching(stream) => Some(*stream),
            Self::Attached(attached) => Some(attached.stream),
        }
    }
}
