//! The test harness for clusters: masters and agents as real processes, which a test can kill, freeze and restart.

use std::cell::RefCell;
use std::fs::{File, OpenOptions};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use anyhow::Context;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use regency_chaos::driver::ProcessState;
use regency_chaos::process::observe;
use regency_client::{Http, MasterStatus};
use regency_local::{ClusterInfo, LocalProcess, MemberInfo};
use regency_tls::issue::Authority;
use serde_json::Value;
use tempfile::TempDir;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::binary;
use regency_testkit::wait::{PATIENCE, eventually_blocking, until, until_true};

/// The machine, in shares that tests take for their clusters.
static SHARES: Semaphore = Semaphore::const_new(N_SHARES as usize);
/// An idle cluster of a debug build takes a sixth of a processor, and beside other steps of CI the tests get about one.
/// If idle clusters use that up, a command of 0.2 s takes a minute.
const N_SHARES: u32 = 4;

thread_local! {
    /// The turn of the test on this thread, while it has a cluster.
    static CURRENT_TURN: RefCell<Weak<Turn>> = const { RefCell::new(Weak::new()) };
}

/// The flags that leave frameworks and restarts to the test.
const MEMBERS_ONLY: [&str; 2] = ["--no-demo", "--no-restart"];
/// Timing under which a busy machine causes no election. Every release knows it.
const DEFAULT_TIMING: &str = "--timing=wan";
/// The file with the standard error of `regency local`.
const STDERR_FILE: &str = "local.stderr";
/// How long a master may take to return its status.
const STATUS_TIMEOUT: Duration = Duration::from_millis(500);
/// The number of lines shown from each log when a test fails.
const LOG_LINES: usize = 40;

/// A member of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Member {
    /// The master of this number.
    Master(u64),
    /// The agent of this number.
    Agent(u64),
}

/// How much of the machine a test needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Demand {
    Ordinary,
    /// More than half, so that two such tests never run together. With all of it, the processors would idle while the
    /// slowest of the other tests ends.
    Heavy,
}

/// A test's hold on [`SHARES`].
#[derive(Debug)]
struct Turn {
    demand: Demand,
    _shares: SemaphorePermit<'static>,
}

impl Turn {
    async fn acquire(demand: Demand) -> Arc<Self> {
        // A test's second cluster must not queue behind a test that waits for its first.
        if let Some(turn) = CURRENT_TURN.with_borrow(Weak::upgrade) {
            assert!(
                demand <= turn.demand,
                "a test must start its heavy cluster first"
            );
            return turn;
        }
        let n_shares = match demand {
            Demand::Ordinary => 1,
            Demand::Heavy => N_SHARES / 2 + 1,
        };
        let shares = SHARES.acquire_many(n_shares).await;
        let turn = Arc::new(Self {
            demand,
            _shares: shares.expect("it is never closed"),
        });
        CURRENT_TURN.set(Arc::downgrade(&turn));
        turn
    }
}

/// A running `regency local`. Dropping it ends every process of it.
#[derive(Debug)]
pub struct Cluster {
    local: LocalProcess,
    ready: ClusterInfo,
    /// Members that the test started again.
    restarted: Vec<Child>,
    /// Pids of frozen members.
    frozen: Vec<i32>,
    http: Http,
    /// The parent of the directory that `regency local` creates and does not always remove.
    tmp: TempDir,
    _turn: Arc<Turn>,
}

impl Cluster {
    /// Starts masters and agents, three and two unless `flags` say otherwise, and nothing else;
    /// waits until a leader serves and all agents are attached. The timing is `wan` unless `flags` set a profile, a
    /// heartbeat interval or an election timeout.
    ///
    /// # Panics
    /// When they do not start.
    pub async fn start(flags: &[&str]) -> Self {
        Self::start_local(&[&MEMBERS_ONLY[..], flags].concat()).await
    }

    /// Like [`Self::start`], but beside one ordinary test at most, and no other heavy one. For tests that send as
    /// much traffic as their cluster takes, or whose subject is a short timeout.
    ///
    /// # Panics
    /// When it does not start, or the test already has an ordinary cluster.
    pub async fn start_heavy(flags: &[&str]) -> Self {
        Self::start_local_heavy(&[&MEMBERS_ONLY[..], flags].concat()).await
    }

    /// Starts `regency local` with these flags, on free ports and with the timing of [`Self::start`].
    ///
    /// # Panics
    /// When it does not start.
    pub async fn start_local(flags: &[&str]) -> Self {
        Self::start_program(binary::regency(), flags).await
    }

    /// Like [`Self::start_local`], but heavy, as [`Self::start_heavy`] is.
    ///
    /// # Panics
    /// When it does not start, or the test already has an ordinary cluster.
    pub async fn start_local_heavy(flags: &[&str]) -> Self {
        Self::spawn(binary::regency(), flags, Demand::Heavy).await
    }

