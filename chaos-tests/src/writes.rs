//! A steady write load for tests, which records the acknowledged writes. Each write is the subscription of a new
//! framework, which is answered once it is committed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use regency_client::{Event, Framework, Http};
use serde_json::Value;

use regency_testkit::wait::{PATIENCE, until, until_true};

/// The pause between a writer's subscriptions: a light load.
const BETWEEN_WRITES: Duration = Duration::from_millis(40);

/// Writers that run until they are stopped.
#[derive(Debug)]
pub struct Writes {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicUsize>,
    written: Vec<tokio::task::JoinHandle<BTreeSet<String>>>,
}

impl Writes {
    /// Starts `n` writers, which find the leader among these masters.
    #[must_use]
    pub fn start(n: usize, masters: &[String]) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let acknowledged = Arc::new(AtomicUsize::new(0));
        let writer = |_| {
            let masters = masters.to_vec();
            let stop = Arc::clone(&stop);
            let acknowledged = Arc::clone(&acknowledged);
            tokio::spawn(async move {
                let mut written = BTreeSet::new();
                while !stop.load(Ordering::Relaxed) {
                    written.insert(write(&masters).await);
                    acknowledged.fetch_add(1, Ordering::Relaxed);
                    tokio::time::sleep(BETWEEN_WRITES).await;
                }
                written
            })
        };
        let written = (0..n).map(writer).collect();
        Self {
            stop,
            acknowledged,
            written,
        }
    }

    /// Waits until so many are acknowledged, so that there is something to lose.
    ///
    /// # Panics
    /// When they are not within a minute.
    pub async fn reach(&self, n: usize) {
        let reached = || self.acknowledged.load(Ordering::Relaxed) >= n;
        until_true(&format!("{n} writes are acknowledged"), reached).await;
    }

    /// Stops, and gives what was acknowledged.
    ///
    /// # Panics
    /// When a write was not acknowledged, however often it was tried.
    pub async fn stop(self) -> BTreeSet<String> {
        self.stop.store(true, Ordering::Relaxed);
        let mut all = BTreeSet::new();
        for writer in self.written {
            all.extend(writer.await.expect("all subscribed"));
        }
        all
    }
}

/// The id of a framework that subscribed and went away; it is remembered for an hour.
///
/// # Panics
/// When it is refused, or not acknowledged within two minutes, however often it was tried.
pub async fn write(masters: &[String]) -> String {
    let (framework, mut events) = Framework::builder("written")
        .masters(masters.iter().cloned())
        .failover_timeout(Duration::from_secs(3600))
        .connect()
        .expect("good addresses");
    let written = async {
        // `framework.id()` will not do: it is `None` if the response arrives after the stream has broken.
        let mut id = None;
        loop {
            tokio::select! {
                event = events.next() => match event.expect("the subscription goes on") {
                    Event::Subscribed { framework_id, .. } => id = Some(framework_id.value),
                    Event::Refused(reason) => panic!("the framework {id:?} was refused: {reason}"),
                    _ => {}
                },
                // One that never makes a call is forgotten after a minute.
                called = framework.suppress(&[]), if id.is_some() => match called {
                    Ok(()) => return id.expect("the call waited for it"),
                    Err(_) => tokio::time::sleep(BETWEEN_WRITES).await,
                },
            }
        }
    };
    let id = tokio::time::timeout(PATIENCE * 2, written).await;
    id.expect("a subscription in time")
}

/// Returns the ids of all frameworks that a master knows once it has applied all acknowledged writes. Retries while the
/// master cannot confirm that.
///
/// # Panics
/// When it cannot within a minute.
pub async fn framework_ids_at(master: &str) -> BTreeSet<String> {
    let body = until("a confirmed read", || async {
        let http = Http::default();
        let read = http.get(master, "/frameworks?consistent=true", PATIENCE);
        let answer = read.await.expect("an answer");
        if answer.status.as_u16() == 503 {
            return None;
        }
        assert!(answer.status.is_success(), "{}", answer.text());
        Some(serde_json::from_slice::<Value>(&answer.body).expect("JSON"))
    })
    .await;
    let all = body["frameworks"].as_array().expect("frameworks");
    all.iter()
        .filter_map(|framework| framework["id"].as_str())
        .map(str::to_owned)
        .collect()
}
