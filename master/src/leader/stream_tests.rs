//! Tests of framework event streams: each offer is sent once and rescinded only afterwards, buffers are bounded, ends
//! of streams are attributed correctly.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use futures::StreamExt;
use regency_state::model::Capabilities;
use regency_state::{Command, RescindOffers};
use regency_types::{ClusterId, FrameworkId, StreamId, TaskState};
use regency_wire::v1::scheduler::Event;
use regency_wire::{ContentType, decode, recordio};
use tokio::sync::mpsc;

use super::Reconciliation;
use super::stream::{EventBody, FrameworkStream, Subscription};
use crate::query::fixture::Cluster;

struct Fixture {
    cluster: Cluster,
    stream: std::sync::Arc<FrameworkStream>,
    body: EventBody,
    stream_ends: mpsc::UnboundedReceiver<super::frameworks::StreamEnd>,
}

/// A stream of JSON with these first events, and what comes out of it.
fn stream(
    framework: &FrameworkId,
    id: u128,
    first: &[Event],
    bytes_max: usize,
) -> (
    std::sync::Arc<FrameworkStream>,
    EventBody,
    mpsc::UnboundedReceiver<super::frameworks::StreamEnd>,
) {
    let (sender, stream_ends) = mpsc::unbounded_channel();
    let subscription = Subscription {
        framework: framework.clone(),
        id: StreamId(id),
        content: ContentType::Json,
        cluster: Cluster::new().state.cluster().expect("a cluster"),
    };
    let counts = std::sync::Arc::default();
    let (stream, body) = FrameworkStream::new(subscription, first, bytes_max, sender, counts);
    (stream, body, stream_ends)
}

/// A stream with one offer outstanding before it was opened.
fn open(bytes_max: usize) -> Fixture {
    let mut cluster = Cluster::new();
    let agent = cluster.agent(1, "cpus:4");
    let framework = cluster.subscribe("eng", Capabilities::default());
    cluster.offer(&framework, "eng", &agent, "cpus:1");
    let (stream, body, stream_ends) = stream(&framework, 1, &[Event::heartbeat()], bytes_max);
    let state = cluster.state.clone();
    stream.send_outstanding(|| state);
    Fixture {
        cluster,
        stream,
        body,
        stream_ends,
    }
}

/// The types of the events that wait, each a record in a chunk of its own.
async fn events(body: &mut EventBody) -> Vec<&'static str> {
    let mut names = Vec::new();
    while let Some(Some(Ok(chunk))) = futures::FutureExt::now_or_never(body.next()) {
        let mut decoder = recordio::Decoder::new(1 << 20);
        decoder.feed(&chunk);
        let record = decoder.next_record().expect("framed").expect("whole");
        assert_eq!(
            decoder.next_record().expect("framed"),
            None,
            "one record, one chunk"
        );
        let event: Event = decode(ContentType::Json, &record).expect("an event");
        names.push(event.r#type().as_str_name());
    }
    names
}

#[tokio::test]
async fn the_end_of_a_task_that_was_lost_is_sent_with_the_update_that_waits() {
    let (mut cluster, key) = Cluster::with_task();
    cluster.report(&key, 1, TaskState::Running);
    let agent = cluster.state.agents().next().expect("an agent").clone();
    cluster.agent_at(2, &agent.spec.address, "cpus:1");
    let task = cluster.state.task(&key).expect("its update waits");
    assert!(task.is_terminal() && task.unacked.is_some());
    let first = [Event::heartbeat()];
    let (stream, mut body, _stream_ends) = stream(&key.framework, 1, &first, 1 << 20);
    let state = cluster.state.clone();
    stream.send_outstanding(|| state);
    assert_eq!(events(&mut body).await, ["HEARTBEAT", "UPDATE", "UPDATE"]);
}

