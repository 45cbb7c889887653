//! Test of the migration of a running cluster to TLS, authentication and ACLs, one process at a time.

use std::path::Path;
use std::time::Duration;

use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::ledger::Ledger;
use regency_chaos_tests::scheduler::Scheduler;
use regency_client::v1::{ExecutorId, ExecutorInfo, Filters, TaskId, TaskState};
use regency_client::{Credentials, Denial, Event, Framework, FrameworkBuilder, Http};
use regency_testkit::wait::{PATIENCE, eventually};
use regency_tls::issue::Validity;
use regency_tls::{Files, Mode, Tls};
use serde_json::json;

use crate::tls::common::{authority, fails, identity, issue, shell, until_all, write};
use crate::tls::load::Load;

const TASKS: [&str; 2] = ["command", "custom"];

/// A framework without a principal.
fn framework() -> FrameworkBuilder {
    Framework::builder("from before")
        .failover_timeout(Duration::from_hours(1))
        .framework_info(|info| info.checkpoint = Some(true))
}

/// Runs a command and a custom executor, and leaves the other resources to the load.
async fn launch_tasks(scheduler: &mut Scheduler, ledger: &Ledger) {
    scheduler
        .until("offers of both agents", |it| it.offers.len() == 2)
        .await;
    scheduler.framework.suppress(&[]).await.expect("suppressed");
    let first = scheduler.take_offer().await;
    let second = scheduler.take_offer().await;
    let custom = ledger.task("custom", "exec python3 -c \"$PROGRAM\"");
    let mut custom = custom
        .env("PROGRAM", include_str!("executor.py"))
        .on(&second);
    custom.executor = Some(ExecutorInfo {
        executor_id: ExecutorId {
            value: "custom".to_owned(),
        },
        command: custom.command.take(),
        resources: custom.resources.clone(),
        ..ExecutorInfo::default()
    });
    for (task, offer) in [
        (ledger.waiting_task("command").on(&first), first),
        (custom, second),
    ] {
        let never = Some(Filters {
            refuse_seconds: Some(3600.0),
        });
        scheduler
            .framework
            .launch([offer.id], [task], never)
            .await
            .expect("launched");
    }
    scheduler
        .until_all_are(TaskState::TaskRunning, &TASKS)
        .await;
}

/// `ops` may do what the load does, and `guest` may not.
fn access_flags(dir: &Path) -> [String; 2] {
    let only_ops = |objects: &str| {
        json!([
            {"principals": {"values": ["ops"]}, objects: {"type": "ANY"}},
            {"principals": {"type": "ANY"}, objects: {"type": "NONE"}},
        ])
    };
    let acls = json!({
        "register_frameworks": only_ops("roles"), "update_weights": only_ops("roles"), "update_quotas": only_ops("roles"),
        "run_tasks": only_ops("users"), "view_tasks": only_ops("users"), "view_frameworks": only_ops("users"),
    });
    let credentials = ["ops", "guest"].map(|name| json!({"principal": name, "secret": name}));
    [
        ("acls", acls),
        ("credentials", json!({"credentials": credentials})),
    ]
    .map(|(name, content)| {
        std::fs::write(dir.join(name), content.to_string()).expect("written");
        format!("--{name}={}", dir.join(name).display())
    })
}

