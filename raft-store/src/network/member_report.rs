//! The report of a master on its links and its disk, which no other master can observe.

use std::collections::BTreeSet;
use std::time::Duration;

use regency_rpc::proto::regency::raft::v1 as proto;
use regency_types::NodeId;

/// One master's view of its links and its disk.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberReport {
    /// The members that did not answer its last probe.
    pub unreached: BTreeSet<NodeId>,
    /// The median round trip within which a majority answers it; `None` until it is measured.
    pub round_trip_to_majority: Option<Duration>,
    /// The age of its unfinished write of the log; zero if there is none.
    pub log_write: Duration,
}

impl MemberReport {
    pub(crate) fn from_proto(report: &proto::MemberReport) -> Self {
        Self {
            unreached: report.unreached.iter().copied().map(NodeId).collect(),
            round_trip_to_majority: report.round_trip_to_majority_us.map(Duration::from_micros),
            log_write: Duration::from_micros(report.log_write_us),
        }
    }

    pub(crate) fn to_proto(&self) -> proto::MemberReport {
        let us = |duration: Duration| u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        proto::MemberReport {
            unreached: self.unreached.iter().map(|node| node.0).collect(),
            round_trip_to_majority_us: self.round_trip_to_majority.map(us),
            log_write_us: us(self.log_write),
        }
    }
}
