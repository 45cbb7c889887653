//! The subscription loop: find the leader, subscribe, read events until the stream breaks, and repeat.

use std::sync::Arc;
use std::time::Duration;

use http::{Response, StatusCode};
use hyper::body::Incoming;
use regency_wire::v1::FrameworkId;
use regency_wire::v1::scheduler::call::{Subscribe, Type};
use regency_wire::v1::scheduler::{Call, event};
use regency_wire::{ContentType, encode};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::calls::{SCHEDULER_PATH, STREAM_ID_HEADER};
use crate::cluster::{ClusterView, Leader, WATCH_DELAY};
use crate::event::{Event, StreamRecord};
use crate::leader::LeaderFinder;
use crate::session::{ActiveSubscription, Break, Session};
use crate::stream::EventStream;
use regency_http::client::{read_whole, redirected_to};
use regency_http::{Http, RequestError};

/// Timeout for the response to a SUBSCRIBE. A master that is not serving yet holds the call for at most five seconds.
const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(6);
/// Maximum number of redirects followed for one SUBSCRIBE before all masters are queried again.
const REDIRECTS_MAX: usize = 3;
/// Heartbeat interval if the master does not announce one.
const HEARTBEAT_INTERVAL_SECONDS: f64 = 15.0;
/// Limits for the announced interval.
const HEARTBEAT_INTERVAL_SECONDS_MIN: f64 = 0.1;
const HEARTBEAT_INTERVAL_SECONDS_MAX: f64 = 3_600.0;
/// After this many intervals without an event, a stream is considered dead.
const HEARTBEATS_MISSED_MAX: f64 = 3.0;

/// The background task that keeps one framework subscribed.
#[derive(Debug)]
pub(crate) struct Subscription {
    pub(crate) content_type: ContentType,
    pub(crate) leader_finder: LeaderFinder,
    pub(crate) http: Http,
    pub(crate) session: Arc<Session>,
    pub(crate) events: mpsc::Sender<Event>,
    /// Known after the first SUBSCRIBED, or from an earlier process.
    pub(crate) framework_id: Option<FrameworkId>,
    /// Number of subscriptions so far.
    pub(crate) generation: u64,
}

/// The response to an accepted SUBSCRIBE.
struct OpenedStream {
    /// The master that accepted it, after any redirects.
    leader: Leader,
    stream: EventStream,
    stream_id: String,
}

impl OpenedStream {
    fn new(
        leader: Leader,
        response: Response<Incoming>,
        content_type: ContentType,
    ) -> Result<Self, SubscribeError> {
        let header = response.headers().get(STREAM_ID_HEADER);
        let stream_id = header.and_then(|value| value.to_str().ok());
        let Some(stream_id) = stream_id.map(str::to_owned) else {
            let reason = format!("no Mesos-Stream-Id from {}", leader.address);
            return Err(SubscribeError::Retryable(reason));
        };
        Ok(Self {
            leader,
            stream: EventStream::new(response.into_body(), content_type),
            stream_id,
        })
    }
}

/// The reason why a SUBSCRIBE returned no stream.
enum SubscribeError {
    /// Worth another attempt, perhaps elsewhere.
    Retryable(String),
    /// The master understood, and refuses.
    Refused(String),
}

/// The reason why reading a stream ended.
enum StreamEnd {
    Broken(Break),
    Deposed { new_leader: Leader },
    Refused(String),
}

/// The reason why the framework does not subscribe again.
enum StopReason {
    Refused(String),
    EventsDropped,
}

impl Subscription {
    /// Runs until the framework is removed or refused, or its events are no longer read.
    pub(crate) async fn run(mut self) {
        let events = self.events.clone();
        let session = Arc::clone(&self.session);
        let stop = tokio::select! {
            () = events.closed() => StopReason::EventsDropped,
            () = session.wait_for_end() => return,
            stop = self.subscribe_loop() => stop,
        };
        let StopReason::Refused(reason) = stop else {
            return session.end("events receiver was dropped");
        };
        session.end(reason.clone());
        // An error means that the receiver was dropped.
        let _closed = events.send(Event::Refused(reason)).await;
    }

