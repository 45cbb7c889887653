//! Log entries decoded for display to operators.

use prost::Message as _;
use regency_log_engine::{Record, RecordKind};
use regency_rpc::proto::regency::raft::v1 as proto;

/// An entry of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEntry {
    /// Its term.
    pub term: u64,
    /// Its index.
    pub index: u64,
    /// Size of the payload.
    pub bytes: usize,
    /// The entry's content.
    pub content: LogContent,
    /// An operator decided that it is not applied.
    pub skipped: bool,
}

/// The decoded payload of an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LogContent {
    /// Nothing; a new leader begins with such an entry.
    Blank,
    /// The members: one set of voters, or two while they change.
    Membership {
        /// Node ids of the voters, by set.
        voters: Vec<Vec<u64>>,
    },
    /// A proposal.
    Proposal {
        /// Name of its command.
        command: &'static str,
        /// The whole command in Rust's debug format, which may change between releases.
        details: String,
        /// Cluster time when it was proposed, in milliseconds.
        proposed_at_ms: u64,
        /// Wall clock of the leader then, in milliseconds since the Unix epoch.
        wall_ms: u64,
    },
    /// Something that this program cannot read.
    Unreadable {
        /// The decoding error.
        detail: String,
    },
}

pub(super) fn entry(record: &Record, skipped: bool) -> LogEntry {
    LogEntry {
        term: record.at.term,
        index: record.at.index,
        bytes: record.payload.len(),
        content: content(record),
        skipped,
    }
}

pub(crate) fn content(record: &Record) -> LogContent {
    let unreadable = |error: &dyn std::fmt::Display| LogContent::Unreadable {
        detail: error.to_string(),
    };
    match record.kind {
        RecordKind::Blank => LogContent::Blank,
        RecordKind::Membership => match proto::Membership::decode(record.payload.clone()) {
            Ok(membership) => LogContent::Membership {
                voters: membership
                    .voter_sets
                    .into_iter()
                    .map(|set| set.node_ids)
                    .collect(),
            },
            Err(error) => unreadable(&error),
        },
        RecordKind::Proposal => match crate::compression::decode_entry(&record.payload) {
            Ok(proposal) => LogContent::Proposal {
                command: proposal.command.name(),
                details: format!("{:?}", proposal.command),
                proposed_at_ms: proposal.proposed_at.0,
                wall_ms: proposal.wall.0,
            },
            Err(error) => unreadable(&error),
        },
        RecordKind::Vote | RecordKind::Committed | RecordKind::Purged | RecordKind::Chain => {
            unreadable(&"it is no entry")
        }
    }
}
