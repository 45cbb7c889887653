//! A mock master, and a discovery on its own loopback address.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Body;
use axum::http::StatusCode;
use axum::routing::get;
use clap::Parser;
use futures::{FutureExt as _, StreamExt as _, stream};
use hickory_proto::op::{Message, Query};
use hickory_proto::rr::{Name, RecordType};
use regency_api::endpoints::EndpointList;
use regency_api::routes::ENDPOINTS;
use regency_http::Http;
use regency_testkit::loopback::unique_address;
use regency_testkit::wait::{PATIENCE, eventually};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::{broadcast, oneshot};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_stream::wrappers::BroadcastStream;

use crate::{Discovery, DiscoveryFlags, InheritedSockets, Masters};

const DNS_PORT: u16 = 8653;
const HTTP_PORT: u16 = 8623;

/// Sends its list, and then only what the test does: without that it is a frozen master.
#[derive(Clone)]
pub(super) struct MockMaster {
    pub(super) address: String,
    response: Arc<Mutex<Result<EndpointList, StatusCode>>>,
    changes: broadcast::Sender<EndpointList>,
}

impl MockMaster {
    pub(super) async fn start(response: Result<EndpointList, StatusCode>) -> Self {
        let listener = TcpListener::bind((unique_address(), 0)).await.unwrap();
        let master = Self {
            address: listener.local_addr().unwrap().to_string(),
            response: Arc::new(Mutex::new(response)),
            changes: broadcast::Sender::new(16),
        };
        let served = master.clone();
        let router = Router::new().route(ENDPOINTS, get(move || async move { served.stream() }));
        tokio::spawn(axum::serve(listener, router).into_future());
        master
    }

    /// For the streams that are opened from now on.
    pub(super) fn set_list(&self, list: EndpointList) {
        *self.response.lock().unwrap() = Ok(list);
    }

    pub(super) fn send(&self, change: EndpointList) {
        // A follower that has just reconnected gets the next one.
        let _ = self.changes.send(change);
    }

    fn stream(&self) -> Result<Body, StatusCode> {
        let list = self.response.lock().unwrap().clone()?;
        let changes = BroadcastStream::new(self.changes.subscribe()).map(Result::unwrap);
        let chunks = stream::iter([list]).chain(changes).flat_map(|list| {
            let mut head = serde_json::to_string(&list).unwrap() + "\n";
            let tail = head.split_off(head.len() / 2);
            stream::iter([head, tail].map(Ok::<_, Infallible>))
        });
        Ok(Body::from_stream(chunks))
    }
}

#[derive(Parser)]
struct CommandLine {
    #[command(flatten)]
    flags: DiscoveryFlags,
}

pub(super) struct TestDiscovery {
    pub(super) dns: SocketAddr,
    stop: oneshot::Sender<()>,
    task: JoinHandle<anyhow::Result<()>>,
}

impl TestDiscovery {
    pub(super) async fn start(dir: &Path, masters: &[&str], flags: &str) -> Self {
        let ip = unique_address();
        let line = format!(
            "discovery --ip={ip} --dns-port={DNS_PORT} --http-port={HTTP_PORT} {flags} --work-dir"
        );
        let flags = CommandLine::parse_from(line.split_whitespace().chain(dir.to_str())).flags;
        let masters = Masters {
            addresses: masters.iter().map(ToString::to_string).collect(),
            client: Box::new(|| Ok(Http::default())),
        };
        let discovery = Discovery::start(flags, masters, InheritedSockets::default())
            .await
            .unwrap();
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(discovery.run(stopped.map(|_| Ok(()))));
        Self {
            dns: (ip, DNS_PORT).into(),
            stop,
            task,
        }
    }

    pub(super) async fn with_list(
        dir: &Path,
        list: EndpointList,
        flags: &str,
    ) -> (Self, MockMaster) {
        let index = list.index;
        let master = MockMaster::start(Ok(list)).await;
        let discovery = Self::start(dir, &[&master.address], flags).await;
        discovery.wait_for_index(index).await;
        (discovery, master)
    }

    pub(super) async fn stop(self) {
        drop(self.stop);
        self.task.await.unwrap().unwrap();
    }

    pub(super) async fn get(&self, path: &str) -> regency_http::Answer {
        let address = format!("{}:{HTTP_PORT}", self.dns.ip());
        Http::default().get(&address, path, PATIENCE).await.unwrap()
    }

    pub(super) async fn json(&self, path: &str) -> Value {
        serde_json::from_slice(&self.get(path).await.body).unwrap()
    }

    pub(super) async fn apply(&self, master: &MockMaster, change: EndpointList) {
        eventually(async || {
            master.send(change.clone());
            assert_eq!(self.json("/health").await["index"], change.index);
        })
        .await;
    }

    pub(super) async fn wait_for_index(&self, index: u64) {
        eventually(async || assert_eq!(self.json("/health").await["index"], index)).await;
    }

    pub(super) async fn wait_for_problem(&self, part: &str) {
        eventually(async || {
            let problems = self.json("/health").await["problems"].to_string();
            assert!(problems.contains(part), "{problems}");
        })
        .await;
    }

    pub(super) async fn udp(&self, query: &Message) -> Message {
        self.first_response(&[&query.to_vec().unwrap()]).await
    }

    pub(super) async fn first_response(&self, packets: &[&[u8]]) -> Message {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        for packet in packets {
            socket.send_to(packet, self.dns).await.unwrap();
        }
        let mut buffer = [0; 4096];
        let length = timeout(PATIENCE, socket.recv(&mut buffer))
            .await
            .unwrap()
            .unwrap();
        Message::from_vec(&buffer[..length]).unwrap()
    }

    pub(super) async fn tcp(&self, query: &Message) -> Message {
        let packet = query.to_vec().unwrap();
        let mut stream = TcpStream::connect(self.dns).await.unwrap();
        stream.write_u16(packet.len() as u16).await.unwrap();
        stream.write_all(&packet).await.unwrap();
        let mut response = vec![0; stream.read_u16().await.unwrap().into()];
        stream.read_exact(&mut response).await.unwrap();
        Message::from_vec(&response).unwrap()
    }
}

pub(super) fn query(name: &str, record_type: RecordType) -> Message {
    let mut message = Message::query();
    message.add_query(Query::query(Name::from_ascii(name).unwrap(), record_type));
    message
}
