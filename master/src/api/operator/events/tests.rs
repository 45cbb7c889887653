//! Tests of operator event streams: order, resumption, slow and excess subscribers, gaps, heartbeats.

use futures::FutureExt as _;
use regency_state::Command;
use regency_state::TeardownFramework;
use regency_types::TaskState;
use regency_wire::v1::master::Event;
use regency_wire::v1::master::event::Type;

use super::*;
use crate::access::view_filter::ViewFilter;
use crate::query::fixture::{Cluster, identity};

const JSON: StreamFormat = StreamFormat {
    content: ContentType::Json,
    includes_positions: true,
};
const LIMITS: EventLimits = EventLimits {
    streams: 3,
    kept: 1_000,
    kept_bytes: 1 << 20,
    waiting_bytes: 1 << 20,
};

/// A cluster with a varied history; it has the state after each entry.
fn eventful_cluster() -> Cluster {
    let (mut cluster, key) = Cluster::with_task();
    cluster.run_through(&key, &[TaskState::Starting, TaskState::Running]);
    let other = cluster.agent(2, "cpus:4;mem:1024");
    let framework = key.framework.clone();
    let more = ["u", "v"].map(|id| (Cluster::task_info(id), "cpus:1;mem:32"));
    cluster.launch(&framework, "eng", &other, more.to_vec());
    cluster.lose_agent(&key);
    cluster.run_through(
        &Cluster::key(&framework, "u"),
        &[TaskState::Running, TaskState::Failed],
    );
    cluster.ok(Command::TeardownFramework(TeardownFramework { framework }));
    cluster
}

fn hub(limits: EventLimits, cluster: &Cluster, index: usize) -> Arc<EventHub> {
    let state = cluster.states[index].clone();
    EventHub::new(Arc::new(identity()), limits, index as u64, state)
}

fn feed(hub: &EventHub, cluster: &Cluster, from: usize) {
    for (index, state) in cluster.states.iter().enumerate().skip(from) {
        hub.apply(index as u64, state.clone());
    }
}

/// Records that wait, and whether the stream has ended behind them.
fn drain(queue: &mut queue::SubscriberQueue) -> (Vec<Bytes>, bool) {
    let mut records = Vec::new();
    loop {
        match queue.next().now_or_never() {
            Some(Some(record)) => records.push(record),
            Some(None) => return (records, true),
            None => return (records, false),
        }
    }
}

fn event(record: &[u8]) -> Event {
    let start = record.iter().position(|byte| *byte == b'\n');
    let json = &record[start.expect("a length before the event") + 1..];
    regency_wire::decode(ContentType::Json, json).expect("an event")
}

fn names(records: &[Bytes]) -> Vec<&'static str> {
    let names = records.iter().map(|record| event(record).r#type());
    names.map(|event_type| event_type.as_str_name()).collect()
}

/// The whole stream from behind `index`, record by record.
fn all(cluster: &Cluster, index: usize) -> Vec<Bytes> {
    let hub = hub(LIMITS, cluster, index);
    let mut watcher = hub.subscribe(JSON, None, ViewFilter::default());
    feed(&hub, cluster, index + 1);
    let (records, ended) = drain(&mut watcher.queue);
    assert!(!ended);
    records
}

#[test]
fn events_are_sent_in_order() {
    let published = names(&all(&eventful_cluster(), 0));
    let expected = [
        "AGENT_ADDED",
        "FRAMEWORK_ADDED",
        "TASK_ADDED",
        "TASK_UPDATED",
        "TASK_UPDATED",
        "AGENT_ADDED",
        "TASK_ADDED",
        "TASK_ADDED",
        "TASK_UPDATED",
        "AGENT_REMOVED",
        "TASK_UPDATED",
        "TASK_UPDATED",
        "TASK_UPDATED",
        "TASK_UPDATED",
        "FRAMEWORK_REMOVED",
    ];
    assert_eq!(published, expected);
}

#[test]
fn a_stream_resumes_exactly_at_any_position_on_any_master() {
    let cluster = eventful_cluster();
    let whole = all(&cluster, 0);
    // One hub that saw every entry as it was applied, and one that started later.
    for start in [0, 3] {
        let other = hub(LIMITS, &cluster, start);
        feed(&other, &cluster, start + 1);
        for n in 0..whole.len() {
            let position = event(&whole[n]).regency_position.expect("asked for");
            let after: EventPosition = position.parse().expect("a position");
            let back = other.subscribe(JSON, Some(after), ViewFilter::default());
            if after.index < start as u64 {
                assert!(back.state.is_some(), "{after} is from before its start");
                continue;
            }
            assert!(back.state.is_none());
            assert_eq!(back.position, after);
            let missed = back.missed.iter();
            let rest: Vec<Bytes> = missed
                .map(|kept| JSON.encode_record(kept.event.event(), kept.position))
                .collect();
            assert_eq!(rest, whole[n + 1..], "after {position}");
        }
    }
}

#[test]
fn an_expired_or_future_position_gets_the_full_state() {
    let cluster = eventful_cluster();
    for few in [
        EventLimits { kept: 2, ..LIMITS },
        EventLimits {
            kept_bytes: 1_500,
            ..LIMITS
        },
    ] {
        assert_resumes_only_within_history(few, &cluster);
    }
}

