//! Helpers of the access tests: a framework that sends arbitrary JSON calls, and response streams that are read in the
//! background.

use std::sync::{Arc, Mutex};

use http_body_util::BodyExt as _;
use regency_client::Http;
use regency_testkit::wait::{PATIENCE, until, until_true};
use regency_wire::recordio::Decoder;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use crate::access::fixture::JSON;

const SCHEDULER: &str = "/api/v1/scheduler";

/// A streaming response.
pub(crate) struct Stream {
    pub(crate) id: String,
    received: Arc<Mutex<Vec<u8>>>,
    reader: JoinHandle<()>,
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

impl Stream {
    /// A GET, or a POST of `call`. `None` unless the status is 200.
    pub(crate) async fn open(
        http: &Http,
        address: &str,
        path: &str,
        call: Option<&Value>,
    ) -> Option<Self> {
        let response = match call {
            Some(call) => {
                http.post_for_stream(address, path, &JSON, call.to_string().into(), PATIENCE)
                    .await
            }
            None => http.get_for_stream(address, path, PATIENCE).await,
        };
        let (head, mut body) = response.ok().filter(|it| it.status() == 200)?.into_parts();
        let received = Arc::<Mutex<Vec<u8>>>::default();
        let into = Arc::clone(&received);
        let reader = tokio::spawn(async move {
            while let Some(Ok(frame)) = body.frame().await {
                into.lock()
                    .unwrap()
                    .extend(frame.into_data().unwrap_or_default());
            }
        });
        let id = head
            .headers
            .get("mesos-stream-id")
            .map(|it| it.to_str().unwrap().to_owned());
        Some(Self {
            id: id.unwrap_or_default(),
            received,
            reader,
        })
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.reader.is_finished()
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.received.lock().unwrap()).into_owned()
    }

    pub(crate) fn events(&self) -> Vec<Value> {
        let mut decoder = Decoder::new(usize::MAX);
        decoder.feed(&self.received.lock().unwrap());
        let records = std::iter::from_fn(|| decoder.next_record().unwrap());
        records
            .map(|it| serde_json::from_slice(&it).unwrap())
            .collect()
    }
}

/// A subscription that was answered with SUBSCRIBED.
pub(crate) struct Subscription {
    pub(crate) framework_id: Value,
    pub(crate) stream: Stream,
    http: Http,
    leader: String,
}

pub(crate) fn framework_info(user: &str, roles: &[&str]) -> Value {
    json!({"name": "raw", "user": user, "roles": roles, "capabilities": [{"type": "MULTI_ROLE"}], "failover_timeout": 3600})
}

impl Subscription {
    /// Waits for a master that leads; `None` if that one refuses, or dies.
    pub(crate) async fn open(http: &Http, masters: &[String], info: &Value) -> Option<Self> {
        let call = json!({"type": "SUBSCRIBE", "framework_id": info["id"], "subscribe": {"framework_info": info}});
        let (leader, stream) = until("a master takes the subscription", || async {
            for master in masters {
                if let Some(stream) = Stream::open(http, master, SCHEDULER, Some(&call)).await {
                    return Some((master.clone(), stream));
                }
            }
            None
        })
        .await;
        until_true("its first event", || {
            stream.has_ended() || !stream.events().is_empty()
        })
        .await;
        Some(Self {
            framework_id: stream
                .events()
                .first()?
                .pointer("/subscribed/framework_id")?
                .clone(),
            stream,
            http: http.clone(),
            leader,
        })
    }

    /// The status, if there was an answer.
    pub(crate) async fn call(&self, kind: &str, part: Value) -> Option<u16> {
        let call =
            json!({"type": kind, "framework_id": self.framework_id, kind.to_lowercase(): part});
        let headers = [JSON[0], ("mesos-stream-id", &self.stream.id)];
        let answer = self.http.post(
            &self.leader,
            SCHEDULER,
            &headers,
            call.to_string().into(),
            PATIENCE,
        );
        Some(answer.await.ok()?.status.as_u16())
    }

    /// Returns all offers sent on the framework's stream.
    pub(crate) fn offers(&self) -> Vec<Value> {
        let events = self.stream.events();
        let lists = events
            .iter()
            .filter_map(|event| event["offers"]["offers"].as_array());
        lists.flatten().cloned().collect()
    }
}
