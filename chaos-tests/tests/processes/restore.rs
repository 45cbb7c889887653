//! Tests of disaster recovery: a new cluster from a backup, and from the last master of an old one. Agents and
//! frameworks continue in it.

use std::path::Path;
use std::process::Command;

use regency_chaos_tests::binary;
use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::doc_commands::PageRunner;
use regency_chaos_tests::extra_masters::{Master, MasterSlots};
use regency_chaos_tests::ledger::Ledger;
use regency_chaos_tests::operator::{Operator, text};
use regency_chaos_tests::scheduler::Scheduler;
use regency_chaos_tests::writes::{Writes, framework_ids_at};
use regency_client::Http;
use regency_client::v1::TaskState;
use regency_testkit::wait::{PATIENCE, until};
use serde_json::Value;

/// Runs a command, and returns its exit status, standard output and standard error.
async fn regency(args: &[&str]) -> (Option<i32>, String, String) {
    let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
    let run = move || Command::new(binary::regency()).args(args).output();
    let ran = tokio::task::spawn_blocking(run).await;
    let output = ran.expect("no panic").expect("the binary runs");
    (
        output.status.code(),
        text(&output.stdout),
        text(&output.stderr),
    )
}

/// Runs a command that must succeed, and returns its output.
pub(super) async fn run_ok(args: &[&str]) -> String {
    let (status, out, error) = regency(args).await;
    assert_eq!(status, Some(0), "{args:?}: {out}{error}");
    out
}

pub(super) async fn json(args: &[&str]) -> Value {
    serde_json::from_str(&run_ok(args).await).expect("JSON")
}

pub(super) fn utf8(path: &Path) -> String {
    path.to_str().expect("a path in UTF-8").to_owned()
}

/// Runs the commands of a runbook, with these in the place of what it shows.
async fn run_runbook(runbook: &str, replace: &[(&str, &str)]) {
    let reader = PageRunner {
        program: binary::regency().to_owned(),
        replace: replace
            .iter()
            .map(|(written, meant)| ((*written).to_owned(), (*meant).to_owned()))
            .collect(),
        ..PageRunner::default()
    };
    let ran = reader.run(&format!("deploy/runbooks/{runbook}")).await;
    ran.unwrap_or_else(|error| panic!("{error:#}"));
}

/// Waits until master 1 leads, with the agent.
async fn leads_with_agent(cluster: &Cluster, n_tasks: u64) {
    until("it leads with the agent and its tasks", || async {
        let status = cluster.status(1).await?;
        (status.leads() && status.agents_attached == 1 && status.tasks_active == n_tasks)
            .then_some(())
    })
    .await;
}

/// Tasks that a master knows: those that have not ended, and those that have.
async fn tasks_at(master: &str) -> (Vec<String>, Vec<String>) {
    let answer = Http::default().get(master, "/state", PATIENCE).await;
    let state: Value = serde_json::from_slice(&answer.expect("an answer").body).expect("JSON");
    let named = |field: &str| {
        let frameworks = state["frameworks"].as_array().into_iter().flatten();
        let tasks = frameworks.flat_map(|framework| framework[field].as_array());
        let names = tasks.flatten().filter_map(|task| task["id"].as_str());
        let mut names: Vec<_> = names.map(str::to_owned).collect();
        names.sort();
        names
    };
    (named("tasks"), named("completed_tasks"))
}

