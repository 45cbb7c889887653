//! The reading side of a framework's event stream, which reports its own end to the leader.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use tokio::sync::mpsc;

use crate::leader::frameworks::StreamEnd;
use crate::stream_buffer::RecordReceiver;

/// The records of a subscription as a response body: one record, one chunk.
#[derive(Debug)]
pub(crate) struct EventBody {
    pub(super) records: RecordReceiver,
    /// The notice that is sent when the body is dropped, and the channel that takes it to the leader.
    pub(super) stream_end: Option<(StreamEnd, mpsc::UnboundedSender<StreamEnd>)>,
}

impl EventBody {
    /// Returns the body as a stream in which each record waits for `may_serve`. If that returns `false`, the body ends,
    /// which does not count as a disconnect by the framework.
    pub(crate) fn while_serving<F: Future<Output = bool> + Send>(
        self,
        may_serve: impl Fn() -> F + Send + 'static,
    ) -> impl Stream<Item = Result<Bytes, std::convert::Infallible>> + Send {
        futures::stream::unfold((self, may_serve), |(mut body, may_serve)| async move {
            let record = body.next().await?;
            if may_serve().await {
                return Some((record, (body, may_serve)));
            }
            if let Some((stream_end, _)) = &mut body.stream_end {
                stream_end.closed_by_framework = false;
            }
            None
        })
    }
}

impl Stream for EventBody {
    type Item = Result<Bytes, std::convert::Infallible>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = Pin::new(&mut self.records).poll_next(cx);
        next.map(|record| record.map(Ok))
    }
}

impl Drop for EventBody {
    fn drop(&mut self) {
        // Whether dropped at its end or midway, this stream has no reader any more. The leader decides whether that is
        // a disconnection, since it may have closed the stream itself.
        if let Some((stream_end, stream_ends)) = self.stream_end.take() {
            let _ = stream_ends.send(stream_end);
        }
    }
}
