//! Process reports that masters exchange for operators (wall clock, notices), and a record of which peers keep calling.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use regency_rpc::proto::regency::raft::v1 as proto;
use regency_types::{NodeId, WallTime};
use tokio::time::Instant;

/// Followers probe every two seconds; after this long without a call, a follower counts as having stopped.
const CALL_GAP_MAX: Duration = Duration::from_secs(5);

/// A master's report about its process. Replication only transports it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProcessReport {
    /// Its wall clock.
    pub wall: WallTime,
    /// Texts by kind.
    pub notices: BTreeMap<String, String>,
}

impl ProcessReport {
    /// `None` if the master sent no report.
    pub(crate) fn from_response(response: &proto::IdentifyResponse) -> Option<Self> {
        let report = response.process_report.as_ref()?;
        let notices = report.notices.iter();
        Some(Self {
            wall: WallTime(report.wall_ms),
            notices: notices
                .map(|notice| (notice.kind.clone(), notice.text.clone()))
                .collect(),
        })
    }

    /// Returns the report with its clock advanced by `time`.
    pub(crate) fn with_clock_advanced(mut self, time: Duration) -> Self {
        let ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        self.wall.0 = self.wall.0.saturating_add(ms);
        self
    }

    pub(crate) fn into_proto(self) -> proto::ProcessReport {
        let notices = self.notices.into_iter();
        proto::ProcessReport {
            wall_ms: self.wall.0,
            notices: notices
                .map(|(kind, text)| proto::Notice { kind, text })
                .collect(),
        }
    }
}

/// This master's own report, and the times of the calls from other masters.
#[derive(Debug, Default)]
pub(crate) struct ProcessReports {
    /// The report, with the time at which it was set.
    own: Mutex<Option<(Instant, ProcessReport)>>,
    /// The masters that keep calling this one.
    callers: Mutex<BTreeMap<NodeId, CallTimes>>,
}

/// The first and the last of a series of calls with no gap above [`CALL_GAP_MAX`].
#[derive(Debug)]
struct CallTimes {
    first: Instant,
    last: Instant,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl ProcessReports {
    pub(crate) fn set_own(&self, report: ProcessReport) {
        *lock(&self.own) = Some((Instant::now(), report));
    }

    pub(crate) fn own(&self) -> Option<ProcessReport> {
        let (created_at, report) = lock(&self.own).clone()?;
        Some(report.with_clock_advanced(created_at.elapsed()))
    }

    pub(crate) fn note_call(&self, node: NodeId) {
        let mut callers = lock(&self.callers);
        let now = Instant::now();
        callers.retain(|_, calls| now - calls.last <= CALL_GAP_MAX);
        let calls = callers.entry(node).or_insert(CallTimes {
            first: now,
            last: now,
        });
        calls.last = now;
    }

    /// For how long a master has been calling within the last `window`; zero if it has stopped.
    /// With calls from 10 s ago until 1 s ago, and a window of 4 s, that is 3 s.
    pub(crate) fn time_calling_within(&self, node: NodeId, window: Duration) -> Duration {
        match lock(&self.callers).get(&node) {
            Some(CallTimes { first, last }) if last.elapsed() <= CALL_GAP_MAX => {
                first.elapsed().min(window).saturating_sub(last.elapsed())
            }
            _ => Duration::ZERO,
        }
    }
}
