//! The power-loss test: simulated power cuts under the log engines of the master.
//!
//! `cargo run -p regency-power-loss -- --rounds 100`
//!
//! In each round a process writes a log through the real engine and reports over a pipe which changes are durable. At a
//! random moment the power fails, or the process is killed. The next process must find all durable changes, plus at
//! most a prefix of those in progress. Two crash models decide what survives a power cut: [`loop_image`] and
//! [`strict`].
//!
//! Needs root, `/dev/fuse`, loop devices, `mkfs.ext4` and `mount`.
#![allow(clippy::print_stdout, reason = "printing figures is what it is for")]

mod driver;
mod expect;
mod loop_image;
mod no_sync;
mod report;
mod round;
mod script;
mod storage;
mod strict;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Context as _, bail, ensure};
use clap::{Parser, Subcommand, ValueEnum};
use regency_log_engine::EngineKind;

use crate::loop_image::LoopImage;
use crate::round::{Failure, Round};
use crate::storage::Storage;
use crate::strict::{IgnoredSyncs, StrictDisk};

/// Tests the log engines with repeated simulated power cuts.
#[derive(Debug, Parser)]
#[command(name = "power-loss")]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    flags: Flags,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run the writing process. Started by this program itself.
    #[command(hide = true)]
    Drive(driver::DriverFlags),
}

#[derive(Debug, Clone, clap::Args)]
struct Flags {
    /// Number of rounds for each engine and crash model.
    #[arg(long, default_value_t = 100)]
    rounds: u64,

    /// Number of the first round. The same seed and number repeat a round.
    #[arg(long, default_value_t = 0, value_name = "N")]
    from: u64,

    /// Random seed. If absent, one is drawn and printed.
    #[arg(long)]
    seed: Option<u64>,

    /// Test only this engine: sled or segment.
    #[arg(long)]
    engine: Option<EngineKind>,

    /// Test only this crash model.
    #[arg(long)]
    model: Option<CrashModel>,

    /// In the model `fuse`, tear writes: each sector of this size (512 or 4096) survives or is lost independently.
    #[arg(long, value_name = "BYTES", value_parser = parse_sector_size)]
    tear: Option<usize>,

    /// In the model `fuse`, fail one read in each process that recovers a log, except the last.
    #[arg(long)]
    fail_reads: bool,

    /// Turn these syncs into no-ops, to check that the test detects it.
    #[arg(long, value_name = "WHICH")]
    without: Option<DisabledSyncs>,

    /// Keep the logs of failed rounds in this directory.
    #[arg(long, value_name = "DIR")]
    keep: Option<PathBuf>,
}

/// The crash model, which decides what survives a power cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum CrashModel {
    /// ext4 in an image: data that the file system wrote to its device survives.
    Loop,
    /// An in-memory FUSE file system: synced data survives, and each other change with probability 0.5.
    Fuse,
}

/// The syncs to turn into no-ops.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum DisabledSyncs {
    /// Syncs of files. In the model `loop`, all syncs.
    FileSync,
    /// Syncs of directories. Only in the model `fuse`.
    DirSync,
}

fn parse_sector_size(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(bytes @ (512 | 4096)) => Ok(bytes),
        _ => Err("it must be 512 or 4096".to_owned()),
    }
}

fn main() -> anyhow::Result<ExitCode> {
    let program = Cli::parse();
    match program.command {
        Some(Command::Drive(orders)) => {
            driver::run(&orders)?;
            Ok(ExitCode::SUCCESS)
        }
        None => try_all(&program.flags),
    }
}

