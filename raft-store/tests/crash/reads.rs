//! Crash test `reads`: a start in which one read of the data directory fails loses nothing, and reports no damage.
//!
//! A start without a fault lists the calls that read, open, list or look up a file. Then each of them fails in a start
//! of its own, on a copy of the directory. So every block fails once in each pass over it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::Arc;

use anyhow::{Context as _, bail, ensure};
use regency_raft_store::Consensus;
use regency_runtime::SystemClock;
use regency_testkit::Rng;

use crate::failing_calls::{self, FAILED, Fault, PASSED};
use crate::flips::{LogContents, copy, list};
use crate::masters::{Masters, hold_ports, in_a_directory};
use crate::member;

/// Writes of the two runs that fill the directory. The first leaves sled an index, and the second adds more than one
/// of sled's segments behind it.
const WRITES: [usize; 2] = [20, 220];
/// The size of a read of a segment's header. sled treats these reads differently from one to the next, so all must fail.
const SLED_HEADER_BYTES: &str = "20";

/// Counts of the starts with a failing call.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    /// The calls of a start without a fault.
    pub(crate) calls: usize,
    pub(crate) starts: usize,
    pub(crate) refused: usize,
    pub(crate) acknowledged: usize,
}

/// Fails at most `starts_max` of the calls.
pub(crate) fn run(engine: &str, rng: &mut Rng, starts_max: usize) -> anyhow::Result<Tally> {
    let mut tally = Tally::default();
    in_a_directory(|dir| {
        // The paths of descriptors have no links in them.
        let dir = dir.canonicalize()?;
        let masters = Masters::new(&dir, 1, engine)?;
        for writes in WRITES {
            masters.start(0, None, false)?;
            masters.more_writes(writes)?;
            masters.kill(0)?;
        }
        tally.acknowledged = masters.inspect(|observations| observations.acknowledged.len());
        let original = masters.data_dir(0);
        let before = DirContents::read(&original)?;
        let data = dir.join("copy");
        let start = |fault: &str| {
            copy(&original, &data)?;
            let outcome = start_in_child(&data, engine, fault)?;
            let after = DirContents::read(&data);
            after
                .and_then(|after| after.check_keeps(&before))
                .with_context(|| format!("after {:?}", outcome.calls.last()))?;
            std::fs::remove_dir_all(&data)?;
            anyhow::Ok(outcome)
        };
        let faultless = start("none")?;
        let Ok(index) = faultless.applied_index else {
            bail!("without a fault: {faultless:?}");
        };
        tally.calls = faultless.calls.len();
        for number in varied_order(&faultless.calls, rng).take(starts_max) {
            let outcome = start(&number.to_string())?;
            // The last calls may be those of the running master, which need not come before the child ends.
            tally.starts += outcome.calls.len();
            match &outcome.applied_index {
                Ok(applied) => ensure!(*applied >= index, "not at {index}: {outcome:?}"),
                Err(reason) => {
                    let advises_a_retry = reason.contains("start this master again")
                        && !reason.contains("damaged")
                        && !reason.contains("new master");
                    ensure!(advises_a_retry, "wrong advice: {outcome:?}");
                    tally.refused += 1;
                }
            }
        }
        ensure!(tally.refused > 0, "no call has failed");
        Ok(())
    })?;
    Ok(tally)
}

/// Orders the numbers of `calls` so that a few already cover much: one of each kind comes before a second of any, and
/// reads come first. A kind is a function, a file and, roughly, a size.
fn varied_order(calls: &[String], rng: &mut Rng) -> impl Iterator<Item = usize> + use<> {
    let mut numbers: Vec<usize> = (0..calls.len()).collect();
    numbers.sort_by_cached_key(|_| rng.number());
    let mut counts = BTreeMap::new();
    let mut ranked = Vec::new();
    for number in numbers {
        let (call, bytes) = calls[number].rsplit_once(' ').unwrap_or_default();
        let kind = call.replace(|c: char| c.is_ascii_hexdigit(), "");
        let count = counts.entry((kind, bytes.len())).or_insert(0);
        *count += 1;
        let round = if bytes == SLED_HEADER_BYTES {
            0
        } else {
            *count
        };
        ranked.push(((round, !call.starts_with("read")), number));
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, number)| number)
}

/// The data that a start must keep.
struct DirContents {
    log: LogContents,
    /// The identity and the snapshots, by name.
    files: BTreeMap<PathBuf, Vec<u8>>,
}

impl DirContents {
    fn read(dir: &Path) -> anyhow::Result<Self> {
        let mut paths = vec![dir.join("identity")];
        list(&dir.join("snapshots"), &mut |path| paths.push(path))?;
        // A start removes a snapshot that was not finished.
        paths.retain(|path| path.extension().is_none_or(|it| it == "snapshot"));
        let mut files = BTreeMap::new();
        for path in paths {
            files.insert(path.strip_prefix(dir)?.to_path_buf(), std::fs::read(&path)?);
        }
        let log = LogContents::read(dir)?;
        Ok(Self { log, files })
    }

    /// A master that has started may have added a vote and entries.
    fn check_keeps(&self, before: &Self) -> anyhow::Result<()> {
        ensure!(self.files == before.files, "identity or snapshots changed");
        let term = |contents: &Self| contents.log.vote.map(|vote| vote.term);
        ensure!(term(self) >= term(before), "the vote went back");
        ensure!(
            self.log.entries.starts_with(&before.log.entries),
            "{} entries are left of {}, or they changed",
            self.log.entries.len(),
            before.log.entries.len()
        );
        Ok(())
    }
}

#[derive(Debug)]
struct StartOutcome {
    /// The call that failed; without a fault, all calls.
    calls: Vec<String>,
    /// The last entry in the state, or the reason of the refusal.
    applied_index: Result<u64, String>,
}

fn start_in_child(data: &Path, engine: &str, fault: &str) -> anyhow::Result<StartOutcome> {
    let output = Command::new(std::env::current_exe()?)
        .args(["start-once", engine, fault])
        .arg(data)
        .output()?;
    let errors = String::from_utf8(output.stderr)?;
    ensure!(output.status.success(), "{}: {errors}", output.status);
    let calls = errors.lines().filter_map(|line| {
        let call = line.strip_prefix(PASSED).or(line.strip_prefix(FAILED))?;
        Some(call.to_owned())
    });
    let result = String::from_utf8(output.stdout)?;
    Ok(StartOutcome {
        calls: calls.collect(),
        applied_index: result.trim().parse().map_err(|_| result.clone()),
    })
}

/// The child process: starts a master, prints its applied index or its refusal, and ends without closing anything.
/// Arguments: engine, the number of the call that fails or `none`, directory.
pub(crate) fn start_once(args: &[String]) -> anyhow::Result<ExitCode> {
    let [engine, fault, dir] = args else {
        bail!("start-once needs: engine fault dir");
    };
    let fault = match fault.as_str() {
        "none" => Fault::Trace,
        number => Fault::Call(number.parse()?),
    };
    let port = hold_ports(1)?[0].local_addr()?.port();
    let mut config = member::config(1, dir.into(), engine, &[port])?;
    // No snapshot and no purge may change what is compared afterwards.
    config.log.snapshot_every_entries = 1 << 40;
    config.log.keep_entries = 1 << 40;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    failing_calls::inject(Path::new(dir), fault);
    let started = runtime.block_on(Consensus::start(config, Arc::new(SystemClock::default())));
    match &started {
        Ok(master) => member::emit(format_args!("{}", master.state().get().index)),
        Err(error) => member::emit(format_args!("{error}")),
    }
    std::process::exit(0)
}
