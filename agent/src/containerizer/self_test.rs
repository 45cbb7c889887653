//! The agent's test of itself: whether it can still write, open files, start processes and be reached.
//!
//! It runs periodically, and whenever a launch or a probe fails, so that the agent's trouble is not held against a task.
//! After a failure in a step that is the agent's own, it repeats that step without the task.
//! A failure in any other step, such as a download, gets only the usual test, so that no task can make its agent unfit.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::net::{IpAddr, UdpSocket};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use super::launcher::{LaunchContext, SetupError};
use crate::os::files;
use crate::state::faults::{Fault, Faults};
use crate::store::work_dir::Paths;

const INTERVAL: Duration = Duration::from_secs(10);
/// The interval while the test has raised a fault.
const INTERVAL_WHILE_UNFIT: Duration = Duration::from_secs(1);
/// Failures that come closer together share a round.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
/// A fault ends when its test has passed for this long, so that offers do not come and go.
const FIT_AFTER: Duration = Duration::from_secs(5);
const DISK_STALLED_AFTER: Duration = Duration::from_secs(20);
/// How long a failure waits for its round. Only the disk can take longer.
const ROUND_TIMEOUT: Duration = Duration::from_secs(2);
/// A launch needs a shim, a command and two threads for its output.
const PROCESSES_PER_LAUNCH: usize = 4;
/// After a lack of processes or descriptors, the test asks for room for this many launches: those that failed have just
/// freed theirs.
const LAUNCHES_AFTER_FAILURE: usize = 4;
const PIPES_PER_LAUNCH: usize = 4;

/// The handle by which a round is asked for.
#[derive(Debug, Default)]
pub(crate) struct SelfTest {
    request: Notify,
    rounds: watch::Sender<RoundCounts>,
    /// From the launches that have failed since the last round.
    failures: Mutex<LaunchFailures>,
}

#[derive(Debug, Default)]
struct LaunchFailures {
    /// Errors that no task can have caused. They may be over before a test can find them.
    faults: BTreeMap<Fault, String>,
    /// Whether a shim ended before its command.
    has_lost_shim: bool,
    /// A directory of the agent in which something could not be created.
    directory: Option<PathBuf>,
}

#[derive(Debug, Default)]
struct RoundCounts {
    begun: u64,
    ended: u64,
}

impl SelfTest {
    /// Like [`Self::run_now`], for a launch that has failed with this error.
    pub(crate) async fn run_after(&self, error: &anyhow::Error, paths: &Paths) {
        if let Some(setup_error) = error.downcast_ref::<SetupError>() {
            let mut failures = self.failures();
            let cause = format!("a launch failed: {}", error.root_cause());
            failures
                .faults
                .extend(setup_error.fault().map(|it| (it, cause)));
            match setup_error {
                SetupError::NotReady(_) => failures.has_lost_shim = true,
                SetupError::File { path, .. } => {
                    failures.directory = paths
                        .agent_directory_above(path)
                        .or(failures.directory.take());
                }
                _ => {}
            }
        }
        self.run_now().await;
    }

    /// Like [`Self::run_now`], for a shim that could not start its command.
    pub(crate) async fn run_after_lost_shim(&self) {
        self.failures().has_lost_shim = true;
        self.run_now().await;
    }

    fn failures(&self) -> MutexGuard<'_, LaunchFailures> {
        self.failures.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Brings the faults up to date, after a failure that may be the agent's own.
    pub(crate) async fn run_now(&self) {
        let mut rounds = self.rounds.subscribe();
        let next = rounds.borrow().begun + 1;
        self.request.notify_one();
        // After the timeout, the faults lack only the result for the disk.
        let _ = timeout(ROUND_TIMEOUT, rounds.wait_for(|it| it.ended >= next)).await;
    }
}

/// The faults that this test raises, with the last failure of each.
struct RaisedFaults<'a> {
    faults: &'a Faults,
    failed_at: BTreeMap<Fault, Instant>,
}

impl RaisedFaults<'_> {
    fn record(&mut self, fault: Fault, cause: Option<String>) {
        let has_passed_long = |at: &Instant| at.elapsed() >= FIT_AFTER;
        if cause.is_some() {
            self.failed_at.insert(fault, Instant::now());
            self.faults.set(fault, cause);
        } else if self.failed_at.get(&fault).is_some_and(has_passed_long) {
            self.failed_at.remove(&fault);
            self.faults.set(fault, None);
        }
    }
}

