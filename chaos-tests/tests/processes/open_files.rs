//! Tests of a master at its limit of open files.

use std::time::Duration;

use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::operator::Operator;
use regency_client::Http;
use regency_testkit::prerequisites::has_programs;
use regency_testkit::wait::{PATIENCE, until};

const FILES_MAX: usize = 256;

#[tokio::test]
async fn clients_leave_files_to_agents_and_to_the_log() {
    if !has_programs(&["prlimit"]) {
        return;
    }
    let master = Member::Master(1);
    let mut cluster = Cluster::start(&["--masters", "1", "--agents", "1"]).await;
    cluster.kill_all(&[master, Member::Agent(1)]).await;
    cluster.restart_with(master, |argv| {
        drop(argv.splice(..0, ["prlimit".to_owned(), format!("--nofile={FILES_MAX}")]))
    });
    cluster.leader().await;
    let address = cluster.info(master).http.clone();
    let http = Http::default();
    let mut streams = Vec::new();
    while let Ok(stream) = http.get_for_stream(&address, "/v2/events", PATIENCE).await {
        assert_eq!(stream.status(), 200);
        streams.push(stream);
    }
    // Half of so low a limit is kept for the log. Of the rest, four are kept for outgoing connections, four for new
    // agents, and one for the known agent.
    let n_streams = streams.len();
    assert!(
        (100..=FILES_MAX / 2 - 9).contains(&n_streams),
        "{n_streams}"
    );

    // One connection is needed to read the status.
    streams.pop();
    cluster.restart(Member::Agent(1));
    until("the agent is attached", || async {
        (cluster.status(1).await?.agents_attached == 1).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_leader_without_descriptors_hands_over_to_a_master_that_has_some() {
    if !has_programs(&["prlimit"]) {
        return;
    }
    let cluster = Cluster::start(&["--masters", "5", "--agents", "0"]).await;
    Operator::for_masters(cluster.masters()).healthy().await;
    let old = cluster.agreed_leader().await.node_id;
    // Among equals, the lowest id would be the successor.
    let first_follower = if old == 1 { 2 } else { 1 };
    let sound = if old == 5 { 4 } else { 5 };
    let lower_limit = |id| {
        let pid = cluster.pid(Member::Master(id));
        let lowered = std::process::Command::new("prlimit")
            .args([format!("--pid={pid}"), "--nofile=3:".to_owned()])
            .status();
        assert!(lowered.expect("it runs").success());
    };
    let until_listed = async |at: u64, part: String| {
        let address = &cluster.info(Member::Master(at)).http;
        until(&format!("a problem with {part}"), || async {
            let problems = Http::default()
                .get(address, "/regency/problems", PATIENCE)
                .await;
            problems.ok()?.text().contains(&part).then_some(())
        })
        .await;
    };
    lower_limit(first_follower);
    until_listed(
        old,
        format!("master {first_follower} has no free file descriptors"),
    )
    .await;

    lower_limit(old);
    let follower = &cluster.info(Member::Master(sound)).http;
    until("a follower gets a write committed", || async {
        let headers = [("content-type", "application/json")];
        let call = r#"{"type": "UPDATE_WEIGHTS", "update_weights": {"weight_infos": [{"role": "a", "weight": 2}]}}"#;
        let http = Http::default();
        let answer = http.post(follower, "/api/v1", &headers, call.into(), Duration::from_secs(2));
        answer.await.ok()?.status.is_success().then_some(())
    })
    .await;
    // Its report arrives only if the successor had a connection to it. Otherwise it is listed as not responding.
    until_listed(sound, format!(r#""subject":"master {old}""#)).await;
}
