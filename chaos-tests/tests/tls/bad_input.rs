//! Tests of unusable certificates and names: nothing starts, and one line names the file and the remedy.

use std::time::SystemTime;

use regency_tls::Identity;
use regency_tls::issue::Validity;

use crate::tls::common::{DAY, authority, expired, fails, issue, succeeds};

const MASTER: &str =
    "regency master --id 1 --ip 127.0.0.1 --peers 1=127.0.0.1:5060:5050:5061 --data-dir data";
const AGENT: &str = "regency agent --ip 127.0.0.1 --master 127.0.0.1:1 --work-dir work";

#[tokio::test]
async fn masters_and_agents_do_not_start_with_unusable_files() {
    let tmp = tempfile::tempdir().expect("a directory");
    let dir = tmp.path();
    let one = Identity::Master(1);
    let own = authority(dir, "prod");
    let valid = Validity::days(9);
    let early = Validity {
        not_before: SystemTime::now() + DAY,
        ..valid
    };
    for (name, validity) in [("expired", expired(31)), ("early", early)] {
        issue(&own, &one, validity);
        succeeds(
            dir,
            &format!("mv master-1.pem {name}.pem; mv master-1.key {name}.key"),
        )
        .await;
    }
    for who in [
        one.clone(),
        Identity::Master(2),
        Identity::Agent("a".to_owned()),
    ] {
        issue(&own, &who, valid);
    }
    issue(&authority(&dir.join("test"), "test"), &one, valid);
    issue(&authority(&dir.join("twin"), "prod"), &one, valid);
    let damage = "head -c 300 master-1.pem > half.pem; : > empty.pem; grep -v - master-1.pem | base64 -d > der.pem
        sed 's/PRIVATE/ENCRYPTED PRIVATE/' master-1.key > locked.key";
    succeeds(dir, damage).await;

    for (program, files, expected) in [
        (
            MASTER,
            "expired expired ca",
            "expired.pem: the certificate expired at",
        ),
        (
            MASTER,
            "early early ca",
            "early.pem: the certificate is not valid before",
        ),
        (
            MASTER,
            "agent-a agent-a ca",
            "agent-a.pem: the certificate is that of agent 'a'; one of master 1",
        ),
        (
            MASTER,
            "master-2 master-2 ca",
            "master-2.pem: the certificate is that of master 2",
        ),
        (
            AGENT,
            "master-1 master-1 ca",
            "master-1.pem: the certificate is that of master 1; one of an agent",
        ),
        (
            MASTER,
            "master-ca master-ca ca",
            "master-ca.pem: the certificate has no URI",
        ),
        (
            MASTER,
            "test/master-1 test/master-1 ca",
            "test/master-1.pem: the certificate is for cluster 'test'",
        ),
        (
            MASTER,
            "twin/master-1 twin/master-1 ca",
            "twin/master-1.pem: the certificate is not signed by a CA",
        ),
        (
            MASTER,
            "master-1 master-2 ca",
            "master-2.key: not the key of the certificate master-1.pem",
        ),
        (
            MASTER,
            "master-1 locked ca",
            "locked.key: the key is encrypted",
        ),
        (AGENT, "missing agent-a ca", "missing.pem: cannot read"),
        (
            MASTER,
            "half master-1 ca",
            "half.pem: a PEM block is incomplete",
        ),
        (MASTER, "der master-1 ca", "der.pem: no certificate in PEM"),
        (
            MASTER,
            "master-1 master-1 empty",
            "empty.pem: no certificate",
        ),
        (
            MASTER,
            "master-1 master-1 agent-a",
            "agent-a.pem: holds the certificate of agent 'a'",
        ),
        (
            MASTER,
            "master-1 master-1 master-ca",
            "master-ca.pem: no CA for agents",
        ),
        (
            AGENT,
            "agent-a agent-a agent-ca",
            "agent-ca.pem: no CA for masters",
        ),
    ] {
        let line =
            format!("set {files}; {program} --tls-cert $1.pem --tls-key $2.key --tls-ca $3.pem");
        fails(dir, &line, &[expected, "; "]).await;
    }
    fails(dir, &format!("{MASTER} --tls=offer"), &["needs --tls-cert"]).await;
    fails(
        dir,
        &format!("LIBPROCESS_SSL_ENABLED=1 {AGENT}"),
        &["LIBPROCESS_SSL_CERT_FILE"],
    )
    .await;
}

#[tokio::test]
async fn regency_tls_overwrites_nothing_and_refuses_what_cannot_be_a_name() {
    let tmp = tempfile::tempdir().expect("a directory");
    let dir = tmp.path();
    succeeds(
        dir,
        "regency tls ca --cluster prod; regency tls cert --client ../ops",
    )
    .await;
    let before = succeeds(dir, "cksum *").await;
    for (arguments, expected) in [
        ("ca --cluster prod", "ca.pem: exists already"),
        (
            "ca --cluster 'a b' --dir new",
            "invalid cluster name \"a b\"",
        ),
        ("cert --client ../ops", "--renew"),
        ("cert --client ''", "invalid client name"),
        ("cert --agent ca --renew", "that of the CA"),
        ("cert --master 1 --host m1:5050", "invalid host \"m1:5050\""),
        ("cert --master 1 --dir elsewhere", "regency tls ca"),
    ] {
        fails(dir, &format!("regency tls {arguments}"), &[expected]).await;
    }
    assert_eq!(succeeds(dir, "cksum *").await, before);
    assert_eq!(succeeds(dir, "stat -c %a *.key").await, "600\n".repeat(3));
}