    async fn subscribe_loop(&mut self) -> StopReason {
        let mut successor = None;
        loop {
            let opened = match self.open_stream_with_retries(successor.take()).await {
                Ok(opened) => opened,
                Err(stop) => return stop,
            };
            let leader = opened.leader;
            let end = self
                .deliver_events(&leader, opened.stream, opened.stream_id)
                .await;
            // The session has an id only while it is connected, that is, if this stream delivered SUBSCRIBED.
            let was_subscribed = self.session.framework_id().is_some();
            self.session.set_disconnected();
            self.leader_finder.record_failure(&leader.address);
            let cause = match end {
                StreamEnd::Refused(reason) => return StopReason::Refused(reason),
                StreamEnd::Broken(cause) => cause,
                StreamEnd::Deposed { new_leader } => {
                    let leader = new_leader.address.clone();
                    successor = Some(new_leader);
                    Break::Deposed { leader }
                }
            };
            tracing::info!(master = %leader.address, why = %cause, "subscription lost");
            if !was_subscribed {
                self.leader_finder.pause().await;
            } else if self.events.send(Event::Disconnected(cause)).await.is_err() {
                return StopReason::EventsDropped;
            }
        }
    }

    /// A deposed leader may still claim to lead, so its `successor` is tried before all masters are asked.
    async fn open_stream_with_retries(
        &mut self,
        mut successor: Option<Leader>,
    ) -> Result<OpenedStream, StopReason> {
        loop {
            let leader = match successor.take() {
                Some(leader) => leader,
                None => self.find_leader().await?,
            };
            let reason = match self.open_stream(leader.clone()).await {
                Ok(opened) => return Ok(opened),
                Err(SubscribeError::Refused(reason)) => return Err(StopReason::Refused(reason)),
                Err(SubscribeError::Retryable(reason)) => reason,
            };
            tracing::debug!(master = %leader.address, %reason, "not subscribed yet");
            self.leader_finder.record_failure(&leader.address);
            self.leader_finder.pause().await;
        }
    }

    async fn find_leader(&mut self) -> Result<Leader, StopReason> {
        // A TLS mismatch with the masters is fatal only before the first subscription. Later the framework has
        // tasks to lose, so it does not give up.
        let retries_tls_mismatch = self.generation > 0;
        let leader = self.leader_finder.find(retries_tls_mismatch).await;
        leader.map_err(|mismatch| StopReason::Refused(mismatch.to_string()))
    }

    /// Sends SUBSCRIBE, following redirects. If a newer leader appears before the response, it is sent there instead.
    async fn open_stream(&self, mut leader: Leader) -> Result<OpenedStream, SubscribeError> {
        let content_type = self.content_type;
        let body = encode(content_type, &self.subscribe_call());
        let media_type = content_type.media_type();
        let headers = [("content-type", media_type), ("accept", media_type)];
        for _ in 0..=REDIRECTS_MAX {
            let address = leader.address.clone();
            let request = self.http.post_for_stream(
                &address,
                SCHEDULER_PATH,
                &headers,
                body.clone(),
                SUBSCRIBE_TIMEOUT,
            );
            let newer = newer_leader(self.leader_finder.cluster.clone(), leader.clone());
            let response = tokio::select! {
                biased;
                response = request => response.map_err(retryable)?,
                newer = newer => {
                    leader = newer;
                    continue;
                }
            };
            match response.status() {
                StatusCode::OK => return OpenedStream::new(leader, response, content_type),
                StatusCode::TEMPORARY_REDIRECT => {
                    let Some(target) = redirected_to(response.headers()) else {
                        let reason = format!("redirect without location from {address}");
                        return Err(SubscribeError::Retryable(reason));
                    };
                    leader.address = target;
                    leader.node = None;
                }
                status => {
                    let whole_response = read_whole(&leader.address, response);
                    let text = whole_response.await.map_err(retryable)?.text();
                    return Err(error_for_status(status, &text));
                }
            }
        }
        Err(SubscribeError::Retryable("too many redirects".to_owned()))
    }

    fn subscribe_call(&self) -> Call {
        let description = self.session.description();
        let mut framework_info = description.framework_info;
        framework_info.id.clone_from(&self.framework_id);
        Call {
            r#type: Some(Type::Subscribe as i32),
            framework_id: self.framework_id.clone(),
            subscribe: Some(Subscribe {
                framework_info,
                suppressed_roles: description.suppressed_roles.into_iter().collect(),
                offer_constraints: description.offer_constraints,
            }),
            ..Call::default()
        }
    }

