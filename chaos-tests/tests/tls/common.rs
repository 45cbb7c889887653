//! Shared helpers of the TLS tests: identities, certificates, requests and shell commands.

use std::path::Path;
use std::time::{Duration, SystemTime};

use regency_chaos_tests::binary;
use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::operator::text;
use regency_client::{Answer, Http, RequestError};
use regency_testkit::wait::{PATIENCE, until};
use regency_tls::issue::{Authority, Validity};
use regency_tls::{Files, Identity, Mode, Status, Tls};
use serde_json::{Value, json};

pub(crate) const DAY: Duration = Duration::from_hours(24);
/// Flags for one master and one agent with all security enabled.
pub(crate) const SMALL: [&str; 3] = ["--tls", "--masters=1", "--agents=1"];

pub(crate) fn admin() -> Identity {
    Identity::Client("admin".to_owned())
}

/// The identity that `regency local` gives a member.
pub(crate) fn identity(member: Member) -> Identity {
    match member {
        Member::Master(id) => Identity::Master(id),
        Member::Agent(id) => Identity::Agent(id.to_string()),
    }
}

pub(crate) fn authority(dir: &Path, cluster: &str) -> Authority {
    Authority::create(dir, cluster, Validity::days(1000)).expect("new CAs")
}

pub(crate) fn issue(authority: &Authority, identity: &Identity, validity: Validity) -> Files {
    authority
        .issue(identity, &["127.0.0.1".to_owned()], validity)
        .expect("a certificate")
}

pub(crate) fn expired(days_ago: u32) -> Validity {
    let not_after = SystemTime::now() - DAY * days_ago;
    Validity {
        not_before: not_after - DAY,
        not_after,
    }
}

pub(crate) fn client(files: Files) -> Tls {
    Tls::client(Mode::Require, files).expect("good files")
}

pub(crate) async fn get(cluster: &Cluster, member: Member, path: &str) -> Option<Answer> {
    let http = match member {
        Member::Master(_) => cluster.http(),
        Member::Agent(_) => cluster.http().for_agents(),
    };
    http.get(&cluster.info(member).http, path, PATIENCE)
        .await
        .ok()
}

/// Waits until the TLS of each member is so.
pub(crate) async fn until_all(cluster: &Cluster, what: &str, holds: impl Fn(&Status) -> bool) {
    for member in cluster.members() {
        let (path, pointer) = match member {
            Member::Master(_) => ("/regency/status", "/security/tls"),
            Member::Agent(_) => ("/regency/security", "/tls"),
        };
        until(&format!("{member:?}: {what}"), || async {
            let status: Value =
                serde_json::from_slice(&get(cluster, member, path).await?.body).ok()?;
            serde_json::from_value(status.pointer(pointer)?.clone())
                .ok()
                .filter(&holds)
        })
        .await;
    }
}

/// Waits until a series of a member has such a value.
pub(crate) async fn until_metric(
    cluster: &Cluster,
    member: Member,
    series: &str,
    holds: impl Fn(f64) -> bool,
) {
    until(series, || async {
        let metrics = get(cluster, member, "/metrics").await?.text();
        let value = metrics
            .lines()
            .find_map(|line| line.strip_prefix(series)?.strip_prefix(' '))?;
        value.parse().ok().filter(|value| holds(*value))
    })
    .await;
}

/// Changes a weight.
pub(crate) async fn write(http: &Http, master: &str) -> Result<Answer, RequestError> {
    let call = json!({"type": "UPDATE_WEIGHTS", "update_weights": {"weight_infos": [{"role": "tls", "weight": 2.0}]}});
    let headers = [("content-type", "application/json")];
    http.post(
        master,
        "/api/v1",
        &headers,
        call.to_string().into(),
        PATIENCE,
    )
    .await
}

/// Runs a line of shell in `dir`, with `regency` as a command. Its exit status, and all that it printed.
pub(crate) async fn shell(dir: &Path, line: &str) -> (Option<i32>, String) {
    let script = format!("regency() {{ timeout 60 \"$0\" \"$@\"; }}; exec 2>&1; {line}");
    let mut bash = tokio::process::Command::new("bash");
    bash.args(["-ec", &script])
        .arg(binary::regency())
        .current_dir(dir);
    let output = bash.env("no_proxy", "*").output().await.expect("bash");
    (output.status.code(), text(&output.stdout))
}

pub(crate) async fn succeeds(dir: &Path, line: &str) -> String {
    let (status, said) = shell(dir, line).await;
    assert_eq!(status, Some(0), "{line}: {said}");
    said
}

/// Expects a failure with one line, which has all `parts`.
pub(crate) async fn fails(dir: &Path, line: &str, parts: &[&str]) -> String {
    let (status, said) = shell(dir, &format!("export REGENCY_LOG=error; {line}")).await;
    assert_eq!(
        (status, said.lines().count()),
        (Some(1), 1),
        "{line}: {said}"
    );
    assert!(
        parts.iter().all(|part| said.contains(part)),
        "{line}: {said}"
    );
    said
}
