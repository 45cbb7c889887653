//! Tests of masters and agents that do not fit together: other flags, other clusters, a closed port.

use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::extra_masters::MasterSlots;
use regency_chaos_tests::operator::{Operator, text};
use regency_testkit::wait::eventually;

/// Waits until `regency status` prints this and has this exit status.
async fn until_status(operator: &Operator, expected: &str, code: i32) {
    eventually(async || {
        let output = operator.regency("status", &[]).await;
        let printed = text(&output.stdout);
        assert!(printed.contains(expected), "{printed}");
        assert_eq!(output.status.code(), Some(code), "{printed}");
    })
    .await;
}

#[tokio::test]
async fn a_master_with_other_flags_is_listed_and_hands_over_if_no_agent_reaches_it() {
    let mut cluster = Cluster::start(&["--masters", "3", "--agents", "1"]).await;
    let operator = Operator::for_masters(cluster.masters());
    let odd = cluster.leader().await.node_id % 3 + 1;
    cluster.kill(Member::Master(odd)).await;
    cluster.restart_with(Member::Master(odd), |argv| {
        let flag = argv.iter().position(|arg| arg == "--agent-port");
        argv[flag.expect("--agent-port") + 1] = "0".to_owned();
        argv.push("--job-role=odd".to_owned());
    });
    until_status(&operator, "--job-role differs", 0).await;
    let before = cluster.leader().await.term;
    operator
        .run_ok(&["transfer-leader", &odd.to_string()])
        .await;
    eventually(async || {
        let leader = cluster.leader().await;
        assert!(leader.term > before + 1);
        assert_eq!(leader.agents_attached, 1);
    })
    .await;
}

#[tokio::test]
async fn an_agent_at_the_http_port_names_its_mistake() {
    let mut cluster = Cluster::start(&["--masters", "1", "--agents", "1"]).await;
    let http = cluster.info(Member::Master(1)).http.clone();
    cluster.kill(Member::Agent(1)).await;
    cluster.restart_with(Member::Agent(1), |argv| {
        let flag = argv.iter().position(|arg| arg == "--master");
        argv[flag.expect("--master") + 1] = http;
    });
    eventually(async || {
        let log = std::fs::read_to_string(&cluster.info(Member::Agent(1)).log).expect("a log");
        assert!(log.contains("this is the HTTP port"), "{log}");
    })
    .await;
}

#[tokio::test]
async fn an_empty_master_lists_the_agent_that_it_refuses_and_two_restores_are_unhealthy() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::start(&["--masters", "1", "--agents", "1"]).await;
    let slots = MasterSlots::beside(&cluster);
    let operator = Operator::for_masters(cluster.masters());
    let backup = dir.path().join("backup").display().to_string();
    let saved = operator.regency("snapshot", &["save", &backup]).await;
    assert!(saved.status.success(), "{saved:?}");
    cluster.kill(Member::Master(1)).await;

    let mut empty = slots.start(1, &[], dir.path(), &["--bootstrap"]);
    until_status(&operator, "is refused: the agent", 0).await;
    empty.kill();
    empty.wipe();

    let _masters = [(1, 2), (2, 1)].map(|(id, other)| {
        let restored = std::process::Command::new(regency_chaos_tests::binary::regency())
            .args([
                "snapshot",
                "restore",
                &backup,
                "--member",
                &slots.spec(id),
                "--data-dir",
            ])
            .arg(dir.path().join(format!("master-{id}")))
            .output()
            .expect("the binary runs");
        assert!(restored.status.success(), "{restored:?}");
        slots.start(id, &[other], dir.path(), &[])
    });
    until_status(&operator, "separate clusters with the same origin", 1).await;
}