fn assert_resumes_only_within_history(few: EventLimits, cluster: &Cluster) {
    let hub = hub(few, cluster, 0);
    feed(&hub, cluster, 1);
    let end = cluster.states.len() as u64 - 1;
    for (after, goes_on) in [
        (Some(EventPosition::after_entry(0)), false),
        (Some(EventPosition::after_entry(end)), true),
        (
            Some(EventPosition {
                index: end,
                part: 0,
            }),
            true,
        ),
        (Some(EventPosition::after_entry(end + 1)), false),
        (None, false),
    ] {
        let watcher = hub.subscribe(JSON, after, ViewFilter::default());
        assert_eq!(watcher.state.is_none(), goes_on, "{after:?}");
    }
}

#[test]
fn only_the_subscriber_that_does_not_read_is_closed() {
    let cluster = eventful_cluster();
    let narrow = EventLimits {
        waiting_bytes: 3_000,
        ..LIMITS
    };
    let hub = hub(narrow, &cluster, 0);
    let mut slow = hub.subscribe(JSON, None, ViewFilter::default());
    let mut quick = hub.subscribe(JSON, None, ViewFilter::default());
    let mut read = Vec::new();
    for (index, state) in cluster.states.iter().enumerate().skip(1) {
        hub.apply(index as u64, state.clone());
        let (records, ended) = drain(&mut quick.queue);
        assert!(!ended);
        read.extend(records);
    }
    assert_eq!(read, all(&cluster, 0));
    let (records, ended) = drain(&mut slow.queue);
    assert!(ended, "its stream is closed");
    let bytes: usize = records.iter().map(Bytes::len).sum();
    assert!(bytes <= 3_000, "{bytes} bytes waited");
    assert_eq!(records, read[..records.len()], "and what it got is whole");
}

#[test]
fn an_excess_subscriber_closes_the_oldest_and_leaving_frees_a_slot() {
    let cluster = eventful_cluster();
    let hub = hub(LIMITS, &cluster, 0);
    let mut watchers: Vec<_> = (0..4)
        .map(|_| hub.subscribe(JSON, None, ViewFilter::default()))
        .collect();
    let ended: Vec<bool> = watchers.iter_mut().map(|w| drain(&mut w.queue).1).collect();
    assert_eq!(ended, [true, false, false, false]);
    drop(watchers.pop());
    let _new = hub.subscribe(JSON, None, ViewFilter::default());
    assert!(!drain(&mut watchers[1].queue).1, "there was room");
}

#[test]
fn after_a_gap_all_subscribers_start_again() {
    let cluster = eventful_cluster();
    let hub = hub(LIMITS, &cluster, 0);
    let mut watcher = hub.subscribe(JSON, None, ViewFilter::default());
    feed(&hub, &cluster, 1);
    let end = cluster.states.len() as u64 + 100;
    hub.reset_after_gap(end, cluster.state.clone());
    assert!(drain(&mut watcher.queue).1);
    let behind = EventPosition::after_entry(cluster.states.len() as u64 - 1);
    assert!(
        hub.subscribe(JSON, Some(behind), ViewFilter::default())
            .state
            .is_some()
    );
    let next = hub.subscribe(
        JSON,
        Some(EventPosition::after_entry(end)),
        ViewFilter::default(),
    );
    assert!(next.state.is_none());
}

#[test]
fn a_terminal_state_behind_another_update_is_sent_with_its_own_update() {
    let (mut cluster, key) = Cluster::with_task();
    let from = cluster.states.len() - 1;
    cluster.report_head(&key, 1, TaskState::Starting, TaskState::Starting);
    // The agent reports the task as running, but that update is queued behind the first.
    cluster.report_head(&key, 1, TaskState::Starting, TaskState::Running);
    cluster.acknowledge(&key, 1);
    cluster.report_head(&key, 2, TaskState::Running, TaskState::Running);
    // The same state again, with another uuid: Mesos sends an event only for a different state.
    cluster.acknowledge(&key, 2);
    cluster.report_head(&key, 3, TaskState::Running, TaskState::Running);
    let records = all(&cluster, from);
    let published: Vec<_> = records.iter().map(|record| event(record)).collect();
    let states: Vec<_> = published
        .iter()
        .map(|event| {
            let update = event.task_updated.as_ref().expect("only updates");
            (update.status.state, update.status.uuid.is_some())
        })
        .collect();
    let expected = [TaskState::Starting, TaskState::Running].map(|s| (s.number(), true));
    assert_eq!(states, expected);
}

#[test]
fn heartbeats_carry_the_current_position() {
    let cluster = eventful_cluster();
    let hub = hub(LIMITS, &cluster, 5);
    let mut watcher = hub.subscribe(JSON, None, ViewFilter::default());
    let plain = StreamFormat {
        includes_positions: false,
        ..JSON
    };
    let mut as_in_mesos = hub.subscribe(plain, None, ViewFilter::default());
    hub.heartbeat();
    let (records, _) = drain(&mut watcher.queue);
    let beat = event(&records[0]);
    assert_eq!(beat.r#type(), Type::Heartbeat);
    assert_eq!(beat.regency_position.as_deref(), Some("5"));
    let (records, _) = drain(&mut as_in_mesos.queue);
    assert_eq!(
        records[0],
        Bytes::from_static(b"20\n{\"type\":\"HEARTBEAT\"}")
    );
}
