//! Tests of the HTTP client and server over real sockets: TLS modes, CAs, expiry, reloading, connection limits.

use std::convert::Infallible;
use std::future::pending;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::Full;
use regency_http::server::{ConnectionTimeouts, HttpCapacity, Listener, RequestBody, serve};
use regency_http::{Denial, Http};
use regency_runtime::net::TcpListener;
use regency_testkit::wait::{PATIENCE, eventually, eventually_within, until_true, within};
use regency_tls::Mode::{Off, Offer, Require};
use regency_tls::issue::{Authority, Validity};
use regency_tls::{EXPIRY_GRACE, Files, Identity, KeyFiles, Mode, Port, Tls, TlsFlags, Transport};
use tempfile::TempDir;

const LIMITS: ConnectionTimeouts = ConnectionTimeouts {
    request: PATIENCE,
    idle: PATIENCE,
    unread: PATIENCE,
    closed_counter_name: "closed_total",
};
const MASTER: Identity = Identity::Master(1);

/// The CAs of a test cluster in a temporary directory.
struct TestCas(Authority, TempDir);

impl TestCas {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        Self(
            Authority::create(dir.path(), "prod", Validity::days(9)).expect("CAs"),
            dir,
        )
    }

    fn issue(&self, identity: &Identity) -> Files {
        self.0
            .issue(identity, &[], Validity::days(1))
            .expect("a certificate")
    }

    fn agent(&self, mode: Mode) -> Tls {
        TlsFlags::new(mode, self.issue(&Identity::Agent("a".to_owned())))
            .for_agent()
            .expect("good files")
    }

    /// Signs an RSA certificate with these extensions by OpenSSL, followed by that of its CA.
    fn openssl(&self, name: &str, ca: &str, extensions: &str) -> Files {
        let dir = self.1.path();
        std::fs::write(dir.join("extensions"), extensions).expect("written");
        sh(dir, &format!(
            "openssl req -newkey rsa:2048 -nodes -keyout {name}.key -subj /CN={name} |
             openssl x509 -req -CA {ca}.pem -CAkey {ca}.key -CAcreateserial -extfile extensions -out {name}.pem
             cat {ca}.pem >> {name}.pem"
        ));
        let [cert, key] = ["pem", "key"].map(|kind| dir.join(format!("{name}.{kind}")));
        Files {
            ca: self.0.bundle(),
            own: Some(KeyFiles { cert, key }),
        }
    }
}

fn sh(dir: &Path, script: &str) {
    let output = Command::new("sh")
        .args(["-ec", script])
        .current_dir(dir)
        .output()
        .expect("a shell");
    assert!(output.status.success(), "{output:?}");
}

fn master(mode: Mode, files: Files) -> Tls {
    TlsFlags::new(mode, files)
        .for_master(1)
        .expect("good files")
}

fn client(files: Files) -> Tls {
    Tls::client(Require, files).expect("good files")
}

/// A server that answers with the transport of the request.
async fn server_with(tls: &Tls, capacity: HttpCapacity) -> String {
    let tcp = TcpListener::bind(std::net::SocketAddr::from(([127, 0, 0, 1], 0)))
        .await
        .expect("a port");
    let address = tcp.local_addr().expect("bound").to_string();
    let service = tower::service_fn(|request: Request<RequestBody>| async move {
        let transport = request
            .extensions()
            .get::<Transport>()
            .expect("a transport");
        Ok::<_, Infallible>(Response::new(Full::<Bytes>::from(format!("{transport:?}"))))
    });
    let listener = Listener::new(tcp, tls.acceptor(Port::Http), capacity);
    tokio::spawn(serve(listener, service, LIMITS, pending, pending()));
    address
}

/// The response that `client` gets from `server`, or the reason for its denial.
async fn call(client: &Tls, server: &Tls) -> String {
    let address = server_with(server, HttpCapacity::default()).await;
    let response = Http::new(client).get(&address, "/", PATIENCE).await;
    Denial::of(&response).map_or_else(
        || response.expect("an answer").text(),
        |denial| denial.to_string(),
    )
}

