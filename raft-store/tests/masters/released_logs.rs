//! Tests of replay compatibility: the logs of released versions produce the same states here, byte for byte.
//!
//! Each fixture is the data directory of a stopped master of a release, with all entries since the cluster began,
//! including the digests of its states. The workload covers a little of everything that frameworks, agents and
//! operators do, including invalid calls.

use std::collections::BTreeMap;
use std::path::Path;

use regency_log_engine::{EngineKind, RecordKind};
use regency_raft_store::decode_entry;
use regency_state::{Command, State};
use regency_stored::{DIGEST_VERSION, RunningDigest};

use crate::stored_directories::unpack;

/// Each archive, and the directory of its log.
const LOGS: [(&str, &str); 5] = [
    ("tests/fixtures/log-level-2.tar.zst", "log"),
    ("tests/fixtures/log-level-3.tar.zst", "log"),
    (
        "../chaos-tests/support/fixtures/0.3.0.tar.zst",
        "master/log",
    ),
    (
        "../chaos-tests/support/fixtures/0.4.0.tar.zst",
        "master/log",
    ),
    (
        "../chaos-tests/support/fixtures/0.5.0.tar.zst",
        "master/log",
    ),
];

#[test]
fn a_log_of_a_release_gives_the_states_whose_digests_are_in_it() {
    for (archive, log_dir) in LOGS {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(archive);
        let packed = std::fs::read(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
        let dir = tempfile::tempdir().expect("a directory");
        unpack(&packed, dir.path());
        let opened = regency_log_engine::open(EngineKind::Sled, &dir.path().join(log_dir));
        let (log, found) = opened.expect("it opens");
        assert_eq!(found.purged, None, "it begins with the cluster");
        let entries = log
            .reader()
            .read(0..u64::MAX, usize::MAX)
            .expect("it is read");

        let mut state = State::default();
        let mut digests = BTreeMap::new();
        let mut compared = 0;
        let mut commands = BTreeMap::new();
        for entry in entries {
            // Others are of the log itself: who its members are, and that a leader began.
            if entry.kind == RecordKind::Proposal {
                let proposal = decode_entry(&entry.payload).expect("a readable entry");
                state.apply_at(entry.at.index, &proposal);
                *commands.entry(proposal.command.name()).or_insert(0) += 1;
                if let Command::ReportStateHash(report) = &proposal.command {
                    assert_eq!(report.schema, DIGEST_VERSION);
                    let index = report.index;
                    assert_eq!(digests.get(&index), Some(&report.digest), "entry {index}");
                    compared += 1;
                }
            }
            digests.insert(
                entry.at.index,
                RunningDigest::default().digest(state.clone()),
            );
        }
        assert!(compared >= 5, "{compared} digests in {commands:?}");
    }
}
