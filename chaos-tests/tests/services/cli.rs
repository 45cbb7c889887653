//! Tests of `regency service`: stalled deployments, rollbacks and failed upgrades. The test with ACLs is in
//! `tests/access`.

use regency_chaos_tests::cluster::{Cluster, Member, is_running};
use regency_chaos_tests::operator::{Operator, text};
use regency_testkit::wait::{eventually, until, until_true};
use serde_json::json;

use crate::services::client::{Client, app};

async fn one_master() -> Cluster {
    Cluster::start(&["--masters=1", "--timing=wan", "--agents=1"]).await
}

/// Runs `regency service`, and returns its standard error.
async fn service(cluster: &Cluster, args: &[&str], succeeds: bool) -> String {
    let operator = Operator::for_masters([cluster.masters()[0].clone()]);
    let output = operator.regency("service", args).await;
    let said = text(&output.stderr);
    assert_eq!(output.status.success(), succeeds, "{args:?}: {said}");
    said
}

#[tokio::test]
async fn a_file_whose_deployment_is_stalled_fails_again() {
    let cluster = one_master().await;
    let file = cluster.dir().join("app.json").display().to_string();
    let web = app(json!({"id": "web", "cpus": 99}));
    std::fs::write(&file, web.to_string()).unwrap();
    for _ in 0..2 {
        let said = service(&cluster, &["apply", &file, "--timeout=2s"], false).await;
        assert!(said.contains("still in progress"), "{said}");
    }
}

#[tokio::test]
async fn a_file_without_apps_can_be_applied_again() {
    let cluster = one_master().await;
    let file = cluster.dir().join("apps.json").display().to_string();
    for text in ["[]", r#"{"id": "shop", "apps": []}"#] {
        std::fs::write(&file, text).unwrap();
        for _ in 0..2 {
            service(&cluster, &["apply", &file], true).await;
        }
    }
}

#[tokio::test]
async fn a_removal_in_progress_can_be_rolled_back() {
    let cluster = one_master().await;
    let file = cluster.dir().join("app.json").display().to_string();
    let started = cluster.dir().join("started");
    let cmd = format!(
        "trap '' TERM; touch {}; while [ -e {file} ]; do sleep 0.1; done",
        started.display()
    );
    let web = app(json!({"id": "web", "cmd": cmd, "taskKillGracePeriodSeconds": 60}));
    std::fs::write(&file, web.to_string()).unwrap();
    service(&cluster, &["apply", &file], true).await;
    until_true("it ignores SIGTERM", || started.exists()).await;
    // With --force too it is undone, and not just canceled.
    for flags in [&["--detach"][..], &["--detach", "--force"]] {
        service(&cluster, &["remove", "web", "--detach"], true).await;
        service(&cluster, &[&["rollback", "web"], flags].concat(), true).await;
        service(&cluster, &["versions", "web"], true).await;
    }
    std::fs::remove_file(&file).unwrap();
}

