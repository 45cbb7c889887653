//! A private Docker engine for tests (`.ci/docker`), which a test may kill.

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use crate::cluster::is_running;
use regency_testkit::wait::until_true;

/// The engine's only image: a shell and basic tools.
pub const IMAGE: &str = "busybox";

/// The engine. Dropping it ends it with all containers.
#[derive(Debug)]
pub struct Engine {
    dir: PathBuf,
    flags: Vec<String>,
    _parent: TempDir,
}

impl Engine {
    /// Starts an engine, with further flags of `dockerd`.
    ///
    /// # Panics
    /// When none can run here, with the reason.
    #[must_use]
    pub fn start(flags: &[&str]) -> Self {
        let parent = tempfile::tempdir().expect("a directory");
        let engine = Self {
            dir: parent.path().join("docker"),
            flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
            _parent: parent,
        };
        engine.start_again();
        engine
    }

    /// Starts it after [`Self::kill`], in the same directory.
    ///
    /// # Panics
    /// When it does not start.
    pub fn start_again(&self) {
        // What it leaves running must not hold a pipe of this test open.
        let log = self.dir.with_extension("log");
        let log_file = std::fs::File::create(&log).expect("a writable directory");
        let status = Command::new(script())
            .arg(&self.dir)
            .args(&self.flags)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log_file)
            .status()
            .expect("it runs");
        let said = std::fs::read_to_string(log).unwrap_or_default();
        assert!(status.success(), "{said}");
    }

    /// Sends SIGKILL to the daemon. Containers keep running if it uses `--live-restore`, otherwise until it restarts.
    ///
    /// # Panics
    /// When the daemon is not running.
    pub fn kill(&self) {
        kill(self.daemon(), Signal::SIGKILL).expect("a daemon to kill");
    }

    /// Ends the daemon in order, which stops its containers unless it runs with `--live-restore`.
    ///
    /// # Panics
    /// When it does not run.
    pub async fn stop(&self) {
        let daemon = self.daemon();
        kill(daemon, Signal::SIGTERM).expect("a daemon to stop");
        until_true("the daemon has ended", || !is_running(daemon.as_raw())).await;
    }

    fn daemon(&self) -> Pid {
        let pid = std::fs::read_to_string(self.dir.join("pid")).expect("a daemon that runs");
        Pid::from_raw(pid.trim().parse().expect("a process id"))
    }

    /// The flags of `regency local` that make agents use this engine.
    #[must_use]
    pub fn local_flags(&self) -> Vec<String> {
        let path = |name: &str| self.dir.join(name).display().to_string();
        vec![
            "--agent-flag=--containerizers=docker,mesos".to_owned(),
            format!("--agent-flag=--docker={}", path("docker")),
            format!("--agent-flag=--docker-socket={}", path("docker.sock")),
        ]
    }

    /// The path of its client.
    #[must_use]
    pub fn client(&self) -> PathBuf {
        self.dir.join("docker")
    }

    /// Calls its client.
    ///
    /// # Panics
    /// When the client cannot be started.
    #[must_use]
    pub fn call(&self, args: &[&str]) -> Output {
        let socket = self.dir.join("docker.sock");
        Command::new(self.client())
            .arg("--host")
            .arg(format!("unix://{}", socket.display()))
            .args(args)
            .stdin(Stdio::null())
            .output()
            .expect("the client runs")
    }

    /// Calls its client, and gives what it printed.
    ///
    /// # Panics
    /// When the client fails.
    #[must_use]
    pub fn stdout_of(&self, args: &[&str]) -> String {
        let output = self.call(args);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "docker {args:?}: {error}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        // The script prints its own errors.
        let _ = Command::new(script()).arg("--end").arg(&self.dir).status();
    }
}

fn script() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../.ci/docker")
}
