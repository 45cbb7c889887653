//! The registry of framework event streams that are open at this leader.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use regency_types::{FrameworkId, StreamId};
use tokio::sync::mpsc;

use super::frameworks::StreamEnd;
use super::stream::FrameworkStream;
use crate::metrics;

#[derive(Debug, Default)]
struct OpenStreams {
    streams: BTreeMap<FrameworkId, Arc<FrameworkStream>>,
    /// The term is over: no stream is opened any more.
    closed: bool,
}

/// At most one stream per framework: the newest subscription.
#[derive(Debug)]
pub(crate) struct FrameworkStreams {
    open: Mutex<OpenStreams>,
    pub(crate) stream_ends: mpsc::UnboundedSender<StreamEnd>,
}

impl FrameworkStreams {
    pub(crate) fn new(stream_ends: mpsc::UnboundedSender<StreamEnd>) -> Self {
        Self {
            open: Mutex::default(),
            stream_ends,
        }
    }

    fn lock(&self) -> MutexGuard<'_, OpenStreams> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a stream for its framework if it is still the newest, and closes the previous stream with an error
    /// event. Returns `false` if it is not the newest. After the term has ended, the new stream is closed immediately,
    /// without an event.
    pub(crate) fn insert_if_newest(
        &self,
        stream: Arc<FrameworkStream>,
        is_newest: impl FnOnce() -> bool,
    ) -> bool {
        let previous_stream = {
            let mut open = self.lock();
            // Checked under the lock, so that a newer stream, or the effect that closes this one, is handled
            // afterwards.
            if !is_newest() {
                return false;
            }
            if open.closed {
                drop(open);
                stream.close(None);
                return true;
            }
            let previous_stream = open.streams.insert(stream.framework.clone(), stream);
            update_gauge(&open);
            previous_stream
        };
        if let Some(previous_stream) = previous_stream {
            previous_stream.close(Some("Framework failed over"));
        }
        true
    }

    /// The framework's stream.
    pub(crate) fn get(&self, framework: &FrameworkId) -> Option<Arc<FrameworkStream>> {
        self.lock().streams.get(framework).cloned()
    }

    /// Removes the framework's stream if it has this id.
    pub(crate) fn remove(
        &self,
        framework: &FrameworkId,
        stream: StreamId,
    ) -> Option<Arc<FrameworkStream>> {
        let mut open = self.lock();
        if open.streams.get(framework)?.id != stream {
            return None;
        }
        let removed = open.streams.remove(framework);
        update_gauge(&open);
        removed
    }

    /// All streams.
    pub(crate) fn all(&self) -> Vec<Arc<FrameworkStream>> {
        self.lock().streams.values().cloned().collect()
    }

    /// Size of the events that the slowest framework has not read.
    pub(crate) fn unread_bytes_max(&self) -> usize {
        let unread = self.all().into_iter().map(|stream| stream.unread_bytes());
        unread.max().unwrap_or(0)
    }

    /// Ends all streams and refuses new ones. No ERROR event is sent, because drivers abort on it.
    pub(crate) fn close_all(&self) {
        let streams = {
            let mut open = self.lock();
            open.closed = true;
            let streams = std::mem::take(&mut open.streams);
            update_gauge(&open);
            streams
        };
        for stream in streams.into_values() {
            stream.close(None);
        }
    }
}

fn update_gauge(open: &OpenStreams) {
    ::metrics::gauge!(metrics::STREAMS_OPEN).set(open.streams.len() as f64);
}
