//! Tests of the web UI: escaping of hostile names on every page, actions, search, unknown objects, and content
//! negotiation.

use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use regency_api::clusters::{ClusterEntry, ClusterList, ClusterRoom, ClusterSummary};
use regency_raft_store::{DiskSpace, DiskSpaceLevel, Role, Status};
use regency_state::model::Capabilities;
use regency_types::{Incarnation, NodeId, TaskState, Term};
use regency_wire::v1;

use super::action::OperatorAction;
use super::page::Page;
use super::page_context::{PageContext, StatusLine};
use super::table_query::TableQuery;
use crate::api::testing::TestMaster;
use crate::query::LocalState;
use crate::query::fixture::{Cluster, identity};

const HOSTILE: &str = "<script>alert(1)</script>\"'&";

fn page_context(cluster: &Cluster) -> PageContext {
    PageContext {
        state: cluster.state.clone(),
        index: 9,
        jobs: None,
        endpoint_cache: None,
        local: LocalState::default(),
        identity: Arc::new(identity()),
        status: Status {
            node: NodeId(1),
            incarnation: Incarnation(1),
            cluster: None,
            term: Term(1),
            role: Role::Follower,
            leader: None,
            voted_for: NodeId(1),
            last_log_index: None,
            committed_index: None,
            applied_index: None,
            snapshot_index: None,
            purged_index: None,
            last_quorum_ack: None,
            last_leader_contact: None,
            disk_room: DiskSpace {
                level: DiskSpaceLevel::Enough,
                free_bytes: 1 << 30,
                reserve_bytes: 0,
            },
            snapshot_receiving: None,
            halted: None,
            members: Vec::new(),
        },
        status_line: StatusLine {
            leader: None,
            outage: Some(HOSTILE.to_owned()),
            out_of_touch_leader: None,
            age: Some(Duration::ZERO),
        },
        allows_actions: true,
        has_peers: false,
        leader_query_html: None,
        instance_usage: Arc::default(),
        catalog: regency_services::Catalog::from_state(&cluster.state),
        rights: crate::workload::WorkloadRights(regency_auth::Caller::default()),
        is_filtered: false,
        health: None,
    }
}

/// A cluster with one of everything, and the pages about each.
fn cluster() -> (Cluster, Vec<Page>) {
    let mut cluster = Cluster::new();
    let agent = cluster.agent(1, "cpus:4;mem:4096;disk:100");
    let capabilities = Capabilities {
        partition_aware: true,
        ..Capabilities::default()
    };
    let framework = cluster.subscribe("eng", capabilities);
    let mut task = Cluster::task_info("t <1>");
    HOSTILE.clone_into(&mut task.name);
    task.command = Some(v1::CommandInfo {
        value: Some(HOSTILE.to_owned()),
        ..v1::CommandInfo::default()
    });
    cluster.launch(&framework, "eng", &agent, vec![(task, "cpus:1;mem:32")]);
    let key = Cluster::key(&framework, "t <1>");
    cluster.run_through(&key, &[TaskState::Running]);
    let other = cluster.agent(2, "cpus:1;mem:32");
    cluster.offer(&framework, "eng", &other, "cpus:1");
    let record = cluster.state.framework(&framework).expect("it subscribed");
    let mut spec = record.spec.clone();
    let mut info = v1::FrameworkInfo::decode(spec.info.clone()).expect("an info");
    HOSTILE.clone_into(&mut spec.name);
    HOSTILE.clone_into(&mut info.name);
    info.webui_url = Some("javascript:alert(1)".to_owned());
    spec.info = info.encode_to_vec().into();
    cluster.update(&framework, spec);
    let pages = Page::NAVIGATION.map(|(page, _)| page).into_iter().chain([
        Page::Agent(agent.to_string()),
        Page::Framework(framework.to_string()),
        Page::Task {
            framework: framework.to_string(),
            task: key.task.to_string(),
        },
    ]);
    (cluster, pages.collect())
}

#[test]
fn untrusted_input_is_escaped_on_every_page() {
    let (cluster, pages) = cluster();
    let context = page_context(&cluster);
    let mut n_pages_with_name = 0;
    for page in pages {
        let html = page
            .render(&context, &TableQuery::default())
            .expect("it is known");
        let html = html.into_string();
        assert!(html.contains("<h1>"), "{page:?}: {html}");
        for injection in ["<script", "javascript:", "style="] {
            assert!(
                !html.contains(injection),
                "{page:?} has {injection}: {html}"
            );
        }
        n_pages_with_name +=
            usize::from(html.contains("&lt;script&gt;alert(1)&lt;/script&gt;&quot;"));
    }
    // The overview, tasks, task, frameworks, framework, offers and agent.
    assert_eq!(n_pages_with_name, 7);
}

