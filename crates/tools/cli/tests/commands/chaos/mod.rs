//! Tests of `regency chaos` with real processes: replay, interruption, external clusters.

mod campaigns;

use std::io::{BufRead, BufReader};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Child, Output, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use regency_chaos::driver::ProcessState;
use regency_chaos::process::observe;
use regency_chaos::report::{Report, RunResult};
use regency_chaos::scenario::Nemesis;
use regency_testkit::wait::eventually_blocking;

use crate::program;

/// Allows one cluster at a time, because test machines are small.
static CLUSTER_LOCK: Mutex<()> = Mutex::new(());

fn lock_cluster() -> MutexGuard<'static, ()> {
    CLUSTER_LOCK.lock().unwrap_or_else(PoisonError::into_inner)
}

fn chaos(args: &[&str]) -> Output {
    // A run that does not pass leaves its data and logs in the directory for temporary files.
    let dir = tempfile::tempdir().expect("a directory");
    program::command()
        .env("TMPDIR", dir.path())
        .arg("chaos")
        .args(args)
        .output()
        .expect("the binary runs")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn read(path: &Path) -> Report {
    let json = std::fs::read_to_string(path).expect("a report");
    Report::parse(&json).expect("a report")
}

#[test]
fn a_replay_repeats_the_schedule_and_a_run_without_faults_is_inconclusive() {
    let _turn = lock_cluster();
    let dir = tempfile::tempdir().expect("a directory");
    let first = dir.path().join("1.json");
    let second = dir.path().join("2.json");
    // No fault fits into this: nothing is proved.
    let args = [
        "run",
        "--scenario=agent-kill",
        "--seed=3",
        "--for=2s",
        "--master-flag=--offer-grace=31s",
        "--json",
    ];
    let output = chaos(&[&args[..], &[&first.to_string_lossy()]].concat());
    let printed_text = format!("{}{}", text(&output.stdout), text(&output.stderr));
    assert_eq!(output.status.code(), Some(3), "{printed_text}");
    assert!(
        printed_text.contains("agent-kill was not injected; increase --for"),
        "{printed_text}"
    );
    let report = read(&first);
    assert_eq!(report.result, RunResult::Inconclusive);
    assert_eq!(report.coverage[&Nemesis::AgentKill].tried, 0);

    let output = chaos(&[
        "replay",
        &first.to_string_lossy(),
        "--json",
        &second.to_string_lossy(),
    ]);
    assert_eq!(output.status.code(), Some(3), "{}", text(&output.stderr));
    let again = read(&second);
    assert_eq!((again.seed, again.schedule), (report.seed, report.schedule));
    assert_eq!(again.master_flags, ["--offer-grace=31s"]);
}

#[test]
fn scenarios_are_listed_and_unknown_ones_named() {
    let listed = text(&chaos(&["list"]).stdout);
    for name in ["leader-kill", "mixed", "bit-flip"] {
        assert!(listed.contains(name), "{listed}");
    }
    let output = chaos(&["run", "--scenario", "nothing"]);
    assert_eq!(output.status.code(), Some(1));
    let error = text(&output.stderr);
    assert!(
        error.contains("'nothing' is neither a file nor a built-in scenario"),
        "{error}"
    );
}

/// A cluster for `--cluster`: a `regency local` that restarts nothing.
struct ExternalCluster(Child);

impl Drop for ExternalCluster {
    fn drop(&mut self) {
        let pid = Pid::from_raw(i32::try_from(self.0.id()).expect("a pid"));
        // It also stops processes that were restarted by commands.
        let _ = kill(pid, Signal::SIGINT);
        let _ = self.0.wait();
    }
}

/// Starts the cluster. Also returns its cluster file, with shell commands for each member.
fn start_external_cluster(dir: &Path) -> (ExternalCluster, String) {
    let mut local = program::command()
        .args(["local", "--json", "--no-demo", "--no-restart"])
        .args(["--port-base", "0", "--agents", "1"])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .expect("regency local starts");
    let mut lines = BufReader::new(local.stdout.take().expect("a pipe")).lines();
    let own = ExternalCluster(local);
    let first = lines.next().expect("a line").expect("a line");
    // A full pipe must not block it.
    std::thread::spawn(move || lines.count());
    let ready: serde_json::Value = serde_json::from_str(&first).expect("JSON");
    let mut file = String::new();
    for kind in ["master", "agent"] {
        for member in ready[format!("{kind}s")].as_array().expect("members") {
            let pid_file = dir.join(format!("{kind}-{}.pid", member["id"]));
            std::fs::write(&pid_file, member["pid"].to_string()).expect("a file");
            let pid = format!("$(cat {})", pid_file.display());
            let argv = member["argv"].as_array().expect("a command line");
            let argv = argv
                .iter()
                .map(|arg| format!("'{}'", arg.as_str().expect("text")));
            let argv = argv.collect::<Vec<_>>().join(" ");
            let log = member["log"].as_str().expect("a log");
            symlink(log, pid_file.with_extension("log")).expect("a link");
            // Fields 3 and 20 are the state and the number of threads (proc_pid_stat(5)). A zombie keeps its locks and
            // ports until its last thread has left its write to the disk.
            file.push_str(&format!(
                "[[{kind}]]\nid = {}\nhttp = {}\nkill = \"kill -9 {pid}\"\n\
                 freeze = \"kill -STOP {pid}\"\nthaw = \"kill -CONT {pid}\"\n\
                 start = \"nohup {argv} >>{log} 2>&1 </dev/null & echo $! >{}\"\n\
                 state = \"\"\"case $(cut -d ' ' -f 3,20 /proc/{pid}/stat 2>/dev/null) in \
                 ''|[ZX]' '[01]) echo gone;; T*) echo frozen;; *) echo runs;; esac\"\"\"\n\n",
                member["id"],
                member["http"],
                pid_file.display(),
            ));
        }
    }
    (own, file)
}

/// A `cable-pull` for the cluster file, which needs no root: it stops the process.
fn freezing_fault(dir: &Path) -> String {
    let pid = format!("$(cat {}/master-$MASTER.pid)", dir.display());
    let marker = format!("{}/pulled-$MASTER", dir.display());
    format!(
        "[[fault]]\nkinds = ['cable-pull']\nbegin = 'touch {marker}; kill -STOP {pid}'\n\
         end = 'kill -CONT {pid}; rm {marker}'\nstate = '[ -e {marker} ] && echo on || echo off'\n"
    )
}

/// The members of the cluster that do not run, each with its state and the end of its log.
fn stopped_members(dir: &Path) -> Vec<String> {
    let files = std::fs::read_dir(dir).expect("a directory");
    let paths = files.map(|file| file.expect("a file").path());
    let pids = paths.filter(|path| path.extension().is_some_and(|ext| ext == "pid"));
    let stopped = pids.filter_map(|path| {
        let pid = std::fs::read_to_string(&path).expect("a pid");
        // Empty for a moment, while it is written.
        let state = pid.trim().parse().map_or(ProcessState::Gone, observe);
        (state != ProcessState::Runs).then(|| {
            let log = text(&std::fs::read(path.with_extension("log")).expect("a log"));
            let lines: Vec<&str> = log.lines().collect();
            let end = lines[lines.len().saturating_sub(5)..].join("\n");
            format!("{} is {state:?}:\n{end}", path.display())
        })
    });
    stopped.collect()
}

#[test]
fn an_interrupted_run_leaves_no_process_dead_or_frozen() {
    let _turn = lock_cluster();
    let dir = tempfile::tempdir().expect("a directory");
    let (_own, file) = start_external_cluster(dir.path());
    let path = |name: &str| dir.path().join(name).to_string_lossy().into_owned();
    std::fs::write(path("cluster.toml"), file + &freezing_fault(dir.path())).expect("a file");
    for kind in ["majority-kill", "leader-freeze", "cable-pull"] {
        let scenario = format!(
            "name = \"own\"\nabout = \"for long\"\nfirst_after = \"0s\"\n\
             [[nemesis]]\nkind = \"{kind}\"\nlasts = [\"50s\", \"50s\"]\n"
        );
        std::fs::write(path("scenario.toml"), scenario).expect("a file");
        let run = program::command()
            .env("TMPDIR", dir.path())
            .args(["chaos", "run", "--scenario", &path("scenario.toml")])
            .args(["--cluster", &path("cluster.toml")])
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the binary runs");
        eventually_blocking(|| {
            let stopped = stopped_members(dir.path());
            assert!(!stopped.is_empty(), "{kind} is not injected");
        });
        let pid = Pid::from_raw(i32::try_from(run.id()).expect("a pid"));
        kill(pid, Signal::SIGINT).expect("it runs");
        let output = run.wait_with_output().expect("an end");
        let error = text(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{kind}: {error}");
        assert!(error.contains("interrupted by"), "{kind}: {error}");
        eventually_blocking(|| {
            let stopped = stopped_members(dir.path()).join("\n");
            assert!(stopped.is_empty(), "{kind} is not undone: {stopped}");
        });
    }
}

#[test]
fn faults_are_injected_into_an_external_cluster_by_shell_commands() {
    let _turn = lock_cluster();
    let dir = tempfile::tempdir().expect("a directory");
    let (_own, file) = start_external_cluster(dir.path());
    let path = |name: &str| dir.path().join(name).to_string_lossy().into_owned();
    let file = file + &freezing_fault(dir.path());
    std::fs::write(path("cluster.toml"), &file).expect("a file");
    let scenario = "name = \"own\"\nabout = \"by commands\"\nbetween = [\"500ms\", \"1s\"]\n\
        first_after = \"1s\"\ndemand = [\"any-kill\", \"leader-freeze\", \"cable-pull\"]\n\
        [[nemesis]]\nkind = \"cable-pull\"\nlasts = [\"100ms\", \"1s\"]\n\
        [[nemesis]]\nkind = \"any-kill\"\nlasts = [\"100ms\", \"1s\"]\n\
        [[nemesis]]\nkind = \"leader-freeze\"\nlasts = [\"1s\", \"2s\"]\n\
        [[nemesis]]\nkind = \"bit-flip\"\n";
    std::fs::write(path("scenario.toml"), scenario).expect("a file");
    let output = chaos(&[
        "run",
        "--scenario",
        &path("scenario.toml"),
        "--seed=1",
        "--for=15s",
        "--cluster",
        &path("cluster.toml"),
        "--json",
        &path("report.json"),
    ]);
    let printed_text = format!("{}{}", text(&output.stdout), text(&output.stderr));
    assert_eq!(output.status.code(), Some(0), "{file}\n{printed_text}");
    let report = read(&dir.path().join("report.json"));
    assert_eq!(report.driver, "command");
    for nemesis in [Nemesis::AnyKill, Nemesis::LeaderFreeze, Nemesis::CablePull] {
        assert!(report.coverage[&nemesis].struck > 0, "{printed_text}");
    }
    assert!(
        report.coverage[&Nemesis::BitFlip].unavailable.is_some(),
        "{printed_text}"
    );
}

#[test]
fn a_command_that_fails_hangs_or_has_no_effect_makes_the_run_inconclusive() {
    let _turn = lock_cluster();
    let dir = tempfile::tempdir().expect("a directory");
    let (_own, members) = start_external_cluster(dir.path());
    let path = |name: &str| dir.path().join(name).to_string_lossy().into_owned();
    let marker = path("marker");
    for (kind, seconds, timeout_secs, rest, expected) in [
        ("cable-pull", 0, 30, "exit 7", "failed (exit status: 7)"),
        ("cable-pull", 0, 1, "sleep 600", "timed out after 1s"),
        ("cable-pull", 0, 30, "true", "had no effect: master"),
        ("large-packet-loss", 0, 30, "true", "had no effect: master"),
        ("disk-stall", 5, 30, "true", "had no effect: master"),
    ] {
        let scenario = format!(
            "name = 'own'\nabout = 'by commands'\nfirst_after = '0s'\n[workload]\ntasks = false\nvisitors = 0\n\
             [[nemesis]]\nkind = '{kind}'\nlasts = ['{seconds}s', '{seconds}s']\n"
        );
        std::fs::write(path("scenario.toml"), scenario).expect("a file");
        let begin = format!("touch {marker}; {rest}");
        let file = format!(
            "command_timeout_secs = {timeout_secs}\n{members}[[fault]]\nkinds = ['{kind}']\nbegin = '{begin}'\n\
             end = 'rm {marker}'\nstate = '[ -e {marker} ] && echo on || echo off'\n"
        );
        std::fs::write(path("cluster.toml"), file).expect("a file");
        let output = chaos(&[
            "run",
            "--scenario",
            &path("scenario.toml"),
            "--cluster",
            &path("cluster.toml"),
        ]);
        let printed_text = format!("{}{}", text(&output.stdout), text(&output.stderr));
        assert_eq!(output.status.code(), Some(3), "{printed_text}");
        let (_, reasons) = printed_text.split_once("INCONCLUSIVE").expect("a result");
        assert!(
            reasons.contains(&format!("'begin' of {kind} {expected}")),
            "{printed_text}"
        );
        assert!(reasons.contains(&begin), "{printed_text}");
        assert!(!Path::new(&marker).exists(), "the fault was not ended");
    }
}

#[test]
fn masters_that_do_not_replace_a_frozen_leader_in_time_violate_i16() {
    let _turn = lock_cluster();
    let dir = tempfile::tempdir().expect("a directory");
    let path = |name: &str| dir.path().join(name).to_string_lossy().into_owned();
    // The fault alone is far shorter than the limit.
    let scenario = "name = 'short'\nabout = 'a pause'\nagents = 0\nfirst_after = '0s'\nbetween = ['1m', '1m']\n\
        write_within = '1s'\n[workload]\ntasks = false\nvisitors = 0\n\
        [[nemesis]]\nkind = 'leader-freeze'\nlasts = ['10ms', '10ms']\n";
    std::fs::write(path("scenario.toml"), scenario).expect("a file");
    let output = chaos(&[
        "run",
        "--scenario",
        &path("scenario.toml"),
        "--for=1s",
        "--master-flag=--heartbeat-interval=1secs",
        "--master-flag=--election-timeout-min=25secs",
        "--master-flag=--election-timeout-max=35secs",
    ]);
    let printed_text = format!("{}{}", text(&output.stdout), text(&output.stderr));
    // On a busy machine a missed time limit is inconclusive.
    assert!(
        matches!(output.status.code(), Some(1 | 3)),
        "{printed_text}"
    );
    for part in [
        "violated: I16 (a sound majority writes)",
        " s  leader-freeze begins: SIGSTOP of master",
        " s  the limit of 1000 ms passes",
    ] {
        assert!(printed_text.contains(part), "{part}: {printed_text}");
    }
}
