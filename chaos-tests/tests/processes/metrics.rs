//! Test of the Prometheus metrics: masters and agents emit exactly those that `docs/reference/metrics.md` lists.

use std::collections::BTreeMap;

use regency_chaos_tests::binary;
use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::ledger::Ledger;
use regency_chaos_tests::metrics::{Catalogue, Mention, exported};
use regency_chaos_tests::operator::Operator;
use regency_chaos_tests::scheduler::Scheduler;
use regency_client::Http;
use regency_client::v1::TaskState;
use regency_testkit::wait::{PATIENCE, eventually};

/// Gauges and counters that a healthy cluster does not emit, and why.
const RARE: [(&str, &str); 15] = [
    ("regency_master_autoscale_instances", "no app has autoscale"),
    (
        "regency_master_autoscale_instances_needed",
        "no app has autoscale",
    ),
    (
        "regency_master_peer_cluster_silent_seconds",
        "it has no peers",
    ),
    (
        "regency_master_peer_cluster_open_requests",
        "it has no peers",
    ),
    ("regency_master_peer_cluster_placed_runs", "it has no peers"),
    ("regency_master_peer_cluster_guest_runs", "it has no peers"),
    ("regency_master_problem", "nothing is wrong"),
    ("regency_master_problem_role", "nothing is wrong"),
    ("regency_raft_snapshot_bytes", "no snapshot is due"),
    ("regency_raft_snapshot_sending_ratio", "no snapshot is due"),
    (
        "regency_raft_snapshot_receiving_ratio",
        "no snapshot is due",
    ),
    (
        "regency_raft_state_agreed_index",
        "states are compared later",
    ),
    (
        "regency_master_agent_file_requests_total",
        "nobody reads files of agents",
    ),
    (
        "regency_raft_start_step_seconds",
        "a start of less than a moment is not looked at",
    ),
    (
        "regency_raft_start_stalled_seconds",
        "a start of less than a moment is not looked at",
    ),
];

/// Metrics that come from control groups, which an agent has only as root.
const CGROUP_METRICS: [&str; 2] = [
    "regency_agent_role_cpu_seconds_total",
    "regency_agent_role_memory_bytes",
];

/// The metrics of one process.
struct Scrape {
    series: Vec<(Mention, f64)>,
    types: BTreeMap<String, String>,
}

impl Scrape {
    async fn from(address: &str) -> Self {
        let answer = Http::default().get(address, "/metrics", PATIENCE).await;
        let text = answer.expect("an answer").text();
        let types = text.lines().filter_map(|line| line.strip_prefix("# TYPE "));
        let types = types.filter_map(|line| line.split_once(' '));
        Self {
            series: text.lines().filter_map(exported).collect(),
            types: types
                .map(|(name, kind)| (name.to_owned(), kind.to_owned()))
                .collect(),
        }
    }

    fn has_number(&self, name: &str) -> bool {
        let mut series = self.series.iter();
        series.any(|(mention, value)| mention.series == name && !value.is_nan())
    }
}

/// The metrics that too few or too many processes emit.
fn mismatches(catalogue: &Catalogue, scraped: &[Scrape]) -> Vec<String> {
    let mut amiss = Vec::new();
    for (name, listed) in &catalogue.0 {
        if listed.kind == "histogram" || RARE.iter().any(|(rare, _)| rare == name) {
            continue;
        }
        let n = scraped.iter().filter(|one| one.has_number(name)).count();
        let is_right = match listed.scope.as_str() {
            "cluster" => n == scraped.len(),
            "leader" => n == 1,
            _ => n > 0,
        };
        if !is_right {
            amiss.push(format!("{name} ({}) has a number at {n}", listed.scope));
        }
    }
    amiss
}

/// Waits until everything that is listed is emitted, and finds nothing else.
async fn assert_all_emitted(catalogue: &Catalogue, addresses: &[String]) {
    let scraped = eventually(async || {
        let mut scraped = Vec::new();
        for address in addresses {
            scraped.push(Scrape::from(address).await);
        }
        let amiss = mismatches(catalogue, &scraped);
        assert!(amiss.is_empty(), "of {addresses:?}: {amiss:#?}");
        scraped
    })
    .await;
    for (mention, _) in scraped.iter().flat_map(|one| &one.series) {
        if let Err(why) = catalogue.check(mention) {
            panic!("docs/reference/metrics.md does not list what is emitted: {why}");
        }
    }
    for (name, kind) in scraped.iter().flat_map(|one| &one.types) {
        let (_, listed) = catalogue.find(name).expect("each has a series");
        assert_eq!(*kind, listed.kind, "the type of {name}");
    }
}

/// The build metric has what `regency version` prints.
async fn assert_build_is_exported(address: &str) {
    let mut version = std::process::Command::new(binary::regency());
    let printed = version
        .args(["version", "--json"])
        .output()
        .expect("it runs");
    let build: BTreeMap<String, serde_json::Value> =
        serde_json::from_slice(&printed.stdout).expect("JSON");
    let answer = Http::default().get(address, "/metrics", PATIENCE).await;
    let text = answer.expect("an answer").text();
    let line = text
        .lines()
        .find(|line| line.starts_with("regency_build_info{"));
    let line = line.expect("the build metric");
    for label in ["version", "commit", "feature_level"] {
        let value = build[label].to_string();
        let pair = format!("{label}=\"{}\"", value.trim_matches('"'));
        assert!(line.contains(&pair), "no {pair} in {line}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn masters_and_agents_emit_what_is_listed() {
    let dir = tempfile::tempdir().expect("a directory");
    let ledger = Ledger::new(dir.path());
    let cluster = Cluster::start(&["--agents", "1"]).await;
    let mut scheduler = Scheduler::start("measured", &cluster.masters()).await;
    let offer = scheduler.take_offer().await;
    let task = ledger.waiting_task("measured").on(&offer);
    scheduler.launch(offer.id, vec![task]).await;
    scheduler
        .until_all_are(TaskState::TaskRunning, &["measured"])
        .await;
    let operator = Operator::for_masters(cluster.masters());
    let created = operator
        .regency("pool", &["set", "measured", "--limit", "cpus:1"])
        .await;
    assert!(created.status.success(), "{created:?}");
    let group = [
        "group",
        "set",
        "measured",
        "--resources=cpus:1;mem:64",
        "--max=1",
    ];
    let created = operator.regency("agents", &group).await;
    assert!(created.status.success(), "{created:?}");
    assert_all_emitted(&Catalogue::from_section("Masters"), &cluster.masters()).await;
    let agent = cluster.info(Member::Agent(1)).http.clone();
    let mut of_agents = Catalogue::from_section("Agents");
    if !regency_testkit::prerequisites::has_root() {
        let expected = &mut of_agents.0;
        expected.retain(|name, _| !CGROUP_METRICS.contains(&name.as_str()));
    }
    assert_all_emitted(&of_agents, std::slice::from_ref(&agent)).await;
    for address in [&agent, &cluster.masters()[0]] {
        assert_build_is_exported(address).await;
    }
    ledger.release("measured");
}
