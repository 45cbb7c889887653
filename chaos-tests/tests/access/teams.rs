//! Tests of a team's daily work beside the work of others: what it may do to its own, and learns of theirs.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;

use regency_chaos_tests::cluster::Member;
use regency_chaos_tests::operator::{Operator, text};
use regency_testkit::wait::until;
use regency_tls::Identity;
use serde_json::{Value, json};

use crate::access::fixture::{Fixture, call, get, read, run};

impl Fixture {
    /// The output of a command line that must succeed, or must fail.
    async fn command(&self, principal: &str, line: &str, succeeds: bool) -> String {
        let files = self
            .cluster
            .authority()
            .files(&Identity::Client(principal.into()));
        let words: Vec<&str> = line.split(' ').collect();
        let output = Operator::for_masters([self.leader.clone()])
            .with_flags(files.flags())
            .regency(words[0], &words[1..])
            .await;
        let output_text = text(&output.stderr) + &text(&output.stdout);
        assert_eq!(output.status.success(), succeeds, "{line}: {output_text}");
        output_text
    }

    async fn command_with_file(&self, principal: &str, line: &str, content: Value) -> String {
        let path = self.cluster.dir().join("definition.json");
        std::fs::write(&path, content.to_string()).unwrap();
        self.command(principal, &format!("{line} {}", path.display()), true)
            .await
    }
}

fn app(id: &str, role: &str, user: &str) -> Value {
    json!({"id": id, "role": role, "user": user, "cpus": 0.1, "mem": 32, "cmd": "exec sleep 1000", "labels": {"REGENCY_MIN_UPTIME_SECONDS": "0"}})
}

#[tokio::test]
async fn a_team_reaches_its_own_tasks_and_learns_no_names_of_others() {
    let world = Fixture::with(&[
        "--masters=1",
        "--agent-flag=--switch-user=false",
        "--master-flag=--authenticate-http-metrics",
    ])
    .await;
    let mut payroll = app("payroll", "team", "root");
    payroll["autoscale"] = json!({"max": 1, "cpuPercent": 50});
    let apps = json!([
        payroll,
        app("neighbour", "other", "nobody"),
        app("web", "team", "nobody")
    ]);
    world
        .command_with_file("admin", "service apply", apps)
        .await;
    let mut own = world.framework(&world.team, "team", "nobody").await;
    run(&mut own, "own-task", |_| {}).await;
    let mut other = world.framework(&world.admin, "team", "nobody").await;
    run(&mut other, "other-task", |_| {}).await;

    for name in ["web", "own-task"] {
        let output = world
            .command("team", &format!("explain task {name}"), true)
            .await;
        assert!(output.contains("has been running"), "{output}");
        world.command("team", &format!("kill {name}"), true).await;
    }
    for name in ["neighbour", "other-task"] {
        let output = world.command("team", &format!("kill {name}"), false).await;
        assert!(output.contains("kill_tasks"), "{output}");
    }
    let tasks = read(&world.admin, &world.leader, "/v2/apps/payroll/tasks").await;
    let kill = json!({"framework_id": {"value": "regency-services-1"}, "task_id": {"value": tasks["tasks"][0]["id"]}});
    assert_eq!(
        call(&world.team, &world.leader, "KILL_TASK", &kill).await.0,
        403
    );
    let output = world.command("team", "explain task payr", false).await;
    assert!(!output.contains("payroll"), "{output}");
    world.command("team", "explain role team", false).await;

    world
        .command(
            "admin",
            "pool set payroll --guarantee cpus:1000 --force",
            true,
        )
        .await;
    world.command_with_file("team", "job apply", json!({"id": "report", "run": {"cmd": "true", "cpus": 0.1, "role": "team", "user": "nobody"}})).await;
    world.command("team", "job run report --detach", true).await;
    let output = world.command("team", "explain job report", true).await;
    assert!(
        output.contains("guarantee") && !output.contains("payroll"),
        "{output}"
    );
    until("the administrator's metrics have the names", || async {
        let metrics = get(&world.admin, &world.leader, "/metrics").await.1;
        let labels = ["app=\"/payroll", "pool=\"payroll", "role=\"payroll"];
        labels.iter().all(|it| metrics.contains(it)).then_some(())
    })
    .await;
    for (client, sees_payroll) in [(&world.admin, true), (&world.team, false)] {
        let series = get(client, &world.leader, "/metrics/workloads").await.1;
        assert!(series.contains("job_id=\"report\""), "{series}");
        assert_eq!(series.contains("payroll"), sees_payroll, "{series}");
    }
    let metrics = get(&world.team, &world.leader, "/metrics").await.1;
    assert!(
        metrics.contains("regency_cluster_frameworks") && !metrics.contains("payroll"),
        "{metrics}"
    );
}

#[tokio::test]
async fn unknown_principals_agent_names_and_open_key_files_are_reported() {
    const WARNING: &str = "key file is accessible to all users";
    let mut world = Fixture::with_one_master().await;
    for (principal, is_unknown) in [("team", false), ("taem", true)] {
        let output = world
            .command("admin", &format!("token create {principal}"), true)
            .await;
        assert_eq!(output.contains("no ACL names"), is_unknown, "{output}");
    }
    let labels = until("the agent's name is recorded", || async {
        let targets = read(&world.admin, &world.leader, "/regency/targets?kind=agent").await;
        Some(targets[0]["labels"].clone()).filter(|it| it["__meta_regency_agent_name"].is_string())
    })
    .await;
    let name = labels["__meta_regency_agent_name"].as_str().unwrap();
    let output = world.command("admin", "agents list", true).await;
    assert!(output.trim_end().ends_with(name), "{output}");

    let master = Member::Master(1);
    let log_path = world.cluster.info(master).log.clone();
    let warnings = || {
        std::fs::read_to_string(&log_path)
            .unwrap()
            .matches(WARNING)
            .count()
    };
    assert_eq!(warnings(), 0);
    world.cluster.kill(master).await;
    world.cluster.restart_with(master, |argv| {
        for (flag, file) in [
            ("--secrets-key-file", ""),
            ("--agent-ca-dir", "/agent-ca.key"),
        ] {
            let mut words = argv.iter().flat_map(|it| it.splitn(2, '='));
            words.find(|it| *it == flag).unwrap();
            let path = format!("{}{file}", words.next().unwrap());
            std::fs::set_permissions(path, Permissions::from_mode(0o644)).unwrap();
        }
    });
    until("the master warns of both keys", || async {
        (warnings() == 2).then_some(())
    })
    .await;
}
