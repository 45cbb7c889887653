//! DNS over UDP. Queries are answered as they are read, so the only queue is the socket's receive buffer.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::thread;
use std::time::Instant;

use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::counters::{count_io_failure, over_limit_counter};
use super::datagram::{DatagramSocket, ReturnPath};
use super::handler::{Handler, TransportAction};
use super::rate::RateLimiter;

/// Serves until the future is dropped, on a thread of its own: a flood must not delay stable ports.
pub(super) async fn serve(socket: Arc<DatagramSocket>, handler: Arc<Handler>) -> io::Result<()> {
    let runtime = Handle::current();
    // Nothing is sent on this channel. The thread and this future each notice when the other drops its end.
    let (running, ended) = oneshot::channel::<()>();
    thread::Builder::new()
        .name("dns-udp".to_owned())
        .spawn(move || {
            let _context = runtime.enter();
            answer_queries(&socket, &handler, || running.is_closed());
        })?;
    ended
        .await
        .map_err(|_| io::Error::other("its thread panicked"))
}

fn answer_queries(
    socket: &Arc<DatagramSocket>,
    handler: &Arc<Handler>,
    is_stopped: impl Fn() -> bool,
) {
    let bytes_max = usize::from(handler.flags().dns_query_bytes_max);
    let mut limiter = handler
        .flags()
        .dns_client_rate_max
        .map(|rate| RateLimiter::new(rate, Instant::now()));
    // The extra byte shows that a query is over the limit.
    let mut packet = vec![0; bytes_max + 1];
    let mut response = Vec::new();
    while !is_stopped() {
        let (length, path) = match socket.receive(&mut packet) {
            Ok(received) => received,
            Err(error)
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) =>
            {
                continue;
            }
            Err(error) => {
                count_io_failure("client", &error);
                continue;
            }
        };
        if length > bytes_max {
            over_limit_counter("query_bytes").increment(1);
            continue;
        }
        if let Some(limiter) = &mut limiter
            && !limiter.admit(path.client.ip(), Instant::now())
        {
            over_limit_counter("client_rate").increment(1);
            continue;
        }
        let transport = handler.udp_transport(path.client.ip());
        match handler.handle(&packet[..length], transport, &mut response) {
            TransportAction::SendBuffer => send(socket, &response, &path),
            TransportAction::Forward(query) => {
                let socket = Arc::clone(socket);
                let handler = Arc::clone(handler);
                tokio::spawn(async move { send(&socket, &handler.forward(&query).await, &path) });
            }
            TransportAction::Ignore => {}
        }
    }
}

fn send(socket: &DatagramSocket, response: &[u8], path: &ReturnPath) {
    if let Err(error) = socket.send(response, path) {
        count_io_failure("client", &error);
    }
}
