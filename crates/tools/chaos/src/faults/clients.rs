//! Faults by misbehaving clients: slow readers and reconnect storms.

use std::time::Duration;

use anyhow::Context;
use nix::sys::socket::setsockopt;
use nix::sys::socket::sockopt::TcpMaxSeg;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::slow_framework::SlowFramework;
use super::{FaultEffect, FaultInjector};
use crate::driver::Driver;
use crate::event_stream::subscribe_request;

/// Readers per master that never read.
const SLOW_READERS: usize = 20;
/// Number of requests for `/state` that a slow reader sends on one connection.
const UNREAD_RESPONSES: usize = 100;
/// Receive buffer and segment size of these clients: near the minimum of the system.
const RECEIVE_BYTES: u32 = 2_304;
const SEGMENT_BYTES: u32 = 536;
/// Timeout for a master's metrics.
const METRICS_TIMEOUT: Duration = Duration::from_secs(2);
/// Concurrent clients per master in a reconnect storm.
const STORM_CLIENTS: usize = 100;
/// Pause between two waves of connections.
const STORM_PAUSE: Duration = Duration::from_millis(200);
/// Timeout of one connection in a storm.
const STORM_TIMEOUT: Duration = Duration::from_secs(2);

impl<D: Driver> FaultInjector<'_, D> {
    /// Clients that request much data and never read it: half of them subscribe to events, half request the
    /// whole state repeatedly. Their receive buffers are tiny, so the data waits in the masters.
    pub(super) async fn slow_readers(&mut self, duration: Duration) -> anyhow::Result<FaultEffect> {
        let n_closed_before = self.total_slow_streams_closed().await;
        let streams = self.connect_slow_readers().await;
        let since_us = self.record.now_us();
        let framework_report = self.run_slow_framework(duration).await;
        self.wait_for_write(since_us).await;
        let n_full_buffers = count_full_buffers(&streams).await;
        let n_closed = self
            .total_slow_streams_closed()
            .await
            .saturating_sub(n_closed_before);
        Ok(FaultEffect {
            targets: self.record.addresses(),
            // Masters with large buffers may have closed no stream. Then clients with full buffers are the proof.
            n_observed_effects: if n_closed > 0 {
                n_closed
            } else {
                n_full_buffers
            },
            evidence: format!(
                "{n_full_buffers} of {} clients had full buffers; {framework_report}; masters closed {n_closed} streams as \
                 too slow",
                streams.len()
            ),
        })
    }

    async fn connect_slow_readers(&self) -> Vec<TcpStream> {
        let mut streams = Vec::new();
        for address in self.record.addresses() {
            let states = format!("GET /state HTTP/1.1\r\nHost: {address}\r\n\r\n");
            let requests = [
                subscribe_request(&self.http, &address, "0"),
                states.repeat(UNREAD_RESPONSES),
            ];
            for request in requests.iter().cycle().take(SLOW_READERS) {
                let Ok(mut stream) = connect_with_small_buffer(&address).await else {
                    continue;
                };
                if stream.write_all(request.as_bytes()).await.is_ok() {
                    streams.push(stream);
                }
            }
        }
        streams
    }

    /// A framework that sends requests during the fault and never reads the responses.
    async fn run_slow_framework(&self, duration: Duration) -> String {
        let until = Instant::now() + duration;
        let masters = self.record.masters();
        let leader = self.wait_for_leader().await;
        let leader = leader.and_then(|status| masters.get(&status.node_id));
        let framework_report = match leader {
            None => "no leader".to_owned(),
            Some(leader) => match SlowFramework::subscribe(&leader.http).await {
                Ok(framework) => {
                    let remaining = until.saturating_duration_since(Instant::now());
                    let n = framework
                        .reconcile_unknown_tasks(&self.http, remaining)
                        .await;
                    format!("a framework left {n} updates unread")
                }
                Err(error) => format!("cannot subscribe a framework: {error:#}"),
            },
        };
        tokio::time::sleep_until(until).await;
        framework_report
    }

    /// Returns the number of event streams that all masters have closed because they were not read.
    async fn total_slow_streams_closed(&self) -> u64 {
        let mut n_closed = 0;
        for address in self.record.addresses() {
            let answer = self.http.get(&address, "/metrics", METRICS_TIMEOUT).await;
            n_closed += answer.map_or(0, |answer| slow_streams_closed(&answer.text()));
        }
        n_closed
    }

    /// Connects many clients at the same time, repeatedly.
    pub(super) async fn reconnect_storm(
        &mut self,
        duration: Duration,
    ) -> anyhow::Result<FaultEffect> {
        let until = Instant::now() + duration;
        let mut n_connected = 0;
        let mut n_refused = 0;
        while Instant::now() < until {
            let mut wave = JoinSet::new();
            for address in self.record.addresses() {
                for _ in 0..STORM_CLIENTS {
                    let client = send_incomplete_request(address.clone());
                    wave.spawn(tokio::time::timeout(STORM_TIMEOUT, client));
                }
            }
            for result in wave.join_all().await {
                match result {
                    Ok(Ok(())) => n_connected += 1,
                    _ => n_refused += 1,
                }
            }
            sleep(STORM_PAUSE).await;
        }
        Ok(FaultEffect {
            targets: self.record.addresses(),
            n_observed_effects: n_connected,
            evidence: format!("{n_connected} connections, {n_refused} refused"),
        })
    }
}