    /// Like [`Self::start_local`], from another program, such as an earlier release.
    ///
    /// # Panics
    /// When the cluster does not start.
    pub async fn start_program(program: &Path, flags: &[&str]) -> Self {
        Self::spawn(program, flags, Demand::Ordinary).await
    }

    async fn spawn(program: &Path, flags: &[&str], demand: Demand) -> Self {
        let turn = Turn::acquire(demand).await;
        let mut tmp = tempfile::tempdir().expect("a directory");
        let mut command = LocalProcess::command(program);
        command.stderr(File::create(tmp.path().join(STDERR_FILE)).expect("a writable directory"));
        if !flags.iter().copied().any(is_timing_flag) {
            command.arg(DEFAULT_TIMING);
        }
        let child = command.env("TMPDIR", tmp.path()).args(flags).spawn();
        let attached = LocalProcess::attach(child.expect("regency local starts"));
        let (local, ready) = tokio::time::timeout(PATIENCE * 2, attached)
            .await
            .context("regency local says nothing")
            .and_then(|attached| attached)
            .unwrap_or_else(|error| {
                tmp.disable_cleanup(true);
                panic!("{error:#}\n{}", read_stderr(tmp.path()))
            });
        Self {
            local,
            http: ready.admin_http().expect("the files of admin"),
            ready,
            restarted: Vec::new(),
            frozen: Vec::new(),
            tmp,
            _turn: turn,
        }
    }

    /// The CAs of a cluster that was started with `--tls`.
    #[must_use]
    pub fn authority(&self) -> Authority {
        Authority::at(&self.dir().join("tls"))
    }

    /// A client for the masters; with `--tls` it has the certificate of the principal `admin`.
    #[must_use]
    pub fn http(&self) -> Http {
        self.http.clone()
    }

    /// Sets the client for later requests to the masters.
    pub fn set_http(&mut self, http: Http) {
        self.http = http;
    }

    /// `host:port` of all masters, in the order of their numbers.
    #[must_use]
    pub fn masters(&self) -> Vec<String> {
        self.ready
            .masters
            .iter()
            .map(|master| master.http.clone())
            .collect()
    }

