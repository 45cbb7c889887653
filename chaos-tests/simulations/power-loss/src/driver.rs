//! The driver, the child process of the power-loss test. It opens the log, reports its content, and writes until it is
//! killed.
//!
//! One run of the driver, from its start to its crash, is called a life.

use std::io::{self, Write as _};
use std::path::PathBuf;

use regency_log_engine::{
    self as engine, EngineError, EngineKind, LogEngine, Options, RebuildThresholds, RecoveredLog,
    is_damage,
};

use crate::report::{Change, RecoveredEntry, Report};
use crate::script::{self, Script};

/// Maximum bytes per read.
const READ_BYTES_MAX: usize = 1024 * 1024;
/// Small, so that the log rolls over to new segments in every life.
const SEGMENT_BYTES: u64 = 256 * 1024;
/// Small, so that a database is rebuilt now and then.
const REBUILD_BYTES_MIN: u64 = 1024 * 1024;

/// The command line of the driver.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct DriverFlags {
    #[arg(long)]
    pub(crate) engine: EngineKind,
    #[arg(long)]
    pub(crate) dir: PathBuf,
    #[arg(long)]
    pub(crate) seed: u64,
    #[arg(long)]
    pub(crate) life: u32,
    /// Number of changes after which the driver exits.
    #[arg(long)]
    pub(crate) steps: u32,
    /// Make every sync of the process succeed without doing anything.
    #[arg(long)]
    pub(crate) without_sync: bool,
}

/// Runs the driver, which reports on its standard output.
pub(crate) fn run(orders: &DriverFlags) -> anyhow::Result<()> {
    if orders.without_sync {
        crate::no_sync::install()?;
    }
    let options = Options {
        segment_bytes: SEGMENT_BYTES,
        rebuild: RebuildThresholds {
            factor: 2,
            bytes_min: REBUILD_BYTES_MIN,
        },
        ..Options::default()
    };
    let (mut log, found) = match engine::open_with(orders.engine, &orders.dir, &options) {
        Ok(opened) => opened,
        Err(error) => {
            let report = match error {
                EngineError::Io { .. } => Report::Unreadable,
                _ => Report::Refused,
            };
            return print_report(&report(format!("{:#}", anyhow::Error::new(error))));
        }
    };
    print_report(&Report::Found(found.clone()))?;
    let Some(terms) = check(log.as_ref(), &found, orders.seed)? else {
        return Ok(());
    };
    let script = Script::new(orders.seed, orders.life, &found, terms);
    match work(log.as_mut(), script, orders.steps) {
        Ok(()) => Ok(()),
        Err(error) => print_report(&Report::Failed(format!("{error:#}"))),
    }
}

fn print_report(report: &Report) -> anyhow::Result<()> {
    // One write each: what is in the pipe survives the death of this process.
    let mut out = io::stdout().lock();
    out.write_all(format!("{report}\n").as_bytes())?;
    Ok(out.flush()?)
}

/// Reads all entries and reports them; their terms, unless something is wrong.
fn check(log: &dyn LogEngine, found: &RecoveredLog, seed: u64) -> anyhow::Result<Option<Vec<u64>>> {
    let mut terms = Vec::new();
    let mut next = found.purged.map_or(0, |at| at.index + 1);
    loop {
        let entries = match log.reader().read(next..u64::MAX, READ_BYTES_MAX) {
            Ok(entries) => entries,
            Err(error) => {
                let report = if is_damage(&error) {
                    Report::Wrong
                } else {
                    Report::Unreadable
                };
                print_report(&report(format!("entry {next} cannot be read: {error}")))?;
                return Ok(None);
            }
        };
        if entries.is_empty() {
            break;
        }
        for entry in entries {
            next = entry.at.index + 1;
            let Some(life) = script::recognise(seed, &entry) else {
                print_report(&Report::Wrong(format!(
                    "entry {:?} is not what was written",
                    entry.at
                )))?;
                return Ok(None);
            };
            print_report(&Report::Seen(RecoveredEntry { at: entry.at, life }))?;
            terms.push(entry.at.term);
        }
    }
    print_report(&Report::Checked)?;
    Ok(Some(terms))
}

fn work(log: &mut dyn LogEngine, mut script: Script, steps: u32) -> anyhow::Result<()> {
    for _ in 0..steps {
        let step = script.next();
        print_report(&Report::Begin(step.change.clone()))?;
        match step.change {
            Change::Append { term, first, count } => {
                log.append(&script.entries(term, first, count))?;
            }
            Change::Vote(vote) => log.save_vote(&vote)?,
            Change::Committed(at) => log.save_committed(at)?,
            Change::Truncate(index) => log.truncate_from(index)?,
            Change::Purge(at) => log.purge_upto(at)?,
        }
        if step.sync {
            log.sync()?;
            print_report(&Report::Durable)?;
        }
        for _ in 0..step.tidy {
            if !log.tidy()? {
                break;
            }
        }
    }
    Ok(())
}