async fn count_full_buffers(streams: &[TcpStream]) -> u64 {
    let mut n_full_buffers = 0;
    for stream in streams {
        let mut buffer = [0; RECEIVE_BYTES as usize];
        let peek = tokio::time::timeout(Duration::from_millis(1), stream.peek(&mut buffer));
        let is_full = matches!(peek.await, Ok(Ok(n_unread)) if n_unread >= SEGMENT_BYTES as usize);
        n_full_buffers += u64::from(is_full);
    }
    n_full_buffers
}

async fn send_incomplete_request(address: String) -> std::io::Result<()> {
    let mut stream = TcpStream::connect(&address).await?;
    stream.write_all(b"GET /state HTTP/1.1\r\n").await
}

/// Connects with a minimal receive buffer and segment size.
pub(super) async fn connect_with_small_buffer(address: &str) -> anyhow::Result<TcpStream> {
    let mut addresses = tokio::net::lookup_host(address).await?;
    let address = addresses.next().context("no such host")?;
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    socket.set_recv_buffer_size(RECEIVE_BYTES)?;
    setsockopt(&socket, TcpMaxSeg, &SEGMENT_BYTES)?;
    Ok(socket.connect(address).await?)
}

/// The number of event streams that a master closed because they were not read, from its metrics.
fn slow_streams_closed(metrics: &str) -> u64 {
    let lines = metrics.lines();
    let slow_lines = lines.filter(|line| {
        let is_operator_stream = line.starts_with("regency_master_operator_streams_closed_total{");
        let is_slow_operator = is_operator_stream && line.contains("reason=\"too_slow\"");
        let is_slow_framework = line.starts_with("regency_master_framework_streams_too_slow_total");
        is_slow_operator || is_slow_framework
    });
    let counts = slow_lines.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok());
    counts.sum()
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    use super::*;

    #[test]
    fn only_streams_that_were_too_slow_are_counted() {
        let name = "regency_master_operator_streams_closed_total";
        let metrics = format!(
            "# HELP {name} closed\n{name}{{reason=\"gap\"}} 7\n{name}{{reason=\"too_slow\"}} 3\n"
        );
        assert_eq!(slow_streams_closed(&metrics), 3);
        let both = format!("{metrics}regency_master_framework_streams_too_slow_total 1\n");
        assert_eq!(slow_streams_closed(&both), 4);
    }

    #[tokio::test]
    async fn writes_to_a_slow_reader_block_soon() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("bound").to_string();
        let (slow, accepted) = tokio::join!(connect_with_small_buffer(&address), listener.accept());
        let mut slow = slow.expect("a client");
        let mut writer = accepted.expect("the same").0;
        let piece = [7; 4096];
        let mut written = 0;
        let wait = Duration::from_millis(300);
        while let Ok(n) = tokio::time::timeout(wait, writer.write(&piece)).await {
            written += n.expect("it is connected");
            assert!(written < 1 << 20, "the system takes {written} bytes for it");
        }
        assert_eq!(slow.read(&mut [0; 1]).await.expect("it reads at last"), 1);
    }
}
