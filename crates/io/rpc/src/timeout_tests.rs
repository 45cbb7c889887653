//! Tests of the agent port's handshake deadline, and of the progress of incomplete messages.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::body::Body;
use tonic::service::Routes;
use tonic::{Code, Status};

use crate::attachment::grpc_response;
use crate::direct::PREFACE;
use crate::proto::regency::agent::v1::agent_attachment_client::AgentAttachmentClient;
use crate::proto::regency::agent::v1::{AgentMessage, MasterMessage};
use crate::{AgentChannel, AgentMessages, AgentPort, Arrivals, AttachmentServer, Listener};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_millis(20);
const PATIENCE: Duration = Duration::from_secs(60);
/// The beginning of a message of 1 MiB.
const PARTIAL_MESSAGE: &[u8] = b"\0\0\x10\0\0some";

type Call = (AgentMessages, mpsc::Sender<Box<MasterMessage>>);

/// A client of a new agent port that has sent `bytes`, and the calls of that port.
async fn connect(bytes: &[u8]) -> (TcpStream, mpsc::Receiver<Call>) {
    let listener = Listener::bind(SocketAddr::from(([127, 0, 0, 1], 0))).expect("a port");
    let address = listener.local_addr().expect("bound");
    let (sender, calls) = mpsc::channel::<Call>(1);
    tokio::spawn(crate::serve(
        listener.for_agents(AgentPort::new(1, 1, HANDSHAKE_TIMEOUT)),
        Routes::new(AttachmentServer(move |_, incoming| {
            let (replies, outgoing) = mpsc::channel(1);
            sender.try_send((incoming, replies)).expect("one call");
            outgoing
        })),
        std::future::pending(),
    ));
    let mut client = TcpStream::connect(address).await.expect("connected");
    client.write_all(bytes).await.expect("sent");
    (client, calls)
}

async fn assert_closed(mut client: TcpStream) {
    let ended = timeout(PATIENCE, client.read_to_end(&mut Vec::new())).await;
    assert!(ended.is_ok(), "the connection is still open");
}

#[tokio::test]
async fn an_http2_connection_without_a_call_is_closed() {
    let preface_and_settings = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    let (client, _calls) = connect(preface_and_settings).await;
    assert_closed(client).await;
}

#[tokio::test]
async fn a_call_without_a_whole_first_message_times_out() {
    for sent in [&b""[..], PARTIAL_MESSAGE] {
        let (client, mut calls) = connect(&[&PREFACE[..], sent].concat()).await;
        let (mut incoming, replies) = calls.recv().await.expect("a call");
        let first = incoming.first_message(HANDSHAKE_TIMEOUT).await;
        assert_eq!(first.expect_err("late").code(), Code::DeadlineExceeded);
        drop(replies);
        assert_closed(client).await;
    }
}

#[tokio::test]
async fn the_master_notices_each_part_of_a_message() {
    let (mut client, mut calls) = connect(&[&PREFACE[..], PARTIAL_MESSAGE].concat()).await;
    let (mut incoming, _replies) = calls.recv().await.expect("a call");
    let arrivals = incoming.arrivals();
    for _ in 0..3 {
        assert_progress(&arrivals, incoming.message()).await;
        client.write_all(b"more").await.expect("sent");
    }
}

#[tokio::test]
async fn the_agent_notices_a_part_of_a_message() {
    let master = tower::service_fn(|_: http::Request<Body>| {
        let part = stream::iter([Ok::<_, Status>(Bytes::from_static(PARTIAL_MESSAGE))]);
        std::future::ready(Ok::<_, Status>(grpc_response(
            part.chain(stream::pending()),
        )))
    });
    let arrivals = Arrivals::default();
    let mut client =
        AgentAttachmentClient::new(arrivals.count_responses(AgentChannel::new(master)));
    let answer = client.attach(stream::pending::<AgentMessage>()).await;
    let mut inbound = answer.expect("a response").into_inner();
    assert_progress(&arrivals, inbound.message()).await;
}

async fn assert_progress(arrivals: &Arrivals, reading: impl Future) {
    let arrived = tokio::sync::Notify::new();
    tokio::select! {
        _ = arrivals.read_with_progress(reading, || arrived.notify_one()) => {
            panic!("the message is incomplete")
        }
        noticed = timeout(PATIENCE, arrived.notified()) => noticed.expect("bytes are noticed"),
    }
}
