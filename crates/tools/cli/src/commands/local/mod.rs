//! The `regency local` command, which runs a complete cluster on this machine.
//!
//! `regency_local` runs the cluster. This module has the flags, the output, and the exit status.

mod flags;
mod next_steps;
mod output;
mod peers;
mod view;

use std::io::IsTerminal as _;
use std::path::Path;
use std::process::ExitCode;

use anyhow::Context;
use futures::FutureExt as _;
use regency_chaos::pressure::machine_busy;
use regency_local::{Cluster, Config, RunDir, Timeout, Verdict, lay_out_peers};

pub(crate) use self::flags::LocalFlags;
use self::output::{OutputFormat, StdoutReporter};
use crate::LogFlags;

/// Log filter of this process unless the user sets one: its output is the live view.
const OWN_LOG_FILTER: &str = "warn";
/// Exit status when the machine is so overloaded that the run shows neither success nor failure.
const TOO_BUSY: u8 = 3;

/// Runs the command.
pub(crate) fn run(flags: &LocalFlags, logs: &LogFlags) -> anyhow::Result<ExitCode> {
    regency_telemetry::init_tracing(logs.log_format, OWN_LOG_FILTER)?;
    let program = std::env::current_exe().context("cannot find own executable")?;
    let config = flags.config(&program, logs)?;
    tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime")?
        .block_on(run_cluster(flags, &config))
}

async fn run_cluster(flags: &LocalFlags, config: &Config) -> anyhow::Result<ExitCode> {
    let dir = RunDir::create()?;
    let options = flags.run_options();
    let prepared_run = match flags.clusters {
        Some(count) => lay_out_peers(dir.path(), config, count)
            .map(|clusters| peers::run(clusters, &options, flags.json).boxed_local()),
        None => Cluster::new(dir.path(), config).map(|cluster| {
            let reporter = StdoutReporter::new(output_format(flags), None);
            let closed = reporter.closed();
            regency_local::run(cluster, &options, Box::new(reporter), closed).boxed_local()
        }),
    };
    let verdict = match prepared_run {
        Ok(run) => run.await,
        Err(error) => {
            dir.remove()?;
            return Err(error);
        }
    };
    finish(verdict, dir, flags.keep)
}

/// Returns the exit status. The directory is removed only after a clean run.
fn finish(
    verdict: anyhow::Result<Verdict>,
    dir: RunDir,
    keeps_dir: bool,
) -> anyhow::Result<ExitCode> {
    match verdict {
        Ok(Verdict::Clean) if !keeps_dir => {
            dir.remove()?;
            Ok(ExitCode::SUCCESS)
        }
        Ok(Verdict::Clean) => Ok(ExitCode::SUCCESS),
        Ok(Verdict::Failed) => anyhow::bail!("data and logs are kept in {}", dir.path().display()),
        Ok(Verdict::TooBusy) => Ok(too_busy("nothing is known to be lost", dir.path())),
        Err(error) => match machine_busy() {
            Some(busy) if error.is::<Timeout>() => {
                Ok(too_busy(&format!("{error}; {busy}"), dir.path()))
            }
            _ => Err(error.context(format!("logs are in {}", dir.path().display()))),
        },
    }
}

fn too_busy(reason: &str, dir: &Path) -> ExitCode {
    let advice = "run it again when the machine has less to do";
    tracing::error!("{reason}; {advice}; logs are in {}", dir.display());
    ExitCode::from(TOO_BUSY)
}

fn output_format(flags: &LocalFlags) -> OutputFormat {
    if flags.json {
        OutputFormat::Json
    } else if std::io::stdout().is_terminal() {
        OutputFormat::Terminal
    } else {
        OutputFormat::Lines
    }
}
