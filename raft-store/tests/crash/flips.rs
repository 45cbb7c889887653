//! Crash test `flips`: a bit flipped in a stopped master's files is detected before any of it is served, or is
//! harmless.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use regency_raft_store::offline::{DataDir, LogEntry, StoredVote};
use regency_testkit::Rng;

use crate::masters::{Masters, in_a_directory};

/// Flips per round; each round starts with empty directories.
const ROUND: usize = 20;
const MASTERS: usize = 3;
/// Writes before the first flip: snapshots were taken and the log was purged by then.
const WRITES_FIRST: usize = 100;

/// The result of starting a master after a flip.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Outcome {
    /// The master did not start, and reported where the damage is.
    Refused,
    /// It started from a redundant copy, and logged that.
    Repaired,
    /// It started without the end of its log, and logged that.
    Cut,
    /// The bit is part of nothing.
    Harmless,
    /// The master was killed, and started without the end of its log without logging that. Data not synced at the kill
    /// was never acknowledged.
    LostUnnoticed,
}

/// Kinds of files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FileKind {
    /// The files that hold the entries: the database, or segments.
    Log,
    /// Vote and markers: the slots, or the witness beside the database.
    Meta,
    Snapshot,
    Identity,
}

const TARGETS: [FileKind; 4] = [
    FileKind::Log,
    FileKind::Meta,
    FileKind::Snapshot,
    FileKind::Identity,
];

impl FileKind {
    fn from_path(file: &Path) -> Option<Self> {
        let name = file.file_name()?.to_str()?;
        let parent = file.parent()?.file_name()?.to_str()?;
        match (parent, name) {
            (_, "identity") => Some(Self::Identity),
            (_, "lock") => None,
            ("witness", _) | (_, "meta") => Some(Self::Meta),
            ("snapshots", _) => Some(Self::Snapshot),
            _ => Some(Self::Log),
        }
    }
}

/// Counts of flips and their outcomes.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) flips: usize,
    pub(crate) outcomes: BTreeMap<(FileKind, Outcome), usize>,
    pub(crate) replaced: usize,
    pub(crate) acknowledged: usize,
}

/// The position of one bit in a file.
#[derive(Debug, Clone)]
struct BitPosition {
    file: PathBuf,
    target: FileKind,
    byte: usize,
    bit: u32,
}

/// Runs until `flips` bits have been flipped.
pub(crate) fn run(engine: &str, rng: &mut Rng, flips: usize) -> anyhow::Result<Tally> {
    let mut tally = Tally::default();
    while tally.flips < flips {
        let round = (flips - tally.flips).min(ROUND);
        in_a_directory(|dir| one_round(dir, engine, rng, round, &mut tally))?;
    }
    Ok(tally)
}

fn one_round(
    dir: &Path,
    engine: &str,
    rng: &mut Rng,
    flips: usize,
    tally: &mut Tally,
) -> anyhow::Result<()> {
    let masters = Masters::new(dir, MASTERS, engine)?;
    for i in 0..MASTERS {
        masters.start(i, None, false)?;
    }
    masters.more_writes(WRITES_FIRST)?;
    for n in 1..=flips {
        let i = rng.index(MASTERS);
        let killed = rng.chance(50);
        if killed {
            masters.kill(i)?;
        } else {
            masters.stop(i)?;
        }
        let data = masters.data_dir(i);
        let good = dir.join("good");
        copy(&data, &good)?;
        let place = choose(&data, rng)?;
        let (outcome, reason) = flip_and_start(&masters, i, &place, &good)
            .with_context(|| format!("master {}, {place:?}", i + 1))?;
        ensure!(
            killed || outcome != Outcome::LostUnnoticed,
            "master {} was stopped in order, and lost the end of its log unnoticed: {place:?}",
            i + 1
        );
        tally.flips += 1;
        *tally.outcomes.entry((place.target, outcome)).or_default() += 1;
        if outcome == Outcome::Refused {
            // On the last flip, replace the master as its error advises; otherwise restore its disk.
            if n + 3 >= flips {
                ensure!(
                    reason.contains("new master"),
                    "it does not say what to do: {reason}"
                );
                masters.replace(i)?;
                tally.replaced += 1;
                masters.more_writes(10)?;
                break;
            }
            std::fs::remove_dir_all(&data)?;
            std::fs::rename(&good, &data)?;
            masters.start(i, None, false)?;
            masters.until("a master opens its directory", |observations| {
                observations.nodes[i].started
            })?;
        } else {
            std::fs::remove_dir_all(&good)?;
        }
        masters.more_writes(5)?;
    }
    masters.settle()?;
    tally.acknowledged += masters.inspect(|observations| observations.acknowledged.len());
    for i in 0..=MASTERS {
        masters.kill(i)?;
    }
    masters.compare_logs()
}