fn strict_flags(member: Member) -> Vec<String> {
    let own = match member {
        Member::Master(_) => "--authenticate-http-frameworks --authenticate-agents",
        Member::Agent(_) => "--authenticate-http-executors",
    };
    let all = "--tls=require --authorization=enforce --authenticate-http-readonly --authenticate-http-readwrite";
    all.split(' ')
        .chain(own.split(' '))
        .map(str::to_owned)
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_under_load_is_switched_without_losing_a_task_or_a_framework() {
    if !regency_testkit::prerequisites::has_programs(&["python3"]) {
        return;
    }
    let tmp = tempfile::tempdir().expect("a directory");
    let dir = tmp.path();
    let authority = authority(dir, "prod");
    let ledger = Ledger::new(dir);
    let access = access_flags(dir);
    let certificate = |member| issue(&authority, &identity(member), Validity::days(90)).flags();
    let tls = Tls::client(
        Mode::Offer,
        Files {
            ca: authority.bundle(),
            own: None,
        },
    )
    .expect("the CAs");
    let caller =
        |name| Http::new(&tls).with_credentials(&Credentials::basic(name, name).expect("a name"));

    let mut cluster = Cluster::start_heavy(&["--timing=wan"]).await;
    let masters = cluster.masters();
    let mut plain = Scheduler::with(framework(), &masters).await;
    let framework_id = plain.framework.id().expect("subscribed");
    launch_tasks(&mut plain, &ledger).await;
    let executor_pid = plain.updates["custom"]
        .last()
        .and_then(|it| it.message.clone());
    cluster.set_http(caller("ops"));
    let load = plain.receive_during(Load::start(&cluster)).await;

    // Skipping `offer` would cut a master off.
    let first = Member::Master(1);
    cluster.terminate(first).await;
    let hasty = [&cluster.info(first).argv[1..], &certificate(first)]
        .concat()
        .join("' '");
    let hasty = format!("regency '{hasty}' --tls=require --log-filter=error");
    fails(
        dir,
        &hasty,
        &[
            "master 2 at 127.0.0.1:",
            "master 3 at 127.0.0.1:",
            "--tls=offer",
        ],
    )
    .await;

    for member in cluster.members() {
        let lenient = ["--tls=offer", "--authorization=report"].map(str::to_owned);
        let flags = [&certificate(member)[..], &access, &lenient].concat();
        plain
            .receive_during(load.restart(&mut cluster, member, &flags))
            .await;
        if member == first {
            eventually(async || {
                let (_, status) = shell(
                    dir,
                    &format!("regency status --masters {}", masters.join(",")),
                )
                .await;
                for part in [
                    "off (masters 2, 3), offer (master 1)",
                    "127.0.0.1 (raft)",
                    "ACLs differ",
                ] {
                    assert!(status.contains(part), "{status}");
                }
            })
            .await;
        }
    }
    until_all(&cluster, "only clients are plain", |tls| {
        tls.plain_peers.iter().all(|peer| peer.port == "http")
    })
    .await;

    // The framework is restarted with a CA and a secret.
    plain
        .framework
        .suppress(&[])
        .await
        .expect("plain calls still work");
    let mut updates = std::mem::take(&mut plain.updates);
    drop(plain);
    let secured = framework().framework_id(framework_id).http(caller("ops"));
    let (framework, mut events) = secured
        .masters(&masters)
        .role("chaos")
        .connect()
        .expect("addresses");
    let declining = framework.clone();
    let ended = tokio::spawn(async move {
        while !updates
            .values()
            .all(|all| all.last().is_some_and(regency_client::is_terminal))
        {
            match events.next().await.expect("the framework lives") {
                Event::Update(status) => updates
                    .entry(status.task_id.value.clone())
                    .or_default()
                    .push(status),
                Event::Offers(offers) => {
                    declining.suppress(&[]).await.expect("suppressed");
                    declining
                        .decline(offers.into_iter().map(|offer| offer.id), None)
                        .await
                        .expect("declined");
                }
                Event::Refused(why) => panic!("{why}"),
                _ => {}
            }
        }
        (updates, events)
    });

    for member in cluster.members() {
        load.restart(&mut cluster, member, &strict_flags(member))
            .await;
    }
    until_all(&cluster, "TLS is required", |tls| tls.mode == Mode::Require).await;
    let leader = &cluster
        .info(Member::Master(cluster.leader().await.node_id))
        .http;
    let denial = async |http| Denial::of(&write(&http, leader).await);
    assert_eq!(denial(Http::default()).await, Some(Denial::NeedsTls));
    assert_eq!(denial(Http::new(&tls)).await, Some(Denial::Unauthenticated));
    assert!(matches!(
        denial(caller("guest")).await,
        Some(Denial::Forbidden(_))
    ));

    // Both tasks ran throughout, and the executor and its agent still communicate in both directions.
    ledger.release("command");
    let custom = TaskId {
        value: "custom".to_owned(),
    };
    framework.kill(custom, None).await.expect("answered");
    let ended = tokio::time::timeout(PATIENCE, ended).await;
    let (updates, _events) = ended.expect("both tasks end").expect("no refusal");
    let [command, custom] = TASKS.map(|task| updates[task].last().expect("an update"));
    assert_eq!(command.state(), TaskState::TaskFinished, "{command:?}");
    assert_eq!(
        (custom.state(), &custom.message),
        (TaskState::TaskKilled, &executor_pid)
    );
    assert!(
        updates
            .values()
            .flatten()
            .all(|it| it.state() != TaskState::TaskLost),
        "{updates:#?}"
    );
    ledger.assert_ran_once(TASKS);
    load.verify().await;
}
