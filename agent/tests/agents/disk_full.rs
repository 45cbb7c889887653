//! Tests of an agent whose tasks fill its disk. They mount file systems, so they need root and are ignored by default:
//! `cargo test --workspace --test agents -- --ignored`.

use std::path::PathBuf;

use crate::common::agent::Agent;
use crate::common::master::Master;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::statvfs::{Statvfs, statvfs};
use regency_testkit::wait::{eventually, until, until_true};
use regency_wire::v1::task_status::Reason;

/// A small disk with the work directory of an agent.
struct Disk(PathBuf);

impl Disk {
    fn mount(agent: &Agent, options: &str) -> Self {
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
    let disk = Disk::mount(&agent, options);
    agent.start();
    (master, disk, agent)
}

/// A task that runs until the file `go` appears beside its disk.
fn waits(go: &std::path::Path) -> String {
    format!("while ! [ -e {} ]; do sleep 0.02; done", go.display())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "mounts a file system"]
async fn an_agent_outlives_a_full_disk_and_reports_how_tasks_ended_on_it() {
    let (master, disk, mut agent) = pair(
        "size=8m",
        &["--disk-watch-interval=100ms", "--disk-eviction=false"],
    );
    let elsewhere = tempfile::tempdir().expect("a folder");
    let go = |name: &str| elsewhere.path().join(name);
    let calm = master.launch("calm", &waits(&go("calm")));
    let later = master.launch("later", &waits(&go("later")));
    master.wait_for("calm", calm, "TASK_RUNNING").await;
    master.wait_for("later", later, "TASK_RUNNING").await;
    // This task fills the disk, and keeps running.
    let fills = format!(
        "yes > all; echo full > {0}; {1}",
        go("full").display(),
        waits(&go("noisy"))
    );
    let noisy = master.launch("noisy", &fills);
    until_true("the disk is full", || go("full").exists()).await;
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
    until_true("there is space again", || {
        disk.state().blocks_free() > disk.state().blocks() / 2
    })
    .await;
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "mounts a file system"]
async fn an_agent_outlives_a_disk_without_inodes() {
    let (master, disk, mut agent) = pair("size=8m,nr_inodes=200", &["--disk-eviction=false"]);
    let noisy = master.launch(
        "noisy",
        "i=0; while true > f$i; do i=$((i+1)); done; exit 0",
    );
    master.wait_for("noisy", noisy, "TASK_FINISHED").await;
    let next = master.launch("next", "echo here");
    master.wait_for("next", next, "TASK_FINISHED").await;
    eventually(async || assert!(disk.state().files_free() > disk.state().files() / 2)).await;
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "mounts a file system"]
async fn output_that_finds_no_space_is_counted() {
    let (master, _disk, mut agent) = pair("size=8m", &["--disk-eviction=false"]);
    let noisy = master.launch("noisy", "head -c 20M /dev/zero");
    master.wait_for("noisy", noisy, "TASK_FINISHED").await;
    let (_, metrics) = agent.get(&master, "/metrics").await;
    let name = "regency_agent_output_dropped_bytes_total{reason=\"unwritten\"} ";
    let dropped = metrics.lines().find_map(|line| line.strip_prefix(name));
    let dropped: u64 = dropped.expect(name).parse().expect("a number");
    assert!((12..20).contains(&(dropped >> 20)), "{dropped}");
    agent.stop().await;
}

/// Waits until the agent reports these faults to its master.
async fn has_faults(master: &Master, faults: &[&str]) {
    until_true(&format!("the faults {faults:?}"), || {
        master.with(|memory| memory.faults == faults)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "mounts a file system"]
async fn only_the_task_that_fills_the_disk_is_ended_for_it() {
    let (master, disk, mut agent) = pair("size=8m,nr_inodes=400", &[]);
    let calm = master.launch("calm", "echo small > file; exec sleep 1000");
    master.wait_for("calm", calm, "TASK_RUNNING").await;
    for (id, fills) in [
        ("bytes", "yes > all"),
        ("inodes", "i=0; while true > f$i; do i=$((i+1)); done"),
    ] {
        let generation = master.launch(id, &format!("{fills}; exec sleep 1000"));
        let updates = master.wait_for(id, generation, "TASK_FAILED").await;
        let end = &updates[updates.len() - 1];
        assert_eq!(end.reason(), Reason::ContainerLimitationDisk, "{end:?}");
        until("there is space again", || async {
            let now = disk.state();
            (now.blocks_free() > now.blocks() / 2 && now.files_free() > now.files() / 2)
                .then_some(())
        })
        .await;
    }
    has_faults(&master, &[]).await;
    let foreign = disk.0.join("foreign");
    std::fs::write(&foreign, vec![1; 8 << 20]).expect_err("it does not fit");
    has_faults(&master, &["disk-full"]).await;
    assert_eq!(agent.get(&master, "/health").await.0, 503);
    std::fs::remove_file(foreign).expect("it is there");
    has_faults(&master, &[]).await;

    // A disk with open files cannot be remounted, so a read-only view is laid over it.
    let none: Option<&str> = None;
    mount(Some(&disk.0), &disk.0, none, MsFlags::MS_BIND, none).expect("root may mount");
    let read_only = MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY;
    mount(none, &disk.0, none, read_only, none).expect("root may mount");
    has_faults(&master, &["disk-read-only"]).await;
    umount2(&disk.0, MntFlags::MNT_DETACH).expect("it was mounted");
    has_faults(&master, &[]).await;
    assert_eq!(master.states("calm", calm).last(), Some(&"TASK_RUNNING"));
    master.kill("calm", calm, None);
    master.wait_for("calm", calm, "TASK_KILLED").await;
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "mounts a file system"]
async fn an_agent_that_cannot_write_stops_tasks_starts_none_and_recovers() {
    let (master, disk, mut agent) = pair("size=16m", &["--disk-eviction=false"]);
    let old = master.launch("old", "echo $$; exec sleep 1000");
    let pid = agent.first_line("old").await.parse().expect("a number");
    master.wait_for("old", old, "TASK_RUNNING").await;
    master.wait_until_noted().await;
    let n_written = master.with(|memory| memory.noted);
    let foreign = disk.0.join("foreign");
    std::fs::write(&foreign, vec![1; 16 << 20]).expect_err("it does not fit");
    // Its checkpoint is larger than the space that the log has reserved.
    let late = master.launch("late", &"#".repeat(2 << 20));
    master.kill("old", old, None);
    until_true("the task is killed", || !crate::common::lives(pid)).await;
    has_faults(&master, &["disk-full", "disk-write-failed"]).await;
    assert!(master.with(|memory| memory.noted) <= n_written);

    std::fs::remove_file(foreign).expect("it is there");
    master.wait_for("old", old, "TASK_KILLED").await;
    master.wait_for("late", late, "TASK_DROPPED").await;
    has_faults(&master, &[]).await;
    agent.restart(&master).await;
    let next = master.launch("next", "true");
    master.wait_for("next", next, "TASK_FINISHED").await;
    assert_eq!(master.states("late", late), ["TASK_DROPPED"]);
    agent.stop().await;
}
