//! Tests of the DNS protocol, its limits, and forwarding.

use hickory_proto::op::{Edns, Message, OpCode, ResponseCode};
use hickory_proto::rr::RecordType::{A, AAAA, AXFR, SOA, SRV};
use hickory_proto::rr::rdata::opt::{EdnsCode, EdnsOption};
use regency_api::endpoints::EndpointList;
use regency_testkit::wait::{PATIENCE, eventually};
use tempfile::tempdir;
use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use super::fixtures::{endpoint, list};
use super::harness::{TestDiscovery, query};

#[tokio::test]
async fn answers_keep_the_case_of_the_question_and_negative_ones_have_an_soa() {
    let dir = tempdir().unwrap();
    let (discovery, _) = TestDiscovery::with_list(dir.path(), list(7), "").await;
    let response = discovery.udp(&query("DB.Shop.*.marathon.MESOS.", A)).await;
    assert!(response.authoritative && !response.recursion_available);
    assert_eq!(
        response.answers[0].name.to_ascii(),
        "DB.Shop.*.marathon.MESOS."
    );
    assert_eq!(response.answers[0].data.to_string(), "127.0.1.1");
    assert_eq!(discovery.udp(&query("mesos.", SOA)).await.answers.len(), 1);
    for (name, code) in [
        ("leader.mesos.", ResponseCode::NoError),
        ("none.mesos.", ResponseCode::NXDomain),
    ] {
        let response = discovery.udp(&query(name, AAAA)).await;
        assert_eq!(response.response_code, code);
        assert_eq!(
            response.authorities[0].to_string(),
            "mesos. 1 IN SOA ns1.mesos. root.ns1.mesos. 7 60 600 86400 1"
        );
    }
}

#[tokio::test]
async fn only_missing_answers_truncate_a_response_and_tcp_has_all_in_random_order() {
    let dir = tempdir().unwrap();
    let endpoints = (1..=20)
        .map(|port| endpoint(&port.to_string(), port))
        .collect();
    let (discovery, _) = TestDiscovery::with_list(
        dir.path(),
        EndpointList {
            endpoints,
            ..list(1)
        },
        "",
    )
    .await;
    let mut query = query("_db-shop._tcp.marathon.mesos.", SRV);
    let plain = discovery.udp(&query).await;
    assert!(plain.truncation && plain.edns.is_none());
    query.edns.insert(Edns::new()).set_max_payload(4096);
    assert_eq!(discovery.udp(&query).await.additionals.len(), 20);
    query.edns.insert(Edns::new()).set_max_payload(1232);
    let extended = discovery.udp(&query).await;
    assert!(!extended.truncation && extended.edns.is_some());
    assert_eq!(extended.answers.len(), 20);
    assert!(extended.additionals.len() < 20);
    let whole = discovery.tcp(&query).await;
    assert_eq!([whole.answers.len(), whole.additionals.len()], [20, 20]);
    assert_ne!(whole.answers, extended.answers);
}

#[tokio::test]
async fn each_target_has_its_address_also_beyond_the_reach_of_pointers() {
    let dir = tempdir().unwrap();
    let endpoints = (1..=400)
        .map(|port| endpoint(&port.to_string(), port))
        .collect();
    let (discovery, _) = TestDiscovery::with_list(
        dir.path(),
        EndpointList {
            endpoints,
            ..list(1)
        },
        "",
    )
    .await;
    let response = discovery
        .tcp(&query("_db-shop._tcp.marathon.mesos.", SRV))
        .await;
    let names = Vec::from_iter(
        response
            .additionals
            .iter()
            .map(|it| format!(" {}", it.name)),
    );
    assert_eq!([response.answers.len(), names.len()], [400, 400]);
    for answer in response.answers.iter().map(ToString::to_string) {
        assert!(names.iter().any(|name| answer.ends_with(name)), "{answer}");
    }
}

#[tokio::test]
async fn invalid_messages_are_rejected_or_ignored() {
    let dir = tempdir().unwrap();
    let (discovery, _) = TestDiscovery::with_list(dir.path(), list(1), "").await;
    let valid = query("leader.mesos.", A);
    let mut later_version = valid.clone();
    later_version.edns.insert(Edns::new()).set_version(1);
    let mut update = valid.clone();
    update.metadata.op_code = OpCode::Update;
    for (message, code) in [
        (later_version, ResponseCode::BADVERS),
        (update, ResponseCode::NotImp),
        (Message::query(), ResponseCode::FormErr),
        (query("mesos.", AXFR), ResponseCode::Refused),
        (query("notmesos.", A), ResponseCode::Refused),
    ] {
        assert_eq!(
            u16::from(discovery.udp(&message).await.response_code),
            u16::from(code)
        );
    }
    let packet = valid.to_vec().unwrap();
    let mut bad_option = valid.clone();
    let options = bad_option.edns.insert(Edns::new()).options_mut();
    options.insert(EdnsOption::Unknown(EdnsCode::Subnet.into(), vec![0]));
    let refusal = discovery.udp(&bad_option).await;
    assert!(refusal.response_code == ResponseCode::FormErr && refusal.edns.is_some());
    let oversized = [packet.as_slice(), &[0; 2000]].concat();
    let response = valid.into_response().to_vec().unwrap();
    let first = discovery
        .first_response(&[b"", &packet[..5], &oversized, &response, &packet[..15]])
        .await;
    assert_eq!(first.response_code, ResponseCode::FormErr);
}

