//! Test of certificate expiry: when all certificates expire together, an alarm is raised and the quorum remains.

use std::time::{SystemTime, UNIX_EPOCH};

use regency_chaos_tests::cluster::{Cluster, Member};
use regency_client::{Credentials, Http};
use regency_testkit::wait::{eventually, until, until_true};
use regency_tls::issue::Validity;
use regency_tls::{Identity, Mode, TlsFlags};

use crate::tls::common::{expired, fails, identity, issue, shell, until_all, until_metric, write};

#[tokio::test]
async fn expired_certificates_raise_an_alarm_and_the_quorum_remains() {
    let mut cluster = Cluster::start(&["--tls", "--agents=1"]).await;
    let authority = cluster.authority();
    let dir = cluster.dir().join("tls");
    let status = format!(
        ". ./admin.env; regency status --masters {}",
        cluster.masters().join(",")
    );
    // Clients refuse expired certificates, so the test connects with the TLS settings of an agent.
    let files = issue(
        &authority,
        &Identity::Agent("observer".to_owned()),
        Validity::days(1),
    );
    let tls = TlsFlags::new(Mode::Require, files)
        .for_agent()
        .expect("good files");
    let token = std::fs::read_to_string(dir.join("admin.token")).expect("a token");
    cluster.set_http(
        Http::new(&tls).with_credentials(&Credentials::bearer(token.trim()).expect("a token")),
    );

    for member in cluster.members() {
        issue(&authority, &identity(member), expired(29));
    }
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .expect("a clock")
        .as_secs();
    until_all(&cluster, "expired", |tls| tls.expires_ms < Some(now * 1000)).await;
    for member in cluster.members() {
        let expiry = r#"regency_tls_expiry_timestamp_seconds{certificate="own"}"#;
        until_metric(&cluster, member, expiry, |at| at > 0.0 && at < now as f64).await;
        let log = || std::fs::read_to_string(&cluster.info(member).log).expect("a log");
        until_true("a warning", || log().contains("TLS certificate expired at")).await;
    }
    fails(
        &dir,
        &status,
        &["its certificate expired at", "regency tls cert"],
    )
    .await;

    // No connection from before the expiry is left.
    let all = cluster.members();
    cluster.kill_all(&all).await;
    for member in &all {
        cluster.restart(*member);
    }
    let leader = until("a committed write", || async {
        let leader = Member::Master(cluster.agreed_leader().await.node_id);
        let answer = write(&cluster.http(), &cluster.info(leader).http)
            .await
            .ok()?;
        answer.status.is_success().then_some(leader)
    })
    .await;
    until_metric(
        &cluster,
        leader,
        "regency_tls_expired_accepted_total",
        |n| n > 0.0,
    )
    .await;

    for member in all {
        issue(&authority, &identity(member), Validity::days(3));
    }
    until_all(&cluster, "renewed", |tls| tls.expires_ms > Some(now * 1000)).await;
    eventually(async || {
        let (_, shown) = shell(&dir, &status).await;
        assert!(shown.contains("certificate expires at"), "{shown}");
    })
    .await;
}
