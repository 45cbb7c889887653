//! Tests of client certificates at each port: a master's ports for other masters and for agents, and HTTP ports that
//! require one.

use regency_chaos_tests::cluster::{Cluster, Member};
use regency_client::Http;
use regency_rpc::proto::regency::raft::v1 as proto;
use regency_rpc::proto::regency::raft::v1::raft_client::RaftClient;
use regency_rpc::{ChannelSettings, channel};
use regency_testkit::wait::{PATIENCE, until};
use regency_tls::issue::Validity;
use regency_tls::{Expected, Files, Identity, Tls};
use tokio::net::TcpStream;
use tonic::Code;
use tonic::transport::Channel;

use crate::tls::common::{SMALL, admin, client, get, issue, until_metric};

const MASTER: Member = Member::Master(1);

fn address(cluster: &Cluster, flag: &str) -> String {
    let port = cluster
        .info(MASTER)
        .argv
        .iter()
        .skip_while(|it| *it != flag)
        .nth(1);
    format!("127.0.0.1:{}", port.expect("the flag"))
}

fn connect(address: &str, tls: &Tls, expected: Expected) -> RaftClient<Channel> {
    let settings = ChannelSettings {
        connector: tls.connector(expected),
        connect_timeout: PATIENCE,
        ..ChannelSettings::default()
    };
    RaftClient::new(channel(address, &settings).expect("an address"))
}

#[tokio::test]
async fn each_port_takes_only_its_kind_and_a_master_speaks_only_for_itself() {
    let cluster = Cluster::start(&SMALL).await;
    let authority = cluster.authority();
    let [raft, agents] = ["--raft-port", "--agent-port"].map(|flag| address(&cluster, flag));
    let master = client(issue(&authority, &Identity::Master(2), Validity::days(1)));
    let agent = client(authority.files(&Identity::Agent("1".to_owned())));
    let admin = client(authority.files(&admin()));
    let nobody = client(Files {
        ca: authority.bundle(),
        own: None,
    });
    let identify = async |address: &str, tls: &Tls, expected| {
        connect(address, tls, expected)
            .identify(proto::IdentifyRequest::default())
            .await
    };

    let known = identify(&raft, &master, Expected::Node(1))
        .await
        .expect("a master")
        .into_inner();
    // The port for agents has no such call, and reports that to an authenticated client.
    let inside = identify(&agents, &agent, Expected::Master)
        .await
        .expect_err("no such call");
    assert_eq!(inside.code(), Code::Unimplemented);
    for (port, other_kind) in [(&raft, &agent), (&agents, &master)] {
        for stranger in [other_kind, &admin, &nobody] {
            let refused = identify(port, stranger, Expected::Master)
                .await
                .expect_err("a stranger");
            assert_ne!(refused.code(), Code::Unimplemented);
        }
        let plain = identify(port, &Tls::default(), Expected::Master)
            .await
            .expect_err("plain");
        assert!(plain.message().contains("requires TLS"), "{plain}");
    }
    for (reason, n) in [("identity", 4.0), ("no_certificate", 2.0), ("plain", 2.0)] {
        let series = format!("regency_tls_refused_total{{reason=\"{reason}\"}}");
        until_metric(&cluster, MASTER, &series, |count| count >= n).await;
    }

    let other = identify(&raft, &master, Expected::Node(3))
        .await
        .expect_err("another master");
    let other = regency_rpc::status::describe(&other);
    assert!(
        other.contains("is that of master 1; one of master 3"),
        "{other}"
    );
    for (node_id, denied) in [(2, false), (3, true)] {
        let sender = Some(proto::Member {
            node_id,
            incarnation: vec![7; 16].into(),
        });
        let envelope = proto::Envelope {
            cluster_id: known.cluster_id.clone(),
            sender,
            target: known.member.clone(),
        };
        // Of a term that is over.
        let vote = Some(proto::Vote {
            term: 0,
            node_id,
            committed: false,
        });
        let request = proto::VoteRequest {
            envelope: Some(envelope),
            vote,
            ..Default::default()
        };
        let answer = connect(&raft, &master, Expected::Node(1))
            .vote(request)
            .await;
        assert_eq!(
            answer.err().map(|it| it.code()),
            denied.then_some(Code::PermissionDenied)
        );
    }
}

#[tokio::test]
async fn a_silent_connection_holds_up_agents_only_until_the_handshake_times_out() {
    let limits = [
        "--master-flag=--agent-handshakes-max=1",
        "--master-flag=--tls-handshake-timeout=2secs",
    ];
    let cluster = Cluster::start(&[&SMALL[..], &limits].concat()).await;
    let port = address(&cluster, "--agent-port");
    let agent = client(cluster.authority().files(&Identity::Agent("1".to_owned())));
    let silent = TcpStream::connect(&port).await.expect("connected");
    // The queue is LIFO, so the next connection would overtake one that is still in it.
    until("the handshake of the silent connection", || async {
        let metrics = get(&cluster, MASTER, "/metrics").await?.text();
        let has_begun = |line: &str| {
            line == "regency_master_agent_handshakes 1"
                || line == r#"regency_tls_refused_total{reason="timeout"} 1"#
        };
        metrics.lines().any(has_begun).then_some(())
    })
    .await;
    let answer = connect(&port, &agent, Expected::Master)
        .identify(proto::IdentifyRequest::default())
        .await;
    assert_eq!(
        answer.err().map(|it| it.code()),
        Some(Code::Unimplemented),
        "its turn came"
    );
    // Tokio's `try_read` does not call the kernel until the runtime has seen the socket's readiness.
    let silent = silent.into_std().expect("a socket");
    assert_eq!(
        silent.peek(&mut [0]).ok(),
        Some(0),
        "the silent one was closed before"
    );
    for series in [
        r#"regency_tls_refused_total{reason="timeout"}"#,
        "regency_master_agent_handshakes_full_total",
    ] {
        until_metric(&cluster, MASTER, series, |n| n > 0.0).await;
    }
}

#[tokio::test]
async fn the_http_ports_can_require_a_client_certificate() {
    let required = [
        "--master-flag=--tls-require-client-cert",
        "--agent-flag=--tls-require-client-cert",
    ];
    let cluster = Cluster::start(&[&SMALL[..], &required].concat()).await;
    let files = Files {
        ca: cluster.authority().bundle(),
        own: None,
    };
    let without = Http::new(&client(files));
    for (member, without) in [
        (Member::Master(1), without.clone()),
        (Member::Agent(1), without.for_agents()),
    ] {
        until("it answers with one", || get(&cluster, member, "/health")).await;
        let answer = without
            .get(&cluster.info(member).http, "/health", PATIENCE)
            .await;
        assert!(answer.is_err(), "{member:?}: {answer:?}");
        let refused = r#"regency_tls_refused_total{reason="no_certificate"}"#;
        until_metric(&cluster, member, refused, |n| n >= 1.0).await;
    }
}