async fn expect(client: &Tls, server: &Tls, part: &str) {
    let outcome = call(client, server).await;
    assert!(
        outcome.contains(part),
        "{} to {}: {outcome}",
        client.mode(),
        server.mode()
    );
}

#[tokio::test]
async fn neighbouring_modes_understand_each_other() {
    let cas = TestCas::new();
    let tls = r#"Tls(Some(Agent("a")))"#;
    for (of_client, outcome) in [
        (Off, ["Plain", "Plain", "it requires TLS"]),
        (Offer, ["Plain", tls, tls]),
        (Require, ["it does not speak TLS", tls, tls]),
    ] {
        for (of_server, outcome) in [Off, Offer, Require].into_iter().zip(outcome) {
            let server = master(of_server, cas.issue(&MASTER));
            expect(&cas.agent(of_client), &server, outcome).await;
            assert_eq!(
                server.status().plain_peers.len(),
                usize::from((of_client, of_server) == (Off, Offer))
            );
        }
    }
}

#[tokio::test]
async fn a_bad_certificate_causes_no_fallback_to_plaintext() {
    let own = TestCas::new();
    let other = TestCas::new();
    let agent = own.agent(Offer);
    expect(
        &agent,
        &master(Offer, other.issue(&MASTER)),
        "not signed by a CA",
    )
    .await;
    expect(&agent, &agent, "is that of agent 'a'; one of a master").await;
    let foreign = Tls::client(
        Offer,
        Files {
            ca: own.0.bundle(),
            ..other.issue(&MASTER)
        },
    );
    expect(
        &foreign.expect("good files"),
        &master(Offer, own.issue(&MASTER)),
        "refused our certificate",
    )
    .await;
}

#[tokio::test]
async fn neither_the_agent_ca_nor_an_agent_can_issue_a_master_certificate() {
    if !regency_testkit::prerequisites::has_programs(&["openssl"]) {
        return;
    }
    let cas = TestCas::new();
    let server = master(Require, cas.issue(&MASTER));
    let agent = cas.agent(Require);
    let signed_by = |ca| cas.openssl("made", ca, "subjectAltName=URI:regency://prod/master/2");
    expect(&client(signed_by("master-ca")), &server, "Master(2)").await;
    let forged = client(signed_by("agent-ca"));
    expect(&forged, &server, "refused our certificate").await;
    expect(
        &agent,
        &forged,
        "not signed by a CA that is trusted for its kind",
    )
    .await;
    // Own certificates are verified as those of others.
    let error = Tls::client(Require, signed_by("agent-a")).expect_err("an agent is no CA");
    assert!(error.to_string().contains("which is not a CA"), "{error}");
}

