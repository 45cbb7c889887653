//! Tests of clients against `regency local --tls`: operator commands, curl, Python, and unauthenticated callers.

use regency_chaos_tests::binary;
use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::doc_commands::PageRunner;
use regency_client::{Event, Framework};
use regency_testkit::wait::PATIENCE;
use serde_json::Value;

use crate::tls::common::{SMALL, authority, fails, succeeds};

/// One command for each way in which commands reach masters.
const COMMANDS: [&str; 11] = [
    "run --name hello -- echo hello",
    "status",
    "status --leader-changes",
    "ps",
    "members list",
    "agents list",
    "quota list",
    "weights set batch=3",
    "audit",
    "snapshot save $RANDOM$RANDOM.snapshot",
    "debug --output $RANDOM$RANDOM.tar.gz",
];

/// Python verifies this strictly by default from 3.13 on.
const PYTHON: &str = r#"python3 -c '
import ssl, sys, urllib.request
context = ssl.create_default_context(cafile="ca.pem")
context.verify_flags |= ssl.VERIFY_X509_STRICT
context.load_cert_chain("client-admin.pem", "client-admin.key")
print(urllib.request.urlopen(sys.argv[1], context=context).status, end="")'"#;

#[tokio::test]
async fn leaders_are_killed_and_nothing_is_lost() {
    let mut cluster =
        Cluster::start_local_heavy(&["--tls", "--kill-leader-every", "5s", "--for", "30s"]).await;
    let status = cluster.ended().await;
    let events = cluster.events();
    let summary = events.last().expect("events");
    let demo = &summary["demo"];
    assert!(
        status.success() && summary["ok"] == true,
        "{status}: {summary:#}"
    );
    assert!(
        summary["failovers"].as_array().map(Vec::len) >= Some(2),
        "{summary:#}"
    );
    assert!(
        demo["launched"].as_u64() > Some(10) && demo["launched"] == demo["finished"],
        "{demo:#}"
    );
}

#[tokio::test]
async fn curl_and_python_get_in_and_an_unknown_client_gets_401() {
    if !regency_testkit::prerequisites::has_programs(&["curl", "python3"]) {
        return;
    }
    let cluster = Cluster::start(&SMALL).await;
    let dir = &cluster.dir().join("tls");
    let curl = "curl -sS --cacert ca.pem -o /dev/null -w '%{http_code}'";
    for member in cluster.members() {
        let address = &cluster.info(member).http;
        for (caller, path, status) in [
            (curl.to_owned(), "/health", "200"),
            (curl.to_owned(), "/state", "401"),
            (format!("{curl} -u admin:guess"), "/state", "401"),
            (
                format!(
                    r#"{curl} -H 'Content-Type: application/json' -d '{{"type": "SET_LOGGING_LEVEL"}}'"#
                ),
                "/api/v1",
                "401",
            ),
            (
                format!("{curl} --oauth2-bearer $(cat admin.token)"),
                "/state",
                "200",
            ),
            (
                format!("{curl} --tls-max 1.2 -E client-admin.pem --key client-admin.key"),
                "/state",
                "200",
            ),
            (PYTHON.to_owned(), "/state", "200"),
        ] {
            let line = format!("{caller} https://{address}{path}");
            assert_eq!(succeeds(dir, &line).await, status, "{line}");
        }
        let plain = succeeds(dir, &format!("curl -sS http://{address}/state")).await;
        assert!(
            plain.contains("requires TLS") && plain.lines().count() == 1,
            "{plain}"
        );
    }

    let (_framework, mut events) = Framework::builder("plain")
        .masters(cluster.masters())
        .connect()
        .expect("addresses");
    let event = tokio::time::timeout(PATIENCE, events.next()).await;
    assert!(
        matches!(&event, Ok(Some(Event::Refused(why))) if why.contains("requires TLS")),
        "{event:?}"
    );

    let file = |name| dir.join(name).display().to_string();
    let variables = [
        ("REGENCY_MASTERS", cluster.masters().join(",")),
        ("REGENCY_TLS_CA", file("ca.pem")),
        ("REGENCY_TLS_CERT", file("client-admin.pem")),
        ("REGENCY_TLS_KEY", file("client-admin.key")),
    ];
    let reader = PageRunner {
        program: binary::regency().to_owned(),
        variables: variables
            .map(|(name, value)| (name.to_owned(), value))
            .into(),
        ..PageRunner::default()
    };
    reader
        .run("docs/security/tls.md")
        .await
        .expect("the commands of the page work");
}

