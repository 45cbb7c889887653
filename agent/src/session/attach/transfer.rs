//! Detection of a transfer from the leader that delays its pings: one large message, or many small ones.
//!
//! Pings share the stream with all other messages. While a ping is overdue but bytes still arrive, the agent's event
//! loop gets a *report* of that, so that it does not take the leader for lost. Example: with a ping each second, bytes
//! are reported from 1.5 s after the last ping, at most every 0.5 s.

use std::time::Duration;

use regency_rpc::proto::regency::agent::v1::master_message::Message;
use tokio::time::Instant;

/// A ping that is this late is overdue. Also the interval at which a transfer is reported.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct TransferMonitor {
    ping_interval: Duration,
    /// The time from which arriving bytes are reported; `None` until the agent is attached.
    report_at: Option<Instant>,
}

impl TransferMonitor {
    /// Restarts the wait for the next ping, if `message` is a ping or sets the interval of pings.
    pub(super) fn note_message(&mut self, message: &Message, now: Instant) {
        self.ping_interval = match message {
            Message::Attached(attached) => Duration::from_millis(attached.ping_interval_ms),
            Message::PingSchedule(schedule) => Duration::from_millis(schedule.interval_ms),
            Message::Ping(_) => self.ping_interval,
            _ => return,
        };
        self.report_at = now.checked_add(self.ping_interval + REPORT_INTERVAL);
    }

    /// Whether bytes that arrive `now` are to be reported in place of a ping.
    pub(super) fn take_due_report(&mut self, now: Instant) -> bool {
        let is_due = self.report_at.is_some_and(|at| at <= now);
        if is_due {
            self.report_at = Some(now + REPORT_INTERVAL);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use regency_rpc::proto::regency::agent::v1 as rpc;

    use super::*;

    #[test]
    fn bytes_are_reported_at_intervals_while_a_ping_is_overdue() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut monitor = TransferMonitor::default();
        assert!(!monitor.take_due_report(start));
        let attached = rpc::Attached {
            ping_interval_ms: 2_000,
            ..rpc::Attached::default()
        };
        monitor.note_message(&Message::Attached(attached), start);
        monitor.note_message(&Message::Commands(rpc::Commands::default()), at(2_000));
        let reported = [2_499, 2_500, 2_999, 3_000].map(|ms| monitor.take_due_report(at(ms)));
        assert_eq!(reported, [false, true, false, true]);
        monitor.note_message(&Message::Ping(rpc::Ping::default()), at(4_000));
        assert!(!monitor.take_due_report(at(6_000)));
    }
}