#[tokio::test]
async fn a_company_ca_works_with_intermediates_and_host_names() {
    if !regency_testkit::prerequisites::has_programs(&["openssl"]) {
        return;
    }
    let cas = TestCas::new();
    sh(
        cas.1.path(),
        "openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.pem -subj /CN=root",
    );
    cas.openssl("issuing", "ca", "basicConstraints=CA:true");
    let named = |name, names| cas.openssl(name, "issuing", &format!("subjectAltName={names}"));
    let server = master(Require, named("m", "URI:regency://prod/master/1"));
    let ops = client(named("ops", "URI:regency://prod/client/ops"));
    expect(&ops, &server, r#"Client("ops")"#).await;
    expect(
        &client(named("t", "URI:regency://test/client/ops")),
        &server,
        "is for cluster 'prod'",
    )
    .await;

    // Who does not know the cluster goes by the host name. So do clients of a load balancer, but no members.
    let anonymous = client(Files {
        ca: cas.0.bundle(),
        own: None,
    });
    expect(&anonymous, &server, "not valid for name").await;
    let balancer = client(named("balancer", "IP:127.0.0.1"));
    expect(&anonymous, &balancer, "Tls(None)").await;
    expect(&server, &balancer, "has no URI").await;
}

#[tokio::test]
async fn members_accept_an_expired_certificate_until_the_grace_period_ends() {
    let cas = TestCas::new();
    let agent = cas.agent(Require);
    let ops = client(cas.issue(&Identity::Client("ops".to_owned())));
    let not_after = SystemTime::now() - EXPIRY_GRACE + Duration::from_secs(8);
    let validity = Validity {
        not_before: not_after - PATIENCE,
        not_after,
    };
    let expired = master(
        Require,
        cas.0.issue(&MASTER, &[], validity).expect("a certificate"),
    );
    expect(&agent, &expired, "Agent").await;
    expect(&ops, &expired, "its certificate expired at").await;
    // Each call takes a listener and a handshake, hence the long interval.
    let denial = within(PATIENCE, Duration::from_millis(250), || async {
        let response = call(&agent, &expired).await;
        response
            .contains("its certificate expired at")
            .then_some(())
    });
    denial.await.expect("the grace period ends");
}

#[tokio::test]
async fn files_that_do_not_fit_leave_the_previous_ones_in_use() {
    let cas = TestCas::new();
    let agent = cas.agent(Require);
    let server = master(Require, cas.issue(&MASTER));
    cas.issue(&Identity::Agent("b".to_owned()));
    for (change, reported) in [
        ("cp agent-b.pem agent-a.pem", "not the key of"),
        ("cp agent-b.key agent-a.key", "another identity"),
        ("rm agent-a.pem", "cannot read"),
    ] {
        sh(cas.1.path(), change);
        until_true(reported, || {
            agent
                .status()
                .files_invalid
                .is_some_and(|reason| reason.contains(reported))
        })
        .await;
        expect(&agent, &server, r#"Agent("a")"#).await;
    }
}

#[tokio::test]
async fn files_work_however_they_were_saved() {
    let cas = TestCas::new();
    let files = Files {
        ca: cas.1.path().join("trusted"),
        ..cas.issue(&MASTER)
    };
    sh(
        cas.1.path(),
        r#"mkdir trusted; echo notes > trusted/README
        for ca in master agent; do printf '\357\273\277'; sed 's/$/\r/' $ca-ca.pem; done > trusted/both.crt
        iconv -t UTF-16 master-1.key > wide; mv wide master-1.key
        sed -i '1i pasted from a mail' master-1.pem"#,
    );
    expect(&cas.agent(Require), &master(Require, files), "Agent").await;
}

#[tokio::test]
async fn connections_and_heads_are_limited() {
    let capacity = HttpCapacity {
        http_connections_max: 1,
        http_header_bytes_max: 8192,
        ..HttpCapacity::default()
    };
    let address = server_with(&Tls::default(), capacity).await;
    let first = Http::default();
    let another = async || Http::default().get(&address, "/", PATIENCE).await.is_ok();
    first
        .get(&address, "/", PATIENCE)
        .await
        .expect("room for one");
    assert!(!another().await);
    let long = "x".repeat(20_000);
    let response = first
        .get_with(&address, "/", &[("x-long", &long)], PATIENCE)
        .await;
    assert_eq!(response.expect("an answer").status, 431);
    eventually(async || assert!(another().await)).await;
}

#[tokio::test]
async fn a_leaked_connection_makes_room_for_a_new_one() {
    let capacity = HttpCapacity {
        http_connections_max: 1,
        ..HttpCapacity::default()
    };
    let address = server_with(&Tls::default(), capacity).await;
    let leaked = Http::default();
    let response = leaked.get(&address, "/", PATIENCE).await;
    response.expect("room for one");
    let another = async || Http::default().get(&address, "/", PATIENCE).await.is_ok();
    // Long before it is closed for being idle.
    eventually_within(LIMITS.idle / 2, async || assert!(another().await)).await;
}
