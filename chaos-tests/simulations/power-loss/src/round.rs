//! One round of the power-loss test: a log is created, its driver crashes a few times, and each recovery is verified.

use std::fmt;
use std::io::{BufRead as _, BufReader, Read as _, Seek as _};
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use anyhow::Context as _;
use nix::unistd::Pid;
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};
use regency_log_engine::EngineKind;

use crate::expect::Oracle;
use crate::report::{RecoveredEntry, Report};
use crate::storage::{Crash, Storage};

/// Maximum number of lives of a driver in one round, the final check not counted.
const LIVES_MAX: u32 = 3;
/// Number of changes after which a driver exits.
const STEPS_MAX: u32 = 400;
/// Most reads before the one that fails: enough to reach beyond sled's two recoveries.
const READS_BEFORE_FAILURE_MAX: u64 = 40;
/// A driver without output for this long counts as hung.
const SILENCE_MAX: Duration = Duration::from_secs(120);

/// The result of a round.
#[derive(Debug, Default)]
pub(crate) struct RoundResult {
    /// Power cuts after which a log was opened.
    pub(crate) cuts: u64,
    /// Lives in which a read failed.
    pub(crate) failed_reads: u64,
    /// Times that something was promised.
    pub(crate) promises: u64,
    /// The failure; `None` when the round passed.
    pub(crate) failure: Option<(u32, Failure)>,
}

/// The reason why a round failed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// Data promised as durable is missing, or data is present that was never written.
    Lost(String),
    /// The log is not opened, with a reason.
    Refused(String),
    /// The process failed otherwise.
    Died(String),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost(what) => write!(f, "lost: {what}"),
            Self::Refused(why) => write!(f, "not opened: {why}"),
            Self::Died(how) => write!(f, "died: {how}"),
        }
    }
}

/// The settings that the drivers of a round share.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Round {
    pub(crate) engine: EngineKind,
    pub(crate) seed: u64,
    /// Counts of changes, or of lines, after which a life ends: the most there are.
    pub(crate) after_max: u64,
    pub(crate) without_sync: bool,
    /// Whether a read fails in each life that recovers a log and crashes.
    pub(crate) fails_reads: bool,
}

impl Round {
    /// Carries it out.
    pub(crate) fn run(&self, storage: &mut dyn Storage) -> anyhow::Result<RoundResult> {
        let mut rng = SmallRng::seed_from_u64(self.seed);
        let mut expect = Oracle::default();
        let mut findings = RoundResult::default();
        let lives = rng.random_range(1..=LIVES_MAX) + u32::from(self.fails_reads);
        for life in 0..=lives {
            let last = life == lives;
            let crash = (!last).then(|| Crash {
                after: self.crash_after(&mut rng, life),
                // The last one must be worth the check behind it.
                power: life + 1 == lives || rng.random_bool(0.7),
                reads_before_failure: (self.fails_reads && life > 0)
                    .then(|| rng.random_range(0..=READS_BEFORE_FAILURE_MAX)),
            });
            let failure = self.run_driver(storage, &mut expect, life, crash)?;
            findings.failed_reads += u64::from(storage.has_failed_read());
            findings.promises = expect.promises;
            if let Some(failure) = failure {
                findings.failure = Some((life, failure));
                break;
            }
            findings.cuts += u64::from(crash.is_some_and(|crash| crash.power));
        }
        Ok(findings)
    }

    /// A log that is just being made is as likely as one that has grown; one that is opened again
    /// often dies while it recovers, which takes a few changes only.
    fn crash_after(&self, rng: &mut SmallRng, life: u32) -> u64 {
        if rng.random_bool(if life == 0 { 0.25 } else { 0.5 }) {
            rng.random_range(1..=self.after_max.min(60))
        } else {
            rng.random_range(1..=self.after_max)
        }
    }

