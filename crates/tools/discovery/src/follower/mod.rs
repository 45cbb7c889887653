//! The follower, which keeps the table current from the stream of any master.
//!
//! The stream consists of lines: first the complete list of endpoints, then changes and heartbeats. The *table* is that
//! list with its indexes.

mod local_agent;
mod stream;

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use metrics::{counter, gauge};
use rand::seq::SliceRandom as _;
use regency_api::endpoints::HEARTBEAT_INTERVAL;
use regency_http::Http;
use regency_runtime::Backoff;
use tokio::time::sleep;

use self::stream::{LineStream, StreamError};
use crate::metrics::{LIST_BYTES, STREAM_FAILURES};
use crate::state::State;
use crate::table::{Interners, ListUpdate, UpdateError, UpdateParser};

/// The bounds of the backoff between attempts to connect.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(300);
/// The longest pause after streams that end early or have an unusable list. Each new stream costs a master a complete list.
const RECONNECT_PAUSE_MAX: Duration = Duration::from_secs(2);
/// Time after which the next master is tried beside one that has not responded.
const HEDGE_DELAY: Duration = Duration::from_millis(250);

/// The masters to follow.
pub struct Masters {
    /// `HOST:HTTP_PORT` of each.
    pub addresses: Vec<String>,
    /// Makes a client with the current credentials. Called for each connection.
    pub client: Box<dyn Fn() -> anyhow::Result<Http> + Send + Sync>,
}

/// A master that waits for its turn to be tried.
struct QueuedMaster {
    /// Its position in `Masters::addresses`.
    position: usize,
    /// The time to wait before connecting, once its turn has come.
    delay: Duration,
}

pub(crate) struct Follower {
    state: Arc<State>,
    masters: Masters,
}

impl Follower {
    pub(crate) fn new(state: Arc<State>, mut masters: Masters) -> Self {
        // Spreads the machines of a cluster over its masters.
        masters.addresses.shuffle(&mut rand::rng());
        Self { state, masters }
    }

    pub(crate) async fn run(mut self) -> Infallible {
        let mut backoff = Backoff::new(PAUSE_MIN, RECONNECT_PAUSE_MAX);
        // Lets tasks share the parts that they have in common, also from one stream to the next.
        let mut interners = Interners::default();
        loop {
            let (position, stream) = self.connect().await;
            let master = &self.masters.addresses[position];
            let connected_at = Instant::now();
            let Err(error) = self.follow(master, stream, &mut interners).await;
            self.report_failure(master, &error);
            let had_unusable_list =
                matches!(error, StreamError::Update(_) | StreamError::TooLarge(_));
            if !had_unusable_list && connected_at.elapsed() > HEARTBEAT_INTERVAL {
                backoff.reset();
            }
            // This master is tried last from now on.
            self.masters.addresses.rotate_left(position + 1);
            backoff.wait().await;
        }
    }

    /// Tries the masters in turn until one accepts, and returns its position. Attempts overlap, so a master that
    /// hangs does not block the others.
    async fn connect(&self) -> (usize, LineStream) {
        let addresses = &self.masters.addresses;
        let mut queue = VecDeque::from_iter((0..addresses.len()).map(|position| QueuedMaster {
            position,
            delay: Duration::ZERO,
        }));
        let mut attempts = FuturesUnordered::new();
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        let mut pause = Duration::ZERO;
        loop {
            tokio::select! {
                Some((position, result)) = attempts.next() => match result {
                    Ok(stream) => return (position, stream),
                    Err(error) => {
                        self.report_failure(&addresses[position], &error);
                        queue.push_back(QueuedMaster { position, delay: error.retry_delay() });
                        pause = backoff.next_delay();
                    }
                },
                () = sleep(pause) => {
                    if let Some(QueuedMaster { position, delay }) = queue.pop_front() {
                        attempts.push(async move {
                            sleep(delay).await;
                            (position, self.open(&addresses[position]).await)
                        });
                    }
                    pause = HEDGE_DELAY;
                }
            }
        }
    }

    async fn open(&self, master: &str) -> Result<LineStream, StreamError> {
        let http = (self.masters.client)().map_err(StreamError::Credentials)?;
        LineStream::open(&http, master).await
    }

    async fn follow(
        &self,
        master: &str,
        mut stream: LineStream,
        interners: &mut Interners,
    ) -> Result<Infallible, StreamError> {
        let (list, n_bytes) = self.receive(&mut stream, interners).await?;
        gauge!(LIST_BYTES).set(n_bytes as f64);
        self.apply(master, list.require_complete()?)?;
        tracing::info!(master, "following master");
        loop {
            let (update, _) = self.receive(&mut stream, interners).await?;
            self.apply(master, update)?;
        }
    }

    /// The next line, and its length.
    async fn receive(
        &self,
        stream: &mut LineStream,
        interners: &mut Interners,
    ) -> Result<(ListUpdate, usize), StreamError> {
        let bytes_max = self.state.flags.list_bytes_max as usize;
        let current = self.state.table().unwrap_or_default();
        let mut parser = UpdateParser::new(&current, interners);
        let n_bytes = stream.read_line(&mut parser, bytes_max).await?;
        Ok((parser.finish()?, n_bytes))
    }

    fn apply(&self, master: &str, update: ListUpdate) -> Result<(), StreamError> {
        let current = self.state.table().unwrap_or_default();
        let is_foreign = update.is_foreign_to(&current.cluster);
        let next = current.updated(update)?;
        if !current.cluster.is_empty() && current.cluster != next.cluster {
            // A master with an empty disk knows nothing of the tasks that still run.
            if is_foreign && !local_agent::is_listed_in(&next).map_err(StreamError::Interfaces)? {
                return Err(UpdateError::OtherCluster(next.cluster).into());
            }
            tracing::warn!(old = ?current.cluster, new = ?next.cluster, "cluster id changed; replacing the list");
        }
        self.state.publish(next);
        self.state.health().confirm(master, Instant::now());
        Ok(())
    }

    fn report_failure(&self, master: &str, error: &StreamError) {
        counter!(STREAM_FAILURES, "reason" => error.reason()).increment(1);
        let is_new = self
            .state
            .health()
            .record_failure(master, &error.to_string());
        if is_new {
            tracing::warn!(master, %error, "cannot follow master");
        }
    }
}