fn try_all(flags: &Flags) -> anyhow::Result<ExitCode> {
    let models = flags
        .model
        .map_or(vec![CrashModel::Loop, CrashModel::Fuse], |model| {
            vec![model]
        });
    let engines = flags
        .engine
        .map_or(vec![EngineKind::Sled, EngineKind::Segment], |kind| {
            vec![kind]
        });
    ensure!(
        flags.without != Some(DisabledSyncs::DirSync) || models == [CrashModel::Fuse],
        "--without dir-sync needs --model fuse"
    );
    ensure!(
        !flags.fail_reads || models == [CrashModel::Fuse],
        "--fail-reads needs --model fuse"
    );
    for model in &models {
        can_run(*model)?;
    }
    let seed = flags.seed.unwrap_or_else(|| rand::random::<u32>().into());
    println!("seed {seed}");
    let mut failed = 0;
    for model in models {
        for engine in &engines {
            failed += try_one(flags, seed, *engine, model)?;
        }
    }
    Ok(if failed == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Fails with a list of all missing prerequisites.
fn can_run(model: CrashModel) -> anyhow::Result<()> {
    let mut missing = Vec::new();
    if !nix::unistd::geteuid().is_root() {
        missing.push("root".to_owned());
    }
    let devices: &[&str] = match model {
        CrashModel::Loop => &["/dev/loop-control"],
        CrashModel::Fuse => &["/dev/fuse"],
    };
    let programs: &[&str] = match model {
        CrashModel::Loop => &["mkfs.ext4", "mount", "umount"],
        CrashModel::Fuse => &[],
    };
    missing.extend(
        devices
            .iter()
            .filter(|device| !Path::new(device).exists())
            .map(|device| (*device).to_owned()),
    );
    let path = std::env::var_os("PATH").unwrap_or_default();
    missing.extend(
        programs
            .iter()
            .filter(|program| !std::env::split_paths(&path).any(|dir| dir.join(program).exists()))
            .map(|program| format!("the program {program}")),
    );
    if !missing.is_empty() {
        bail!(
            "the model {model:?} cannot run here; missing: {}",
            missing.join(", ")
        );
    }
    Ok(())
}

/// All rounds of one engine and model; how many failed.
fn try_one(flags: &Flags, seed: u64, engine: EngineKind, model: CrashModel) -> anyhow::Result<u64> {
    let begun = Instant::now();
    let mut cuts = 0;
    let mut failed_reads = 0;
    let mut promises = 0;
    let mut lost = 0;
    let mut refused = 0;
    let mut died = 0;
    for number in flags.from..flags.from + flags.rounds {
        let seed_of_round = seed.wrapping_mul(1_000_003).wrapping_add(number);
        let mut storage: Box<dyn Storage> = match model {
            CrashModel::Loop => Box::new(LoopImage::new()?),
            CrashModel::Fuse => {
                let ignored = IgnoredSyncs {
                    file_syncs: flags.without == Some(DisabledSyncs::FileSync),
                    dir_syncs: flags.without == Some(DisabledSyncs::DirSync),
                };
                Box::new(StrictDisk::new(seed_of_round, flags.tear, ignored)?)
            }
        };
        let round = Round {
            engine,
            seed: seed_of_round,
            after_max: match model {
                CrashModel::Loop => 900,
                CrashModel::Fuse => 4000,
            },
            without_sync: model == CrashModel::Loop && flags.without.is_some(),
            fails_reads: flags.fail_reads,
        };
        let found = round
            .run(storage.as_mut())
            .with_context(|| format!("round {number} of {engine} in the model {model:?}"))?;
        cuts += found.cuts;
        failed_reads += found.failed_reads;
        promises += found.promises;
        let Some((life, failure)) = found.failure else {
            continue;
        };
        match failure {
            Failure::Lost(_) => lost += 1,
            Failure::Refused(_) => refused += 1,
            Failure::Died(_) => died += 1,
        }
        println!("{engine} {model:?} round {number}, life {life}: {failure}");
        if let Some(keep) = &flags.keep {
            let to = keep.join(format!("{engine}-{model:?}-{seed}-{number}"));
            storage.export(&to)?;
            println!("  kept in {}", to.display());
        }
    }
    println!(
        "{engine:8} {model:?}: {} rounds, {cuts} power cuts, {promises} promises; lost {lost}, not \
         opened {refused}, died {died}; {failed_reads} failed reads; {} s",
        flags.rounds,
        begun.elapsed().as_secs()
    );
    Ok(lost + refused + died)
}
