//! Tests of the logs: one line for each cluster event, and only JSON where that format is selected.

use std::process::{Command, Stdio};

use regency_chaos_tests::binary;
use regency_chaos_tests::cluster::{Cluster, Member};
use regency_testkit::wait::until_true;
use serde_json::Value;

/// All lines of the log of a member.
fn lines(cluster: &Cluster, member: Member) -> Vec<Value> {
    let log = &cluster.info(member).log;
    let text = std::fs::read_to_string(log).expect("a log");
    // The last line may be half written.
    let whole = text.rfind('\n').map_or("", |end| &text[..end]);
    let parse = |line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
    whole.lines().map(parse).collect()
}

/// The events of this name that masters logged, with the number of the master.
fn events(cluster: &Cluster, name: &str) -> Vec<(u64, Value)> {
    let members = cluster.members().into_iter();
    let masters = members.filter_map(|member| match member {
        Member::Master(id) => Some(id),
        Member::Agent(_) => None,
    });
    let masters = masters.flat_map(|id| {
        let lines = lines(cluster, Member::Master(id)).into_iter();
        lines.map(move |line| (id, line))
    });
    masters.filter(|(_, line)| line["event"] == name).collect()
}

async fn until_logged(cluster: &Cluster, name: &str, is_it: impl Fn(u64, &Value) -> bool) {
    until_true(name, || {
        let events = events(cluster, name);
        events.iter().any(|(master, line)| is_it(*master, line))
    })
    .await;
}

#[tokio::test]
async fn what_happens_to_an_agent_is_one_line_of_json_each() {
    let flags = [
        "--masters=1",
        "--agents=1",
        "--log-format=json",
        // Lost after three ping intervals, so that a late response is not enough.
        "--master-flag=--agent-ping-timeout=2s",
        "--master-flag=--max-agent-ping-timeouts=3",
    ];
    let mut cluster = Cluster::start(&flags).await;
    until_logged(&cluster, "leader_elected", |_, _| true).await;
    until_logged(&cluster, "agent_registered", |_, _| true).await;
    let agent = events(&cluster, "agent_registered")[0].1["agent_id"].clone();

    cluster.kill(Member::Agent(1)).await;
    until_logged(&cluster, "agent_unreachable", |_, line| {
        line["agent_id"] == agent && line["tasks"] == 0
    })
    .await;
    cluster.restart(Member::Agent(1));
    until_logged(&cluster, "agent_back", |_, line| line["agent_id"] == agent).await;
    for name in ["agent_registered", "agent_unreachable"] {
        assert_eq!(events(&cluster, name).len(), 1, "{name}");
    }
    assert!(!events(&cluster, "agent_disconnected").is_empty());
    assert!(!lines(&cluster, Member::Agent(1)).is_empty());
}

#[tokio::test]
async fn a_frozen_master_is_logged_by_the_others_without_the_warnings_of_the_library() {
    let flags = [
        "--agents=0",
        "--log-format=json",
        // A busy machine must not pass for a silent leader.
        "--heartbeat-interval=100ms",
        "--election-timeout-min=500ms",
        "--election-timeout-max=1s",
    ];
    let mut cluster = Cluster::start(&flags).await;
    let leader = cluster.agreed_leader().await.node_id;
    let follower = leader % 3 + 1;
    cluster.freeze(Member::Master(follower));
    until_logged(&cluster, "follower_silent", |master, line| {
        master == leader && line["node"] == follower
    })
    .await;
    cluster.thaw(Member::Master(follower));
    until_logged(&cluster, "follower_back", |_, line| {
        line["node"] == follower
    })
    .await;
    // It warned with every heartbeat that the follower missed.
    let of_library = lines(&cluster, Member::Master(leader))
        .into_iter()
        .filter(|line| {
            let target = line["target"].as_str().unwrap_or_default();
            target.starts_with("openraft::") && line["level"] == "WARN"
        });
    let of_library: Vec<Value> = of_library.collect();
    assert!(of_library.len() <= 2, "{of_library:#?}");

    let leader = cluster.agreed_leader().await.node_id;
    cluster.freeze(Member::Master(leader));
    until_logged(&cluster, "leader_silent", |master, line| {
        master != leader && line["leader"] == leader
    })
    .await;
    cluster.thaw(Member::Master(leader));
    cluster.agreed_leader().await;
}

#[test]
fn what_goes_wrong_before_there_is_a_log_is_json_too() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path().to_str().expect("UTF-8");
    let json = [("REGENCY_LOG_FORMAT", "json")];
    let master = [
        "master",
        "--id=1",
        "--data-dir",
        dir,
        "--peers=2=127.0.0.1:1:2:3",
    ];
    for (args, variables, said) in [
        (
            &[&["--log-format", "json"], &master[..]].concat()[..],
            &[][..],
            "--peers",
        ),
        (&master[..], &json[..], "--peers"),
        (&["master", "--id=many", "--log-format=json"], &[], "many"),
        (&["agent"], &json, "--master"),
        (&["local", "--masters=2"], &json, "--masters"),
        (
            &["chaos", "run", "--scenario=none-such"],
            &json,
            "none-such",
        ),
        (&["task-shim"], &json, "task-shim"),
    ] {
        let output = Command::new(binary::regency())
            .args(args)
            .envs(variables.iter().copied())
            .stdin(Stdio::null())
            .output()
            .expect("the binary runs");
        let error = String::from_utf8(output.stderr).expect("text");
        assert!(!output.status.success() && !error.is_empty(), "{args:?}");
        let lines = error.lines().map(serde_json::from_str::<Value>);
        let lines = lines.collect::<Result<Vec<_>, _>>();
        let lines = lines.unwrap_or_else(|why| panic!("{args:?}: {why}: {error}"));
        let last = lines.last().and_then(|line| line["message"].as_str());
        assert!(
            last.is_some_and(|last| last.contains(said)),
            "{args:?}: {error}"
        );
    }
    // Commands for people speak to people.
    let output = Command::new(binary::regency())
        .args(["status", "--masters=none"])
        .envs(json)
        .output()
        .expect("the binary runs");
    assert!(output.stderr.starts_with(b"error: "));
}
