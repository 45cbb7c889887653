//! Tasks that fill the disk of their agent. Needs to mount file systems, so root, and is asked for:
//! `cargo test --workspace --test agents -- --ignored`.

use std::path::PathBuf;

use crate::common::agent::Agent;
use crate::common::master::Master;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::statvfs::{Statvfs, statvfs};

/// A small disk with the work directory of an agent.
struct Disk(PathBuf);

impl Disk {
    fn of(agent: &Agent, options: &str) -> Self {
        let at = agent.folder.path().to_owned();
        let kind = Some("tmpfs");
        mount(kind, &at, kind, MsFlags::empty(), Some(options)).expect("root may mount");
        Self(at)
    }

    fn state(&self) -> Statvfs {
        statvfs(&self.0).expect("a disk")
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        umount2(&self.0, MntFlags::MNT_DETACH).expect("it was mounted");
        // The agent's folder could not be removed below it.
        let _ = std::fs::remove_dir(&self.0);
    }
}

fn pair(options: &str, flags: &[&str]) -> (Master, Disk, Agent) {
    let master = Master::leader();
    let mut agent = Agent::new(&[master.address.to_string()]);
    agent.add_flags(flags);
    let disk = Disk::of(&agent, options);
    agent.start();
    (master, disk, agent)
}

/// A task that runs until the file `go` appears beside its disk.
fn waits(go: &std::path::Path) -> String {
    format!("while ! [ -e {} ]; do sleep 0.02; done", go.display())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "mounts a file system"]
async fn an_agent_outlives_a_full_disk_and_tells_how_tasks_ended_on_it() {
    let (master, disk, mut agent) = pair("size=8m", &["--disk-watch-interval=100ms"]);
    let elsewhere = tempfile::tempdir().expect("a folder");
    let go = |name: &str| elsewhere.path().join(name);
    let calm = master.launch("calm", &waits(&go("calm")));
    let later = master.launch("later", &waits(&go("later")));
    master.wait_for("calm", calm, "TASK_RUNNING").await;
    master.wait_for("later", later, "TASK_RUNNING").await;
    // It fills the disk, and goes on.
    let fills = format!(
        "yes > all; echo full > {0}; {1}",
        go("full").display(),
        waits(&go("noisy"))
    );
    let noisy = master.launch("noisy", &fills);
    crate::common::eventually("the disk is full", || async {
        go("full").exists().then_some(())
    })
    .await;
    assert_eq!(disk.state().blocks_free(), 0);
    std::fs::write(go("calm"), "").expect("another disk");
    master.wait_for("calm", calm, "TASK_FINISHED").await;
    // Also the next run of the agent finds the disk full.
    agent.stop().await;
    std::fs::write(go("later"), "").expect("another disk");
    agent.start();
    master.wait_for("later", later, "TASK_FINISHED").await;
    // What filled it ends, and the next task finds space.
    std::fs::write(go("noisy"), "").expect("another disk");
    master.wait_for("noisy", noisy, "TASK_FINISHED").await;
    let next = master.launch("next", "echo here");
    master.wait_for("next", next, "TASK_FINISHED").await;
    crate::common::eventually("there is space again", || async {
        (disk.state().blocks_free() > disk.state().blocks() / 2).then_some(())
    })
    .await;
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "mounts a file system"]
async fn an_agent_outlives_a_disk_without_inodes() {
    let (master, disk, mut agent) = pair("size=8m,nr_inodes=200", &[]);
    let noisy = master.launch(
        "noisy",
        "i=0; while true > f$i; do i=$((i+1)); done; exit 0",
    );
    master.wait_for("noisy", noisy, "TASK_FINISHED").await;
    let next = master.launch("next", "echo here");
    master.wait_for("next", next, "TASK_FINISHED").await;
    assert!(disk.state().files_free() > disk.state().files() / 2);
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "mounts a file system"]
async fn output_that_finds_no_space_is_counted() {
    let (master, _disk, mut agent) = pair("size=8m", &[]);
    let noisy = master.launch("noisy", "head -c 20M /dev/zero");
    master.wait_for("noisy", noisy, "TASK_FINISHED").await;
    let (_, metrics) = agent.get(&master, "/metrics").await;
    let name = "regency_agent_output_dropped_bytes_total{reason=\"unwritten\"} ";
    let dropped = metrics.lines().find_map(|line| line.strip_prefix(name));
    let dropped: u64 = dropped.expect(name).parse().expect("a number");
    assert!((12..20).contains(&(dropped >> 20)), "{dropped}");
    agent.stop().await;
}