/// Flips the bit and starts the master; whatever it serves then is compared.
fn flip_and_start(
    masters: &Masters,
    i: usize,
    place: &BitPosition,
    good: &Path,
) -> anyhow::Result<(Outcome, String)> {
    let before = LogContents::read(good).context("without a flip")?;
    let mut bytes = std::fs::read(&place.file)?;
    bytes[place.byte] ^= 1 << place.bit;
    std::fs::write(&place.file, bytes)?;
    let after = LogContents::read(&masters.data_dir(i));
    let log_offset = masters.log_text(i)?.len();
    let Some(reason) = masters.try_start(i)? else {
        masters.catches_up(i)?;
        let new_log = masters.log_text(i)?[log_offset..].to_owned();
        let after = after.context("it starts, but its log cannot be read")?;
        return Ok((judge(&before, &after, &new_log)?, new_log));
    };
    let file = place.file.to_string_lossy();
    // The database knows no more than its directory.
    let named = match place.target {
        FileKind::Log | FileKind::Meta => reason.contains("/log"),
        FileKind::Identity => reason.contains(&*file),
        FileKind::Snapshot => reason.contains("snapshot"),
    };
    ensure!(named, "it does not say where: {reason}");
    Ok((Outcome::Refused, reason))
}

fn judge(before: &LogContents, after: &LogContents, new_log: &str) -> anyhow::Result<Outcome> {
    ensure!(
        after.vote == before.vote,
        "the vote is {:?} after {:?}",
        after.vote,
        before.vote
    );
    let common = before.entries.len().min(after.entries.len());
    if let Some(at) = (0..common).find(|at| before.entries[*at] != after.entries[*at]) {
        bail!(
            "{:?} in the place of {:?}",
            after.entries[at],
            before.entries[at]
        );
    }
    let log_has_any = |words: &[&str]| words.iter().any(|word| new_log.contains(word));
    if after.entries.len() < before.entries.len() {
        let cut = log_has_any(&["cut off", "incomplete"]);
        return Ok(if cut {
            Outcome::Cut
        } else {
            Outcome::LostUnnoticed
        });
    }
    let repaired = log_has_any(&["repaired", "snapshot is damaged", "cut off"]);
    Ok(if repaired {
        Outcome::Repaired
    } else {
        Outcome::Harmless
    })
}

/// The vote and the entries in the log of a stopped master.
pub(crate) struct LogContents {
    pub(crate) vote: Option<StoredVote>,
    pub(crate) entries: Vec<LogEntry>,
}

impl LogContents {
    pub(crate) fn read(dir: &Path) -> anyhow::Result<Self> {
        let opened = DataDir::open(dir)?;
        let mut entries = Vec::new();
        opened.entries(|entry| -> anyhow::Result<()> {
            entries.push(entry);
            Ok(())
        })?;
        Ok(Self {
            vote: opened.summary().vote,
            entries,
        })
    }
}

/// Any bit of any file, with equal chances for each kind of file, and few of the zeros behind what
/// was written.
fn choose(data: &Path, rng: &mut Rng) -> anyhow::Result<BitPosition> {
    let mut files: BTreeMap<FileKind, Vec<PathBuf>> = BTreeMap::new();
    list(data, &mut |file| {
        if let Some(target) = FileKind::from_path(&file) {
            files.entry(target).or_default().push(file);
        }
    })?;
    loop {
        let target = *rng.pick(&TARGETS).context("no kind")?;
        let Some(file) = files.get(&target).and_then(|files| rng.pick(files)) else {
            continue;
        };
        let bytes = std::fs::read(file)?;
        let zeros = rng.chance(10);
        let fitting: Vec<usize> = (0..bytes.len())
            .filter(|at| (bytes[*at] == 0) == zeros)
            .collect();
        if let Some(byte) = rng.pick(&fitting) {
            return Ok(BitPosition {
                file: file.clone(),
                target,
                byte: *byte,
                bit: u32::try_from(rng.below(8))?,
            });
        }
    }
}

/// All files below a directory.
pub(crate) fn list(dir: &Path, each: &mut impl FnMut(PathBuf)) -> anyhow::Result<()> {
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        paths.push(entry?.path());
    }
    // In an order that a seed repeats.
    paths.sort();
    for path in paths {
        if path.is_dir() {
            list(&path, each)?;
        } else {
            each(path);
        }
    }
    Ok(())
}

pub(crate) fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    let mut files = Vec::new();
    list(from, &mut |file| files.push(file))?;
    for file in files {
        let target = to.join(file.strip_prefix(from)?);
        std::fs::create_dir_all(target.parent().context("no folder")?)?;
        std::fs::copy(&file, target)?;
    }
    Ok(())
}