#[tokio::test]
async fn every_command_authenticates_or_reports_what_is_missing() {
    let cluster = Cluster::start(&SMALL).await;
    let dir = &cluster.dir().join("tls");
    let master = &cluster.masters()[0];
    let plain = format!("export REGENCY_MASTERS={master};");
    let tls = format!("export REGENCY_MASTERS=https://{master} REGENCY_TLS_CA=ca.pem;");
    let admin = format!("{tls} . ./admin.env;");
    authority(&dir.join("other"), "local");
    for command in COMMANDS {
        for way in [
            ". ./admin.env;",
            "REGENCY_TOKEN_FILE=admin.token",
            "REGENCY_CREDENTIAL=admin.credential",
        ] {
            succeeds(dir, &format!("{tls} {way} regency {command}")).await;
        }
        fails(
            dir,
            &format!("{tls} regency {command}"),
            &["401 Unauthorized"],
        )
        .await;
        fails(
            dir,
            &format!("{plain} regency {command}"),
            &["requires TLS; give --tls-ca"],
        )
        .await;
        fails(
            dir,
            &format!("{tls} REGENCY_TLS_CA=other/ca.pem regency {command}"),
            &["not signed by a CA"],
        )
        .await;
    }
    assert!(
        succeeds(
            dir,
            &format!("{admin} regency run -- echo 'from the'' agent'")
        )
        .await
        .contains("from the agent")
    );

    let demo = "--tls-cert client-demo.pem --tls-key client-demo.key";
    for command in [
        "weights set batch=9",
        "audit",
        "snapshot save stolen",
        "members remove 1",
    ] {
        fails(
            dir,
            &format!("{tls} regency {command} {demo}"),
            &["403 Forbidden", "'demo'"],
        )
        .await;
    }
    let agent = &cluster.info(Member::Agent(1)).http;
    succeeds(
        dir,
        r#"echo '{"principal": "a", "secret": 4711}' > number.json"#,
    )
    .await;
    for (flags, expected) in [
        (format!("--masters https://{master}"), "no CA is given"),
        (
            format!("--masters http://{master} --tls-ca ca.pem"),
            "asks for plain HTTP",
        ),
        (
            format!("--masters {agent} --tls-ca ca.pem"),
            "is that of agent '1'; one of a master",
        ),
        (demo.to_owned(), "needs --tls-ca"),
        (
            "--token-file ca.pem".to_owned(),
            "--token-file ca.pem: a token is one word",
        ),
        (
            "--credential number.json".to_owned(),
            "--credential number.json: no string 'secret'; expected",
        ),
    ] {
        fails(dir, &format!("{plain} regency ps {flags}"), &[expected]).await;
    }

    let audit: Value =
        serde_json::from_str(&succeeds(dir, &format!("{admin} regency audit --json")).await)
            .expect("JSON");
    let table = succeeds(dir, &format!("{admin} regency audit")).await;
    for (list, principal) in [("records", "admin"), ("refusals", "demo")] {
        assert!(
            audit[list]
                .as_array()
                .expect("a list")
                .iter()
                .any(|it| it["principal"] == principal),
            "{audit:#}"
        );
        assert!(
            table
                .lines()
                .any(|line| line.contains(principal) && line.contains("batch")),
            "{table}"
        );
    }

    let bundles = succeeds(dir, "for file in *.tar.gz; do tar -xzOf $file; done").await;
    assert!(bundles.contains("regency://local/master/1") && bundles.contains("agent-1.pem"));
    let secrets = succeeds(
        dir,
        "grep -hoE '[A-Za-z0-9+/]{32,}' admin.token admin.credential *.jwt *.key",
    )
    .await;
    assert!(secrets.lines().count() > 8 && secrets.lines().all(|secret| !bundles.contains(secret)));
    let private = "stat -c %a *.snapshot ../master-1 ../master-1/{log,snapshots}/ ../master-1/snapshots/* | sort -u";
    assert_eq!(succeeds(dir, private).await, "600\n700\n");
}

#[tokio::test]
async fn a_command_waits_out_a_rate_limit() {
    let limits = [
        "--master-flag=--request-rate-max=5",
        "--master-flag=--request-burst-max=1",
    ];
    let cluster = Cluster::start(&[&SMALL[..], &limits].concat()).await;
    let dir = &cluster.dir().join("tls");
    let master = &cluster.masters()[0];
    let demo = format!(
        "--masters {master} --tls-ca ca.pem --tls-cert client-demo.pem --tls-key client-demo.key"
    );
    succeeds(dir, &format!("for command in 'agents list' ps 'members health' 'members list'; do regency $command {demo}; done")).await;
}