    /// Delivers events until the stream ends or is abandoned.
    async fn deliver_events(
        &mut self,
        leader: &Leader,
        mut stream: EventStream,
        stream_id: String,
    ) -> StreamEnd {
        let newer = newer_leader(self.leader_finder.cluster.clone(), leader.clone());
        tokio::pin!(newer);
        let mut silence_max = SUBSCRIBE_TIMEOUT;
        loop {
            let record = tokio::select! {
                record = timeout(silence_max, stream.next()) => record.unwrap_or(Err(Break::Silent)),
                new_leader = &mut newer => return StreamEnd::Deposed { new_leader },
            };
            let event = match record {
                Err(cause) => return StreamEnd::Broken(cause),
                Ok(StreamRecord::Heartbeat) => continue,
                Ok(StreamRecord::Unknown(number)) => {
                    tracing::debug!(number, "skipping an event of an unknown type");
                    continue;
                }
                Ok(StreamRecord::Event(Event::Refused(reason))) => {
                    return StreamEnd::Refused(reason);
                }
                Ok(StreamRecord::Event(event)) => event,
                Ok(StreamRecord::Subscribed(subscribed)) => {
                    silence_max = silence_timeout(&subscribed);
                    self.on_subscribed(leader, stream_id.clone(), subscribed)
                }
            };
            if self.events.send(event).await.is_err() {
                return StreamEnd::Broken(Break::Closed);
            }
        }
    }

    fn on_subscribed(
        &mut self,
        leader: &Leader,
        stream_id: String,
        subscribed: event::Subscribed,
    ) -> Event {
        let framework_id = subscribed.framework_id;
        let resumed = self.framework_id.replace(framework_id.clone()).is_some();
        self.generation += 1;
        self.leader_finder.record_success();
        // Connect the session before the event is delivered, so that the framework can make calls in response to it.
        self.session.set_connected(ActiveSubscription {
            generation: self.generation,
            leader: leader.address.clone(),
            stream_id,
            framework_id: framework_id.clone(),
        });
        tracing::info!(
            framework_id = %framework_id.value,
            master = %leader.address,
            resumed,
            "subscribed"
        );
        Event::Subscribed {
            framework_id,
            master: leader.address.clone(),
            resumed,
        }
    }
}

fn silence_timeout(subscribed: &event::Subscribed) -> Duration {
    let interval = subscribed
        .heartbeat_interval_seconds
        .filter(|seconds| seconds.is_finite())
        .unwrap_or(HEARTBEAT_INTERVAL_SECONDS)
        .clamp(
            HEARTBEAT_INTERVAL_SECONDS_MIN,
            HEARTBEAT_INTERVAL_SECONDS_MAX,
        );
    Duration::from_secs_f64(interval * HEARTBEATS_MISSED_MAX)
}

fn error_for_status(status: StatusCode, body: &str) -> SubscribeError {
    let reason = format!("{status}: {body}");
    if status.is_client_error() && status != StatusCode::TOO_MANY_REQUESTS {
        SubscribeError::Refused(reason)
    } else {
        SubscribeError::Retryable(reason)
    }
}

fn retryable(error: RequestError) -> SubscribeError {
    SubscribeError::Retryable(error.to_string())
}

/// Detects a leader that is frozen, or cut off from the others but not from us, long before missing heartbeats do.
async fn newer_leader(cluster: ClusterView, current: Leader) -> Leader {
    sleep(WATCH_DELAY).await;
    cluster.newer_leader(&current).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_is_dead_after_three_intervals_within_bounds() {
        let timeout_for = |seconds| {
            silence_timeout(&event::Subscribed {
                heartbeat_interval_seconds: seconds,
                ..event::Subscribed::default()
            })
        };
        assert_eq!(timeout_for(Some(2.0)), Duration::from_secs(6));
        assert_eq!(timeout_for(None), Duration::from_secs(45));
        assert_eq!(timeout_for(Some(f64::NAN)), Duration::from_secs(45));
        assert_eq!(timeout_for(Some(-1.0)), Duration::from_millis(300));
    }
}
