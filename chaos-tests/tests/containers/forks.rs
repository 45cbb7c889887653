//! Test of the process limit of containers: a fork bomb is bounded, and other tasks can still start processes.

use regency_client::v1::TaskState;
use regency_testkit::wait::until_true;

use crate::containers::fixture::Fixture;

/// The process limit of a task.
const MOST: usize = 200;
/// Far above the limit, but harmless on a machine that does not enforce it.
const TRIED: usize = 10_000;
/// Memory for the processes, in megabytes, on top of that of every ledger task.
const MEM_MB: f64 = 480.0;

#[tokio::test]
#[ignore = "needs root and control groups"]
async fn a_fork_bomb_is_bounded_and_ends_with_its_task() {
    let most = format!("--agent-flag=--cgroups-pids-max={MOST}");
    let mut world = Fixture::start(&[&most]).await;
    let ledger = world.ledger.clone();
    // The inner shell gives up when it cannot fork; the outer one needs no process for the rest.
    let forks = format!(
        "(i=0; while [ $i -lt {TRIED} ]; do sleep 1000 & i=$((i + 1)); done)
        : > \"$DIR/forked\"; exec sleep 1000"
    );
    let tasks = |offer: &_| vec![ledger.task("bomb", &forks).mem_mb(MEM_MB).on(offer)];
    world.run(&["bomb"], tasks).await;
    let forked = world.dir.path().join("forked");
    until_true("no more processes are started", || forked.exists()).await;
    let n = ledger.processes("bomb").len();
    assert!((MOST / 2..=MOST).contains(&n), "{n} processes of {TRIED}");

    // Its neighbours start theirs, and so does the agent.
    let tasks = |offer: &_| vec![ledger.short_task("beside").on(offer)];
    world.launch(tasks).await;
    world.all_are(TaskState::TaskFinished, &["beside"]).await;
    world.kill("bomb").await;
    world.all_are(TaskState::TaskKilled, &["bomb"]).await;
    world.gone("bomb").await;
    world.assert_ended_once(&["bomb"], TaskState::TaskKilled);
}
