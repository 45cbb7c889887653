//! Test of an agent whose executable is replaced or removed while it runs: tasks still start.

use std::process::Command;

use regency_chaos_tests::binary::regency;
use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::scheduler::Scheduler;
use regency_client::TaskBuilder;
use regency_client::v1::TaskState;

#[tokio::test]
async fn tasks_start_although_the_program_file_was_replaced_or_removed() {
    let mut cluster = Cluster::start(&["--masters", "1", "--agents", "1"]).await;
    let file = cluster.dir().join("program");
    if std::fs::hard_link(regency(), &file).is_err() {
        // If this process wrote the file, the child of another test could inherit it and make exec fail with ETXTBSY.
        let copied = Command::new("cp").arg(regency()).arg(&file).status();
        assert!(copied.expect("there is cp").success());
    }
    cluster.kill_agents().await;
    cluster.restart_with(Member::Agent(1), |argv| {
        argv[0] = file.to_string_lossy().into_owned();
    });
    cluster.agreed_leader().await;
    let mut scheduler = Scheduler::start("program-file", &cluster.masters()).await;

    let other = cluster.dir().join("other");
    std::fs::write(&other, "no program").expect("a writable disk");
    std::fs::rename(&other, &file).expect("replaced");
    run(&mut scheduler, "replaced").await;
    std::fs::remove_file(&file).expect("removed");
    run(&mut scheduler, "removed").await;
}

async fn run(scheduler: &mut Scheduler, task: &str) {
    let offer = scheduler.take_offer().await;
    let info = TaskBuilder::shell(task, "exit 0").cpus(0.1).mem_mb(32.0);
    scheduler
        .launch(offer.id.clone(), vec![info.on(&offer)])
        .await;
    scheduler
        .until_all_are(TaskState::TaskFinished, &[task])
        .await;
}