/// Runs until the agent exits.
pub(crate) async fn run(context: Arc<LaunchContext>) {
    let handle = &context.self_test;
    // An address behind NAT was never local.
    let local_ip = Some(context.address.ip()).filter(|ip| UdpSocket::bind((*ip, 0)).is_ok());
    let mut raised = RaisedFaults {
        faults: &context.faults,
        failed_at: Default::default(),
    };
    let mut suspect_directory = None;
    loop {
        let interval = if raised.failed_at.is_empty() {
            INTERVAL
        } else {
            INTERVAL_WHILE_UNFIT
        };
        let _ = timeout(interval, handle.request.notified()).await;
        handle.rounds.send_modify(|it| it.begun += 1);
        let failures = std::mem::take(&mut *handle.failures());
        for (fault, cause) in failures.faults {
            raised.record(fault, Some(cause));
        }
        // A directory that has failed is tested until it works.
        suspect_directory.take_if(|_| !context.faults.has(Fault::DiskFailing));
        suspect_directory = suspect_directory.or(failures.directory);
        let n_launches = |fault| match failures.has_lost_shim || context.faults.has(fault) {
            true => LAUNCHES_AFTER_FAILURE,
            false => 1,
        };
        raised.record(
            Fault::NoDescriptors,
            lack_of_descriptors(n_launches(Fault::NoDescriptors)),
        );
        raised.record(
            Fault::NoProcesses,
            lack_of_processes(n_launches(Fault::NoProcesses)),
        );
        raised.record(Fault::AddressLost, local_ip.and_then(loss_of_address));
        test_disk(&context, suspect_directory.clone(), &mut raised).await;
        handle.rounds.send_modify(|it| it.ended += 1);
        sleep(INTERVAL_MIN).await;
    }
}

fn lack_of_descriptors(n_launches: usize) -> Option<String> {
    let pipes: io::Result<Vec<_>> = (0..n_launches * PIPES_PER_LAUNCH)
        .map(|_| io::pipe())
        .collect();
    Some(format!("cannot open files: {}", pipes.err()?))
}

/// The one part of the test that is cheap enough to follow each failed check.
pub(crate) fn lacks_processes() -> bool {
    lack_of_processes(1).is_some()
}

/// Threads count against the same limits as processes (clone(2), EAGAIN), and cost less.
fn lack_of_processes(n_launches: usize) -> Option<String> {
    let gate = RwLock::new(());
    let error = std::thread::scope(|scope| {
        // The threads wait for this, so that all exist at once.
        let _closed = gate.write();
        let spawn = |_| std::thread::Builder::new().spawn_scoped(scope, || drop(gate.read()));
        (0..n_launches * PROCESSES_PER_LAUNCH)
            .map(spawn)
            .find_map(Result::err)
    })?;
    Some(format!("cannot start processes: {error}"))
}

fn loss_of_address(ip: IpAddr) -> Option<String> {
    let error = UdpSocket::bind((ip, 0)).err()?;
    (error.kind() == io::ErrorKind::AddrNotAvailable)
        .then(|| format!("this machine no longer has the address {ip}"))
}

async fn test_disk(
    context: &LaunchContext,
    directory: Option<PathBuf>,
    raised: &mut RaisedFaults<'_>,
) {
    let path = context.paths.self_test();
    let mut writing = tokio::task::spawn_blocking(move || {
        match write_and_sync(&path) {
            // That is what `disk-read-only` stands for.
            Err(error) if files::is_read_only(&error) => return Ok(()),
            result => result?,
        }
        directory.map_or(Ok(()), |it| create_and_remove_in(&it))
    });
    let (result, stall) = match timeout(DISK_STALLED_AFTER, &mut writing).await {
        Ok(result) => (result, None),
        Err(_) => {
            let stall = format!("a write in --work-dir takes more than {DISK_STALLED_AFTER:?}");
            raised.record(Fault::DiskStalled, Some(stall.clone()));
            (writing.await, Some(stall))
        }
    };
    raised.record(Fault::DiskStalled, stall);
    let error = result.map_err(io::Error::other).flatten().err();
    let error = error.filter(|error| !has_other_fault(error));
    let cause = error.map(|error| format!("cannot use --work-dir: {error}"));
    raised.record(Fault::DiskFailing, cause);
}

fn write_and_sync(path: &Path) -> io::Result<()> {
    let file = File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)?;
    file.write_all_at(b"\n", 0)?;
    file.sync_data()
}

fn create_and_remove_in(directory: &Path) -> io::Result<()> {
    let path = directory.join(".self-test");
    std::fs::create_dir_all(&path)?;
    std::fs::remove_dir(&path)
}

/// Whether an error of the disk test is what another fault stands for.
fn has_other_fault(error: &io::Error) -> bool {
    files::is_disk_full(error) || files::is_lack_of_resources(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_fault_ends_when_its_test_has_passed_for_a_while() {
        let faults = Faults::default();
        let mut raised = RaisedFaults {
            faults: &faults,
            failed_at: Default::default(),
        };
        let mut names_after = async |pause, cause: Option<&str>| {
            sleep(pause).await;
            raised.record(Fault::NoProcesses, cause.map(str::to_owned));
            faults.names()
        };
        assert_eq!(names_after(FIT_AFTER, Some("none")).await, ["no-processes"]);
        assert_eq!(names_after(FIT_AFTER / 2, None).await, ["no-processes"]);
        assert!(names_after(FIT_AFTER / 2, None).await.is_empty());
    }

    #[test]
    fn only_an_address_of_another_machine_is_lost() {
        assert_eq!(loss_of_address([127, 0, 0, 1].into()), None);
        assert!(loss_of_address([192, 0, 2, 254].into()).is_some());
    }
}