#[tokio::test]
async fn an_offer_is_sent_once_and_its_end_only_after_it() {
    let mut opened = open(1 << 20);
    assert_eq!(events(&mut opened.body).await, ["HEARTBEAT", "OFFERS"]);
    let offer = opened.cluster.state.offers().next().expect("an offer").id;
    opened.stream.send_offers(&opened.cluster.state, &[offer]);
    assert_eq!(events(&mut opened.body).await, Vec::<&str>::new());
    opened.stream.rescind(regency_types::OfferId(99));
    assert_eq!(events(&mut opened.body).await, Vec::<&str>::new());
    opened.cluster.ok(Command::RescindOffers(RescindOffers {
        offers: vec![offer],
    }));
    opened.stream.rescind(offer);
    opened.stream.rescind(offer);
    assert_eq!(events(&mut opened.body).await, ["RESCIND"]);
    // An offer that no longer exists is not sent, even if an effect names it.
    opened.stream.send_offers(&opened.cluster.state, &[offer]);
    assert_eq!(events(&mut opened.body).await, Vec::<&str>::new());
}

#[tokio::test]
async fn an_unread_stream_is_closed_at_its_buffer_limit() {
    let mut opened = open(2000);
    for _ in 0..200 {
        opened.stream.send(&Event::heartbeat());
    }
    let seen = events(&mut opened.body).await;
    assert!(seen.len() < 150, "{}", seen.len());
    assert_eq!(
        opened.body.next().await.map(|r| r.is_ok()),
        None,
        "the stream ended"
    );
}

#[tokio::test]
async fn initial_events_come_in_batches_and_do_not_overflow_the_buffer() {
    let mut cluster = Cluster::new();
    let framework = cluster.subscribe("eng", Capabilities::default());
    let large = format!("cpus:1;zones:{{{}}}", "x".repeat(400_000));
    for n in 1..=5 {
        let agent = cluster.agent(n, &large);
        cluster.offer(&framework, "eng", &agent, &large);
    }
    let (stream, mut body, _stream_ends) = stream(&framework, 1, &[Event::heartbeat()], 2000);
    let state = cluster.state.clone();
    stream.send_outstanding(|| state);
    stream.send(&Event::heartbeat());
    let sent = events(&mut body).await;
    assert_eq!(
        sent.first().zip(sent.last()),
        Some((&"HEARTBEAT", &"HEARTBEAT"))
    );
    let offers = sent.iter().filter(|name| **name == "OFFERS").count();
    assert_eq!(offers, 5, "{sent:?}");
    // What was read counts no more; one event is sent however large it is.
    stream.send(&Event::error("x".repeat(5000)));
    assert_eq!(events(&mut body).await, ["ERROR"]);
}

#[tokio::test]
async fn dropping_the_body_reports_that_the_framework_left() {
    let mut opened = open(1 << 20);
    assert!(opened.stream_ends.try_recv().is_err());
    drop(opened.body);
    let stream_end = opened.stream_ends.try_recv().expect("a departure");
    assert_eq!(stream_end.stream, StreamId(1));
    assert!(stream_end.closed_by_framework);
}

#[tokio::test]
async fn a_framework_has_not_left_when_this_master_stops_serving() {
    let mut opened = open(1 << 20);
    let serves = std::sync::Arc::new(AtomicBool::new(true));
    let may_serve = std::sync::Arc::clone(&serves);
    let may_serve = move || std::future::ready(may_serve.load(Relaxed));
    let mut body = Box::pin(opened.body.while_serving(may_serve));
    assert!(body.next().await.is_some());
    opened.stream.send(&Event::heartbeat());
    serves.store(false, Relaxed);
    assert!(body.next().await.is_none(), "what waits is not sent");
    drop(body);
    let stream_end = opened.stream_ends.try_recv().expect("a departure");
    assert!(!stream_end.closed_by_framework);
}

#[tokio::test]
async fn a_close_with_an_error_sends_it_as_the_last_event() {
    let mut opened = open(1 << 20);
    opened.stream.close(Some("Framework failed over"));
    opened.stream.send(&Event::heartbeat());
    assert_eq!(
        events(&mut opened.body).await,
        ["HEARTBEAT", "OFFERS", "ERROR"]
    );
}

#[tokio::test]
async fn a_stream_opened_after_the_term_ends_immediately() {
    let mut opened = open(1 << 20);
    let (stream_ends, _) = mpsc::unbounded_channel();
    let streams = super::FrameworkStreams::new(stream_ends);
    streams.close_all();
    assert!(streams.insert_if_newest(std::sync::Arc::clone(&opened.stream), || true));
    assert!(streams.all().is_empty());
    assert_eq!(events(&mut opened.body).await, ["HEARTBEAT", "OFFERS"]);
    assert!(opened.body.next().await.is_none(), "the stream ended");
}

