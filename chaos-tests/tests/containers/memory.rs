//! Tests of the memory limit of containers: only the task that exceeds it is killed, and its framework gets the reason.

use std::path::{Path, PathBuf};
use std::process::Command;

use regency_chaos_tests::cluster::Member;
use regency_client::v1::TaskState;
use regency_client::v1::task_status::Reason;

use crate::containers::fixture::Fixture;

/// The memory that the task requests, in megabytes. Ledger tasks have 32 by default.
const REQUESTED_MB: f64 = 64.0;
/// Waits for a trigger file, and then takes 1 GiB: `tail` buffers what may be the last line. The shell itself would
/// survive.
const GROWS: &str = "until [ -e \"$DIR/grow-$TASK\" ]; do sleep 0.05; done
    head -c 1G /dev/zero | tail > /dev/null; exec sleep 1000";

#[tokio::test]
#[ignore = "needs root and control groups"]
async fn a_memory_hog_dies_alone() {
    let mut world = Fixture::start(&[]).await;
    dies_alone(&mut world, "early", false).await;
    dies_alone(&mut world, "unwatched", true).await;
}

#[tokio::test]
#[ignore = "needs root and control groups"]
async fn a_memory_hog_dies_alone_where_it_could_be_swapped_out() {
    let dir = tempfile::tempdir().expect("a directory");
    let _swap = match Swap::on(dir.path()) {
        Ok(swap) => swap,
        Err(why) => {
            regency_testkit::prerequisites::not_checked(format_args!("needs swap: {why}"));
            return;
        }
    };
    let mut world = Fixture::start(&[]).await;
    dies_alone(&mut world, "swapped", false).await;
    dies_alone(&mut world, "unwatched", true).await;
}

/// Lets a task grow beside another one, also while no agent runs.
async fn dies_alone(world: &mut Fixture, hog: &str, is_agent_down: bool) {
    let neighbour = &format!("beside-{hog}");
    let ledger = world.ledger.clone();
    let tasks = |offer: &_| {
        let grows = ledger.task(hog, GROWS).mem_mb(REQUESTED_MB - 32.0);
        vec![grows.on(offer), ledger.waiting_task(neighbour).on(offer)]
    };
    world.run(&[hog, neighbour], tasks).await;
    let agent = Member::Agent(1);
    if is_agent_down {
        world.cluster.kill(agent).await;
    }
    std::fs::write(world.dir.path().join(format!("grow-{hog}")), "").expect("written");
    world.gone(hog).await;
    if is_agent_down {
        world.cluster.restart(agent);
    }

    let end = world.ended(hog).await;
    assert_eq!(end.state(), TaskState::TaskFailed, "{end:?}");
    assert_eq!(end.reason(), Reason::ContainerLimitationMemory, "{end:?}");
    assert!(end.message().contains("Memory limit exceeded"), "{end:?}");
    let exceeded = end.limitation.map(|limitation| limitation.resources);
    let exceeded = exceeded.unwrap_or_default();
    let mem = exceeded.iter().find(|resource| resource.name == "mem");
    let mem = mem.and_then(|mem| mem.scalar.as_ref()).map(|mem| mem.value);
    assert!(mem.is_some_and(|mem| mem >= REQUESTED_MB), "{exceeded:?}");

    assert!(world.cluster.runs(agent), "the agent goes on");
    assert_eq!(
        world.scheduler.state(neighbour),
        Some(TaskState::TaskRunning)
    );
    ledger.release(neighbour);
    world.all_are(TaskState::TaskFinished, &[neighbour]).await;
    world.assert_ended_once(&[hog], TaskState::TaskFailed);
    world.assert_ended_once(&[neighbour], TaskState::TaskFinished);
}

/// More swap space than the task wants to take; off again when dropped.
struct Swap(PathBuf);

impl Swap {
    fn on(dir: &Path) -> Result<Self, String> {
        let file = dir.join("swap");
        let path = file.display().to_string();
        let make = format!(
            "fallocate -l 1536M {path} && chmod 600 {path} && mkswap {path} && swapon {path}"
        );
        let output = Command::new("sh").args(["-c", &make]).output();
        let output = output.map_err(|error| error.to_string())?;
        if output.status.success() {
            return Ok(Self(file));
        }
        Err(String::from_utf8_lossy(&output.stderr).trim().to_owned())
    }
}

impl Drop for Swap {
    fn drop(&mut self) {
        // `swapoff` prints its own errors.
        let _ = Command::new("swapoff").arg(&self.0).status();
    }
}