/// Makes masters of these numbers members with a vote.
async fn grow(operator: &Operator, all: &MasterSlots, ids: [u16; 2], dir: &Path) -> [Master; 2] {
    let new = ids.map(|id| all.start(id, &[1], dir, &[]));
    for id in ids {
        all.wait_until_responding(id).await;
        operator.run_ok(&["add", &all.spec(id)]).await;
    }
    let names = ids.map(|id| id.to_string());
    operator.run_ok(&["promote", &names[0], &names[1]]).await;
    new
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[allow(clippy::print_stderr, reason = "the figures are part of what it shows")]
async fn a_backup_under_load_becomes_a_new_cluster_that_agents_and_frameworks_go_on_in() {
    let dir = tempfile::tempdir().expect("a directory");
    let ledger = Ledger::new(dir.path());
    let mut cluster = Cluster::start(&["--masters", "1", "--agents", "1"]).await;
    let all = MasterSlots::beside(&cluster);
    let masters = cluster.masters();
    let mut scheduler = Scheduler::start("restored", &masters).await;
    let offer = scheduler.take_offer().await;
    let tasks = ["before", "ends"].map(|id| ledger.waiting_task(id).on(&offer));
    scheduler.launch(offer.id, tasks.to_vec()).await;
    scheduler
        .until_all_are(TaskState::TaskRunning, &["before", "ends"])
        .await;

    let writes = Writes::start(2, &masters);
    until("the load is on", || async {
        (framework_ids_at(&masters[0]).await.len() > 5).then_some(())
    })
    .await;
    let before = framework_ids_at(&masters[0]).await;
    let backup = utf8(&dir.path().join("backup"));
    let from = masters.join(",");
    run_ok(&[
        "snapshot",
        "save",
        "--consistent",
        "--masters",
        &from,
        &backup,
    ])
    .await;
    let later = writes.stop().await;
    let saved = json(&["snapshot", "inspect", "--json", &backup]).await;

    // What the backup does not know: a task that began, and one that ended.
    let offer = scheduler.take_offer().await;
    let task = ledger.waiting_task("after").on(&offer);
    scheduler.launch(offer.id, vec![task]).await;
    scheduler
        .until_all_are(TaskState::TaskRunning, &["after"])
        .await;
    ledger.release("ends");
    scheduler
        .until_all_are(TaskState::TaskFinished, &["ends"])
        .await;
    cluster.kill(Member::Master(1)).await;

    let data = utf8(&dir.path().join("master-1"));
    let member = all.spec(1);
    let by_the_page = utf8(&dir.path().join("by-the-page"));
    let here = [
        ("backup.snapshot", backup.as_str()),
        ("/var/lib/regency/master", &by_the_page),
        ("1=m1.example:5060:5050:5061", &member),
    ];
    run_runbook("restore-a-backup.md", &here).await;
    let restore = |flag| {
        let mut args = vec!["snapshot", "restore", &backup, "--data-dir", &data];
        args.extend(["--member", &member, flag]);
        args.retain(|arg| !arg.is_empty());
        args
    };
    let restored = json(&restore("--json")).await;
    assert_eq!(restored["snapshot"]["state_digest"], saved["state_digest"]);
    assert_ne!(restored["cluster_id"], saved["cluster_id"]);
    eprintln!("the state that was saved and restored: {saved}");
    let (status, _, error) = regency(&restore("")).await;
    assert_eq!((status, error.lines().count()), (Some(1), 1), "{error}");
    assert!(error.contains("is not empty"), "{error}");
    let files = std::fs::read_dir(dir.path().join("master-1/snapshots")).expect("made");
    for file in files {
        let path = utf8(&file.expect("listed").path());
        let inside = json(&["snapshot", "inspect", "--json", &path]).await;
        assert_eq!(inside["state_digest"], saved["state_digest"]);
        assert_eq!(inside["cluster_id"], restored["cluster_id"]);
    }

    let one = all.start(1, &[], dir.path(), &[]);
    leads_with_agent(&cluster, 2).await;
    // Every write acknowledged before the backup began is present.
    let known = framework_ids_at(&masters[0]).await;
    let lost: Vec<_> = before.difference(&known).collect();
    assert!(lost.is_empty(), "{lost:?} of {}", later.len());
    // The agent reported all its tasks: one that the backup did not know, and not the one that ended, or else that
    // task's end if the agent had not received the acknowledgement.
    let taken_over = until("the picture of the agent is taken over", || async {
        let (active, ended) = tasks_at(&masters[0]).await;
        (active == ["after", "before"] && ended == ["ends"]).then_some(())
    });
    tokio::select! {
        // The scheduler acknowledges the updates that it receives, which completes an ended task.
        () = scheduler.until("the test goes on", |_| false) => {}
        () = taken_over => {}
    }
    for id in ["before", "after"] {
        ledger.release(id);
    }
    scheduler
        .until_all_are(TaskState::TaskFinished, &["before", "after"])
        .await;

    let operator = Operator::for_masters([1, 2, 3].map(|id| all.http(id)));
    let two = grow(&operator, &all, [2, 3], dir.path()).await;
    assert_eq!(operator.voters().await, [1, 2, 3]);
    let offer = scheduler.take_offer().await;
    let task = ledger.short_task("new").on(&offer);
    scheduler.launch(offer.id, vec![task]).await;
    scheduler
        .until_all_are(TaskState::TaskFinished, &["new"])
        .await;
    ledger.assert_ran_once(["before", "ends", "after", "new"]);
    drop((one, two));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_of_three_masters_goes_on_alone_with_its_agents_and_grows_again() {
    let dir = tempfile::tempdir().expect("a directory");
    let ledger = Ledger::new(dir.path());
    let mut cluster = Cluster::start(&["--masters", "1", "--agents", "1"]).await;
    let all = MasterSlots::beside(&cluster);
    let operator = Operator::for_masters([1, 2, 3, 4, 5].map(|id| all.http(id)));
    let mut others = grow(&operator, &all, [2, 3], dir.path()).await;
    let mut scheduler = Scheduler::start("survives", &cluster.masters()).await;
    let offer = scheduler.take_offer().await;
    let task = ledger.waiting_task("a").on(&offer);
    scheduler.launch(offer.id, vec![task]).await;
    scheduler
        .until_all_are(TaskState::TaskRunning, &["a"])
        .await;
    let writes = Writes::start(1, &[all.http(1)]);
    until("some writes", || async {
        (framework_ids_at(&all.http(1)).await.len() > 5).then_some(())
    })
    .await;
    let written = writes.stop().await;

    // Two are destroyed; the third one alone can do nothing.
    for other in &mut others {
        other.kill();
        other.wipe();
    }
    cluster.kill(Member::Master(1)).await;
    let data = utf8(&cluster.info(Member::Master(1)).dir);
    let copy = utf8(&dir.path().join("copy"));
    let copied = Command::new("cp").args(["-a", &data, &copy]).status();
    assert!(copied.expect("there is cp").success());
    run_runbook("majority-lost.md", &[("/var/lib/regency/master", &copy)]).await;

    let state = json(&["raft", "state", "--data-dir", &data]).await;
    let plan = run_ok(&["recover", "--data-dir", &data]).await;
    assert!(plan.contains("nothing was changed"), "{plan}");
    assert!(plan.contains("--drop 2,3"), "{plan}");
    assert_eq!(json(&["raft", "state", "--data-dir", &data]).await, state);
    let (status, _, error) = regency(&["recover", "--data-dir", &data, "--drop", "2"]).await;
    assert_eq!(status, Some(1), "{error}");
    assert!(error.contains("2,3"), "{error}");
    let recovered = json(&["recover", "--data-dir", &data, "--drop", "2,3", "--json"]).await;
    assert_eq!(recovered["cluster_id"], state["cluster_id"]);
    assert_ne!(recovered["new_cluster_id"], state["cluster_id"]);
    assert!(Path::new(recovered["kept"].as_str().expect("a path")).is_dir());

    cluster.restart(Member::Master(1));
    leads_with_agent(&cluster, 1).await;
    let known = framework_ids_at(&all.http(1)).await;
    let lost: Vec<_> = written.difference(&known).collect();
    assert!(lost.is_empty(), "acknowledged and lost: {lost:?}");
    ledger.release("a");
    scheduler
        .until_all_are(TaskState::TaskFinished, &["a"])
        .await;
    let refused = operator.run_refused(&["add", &all.spec(2)]).await;
    assert!(refused.contains('2'), "{refused}");
    let new = grow(&operator, &all, [4, 5], dir.path()).await;
    assert_eq!(operator.voters().await, [1, 4, 5]);
    ledger.assert_ran_once(["a"]);
    drop(new);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_gives_up_no_agent_unless_it_is_released_or_restored_without_hold() {
    let dir = tempfile::tempdir().expect("a directory");
    let cluster = Cluster::start(&["--masters", "1", "--agents", "1"]).await;
    leads_with_agent(&cluster, 0).await;
    let all = MasterSlots::beside(&cluster);
    let backup = utf8(&dir.path().join("backup"));
    run_ok(&["snapshot", "save", "--masters", &all.http(1), &backup]).await;
    let impatient = ["--agent-ping-timeout=1s", "--max-agent-ping-timeouts=2"];
    let mut copies = Vec::new();
    for (id, flag) in [(2, None), (3, Some("--no-hold"))] {
        let data = utf8(&dir.path().join(format!("master-{id}")));
        let member = all.spec(id);
        let mut args = vec![
            "snapshot",
            "restore",
            &backup,
            "--data-dir",
            &data,
            "--member",
            &member,
        ];
        args.extend(flag);
        run_ok(&args).await;
        copies.push(all.start(id, &[], dir.path(), &impatient));
    }
    let problems = async |id| {
        let answer = Http::default()
            .get(&all.http(id), "/regency/problems", PATIENCE)
            .await;
        Some(text(&answer.ok()?.body)).filter(|it| it.contains("\"problems\""))
    };
    let acts = async |id| {
        problems(id)
            .await
            .filter(|it| !it.contains("restore-waits"))
    };
    until("the first copy leads", || problems(2)).await;
    let listed = until("the copy without hold acts", || acts(3)).await;
    assert!(listed.contains("agent-unreachable"), "{listed}");

    run_ok(&[
        "snapshot",
        "release",
        "--dry-run",
        "--masters",
        &all.http(2),
    ])
    .await;
    let listed = until("the first copy responds", || problems(2)).await;
    assert!(
        listed.contains("no agent has attached") && !listed.contains("agent-unreachable"),
        "{listed}"
    );
    run_ok(&["snapshot", "release", "--masters", &all.http(2)]).await;
    until("the released copy acts", || acts(2)).await;
}