#[tokio::test]
async fn idle_connections_are_closed_for_new_ones_and_after_a_timeout() {
    for flags in [
        "--dns-connections-max=1 --dns-idle-timeout=1h",
        "--dns-idle-timeout=10ms",
    ] {
        let dir = tempdir().unwrap();
        let (discovery, _) = TestDiscovery::with_list(dir.path(), list(1), flags).await;
        let mut idle = TcpStream::connect(discovery.dns).await.unwrap();
        let _next = TcpStream::connect(discovery.dns).await.unwrap();
        assert_eq!(
            timeout(PATIENCE, idle.read(&mut [0]))
                .await
                .unwrap()
                .unwrap(),
            0
        );
    }
}

#[tokio::test]
async fn foreign_names_go_to_the_first_resolver_that_works_within_a_limit() {
    let dir = tempdir().unwrap();
    let broken = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let working = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let flags = format!(
        "--dns-forwards-max=1 --dns-forward-timeout=1h --resolvers={},{}",
        broken.local_addr().unwrap(),
        working.local_addr().unwrap()
    );
    let (discovery, _) = TestDiscovery::with_list(dir.path(), list(1), &flags).await;
    let foreign = query("example.test.", A);
    let resolvers = async {
        for (socket, code) in [
            (broken, ResponseCode::Refused),
            (working, ResponseCode::NXDomain),
        ] {
            let mut buffer = [0; 512];
            let (length, client) = socket.recv_from(&mut buffer).await.unwrap();
            assert_eq!(
                discovery.udp(&query("other.test.", A)).await.response_code,
                ResponseCode::ServFail
            );
            assert_eq!(
                discovery
                    .udp(&query("leader.mesos.", A))
                    .await
                    .answers
                    .len(),
                1
            );
            let mut response = Message::from_vec(&buffer[..length])
                .unwrap()
                .into_response();
            response.metadata.response_code = code;
            socket
                .send_to(&response.to_vec().unwrap(), client)
                .await
                .unwrap();
        }
    };
    let (response, resolved) = tokio::join!(discovery.udp(&foreign), timeout(PATIENCE, resolvers));
    resolved.unwrap();
    assert_eq!(response.id, foreign.id);
    assert_eq!(response.response_code, ResponseCode::NXDomain);
}

/// Answers the next query with this code.
async fn resolve(socket: &UdpSocket, code: ResponseCode) {
    let mut buffer = [0; 512];
    let received = timeout(PATIENCE, socket.recv_from(&mut buffer)).await;
    let (length, client) = received.unwrap().unwrap();
    let mut response = Message::from_vec(&buffer[..length])
        .unwrap()
        .into_response();
    response.metadata.response_code = code;
    let packet = response.to_vec().unwrap();
    socket.send_to(&packet, client).await.unwrap();
}

#[tokio::test]
async fn resolvers_keep_their_order_after_a_failure_and_equal_queries_share_a_place() {
    let dir = tempdir().unwrap();
    let internal = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let public = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let flags = format!(
        "--dns-forwards-max=2 --dns-forward-timeout=1h --resolvers={},{}",
        internal.local_addr().unwrap(),
        public.local_addr().unwrap()
    );
    let (discovery, _) = TestDiscovery::with_list(dir.path(), list(1), &flags).await;
    let resolvers = async {
        resolve(&internal, ResponseCode::ServFail).await;
        resolve(&public, ResponseCode::NXDomain).await;
    };
    let foreign = query("www.public.test.", A);
    tokio::join!(discovery.udp(&foreign), resolvers);

    let client = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let mut ids = Vec::new();
    for _ in 0..3 {
        let query = query("git.corp.test.", A);
        ids.push(query.id);
        let packet = query.to_vec().unwrap();
        client.send_to(&packet, discovery.dns).await.unwrap();
    }
    // Queries are read in their order, so all three wait once this one is answered.
    discovery.udp(&query("leader.mesos.", A)).await;
    resolve(&internal, ResponseCode::NoError).await;
    for _ in 0..3 {
        let mut buffer = [0; 512];
        let length = timeout(PATIENCE, client.recv(&mut buffer)).await;
        let response = Message::from_vec(&buffer[..length.unwrap().unwrap()]).unwrap();
        assert_eq!(response.response_code, ResponseCode::NoError);
        ids.remove(ids.iter().position(|id| *id == response.id).unwrap());
    }
}

#[tokio::test]
async fn host_names_are_resolved() {
    let dir = tempdir().unwrap();
    let mut list = list(1);
    list.hosts[0].address = "localhost".into();
    let (discovery, _) = TestDiscovery::with_list(dir.path(), list, "").await;
    eventually(async || {
        let response = discovery.udp(&query("leader.mesos.", A)).await;
        assert_eq!(response.answers[0].data.to_string(), "127.0.0.1");
    })
    .await;
}