#[test]
fn the_answer_of_a_peer_is_text_and_a_missing_one_is_not_zero() {
    let render = |entry| {
        super::clusters::cards(&ClusterList {
            clusters: vec![entry],
        })
        .0
    };
    let silent_peer = ClusterEntry {
        name: "west".to_owned(),
        error: Some(HOSTILE.to_owned()),
        ..ClusterEntry::default()
    };
    let html = render(silent_peer.clone());
    assert!(
        html.contains("unreachable") && !html.contains("<dl"),
        "{html}"
    );
    let summary = ClusterSummary {
        name: "west".to_owned(),
        leader: HOSTILE.to_owned(),
        version: HOSTILE.to_owned(),
        feature_level: 18,
        agents: 1,
        total: ClusterRoom::default(),
        free: ClusterRoom::default(),
        problems: [(HOSTILE.to_owned(), 1)].into(),
    };
    let html = render(ClusterEntry {
        age_ms: Some(61_000),
        summary: Some(summary),
        ..silent_peer
    });
    assert!(
        html.contains("61 s ago") && !html.contains("<script"),
        "{html}"
    );
    assert_eq!(html.matches("&lt;script").count(), 4);
}

#[test]
fn actions_describe_their_effect_and_read_only_pages_have_none() {
    let (cluster, pages) = cluster();
    let mut context = page_context(&cluster);
    let expected = [
        ("drain", "kills 1 task of 1 framework"),
        ("teardown", "kills 1 task on 1 agent"),
        ("kill", "kills the task"),
    ];
    for (page, (verb, effect)) in pages[Page::NAVIGATION.len()..].iter().zip(expected) {
        let path = format!("{}/{verb}", page.path());
        let action = OperatorAction::from_path(&path).expect("an action");
        let confirmation = action.confirmation(&context).expect("it is known").0;
        assert!(
            confirmation.contains(effect) && !confirmation.contains("<script"),
            "{confirmation}"
        );
        for allows_actions in [false, true] {
            context.allows_actions = allows_actions;
            let html = page
                .render(&context, &TableQuery::default())
                .expect("it is known");
            assert_eq!(html.0.contains(&path), allows_actions, "{path}");
        }
    }
    // The page of a task with that name.
    assert_eq!(OperatorAction::from_path("/ui/tasks/f/kill"), None);
}

#[test]
fn a_search_for_failed_tasks_finds_all_that_the_overview_calls_so() {
    let (mut cluster, _) = cluster();
    let key = cluster.state.tasks().next().expect("a task").key.clone();
    cluster.report(&key, 2, TaskState::Gone);
    let context = page_context(&cluster);
    let html = |page: Page, query: &str| {
        let table_query = TableQuery::parse(Some(query));
        page.render(&context, &table_query).expect("it is known").0
    };
    assert!(html(Page::Overview, "").contains("failed-tasks"));
    assert!(html(Page::Tasks, "search=failed").contains(">1 of 1"));
    assert!(html(Page::Tasks, "search=TASK_FAILED").contains(">0 of 1"));
}

#[test]
fn an_unknown_object_has_no_page() {
    let (cluster, _) = cluster();
    let context = page_context(&cluster);
    for page in [
        Page::Agent("nobody".to_owned()),
        Page::Framework(String::new()),
        Page::Pool("unknown".to_owned()),
        Page::Service("/unknown".to_owned()),
        Page::Task {
            framework: "nobody".to_owned(),
            task: "t".to_owned(),
        },
    ] {
        assert!(
            page.render(&context, &TableQuery::default()).is_none(),
            "{page:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn browsers_get_pages_and_other_clients_get_the_api() {
    let master = TestMaster::start().await;
    let get = async |path: &str, accept: &str| {
        let request = regency_testkit::malformed::Request {
            method: "GET".into(),
            path: path.into(),
            headers: vec![("Accept".into(), accept.into())],
            body: Vec::new(),
        };
        let response = master.respond(&request).await;
        let policy = response.headers().get("content-security-policy").cloned();
        let (code, body) = master.status_and_text(response).await;
        (code, policy, body)
    };
    let (code, policy, page) = get("/", "text/html,*/*;q=0.8").await;
    assert_eq!(code, 200);
    assert!(page.starts_with("<!DOCTYPE html>"), "{page}");
    assert!(!page.contains("/ui/clusters"), "it has no peers: {page}");
    let policy = policy.expect("what the browser may load");
    assert!(
        policy
            .to_str()
            .expect("text")
            .contains("default-src 'none'")
    );
    assert!(get("/", "*/*").await.2.starts_with("Regency "));
    let framework = &master.ids.framework;
    for path in [
        "/ui/clusters",
        "/ui/tasks?search=x&sort=-State&page=7",
        &format!("/ui/frameworks/{framework}"),
        &format!(
            "/ui/agents/{}/files?path=/slave/log&view=1",
            master.ids.agent
        ),
    ] {
        let (code, _, page) = get(path, "text/html").await;
        assert_eq!(code, 200, "{path}: {page}");
    }
    assert_eq!(get("/ui/agents/nobody", "text/html").await.0, 404);
    assert_eq!(get("/ui/nothing", "text/html").await.0, 404);
    let style = page
        .split("href=\"")
        .find(|part| part.starts_with("/ui/assets/"));
    let style = style
        .and_then(|part| part.split('"').next())
        .expect("a style");
    assert_eq!(get(style, "text/css").await.0, 200);
}