#[tokio::test]
async fn a_subscription_begins_with_what_is_outstanding_in_the_order_of_mesos() {
    let (mut cluster, key) = Cluster::with_task();
    cluster.report(&key, 1, regency_types::TaskState::Running);
    let agent = cluster.state.task(&key).expect("it runs").agent.clone();
    cluster.offer(&key.framework, "eng", &agent, "cpus:0.5");
    let term = cluster.state.term().expect("a term").clone();
    let master = crate::query::master::info(&term.master, None);
    let subscribed = Event::subscribed((&key.framework).into(), master);
    let first = [subscribed, Event::heartbeat()];
    let (stream, mut body, _stream_ends) = stream(&key.framework, 1, &first, 1 << 20);
    // From the moment in which others know the stream, they may send on it.
    let offers: Vec<_> = cluster.state.offers().map(|offer| offer.id).collect();
    stream.send_offers(&cluster.state, &offers);
    let state = cluster.state.clone();
    stream.send_outstanding(|| state);
    assert_eq!(
        events(&mut body).await,
        ["SUBSCRIBED", "HEARTBEAT", "OFFERS", "UPDATE"]
    );
}

#[tokio::test]
async fn a_stream_that_this_leader_closed_is_not_a_disconnection() {
    let mut opened = open(1 << 20);
    let framework = opened.stream.framework.clone();
    let (stream_ends, _) = mpsc::unbounded_channel();
    let streams = super::FrameworkStreams::new(stream_ends);
    assert!(streams.insert_if_newest(std::sync::Arc::clone(&opened.stream), || true));
    let (newer, _body, _departed) = stream(&framework, 2, &[], 1 << 20);
    let (overtaken, _body2, _departed2) = stream(&framework, 3, &[], 1 << 20);
    // A newer subscription takes its place: its end is not the framework's.
    assert!(streams.insert_if_newest(newer, || true));
    // A stream that a newer subscription has superseded replaces no other stream.
    assert!(!streams.insert_if_newest(overtaken, || false));
    drop(opened.body);
    let stream_end = opened.stream_ends.try_recv().expect("a departure");
    assert!(
        streams
            .remove(&stream_end.framework, stream_end.stream)
            .is_none()
    );
    assert!(streams.get(&framework).is_some());
    // And at the end of the term all are taken away before they end.
    streams.close_all();
    assert!(streams.remove(&framework, StreamId(2)).is_none());
}

#[tokio::test]
async fn answers_wait_until_the_framework_has_read() {
    use futures::FutureExt as _;
    let framework = ClusterId(1).framework_id(1);
    let large = Event::error("e".repeat(300));
    let (stream, mut body, _stream_ends) = stream(&framework, 1, &[large], 1000);
    let mut sending = Box::pin(stream.send_when_caught_up(|| vec![Event::heartbeat()]));
    assert_eq!((&mut sending).now_or_never(), None);
    let (was_sent, first) = tokio::join!(sending, body.next());
    assert!(was_sent && first.is_some() && body.next().await.is_some());

    drop(body);
    stream.send(&Event::heartbeat());
    assert!(
        !stream
            .send_when_caught_up(|| vec![Event::heartbeat()])
            .await
    );
}

#[tokio::test]
async fn reconciliations_that_wait_count_as_unread() {
    let (stream, mut body, _stream_ends) = stream(&ClusterId(1).framework_id(1), 1, &[], 1000);
    let queue = |bytes| stream.queue_reconciliation(Reconciliation::new(Vec::new()), bytes);
    assert!(queue(5000), "one alone is taken, and starts the task");
    assert!(stream.next_reconciliation().is_some());
    assert!(!queue(600) && !queue(400), "the task runs");
    assert_eq!(
        (
            stream.unread_bytes(),
            stream.count_reconciliations_or_finish()
        ),
        (1000, Some(2))
    );
    assert!(!queue(1));
    assert_eq!(
        (
            stream.unread_bytes(),
            stream.count_reconciliations_or_finish()
        ),
        (0, None)
    );
    assert!(body.next().await.is_none());
}
