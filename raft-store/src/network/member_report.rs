//! The report of a master on its links, disk and descriptors, which no other master can observe.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use regency_rpc::proto::regency::raft::v1 as proto;
use regency_types::NodeId;

/// One master's view of its links, disk and descriptors.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberReport {
    /// The members that did not answer its last probe.
    pub unreached: BTreeSet<NodeId>,
    /// Its median round trip to each member that has answered often enough.
    pub round_trips: BTreeMap<NodeId, Duration>,
    /// The age of its unfinished write of the log; zero if there is none.
    pub log_write: Duration,
    /// Whether it has no free file descriptor. It then replicates on its open connections, but accepts no client.
    pub lacks_descriptors: bool,
}

impl MemberReport {
    pub(crate) fn from_proto(report: &proto::MemberReport) -> Self {
        Self {
            unreached: report.unreached.iter().copied().map(NodeId).collect(),
            round_trips: report
                .round_trips
                .iter()
                .map(|it| (NodeId(it.node_id), Duration::from_micros(it.median_us)))
                .collect(),
            log_write: Duration::from_micros(report.log_write_us),
            lacks_descriptors: report.lacks_descriptors,
        }
    }

    pub(crate) fn to_proto(&self) -> proto::MemberReport {
        let us = |duration: Duration| u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        proto::MemberReport {
            unreached: self.unreached.iter().map(|node| node.0).collect(),
            round_trips: self
                .round_trips
                .iter()
                .map(|(node, median)| proto::RoundTrip {
                    node_id: node.0,
                    median_us: us(*median),
                })
                .collect(),
            log_write_us: us(self.log_write),
            lacks_descriptors: self.lacks_descriptors,
        }
    }
}
