//! Tests of format compatibility: this version opens the data directories that earlier versions wrote.
//!
//! Each fixture is the directory of a master that was stopped: identity, log with vote and markers, of which
//! the beginning was purged, and a snapshot. When one of these formats gets a new version, keep the fixtures
//! there are and add new ones:
//!
//! ```sh
//! REGENCY_FIXTURES=$PWD/raft-store/tests/fixtures cargo test -p regency-raft-store --test masters stored_directories
//! ```

use std::path::{Path, PathBuf};

use crate::common::Cluster;
use regency_raft_store::EngineKind;
use regency_raft_store::offline::DataDir;
use regency_testkit::wait::until;
use regency_types::NodeId;

/// The one written by the command above.
const VERSION: u32 = 2;
const ENGINES: [EngineKind; 2] = [EngineKind::Sled, EngineKind::Segment];
/// Writes in each: so many that entries are purged.
const WRITES: u128 = 330;

fn fixture(dir: &Path, engine: EngineKind, version: u32) -> PathBuf {
    dir.join(format!("directory-{engine}-v{version}.tar.zst"))
}

fn pack(dir: &Path) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    tar.mode(tar::HeaderMode::Deterministic);
    tar.append_dir_all(".", dir).expect("packed");
    let tar = tar.into_inner().expect("packed");
    zstd::encode_all(&tar[..], 19).expect("compressed")
}

pub(crate) fn unpack(packed: &[u8], dir: &Path) {
    let tar = zstd::decode_all(packed).expect("compressed");
    tar::Archive::new(&tar[..]).unpack(dir).expect("unpacked");
}

/// Opens a packed directory, offline and with a master, and checks that nothing is missing.
async fn check(packed: &[u8], engine: EngineKind) {
    let mut cluster = Cluster::new(1);
    cluster.log.engine = engine;
    let dir = cluster.dir(0);
    unpack(packed, &dir);
    let data = DataDir::open(&dir).expect("opens");
    let summary = data.summary().clone();
    assert_eq!((summary.node, summary.engine), (NodeId(1), engine));
    assert!(summary.vote.is_some_and(|vote| vote.node == 1));
    let purged = summary.purged.expect("purged");
    let last = summary.last.expect("entries");
    assert!(purged < last, "{summary:?}");
    let snapshots = data.snapshots().expect("listed");
    let snapshot = snapshots.first().expect("one").facts.as_ref();
    assert!(snapshot.expect("whole").index >= purged.1);
    let members = data.members(&snapshots).expect("read").expect("known");
    assert_eq!(members.members.len(), 1);
    drop(data);

    cluster.start(0).await;
    cluster.sees(0, 1..=WRITES).await;
    assert_eq!(cluster.master(0).cluster_id(), summary.cluster);
    cluster.write(WRITES + 1).await;
    assert!(cluster.master(0).status().term.0 > last.0, "it votes again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_of_every_version_is_opened_with_all_that_is_in_it() {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures");
    for engine in ENGINES {
        for version in 1..=VERSION {
            let path = fixture(&fixtures, engine, version);
            let packed = std::fs::read(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
            check(&packed, engine).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_of_today_makes_such_a_fixture() {
    for engine in ENGINES {
        let mut cluster = Cluster::new(1);
        cluster.log.engine = engine;
        cluster.log.snapshot_every_entries = 300;
        cluster.log.keep_entries = 10;
        cluster.start(0).await;
        for epoch in 1..=WRITES {
            cluster.write(epoch).await;
        }
        let master = cluster.master(0).clone();
        until("its log is purged", || async {
            master.status().purged_index
        })
        .await;
        master.shutdown().await;
        drop(master);
        cluster.kill(0);
        cluster.wait_for_unlock(0).await;
        let packed = pack(&cluster.dir(0));
        check(&packed, engine).await;
        if let Some(dir) = std::env::var_os("REGENCY_FIXTURES") {
            let path = fixture(Path::new(&dir), engine, VERSION);
            std::fs::write(path, &packed).expect("written");
        }
    }
}
