//! Tests of what clients keep when a term ends, and of followers that lose the leader or cannot forward to it.

use std::process::Stdio;
use std::time::Duration;

use http_body_util::BodyExt as _;
use regency_chaos_tests::binary;
use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::ledger::Ledger;
use regency_chaos_tests::operator::Operator;
use regency_chaos_tests::scheduler::Scheduler;
use regency_chaos_tests::watcher::Watcher;
use regency_client::Http;
use regency_client::v1::TaskState;
use regency_testkit::wait::{PATIENCE, eventually, until};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;

/// Starts `cat` in the task `shell`, through this master.
///
/// The command takes another member if the given one is slow to answer, so it is repeated until this one relays it.
async fn exec_cat(master: &str) -> Child {
    until("a session through the given master", || async {
        let n_before = count_inputs(master).await;
        let mut session = Command::new(binary::regency())
            .args(["exec", "--masters", master, "shell", "--", "cat"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .expect("the binary runs");
        // An input is counted when it is answered, and only then is the next one sent. So only the last input of an
        // earlier session can be counted late.
        for _ in 0..3 {
            assert_echoes(&mut session, "before\n").await;
        }
        (count_inputs(master).await >= n_before + 2).then_some(session)
    })
    .await
}

/// How many pieces of input this master has passed to sessions.
async fn count_inputs(master: &str) -> u64 {
    let series = r#"regency_master_api_seconds_count{api="http",call="regency/exec/input"} "#;
    let (_, metrics) = get(master, "/metrics").await;
    let count = metrics.lines().find_map(|line| line.strip_prefix(series));
    count.map_or(0, |count| count.parse().expect("a number"))
}

async fn assert_echoes(session: &mut Child, line: &str) {
    let stdin = session.stdin.as_mut().expect("a pipe");
    stdin.write_all(line.as_bytes()).await.expect("it runs");
    let mut stdout = BufReader::new(session.stdout.as_mut().expect("a pipe"));
    let mut echo = String::new();
    let read = timeout(PATIENCE, stdout.read_line(&mut echo)).await;
    read.expect("in time").expect("text");
    assert_eq!(echo, line);
}

async fn get(master: &str, path: &str) -> (u16, String) {
    let answer = Http::default().get(master, path, PATIENCE).await;
    let answer = answer.expect("an answer");
    (answer.status.as_u16(), answer.text())
}

#[tokio::test]
async fn sessions_and_event_streams_outlive_a_term_but_streams_not_the_last_leader() {
    let dir = tempfile::tempdir().expect("a directory");
    let ledger = Ledger::new(dir.path());
    let mut cluster = Cluster::start(&["--agents", "1"]).await;
    let mut scheduler = Scheduler::start("terms", &cluster.masters()).await;
    let offer = scheduler.take_offer().await;
    let task = ledger.waiting_task("shell").on(&offer);
    scheduler.launch(offer.id, vec![task]).await;
    scheduler
        .until_all_are(TaskState::TaskRunning, &["shell"])
        .await;
    let first = cluster.agreed_leader().await.node_id;
    let address = cluster.info(Member::Master(first)).http.clone();
    let mut sessions = Vec::new();
    for master in cluster.masters() {
        sessions.push(exec_cat(&master).await);
    }
    let mut watcher = Watcher::start(&address, "0").await;
    let http = Http::default();
    let app_events = http.get_for_stream(&address, "/v2/events", PATIENCE).await;
    let app_events = app_events.expect("a stream");

    let operator = Operator::for_masters(cluster.masters());
    operator.run_ok(&["transfer-leader"]).await;
    scheduler
        .until("a subscription at the successor", |s| s.masters.len() >= 2)
        .await;
    let offer = scheduler.take_offer().await;
    let task = ledger.short_task("later").on(&offer);
    scheduler.launch(offer.id, vec![task]).await;
    let is_of_task = |event: &serde_json::Value| event["type"] == "TASK_ADDED";
    let read = watcher.until("a task of the next term", is_of_task).await;
    read.expect("the stream goes on");

    let others: Vec<u64> = (1..=3).filter(|id| *id != first).collect();
    for id in &others {
        cluster.freeze(Member::Master(*id));
    }
    watcher.read_to_end().await;
    let app_events = timeout(PATIENCE, app_events.collect()).await;
    app_events
        .expect("in time")
        .expect("it ends, and is not cut");
    let (status, reason) = get(&address, "/readyz").await;
    assert_eq!(status, 503);
    assert!(reason.contains("lost contact with the leader"), "{reason}");
    assert_eq!(get(&address, "/state").await.0, 200);
    assert_echoes(&mut sessions[first as usize - 1], "after\n").await;

    // No session went through the first leader but its own.
    sessions[first as usize - 1].kill().await.expect("it runs");
    cluster.kill(Member::Master(first)).await;
    for id in others {
        cluster.thaw(Member::Master(id));
        assert_echoes(&mut sessions[id as usize - 1], "after\n").await;
    }
}

#[tokio::test]
async fn a_follower_that_cannot_forward_is_listed_and_stays_ready_and_healthy() {
    let mut cluster = Cluster::start(&["--agents", "0"]).await;
    let follower = cluster.agreed_leader().await.node_id;
    let follower_address = cluster.info(Member::Master(follower)).http.clone();
    // This master will lead, and listens on another port than its peers know.
    let moved = follower % 3 + 1;
    let known_address = cluster.info(Member::Master(moved)).http.clone();
    let (host, _) = known_address.rsplit_once(':').expect("a port");
    let free_port = std::net::TcpListener::bind((host, 0)).and_then(|it| it.local_addr());
    let address = free_port.expect("a free port");
    cluster.kill(Member::Master(moved)).await;
    cluster.restart_with(Member::Master(moved), |argv| {
        let flag = argv.iter().position(|argument| argument == "--port");
        argv[flag.expect("the flag") + 1] = address.port().to_string();
    });
    let address = address.to_string();
    let http = Http::default();
    let transfer = async |leader: &str, target: u64| {
        let body = format!(r#"{{"to": {target}}}"#);
        let headers = [("content-type", "application/json")];
        let path = "/regency/members/transfer-leader";
        let answer = http
            .post(leader, path, &headers, body.into(), PATIENCE)
            .await;
        let answer = answer.expect("an answer");
        assert!(answer.status.is_success(), "{}", answer.text());
    };

    eventually(async || {
        // Another master may win the election that a transfer begins.
        let (_, status) = get(&address, "/regency/status").await;
        if !status.contains(r#""serving":true"#) {
            transfer(&follower_address, moved).await;
        }
        let forwarded = http.get(
            &follower_address,
            "/regency/problems",
            Duration::from_millis(200),
        );
        assert!(!forwarded.await.is_ok_and(|it| it.status.is_success()));
        let (_, problems) = get(&address, "/regency/problems").await;
        let message = format!("master {follower}: it cannot forward requests to the leader");
        assert!(problems.contains(&message), "{problems}");
        assert_eq!(get(&follower_address, "/readyz").await.0, 200);
        let (_, health) = get(&address, "/regency/members/health").await;
        assert!(health.contains(r#""healthy":true"#), "{health}");
    })
    .await;

    eventually(async || transfer(&address, follower).await).await;
    eventually(async || {
        let (status, problems) = get(&follower_address, "/regency/problems").await;
        assert!(
            status == 200 && !problems.contains("forwarding-fails"),
            "{problems}"
        );
    })
    .await;
}
