//! Tests of [`ContainerWatcher`], with a fake Docker client that answers from a file and records its calls.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use regency_testkit::wait::until_true;
use tempfile::TempDir;

use super::*;
use crate::shim::docker::spec::DockerClient;

/// The fake client. In its directory, `inspect` is the state of the only container; while `away` exists, there is no
/// daemon.
const CLIENT: &str = r#"#!/bin/sh
dir=${0%/*}
shift 2
echo "$*" >> "$dir/calls"
[ ! -e "$dir/away" ] || exit 1
case $1 in
inspect) cat "$dir/inspect" ;;
ps) [ ! -e "$dir/inspect" ] || echo c1 ;;
rm) rm -f "$dir/inspect" ;;
esac
"#;

const NEVER: &str = "0001-01-01T00:00:00Z";
const ONCE: &str = "2026-12-01T10:00:00Z";

struct Docker(TempDir);

impl Docker {
    fn new() -> Self {
        let docker = Self(tempfile::tempdir().expect("a folder"));
        // Written by another process: one that this one has open cannot be run.
        let mut writing = Command::new("sh")
            .args(["-c", r#"cat > "$0" && chmod +x "$0""#])
            .arg(docker.path().join("docker"))
            .stdin(Stdio::piped())
            .spawn()
            .expect("a shell");
        let mut stdin = writing.stdin.take().expect("a pipe");
        stdin.write_all(CLIENT.as_bytes()).expect("it reads");
        drop(stdin);
        assert!(writing.wait().expect("it ends").success());
        docker
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    fn set_state(&self, status: &str, started: &str, exit_code: i32) {
        let running = status == "running";
        let text = format!(
            r#"[{{"Path": "/no/such", "State": {{"Status": "{status}", "Running": {running}, "ExitCode": {exit_code},
                "OOMKilled": {}, "StartedAt": "{started}"}},
                "Config": {{"StopSignal": "SIGQUIT"}}, "HostConfig": {{"Memory": 67108864}}}}]"#,
            exit_code == 137
        );
        let aside = self.path().join("next");
        std::fs::write(&aside, text).expect("a writable disk");
        std::fs::rename(aside, self.path().join("inspect")).expect("a writable disk");
    }

    fn follower(&self) -> (ContainerWatcher, Arc<StartCall>, mpsc::Sender<StopRequest>) {
        let spec = DockerSpec {
            version: crate::store::format_version::Version::default(),
            client: DockerClient {
                program: self.path().join("docker"),
                socket: "/none".into(),
                environment: Vec::new(),
            },
            container: "c1".to_owned(),
            sandbox: self.path().to_owned(),
            output_directory: None,
            kill_after: None,
            owner: None,
            is_interactive: false,
            network_owner: None,
            output: crate::shim::protocol::spec::OutputLimits::default(),
        };
        let start = Arc::new(StartCall::default());
        let (stops, stopping) = mpsc::channel(4);
        let follower = ContainerWatcher::new(spec, Arc::clone(&start), stopping, |_| {});
        (follower, start, stops)
    }

    /// Waits until the client was called like this so many times.
    async fn called(&self, call: &str, times: usize) {
        let count = || {
            let calls = std::fs::read_to_string(self.path().join("calls")).unwrap_or_default();
            calls.lines().filter(|line| line.starts_with(call)).count()
        };
        until_true(call, || count() >= times).await;
    }
}

async fn ended(follower: &mut ContainerWatcher) -> Termination {
    loop {
        if let ContainerEvent::Ended(end) = follower.next().await {
            return end;
        }
    }
}

#[tokio::test]
async fn a_container_is_followed_from_its_start_to_its_end() {
    let docker = Docker::new();
    docker.set_state("created", NEVER, 0);
    let (mut follower, start, _stops) = docker.follower();
    let (news, ()) = tokio::join!(follower.next(), async {
        docker.called("inspect", 2).await;
        docker.set_state("running", ONCE, 0);
    });
    assert!(matches!(news, ContainerEvent::Running(_)), "{news:?}");
    docker.set_state("exited", ONCE, 7);
    start.mark_ended();
    assert_eq!(ended(&mut follower).await, Exit::Container(7).into());
}

#[tokio::test]
async fn without_an_answer_there_is_no_end() {
    let docker = Docker::new();
    docker.set_state("exited", ONCE, 137);
    std::fs::write(docker.path().join("away"), "").expect("a writable disk");
    let (mut follower, start, _stops) = docker.follower();
    start.mark_ended();
    let (end, ()) = tokio::join!(ended(&mut follower), async {
        docker.called("inspect", 3).await;
        std::fs::remove_file(docker.path().join("away")).expect("it is there");
    });
    assert_eq!(end.exit, Exit::Container(137));
    let limitation = end.limitation.expect("a limit");
    assert_eq!(limitation.kind, LimitationKind::Memory);
    assert!(limitation.message.contains("64MB"), "{limitation:?}");
}

#[tokio::test]
async fn what_was_not_started_is_removed_and_never_runs() {
    let docker = Docker::new();
    docker.set_state("created", NEVER, 0);
    let (mut follower, start, _stops) = docker.follower();
    start.mark_ended();
    assert_eq!(ended(&mut follower).await, Exit::Lost.into());
    docker.called("rm --force --volumes c1", 1).await;
    assert!(!docker.path().join("inspect").exists());
}

#[tokio::test]
async fn a_start_that_failed_without_a_recorded_error_names_the_program() {
    let docker = Docker::new();
    docker.set_state("created", NEVER, 0);
    let (mut follower, start, _stops) = docker.follower();
    start.fail();
    start.mark_ended();
    let end = ended(&mut follower).await;
    assert_eq!(end.exit, Exit::NotStarted);
    let message = end.limitation.expect("a reason").message;
    assert!(message.contains("'/no/such'"), "{message}");
    assert!(!docker.path().join("inspect").exists());
}

#[tokio::test]
async fn a_container_is_stopped_with_the_stop_signal_of_its_image() {
    let docker = Docker::new();
    docker.set_state("running", ONCE, 0);
    let (mut follower, _start, stops) = docker.follower();
    let (end, ()) = tokio::join!(ended(&mut follower), async {
        stops
            .send(StopRequest::Terminate)
            .await
            .expect("it listens");
        docker.called("kill --signal SIGQUIT c1", 1).await;
        stops.send(StopRequest::Kill).await.expect("it listens");
        docker.called("kill --signal KILL c1", 1).await;
        docker.set_state("exited", ONCE, 0);
        // The request makes the watcher inspect the container again.
        stops.send(StopRequest::Kill).await.expect("it listens");
    });
    assert_eq!(end, Exit::Container(0).into());
}
