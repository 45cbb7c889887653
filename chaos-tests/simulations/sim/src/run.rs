//! Execution and shrinking of simulator runs. Each run has a process of its own, so that its outcome depends only on
//! its seed.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use regency_raft_store::simulation::IgnoredSyncs;
use serde::{Deserialize, Serialize};

use crate::checker::Checker;
use crate::cluster;
use crate::coverage::Coverage;
use crate::fault::{Step, schedule};
use crate::libc_overrides;
use crate::liveness::Recovery;
use crate::mutants;
use crate::world::{Options, SEED_SETUP, World, WorldKind};

/// Limit of a run in real time.
const REAL_TIME_MAX: Duration = Duration::from_secs(600);
/// The rule that a run breaks by exceeding that limit.
pub(crate) const TIME_LIMIT_RULE: &str = "ends";

/// The outcome of a run.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Outcome {
    /// The violated invariant, and a description.
    pub(crate) violation: Option<(String, String)>,
    /// Equal for equal runs.
    pub(crate) fingerprint: u64,
    pub(crate) trace: Vec<String>,
    pub(crate) counts: Vec<u64>,
    /// The event counts of a cluster simulation.
    #[serde(default)]
    pub(crate) seen: BTreeMap<String, u64>,
    pub(crate) simulated_ms: u64,
    pub(crate) answered: u64,
    /// The measurements of a case of the check of liveness.
    pub(crate) recovery: Option<Recovery>,
}

impl Outcome {
    /// The outcome of a run of the Raft simulation.
    pub(crate) fn from_record(record: &Checker) -> Self {
        let violation = record.violation.as_ref();
        Self {
            violation: violation.map(|v| (v.rule.clone(), v.what.clone())),
            fingerprint: record.fingerprint(),
            trace: record.trace.clone(),
            counts: record.coverage.to_counts(),
            simulated_ms: record.now_ms,
            answered: record.answered.len() as u64,
            ..Self::default()
        }
    }

    pub(crate) fn coverage(&self) -> Coverage {
        Coverage::from_counts(&self.counts)
    }
}

/// The faults of a seed, except those numbered in `without`.
pub(crate) fn steps(seed: u64, without: &[usize]) -> Vec<Step> {
    let all = schedule(seed).into_iter().enumerate();
    all.filter(|(nth, _)| !without.contains(nth))
        .map(|(_, step)| step)
        .collect()
}

/// Returns the faults of a seed, except those numbered in `without`, as human-readable lines.
pub(crate) fn describe_steps(
    seed: u64,
    without: &[usize],
    options: Options,
) -> anyhow::Result<Vec<String>> {
    if options.kind == WorldKind::Raft {
        let steps = steps(seed, without).into_iter();
        return Ok(steps.map(|step| step.to_string()).collect());
    }
    let all = cluster::schedule(seed)?.into_iter().enumerate();
    let kept = all.filter(|(nth, _)| !without.contains(nth));
    let told = kept.map(|(_, step)| {
        let name = step.nemesis.name();
        let lasts_ms = step.lasts_ms;
        format!("{:>7} {name} for {lasts_ms} ms", step.at_ms)
    });
    Ok(told.collect())
}

/// The messages of all panics, including those in tasks.
static PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Runs the faults of a seed in this process, which is a simulator from then on.
pub(crate) fn in_this_process(
    seed: u64,
    without: &[usize],
    options: Options,
) -> anyhow::Result<Outcome> {
    let without = without.to_vec();
    simulate(seed, options, move || {
        if options.kind == WorldKind::Cluster {
            return cluster::run(
                seed,
                &without,
                options.ignored_syncs,
                libc_overrides::set_now,
            );
        }
        let mut world = World::new(seed, options, SEED_SETUP, libc_overrides::set_now)?;
        world.run(&steps(seed, &without));
        Ok(Outcome::from_record(&world.shared.record.borrow()))
    })
}

/// Makes this process a simulator, and calls `run` in it.
pub(crate) fn simulate(
    seed: u64,
    options: Options,
    run: impl FnOnce() -> anyhow::Result<Outcome> + Send + 'static,
) -> anyhow::Result<Outcome> {
    std::panic::set_hook(Box::new(|info| {
        let mut panics = PANICS.lock().unwrap_or_else(|e| e.into_inner());
        panics.push(info.to_string());
    }));
    mutants::select(options);
    if options.kind == WorldKind::Cluster {
        // It has a thread of its own, which begins before simulated time does.
        regency_telemetry::install_metrics()?;
    }
    libc_overrides::begin(seed);
    // A new thread: it draws the keys of its hash maps from the seed.
    let thread = std::thread::spawn(move || {
        regency_runtime::simulation::simulate();
        let outcome = run();
        let panics = std::mem::take(&mut *PANICS.lock().unwrap_or_else(|e| e.into_inner()));
        let mut outcome = outcome?;
        if outcome.violation.is_none()
            && let Some(panic) = panics.first()
        {
            outcome.violation = Some(("no panic".to_owned(), panic.clone()));
        }
        Ok(outcome)
    });
    match thread.join() {
        Ok(outcome) => outcome,
        Err(_) => {
            let panics = PANICS.lock().unwrap_or_else(|e| e.into_inner());
            anyhow::bail!("the simulator panicked: {}", panics.join("; "))
        }
    }
}

