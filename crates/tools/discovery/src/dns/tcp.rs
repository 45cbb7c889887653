//! DNS over TCP.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet, yield_now};
use tokio::time::{sleep, timeout};

use super::counters::{count_io_failure, over_limit_counter};
use super::framing;
use super::handler::{Handler, TransportAction};
use super::request::Transport;

/// Pause after a failure to accept, such as too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Never returns. At the limit the oldest connection is closed, so that idle ones lock no client out (RFC 7766, 6.2.3).
pub(super) async fn serve(listener: TcpListener, handler: Arc<Handler>) {
    let mut connections = JoinSet::new();
    let mut by_age = VecDeque::<AbortHandle>::new();
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "cannot accept DNS connection");
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        // Forget the connections that have ended.
        while connections.try_join_next().is_some() {}
        by_age.retain(|connection| !connection.is_finished());
        if by_age.len() >= handler.flags().dns_connections_max.into()
            && let Some(oldest) = by_age.pop_front()
        {
            over_limit_counter("connections").increment(1);
            oldest.abort();
        }
        by_age.push_back(connections.spawn(serve_connection(stream, Arc::clone(&handler))));
        // Let the new connection run. In a burst it could otherwise become the oldest and be closed without an answer.
        yield_now().await;
    }
}

async fn serve_connection(mut stream: TcpStream, handler: Arc<Handler>) {
    if let Err(error) = answer_queries(&mut stream, &handler).await {
        match error.kind() {
            ErrorKind::UnexpectedEof => {}
            ErrorKind::TimedOut => over_limit_counter("idle_timeout").increment(1),
            ErrorKind::InvalidData => over_limit_counter("query_bytes").increment(1),
            _ => count_io_failure("client", &error),
        }
    }
}

async fn answer_queries(stream: &mut TcpStream, handler: &Handler) -> io::Result<()> {
    let flags = handler.flags();
    stream.set_nodelay(true)?;
    loop {
        let packet = timeout(
            flags.dns_idle_timeout,
            framing::read(stream, flags.dns_query_bytes_max),
        )
        .await??;
        let mut buffer = Vec::new();
        let response = match handler.handle(&packet, Transport::Tcp, &mut buffer) {
            TransportAction::SendBuffer => buffer,
            TransportAction::Forward(query) => handler.forward(&query).await,
            TransportAction::Ignore => return Ok(()),
        };
        timeout(flags.dns_idle_timeout, framing::write(stream, &response)).await??;
        // A response may take a millisecond to make, and a client may have sent thousands of queries ahead.
        yield_now().await;
    }
}