    fn run_driver(
        &self,
        storage: &mut dyn Storage,
        expect: &mut Oracle,
        life: u32,
        crash: Option<Crash>,
    ) -> anyhow::Result<Option<Failure>> {
        storage.mount(crash)?;
        let mut errors = tempfile::tempfile()?;
        let mut command = Command::new(std::env::current_exe()?);
        command
            .arg("drive")
            .args(["--engine", self.engine.name()])
            .args(["--seed", &self.seed.to_string()])
            .args(["--life", &life.to_string()])
            .args(["--steps", &crash.map_or(0, |_| STEPS_MAX).to_string()])
            .arg("--dir")
            .arg(storage.log_dir())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(errors.try_clone()?);
        if self.without_sync {
            command.arg("--without-sync");
        }
        let mut child = command.spawn().context("cannot start the driver")?;
        let pid = Pid::from_raw(i32::try_from(child.id())?);
        storage.started(pid);
        let watched = self.watch(&mut child, pid, storage, expect, life);
        if !matches!(watched, Ok(None)) {
            // It may be dead already.
            let _ = child.kill();
        }
        let status = child.wait()?;
        let ended = storage.ended();
        storage.unmount()?;
        let failure = watched?;
        // After the power cut, the process' own result is meaningless.
        if ended && !matches!(failure, Some(Failure::Lost(_))) {
            return Ok(None);
        }
        if failure.is_none() && !status.success() {
            let mut text = String::new();
            errors.rewind()?;
            errors.read_to_string(&mut text)?;
            let how = status
                .signal()
                .map_or_else(|| status.to_string(), |signal| format!("signal {signal}"));
            return Ok(Some(Failure::Died(format!("{how}: {}", text.trim()))));
        }
        Ok(failure)
    }

    /// Reads the driver's reports until its output ends.
    fn watch(
        &self,
        child: &mut Child,
        pid: Pid,
        storage: &mut dyn Storage,
        expect: &mut Oracle,
        life: u32,
    ) -> anyhow::Result<Option<Failure>> {
        let out = child.stdout.take().context("the driver has no output")?;
        let (tx, lines) = mpsc::channel();
        let reader = std::thread::spawn(move || {
            for line in BufReader::new(out).lines() {
                if line.map(|line| tx.send(line)).is_err() {
                    break;
                }
            }
        });
        let mut count = 0;
        let mut found = None;
        let mut seen = Vec::<RecoveredEntry>::new();
        let mut failure = None;
        loop {
            let line = match lines.recv_timeout(SILENCE_MAX) {
                Ok(line) => line,
                Err(mpsc::RecvTimeoutError::Disconnected) => break,
                Err(mpsc::RecvTimeoutError::Timeout) => {
                    let text = format!("no word for {} s", SILENCE_MAX.as_secs());
                    return Ok(Some(Failure::Died(text)));
                }
            };
            count += 1;
            match line.parse()? {
                // The next life checks that nothing was lost by it.
                Report::Unreadable(_) | Report::Failed(_) if storage.has_failed_read() => {}
                Report::Refused(why) | Report::Unreadable(why) => {
                    failure = Some(Failure::Refused(why))
                }
                Report::Wrong(what) if !storage.ended() => failure = Some(Failure::Lost(what)),
                Report::Wrong(_) => {}
                Report::Failed(why) => failure = Some(Failure::Died(why)),
                Report::Found(what) => found = Some(what),
                Report::Seen(entry) => seen.push(entry),
                Report::Checked => {
                    let found = found.as_ref().context("nothing was found")?;
                    if let Err(why) = expect.check(found, &seen) {
                        failure = Some(Failure::Lost(why));
                        break;
                    }
                }
                Report::Begin(change) => expect.begin(change, life),
                Report::Durable => expect.durable(),
            }
            storage.reported(pid, count)?;
        }
        drop(lines);
        if failure.is_some() {
            let _ = child.kill();
        }
        let _ = reader.join();
        Ok(failure)
    }
}