/// A directory for simulated disks, in memory where there is a file system in memory.
///
/// Its name holds this process' id: the rest of it comes from the seed, and a second look for a free name, beside
/// another run of the same seed, would draw from the seed once more.
pub(crate) fn disks() -> anyhow::Result<tempfile::TempDir> {
    let prefix = format!("sim-{:08}-", std::process::id());
    let mut named = tempfile::Builder::new();
    let named = named.prefix(&prefix);
    let memory = Path::new("/dev/shm");
    let made = match memory.is_dir() {
        true => named.tempdir_in(memory),
        false => named.tempdir(),
    };
    made.context("cannot make a directory for disks")
}

/// Calls `work` with the numbers in order, on several threads, until it breaks or the deadline has passed.
pub(crate) fn in_parallel(
    numbers: Range<u64>,
    n_threads: usize,
    deadline: Option<Instant>,
    work: impl Fn(u64) -> ControlFlow<()> + Sync,
) {
    let next = AtomicU64::new(numbers.start);
    let take_numbers = || {
        while deadline.is_none_or(|deadline| Instant::now() < deadline) {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number >= numbers.end {
                return;
            }
            if work(number).is_break() {
                next.store(numbers.end, Ordering::Relaxed);
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..n_threads.max(1) {
            scope.spawn(take_numbers);
        }
    });
}

/// Runs the faults of a seed in another process.
pub(crate) fn in_child_process(
    seed: u64,
    without: &[usize],
    options: Options,
) -> anyhow::Result<Outcome> {
    let mut flags = vec![format!("--from={seed}")];
    flags.extend(without.iter().map(|nth| format!("--without={nth}")));
    child_outcome(&flags, options)
}

/// Starts this program with the flags that select one run, and waits for its outcome.
pub(crate) fn child_outcome(flags: &[String], options: Options) -> anyhow::Result<Outcome> {
    let program = std::env::current_exe().context("cannot find this program")?;
    let output = tempfile::tempfile().context("cannot make a file")?;
    let mut command = Command::new(program);
    command
        .args(["--one", "--world", options.kind.name()])
        .args(flags)
        .stdin(Stdio::null())
        .stdout(output.try_clone()?);
    if let Some(lies) = lies_flag_value(options.ignored_syncs) {
        command.args(["--lies", lies]);
    }
    if let Some(mutant) = options.mutant {
        command.args(["--mutant", mutant.name()]);
    }
    let mut child = command.spawn().context("cannot start a simulator")?;
    let begun = Instant::now();
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break status;
        }
        if begun.elapsed() > REAL_TIME_MAX {
            child.kill()?;
            child.wait()?;
            return Ok(Outcome {
                violation: Some((
                    TIME_LIMIT_RULE.to_owned(),
                    format!("the run did not end within {REAL_TIME_MAX:?}"),
                )),
                ..Outcome::default()
            });
        }
        std::thread::sleep(Duration::from_millis(2));
    };
    anyhow::ensure!(
        status.success(),
        "the simulator with {flags:?} ended with {status}"
    );
    let text = read_all(output)?;
    serde_json::from_str(&text).context("the simulator says something else")
}

/// The value of `--lies` that selects these.
pub(crate) fn lies_flag_value(ignored_syncs: IgnoredSyncs) -> Option<&'static str> {
    match ignored_syncs {
        IgnoredSyncs::Nothing => None,
        IgnoredSyncs::Entries => Some("entries"),
        IgnoredSyncs::Everything => Some("everything"),
    }
}

fn read_all(mut file: std::fs::File) -> anyhow::Result<String> {
    use std::io::{Read as _, Seek as _};
    let mut text = String::new();
    file.rewind()?;
    file.read_to_string(&mut text)?;
    Ok(text)
}

/// Leaves out the faults that are not needed to break the same rule. Gives the numbers of those left out.
pub(crate) fn shrink(seed: u64, rule: &str, options: Options) -> anyhow::Result<Vec<usize>> {
    removable_steps(describe_steps(seed, &[], options)?.len(), |without| {
        let outcome = in_child_process(seed, without, options)?;
        Ok(outcome.violation.is_some_and(|(broken, _)| broken == rule))
    })
}

/// Returns which of `n` steps can be removed. Tries ever smaller chunks, then single steps until none can be removed.
fn removable_steps(
    n: usize,
    mut fails: impl FnMut(&[usize]) -> anyhow::Result<bool>,
) -> anyhow::Result<Vec<usize>> {
    let mut without: Vec<usize> = Vec::new();
    let mut piece = n.div_ceil(2).max(1);
    loop {
        let mut shorter = false;
        let kept: Vec<usize> = (0..n).filter(|nth| !without.contains(nth)).collect();
        for part in kept.chunks(piece) {
            let mut tried = without.clone();
            tried.extend(part);
            if fails(&tried)? {
                without = tried;
                shorter = true;
            }
        }
        match piece {
            1 if !shorter => {
                without.sort_unstable();
                return Ok(without);
            }
            1 => {}
            _ => piece = piece.div_ceil(2),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_steps_that_are_needed_are_kept() {
        let needed = [3, 17];
        let without = removable_steps(30, |without| {
            Ok(needed.iter().all(|nth| !without.contains(nth)))
        });
        let without = without.expect("no trouble");
        let kept: Vec<usize> = (0..30).filter(|nth| !without.contains(nth)).collect();
        assert_eq!(kept, needed);
        assert!(
            removable_steps(0, |_| Ok(true))
                .expect("no trouble")
                .is_empty()
        );
    }

    #[test]
    fn a_seed_has_the_same_faults_each_time_and_some_can_be_left_out() {
        let all = steps(7, &[]);
        assert!(all.len() > 10);
        assert_eq!(all, steps(7, &[]));
        assert_eq!(steps(7, &[0, 2])[0], all[1]);
        assert_eq!(steps(7, &[0, 2]).len(), all.len() - 2);
    }
}