    /// The directory of everything.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.ready.dir
    }

    /// Process id of `regency local` itself.
    #[must_use]
    pub fn local_pid(&self) -> Pid {
        self.local.pid()
    }

    /// Returns the details of a member.
    ///
    /// # Panics
    /// When there is no member with that number.
    #[must_use]
    pub fn info(&self, member: Member) -> &MemberInfo {
        let (all, id) = match member {
            Member::Master(id) => (&self.ready.masters, id),
            Member::Agent(id) => (&self.ready.agents, id),
        };
        all.iter()
            .find(|info| info.id == id)
            .expect("a member of the cluster")
    }

    /// The process of a member, as started last.
    ///
    /// # Panics
    /// When there is none of that number.
    #[must_use]
    pub fn pid(&self, member: Member) -> i32 {
        self.info(member).pid.expect("all members run at first")
    }

    /// All members, masters first.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        let masters = self
            .ready
            .masters
            .iter()
            .map(|info| Member::Master(info.id));
        masters
            .chain(self.ready.agents.iter().map(|info| Member::Agent(info.id)))
            .collect()
    }

    /// The events that `regency local` printed so far.
    #[must_use]
    pub fn events(&self) -> Vec<Value> {
        let parse = |line: &String| {
            serde_json::from_str(line)
                .unwrap_or_else(|error| panic!("'{line}' is no JSON: {error}"))
        };
        self.local.event_lines().iter().map(parse).collect()
    }

    /// What `regency local` wrote to standard error so far.
    #[must_use]
    pub fn stderr(&self) -> String {
        read_stderr(self.tmp.path())
    }

    /// Returns a master's status; `None` when it does not respond.
    pub async fn status(&self, id: u64) -> Option<MasterStatus> {
        let address = &self.info(Member::Master(id)).http;
        MasterStatus::get(&self.http, address, STATUS_TIMEOUT)
            .await
            .ok()
    }

    /// Waits for a master that leads and serves.
    ///
    /// # Panics
    /// When there is none within [`PATIENCE`].
    pub async fn leader(&self) -> MasterStatus {
        until("a leader", || async {
            let mut leaders = Vec::new();
            for master in &self.ready.masters {
                leaders.extend(self.status(master.id).await.filter(MasterStatus::leads));
            }
            leaders.into_iter().max_by_key(|status| status.term)
        })
        .await
    }

    /// Waits until all masters that answer agree on one leader, which serves with all agents.
    ///
    /// # Panics
    /// When they do not within [`PATIENCE`].
    pub async fn agreed_leader(&self) -> MasterStatus {
        let n_agents = self.ready.agents.len() as u64;
        until(
            "one leader that all masters know, with all agents",
            || async {
                let mut statuses = Vec::new();
                for master in &self.ready.masters {
                    statuses.push(self.status(master.id).await?);
                }
                let leader = statuses.iter().find(|status| status.leads())?;
                let known = |status: &MasterStatus| {
                    status.term == leader.term
                        && status
                            .leader
                            .as_ref()
                            .is_some_and(|l| l.id == leader.node_id)
                };
                let agreed = statuses.iter().all(known) && leader.agents_attached == n_agents;
                agreed.then(|| leader.clone())
            },
        )
        .await
    }

    /// kill -9, and waits until the process is gone.
    ///
    /// # Panics
    /// When it would not go.
    pub async fn kill(&mut self, member: Member) {
        self.kill_all(&[member]).await;
    }

    /// Sends SIGKILL to several members at the same time.
    ///
    /// # Panics
    /// When one does not exit.
    pub async fn kill_all(&mut self, members: &[Member]) {
        let pids: Vec<i32> = members.iter().map(|member| self.pid(*member)).collect();
        for pid in &pids {
            kill(Pid::from_raw(*pid), Signal::SIGKILL).expect("a process to kill");
        }
        let restarted = &mut self.restarted;
        until_true("killed processes are gone", || {
            // Those that this process started have to be collected by it.
            restarted.retain_mut(|child| !matches!(child.try_wait(), Ok(Some(_))));
            pids.iter().all(|pid| !is_running(*pid))
        })
        .await;
    }

    /// Kills all agents and waits until the leader has noticed, so that [`Self::agreed_leader`] counts only agents that
    /// were restarted.
    ///
    /// # Panics
    /// When one stays attached.
    pub async fn kill_agents(&mut self) {
        let mut agents = self.members();
        agents.retain(|member| matches!(member, Member::Agent(_)));
        self.kill_all(&agents).await;
        until("a leader without agents", || async {
            (self.leader().await.agents_attached == 0).then_some(())
        })
        .await;
    }

    /// Sends SIGSTOP, and waits until the process is stopped: it keeps all its connections open, and sends nothing.
    ///
    /// # Panics
    /// When the process is not running.
    pub fn freeze(&mut self, member: Member) {
        let pid = self.pid(member);
        kill(Pid::from_raw(pid), Signal::SIGSTOP).expect("a process to freeze");
        self.frozen.push(pid);
        // Until the thread that gets the signal is scheduled, the other threads keep responding.
        eventually_blocking(|| {
            assert!(
                observe(pid) != ProcessState::Runs,
                "{member:?} does not stop"
            )
        });
    }

    /// Sends SIGCONT: the process continues as if no time had passed.
    ///
    /// # Panics
    /// When the process is gone.
    pub fn thaw(&mut self, member: Member) {
        let pid = self.pid(member);
        kill(Pid::from_raw(pid), Signal::SIGCONT).expect("a frozen process");
        self.frozen.retain(|frozen| *frozen != pid);
    }

    /// SIGTERM, and waits until the process has ended in order.
    ///
    /// # Panics
    /// When it would not end.
    pub async fn terminate(&mut self, member: Member) {
        let pid = self.pid(member);
        kill(Pid::from_raw(pid), Signal::SIGTERM).expect("a process to end");
        let restarted = &mut self.restarted;
        until_true("a process ends in order", || {
            // Those that this process started have to be collected by it.
            restarted.retain_mut(|child| !matches!(child.try_wait(), Ok(Some(_))));
            !is_running(pid)
        })
        .await;
    }

    /// Whether the process of a member runs.
    #[must_use]
    pub fn runs(&self, member: Member) -> bool {
        is_running(self.pid(member))
    }

    /// Starts a member that ended again, with another command line.
    ///
    /// # Panics
    /// When the process cannot be started.
    pub fn restart_with(&mut self, member: Member, change: impl FnOnce(&mut Vec<String>)) {
        let (all, id) = match member {
            Member::Master(id) => (&mut self.ready.masters, id),
            Member::Agent(id) => (&mut self.ready.agents, id),
        };
        if let Some(info) = all.iter_mut().find(|info| info.id == id) {
            change(&mut info.argv);
        }
        self.restart(member);
    }

    /// Starts a killed member again, with the same command line.
    ///
    /// # Panics
    /// When the process cannot be started.
    pub fn restart(&mut self, member: Member) {
        let info = self.info(member).clone();
        let child = start_again(&info).expect("the process starts again");
        let pid = pid_of(&child).as_raw();
        self.restarted.push(child);
        let (all, id) = match member {
            Member::Master(id) => (&mut self.ready.masters, id),
            Member::Agent(id) => (&mut self.ready.agents, id),
        };
        if let Some(info) = all.iter_mut().find(|info| info.id == id) {
            info.pid = Some(pid);
        }
    }

    /// Ctrl-C. Gives the exit status when `regency local` has ended.
    ///
    /// # Panics
    /// When it does not end.
    pub async fn interrupt(&mut self) -> ExitStatus {
        kill(self.local_pid(), Signal::SIGINT).expect("regency local runs");
        self.ended().await
    }

    /// Ctrl-C, and what it leaves: directories of members lie in it for as long as it lives.
    ///
    /// # Panics
    /// When it does not end.
    pub async fn interrupt_and_keep(mut self) -> TempDir {
        self.interrupt().await;
        let empty = tempfile::tempdir().expect("a directory");
        std::mem::replace(&mut self.tmp, empty)
    }

    /// Waits until `regency local` exits on its own.
    ///
    /// # Panics
    /// When it does not exit.
    pub async fn ended(&mut self) -> ExitStatus {
        let mut status = None;
        let local = &mut self.local;
        until_true("regency local ends", || {
            status = local.try_wait().expect("a child of ours");
            status.is_some()
        })
        .await;
        status.expect("just seen")
    }

    /// The command lines of all processes that have to do with this cluster.
    #[must_use]
    pub fn processes(&self) -> Vec<String> {
        processes_naming(&self.ready.dir)
    }

    /// Prints the end of each log, and keeps a copy, because `regency local` removes its files when it ends.
    fn keep_logs(&self) {
        use std::io::Write;

        let mut stderr = std::io::stderr().lock();
        for info in self.ready.masters.iter().chain(&self.ready.agents) {
            let text = std::fs::read_to_string(&info.log).unwrap_or_default();
            let lines: Vec<&str> = text.lines().collect();
            let tail = &lines[lines.len().saturating_sub(LOG_LINES)..];
            let copy = self
                .tmp
                .path()
                .join(info.log.file_name().unwrap_or_default());
            // Best effort: the test fails anyway.
            let _ = std::fs::write(&copy, &text);
            let _ = writeln!(stderr, "--- {}\n{}", copy.display(), tail.join("\n"));
        }
        let _ = writeln!(stderr, "--- regency local\n{}", self.stderr());
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.keep_logs();
            self.tmp.disable_cleanup(true);
        }
        for pid in &self.frozen {
            // Left by a test that failed. It could not end in order.
            let _ = kill(Pid::from_raw(*pid), Signal::SIGCONT);
        }
        if matches!(self.local.try_wait(), Ok(None)) {
            // It also ends what was started again here, and tasks.
            let _ = kill(self.local_pid(), Signal::SIGINT);
            let deadline = Instant::now() + PATIENCE;
            while matches!(self.local.try_wait(), Ok(None)) && Instant::now() < deadline {
                std::thread::sleep(Duration::from_millis(10));
            }
        }
        for child in &mut self.restarted {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Whether an argument sets one of the times that all masters of a cluster must share.
pub(crate) fn is_timing_flag(argument: &str) -> bool {
    let flag = argument.strip_prefix("--master-flag=").unwrap_or(argument);
    let prefixes = ["--timing", "--heartbeat-interval", "--election-timeout-"];
    prefixes.into_iter().any(|prefix| flag.starts_with(prefix))
}

fn read_stderr(dir: &Path) -> String {
    std::fs::read_to_string(dir.join(STDERR_FILE)).unwrap_or_default()
}

fn pid_of(child: &Child) -> Pid {
    Pid::from_raw(i32::try_from(child.id()).expect("a pid"))
}

fn start_again(info: &MemberInfo) -> anyhow::Result<Child> {
    let (program, args) = info.argv.split_first().context("no command line")?;
    let log = OpenOptions::new()
        .append(true)
        .create(true)
        .open(&info.log)?;
    Ok(Command::new(program)
        .args(args)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()?)
}

/// Whether a process exists and is not a zombie.
#[must_use]
pub fn is_running(pid: i32) -> bool {
    observe(pid) != ProcessState::Gone
}

/// Command lines of processes that name this folder, or work in it.
#[must_use]
pub fn processes_naming(dir: &Path) -> Vec<String> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut found = Vec::new();
    for entry in entries {
        let name = entry.file_name();
        if !name
            .to_string_lossy()
            .bytes()
            .all(|byte| byte.is_ascii_digit())
        {
            continue;
        }
        let line = std::fs::read(entry.path().join("cmdline")).unwrap_or_default();
        let line = String::from_utf8_lossy(&line).replace('\0', " ");
        let cwd = std::fs::read_link(entry.path().join("cwd")).unwrap_or_default();
        if line.contains(&*dir.to_string_lossy()) || cwd.starts_with(dir) {
            found.push(format!("{}: {line}", name.to_string_lossy()));
        }
    }
    found
}