#[tokio::test]
async fn a_broken_upgrade_fails_with_its_stderr_and_shows_in_the_status_and_on_the_overview() {
    let cluster = one_master().await;
    let file = cluster.dir().join("web.yaml").display().to_string();
    let write = |fields: &str| {
        std::fs::write(&file, format!("id: web\ncpus: 100m\nmem: 32Mi\n{fields}\n")).unwrap()
    };
    write("cmd: exec sleep 1000");
    service(&cluster, &["apply", &file], true).await;
    // Without the label, the deployment would give up its lock for the moments in which the failing shell runs.
    write("cmd: no-such-program\nlabels: {REGENCY_MIN_UPTIME_SECONDS: 10}");
    let said = service(&cluster, &["apply", &file], false).await;
    assert!(
        said.contains("no-such-program") && said.contains("1 old instance"),
        "{said}"
    );
    eventually(async || {
        let said = service(&cluster, &["logs", "web"], true).await;
        assert!(said.contains("no-such-program"), "{said}");
    })
    .await;

    let operator = Operator::for_masters([cluster.masters()[0].clone()]);
    let client = Client::new(&cluster.masters()[0]);
    for (command, args, part) in [
        ("status", &[][..], "app /web keeps failing"),
        (
            "service",
            &["status", "web"],
            "1 of 1, 0 of the newest version",
        ),
        ("service", &["list"], "failing"),
        ("ps", &["--framework=marathon"], "web.instance-"),
    ] {
        eventually(async || {
            let output = operator.regency(command, args).await;
            assert!(
                output.status.success() && text(&output.stdout).contains(part),
                "{output:?}"
            );
        })
        .await;
    }
    client.until_contains("/ui", "app /web keeps failing").await;
    let series = r#"regency_master_problem{problem="service-failing",subject="/web"} 1"#;
    client.until_contains("/metrics", series).await;
    // A failed upgrade holds no lock, and the rollback passes over both broken versions.
    write("cmd: no-such-program-either");
    service(&cluster, &["apply", &file, "--detach"], true).await;
    service(&cluster, &["rollback", "web"], true).await;
    eventually(async || {
        assert_eq!(client.get("/regency/problems").await["problems"], json!([]));
    })
    .await;
    service(&cluster, &["scale", "web", "0"], true).await;
    let said = service(&cluster, &["rollback", "web", "--detach"], true).await;
    let warnings: Vec<_> = said
        .lines()
        .filter(|it| it.starts_with("warning"))
        .collect();
    assert!(
        matches!(warnings[..], [it] if it.contains("only settings such as the count")),
        "{said}"
    );
}

#[tokio::test]
async fn an_instance_that_ignores_sigterm_is_killed_although_its_agent_has_ended() {
    let mut cluster = Cluster::start(&["--masters=1", "--timing=wan", "--agents=1"]).await;
    let client = Client::new(&cluster.masters()[0]);
    let file = cluster.dir().join("pid");
    let cmd = format!(
        "trap 'echo $$ > {}' TERM; while :; do sleep 0.1; done",
        file.display()
    );
    let web = app(json!({"cmd": cmd, "taskKillGracePeriodSeconds": 3}));
    client.deploy("PUT /v2/apps/web", web).await;
    client.ok("DELETE /v2/apps/web", json!(null)).await;
    let pid = until("it gets its signal", || async {
        std::fs::read_to_string(&file).ok()?.trim().parse().ok()
    })
    .await;
    cluster.kill(Member::Agent(1)).await;
    until_true("its shim kills it", || !is_running(pid)).await;
}

#[tokio::test]
async fn apply_fails_for_an_unchanged_app_that_is_down_also_beside_a_canary() {
    let cluster = one_master().await;
    let client = Client::new(&cluster.masters()[0]);
    let file = cluster.dir().join("apps.json").display().to_string();
    let broken = cluster.dir().join("broken");
    let write = |release: &str| {
        let worker = format!("while ! test -f {}; do sleep 0.1; done", broken.display());
        let apps = json!([
            app(json!({"id": "worker", "cmd": worker})),
            app(json!({"id": "web", "env": {"RELEASE": release}, "canary": {}})),
        ]);
        std::fs::write(&file, apps.to_string()).unwrap();
    };
    write("1");
    service(&cluster, &["apply", &file], true).await;
    std::fs::write(&broken, "").unwrap();
    client
        .until_contains("/regency/problems", "/worker keeps failing")
        .await;
    write("2");
    let said = service(&cluster, &["apply", &file], false).await;
    assert!(
        said.contains("no instance of this version of /worker serves"),
        "{said}"
    );
    // A scaling is no release.
    service(&cluster, &["scale", "web", "2"], true).await;
    service(
        &cluster,
        &["promote", "web", "--if-version", "v2", "--detach"],
        true,
    )
    .await;
}
