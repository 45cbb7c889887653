//! The TLS and ACL rows of `regency status`. Each master reports only its own settings, so all are queried.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use regency_api::members::Member;
use regency_api::routes;
use regency_api::status::{self, Status};
use regency_client::Http;
use regency_operator::{OperatorClient, retry_rate_limited};
use regency_tls::{Mode, PlainPeer};
use serde::{Deserialize, Serialize};

/// Long enough for a distant master. `cancel_if_master_silent` ends the wait for a frozen one sooner.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of plaintext peers per master in the table; `--json` has all.
const PEERS_LISTED_MAX: usize = 8;

/// The `security` in the status of a master, if it responded.
#[derive(Debug, Default, Deserialize, Serialize)]
pub(super) struct MasterSecurity {
    #[serde(flatten)]
    status: status::Security<regency_tls::Status>,
    /// The error, if the master's status could not be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    unknown: Option<String>,
}

impl MasterSecurity {
    fn has_responded(&self) -> bool {
        self.unknown.is_none()
    }
}

/// The security status of each master, by node id.
pub(super) type SecurityByMaster = BTreeMap<u64, MasterSecurity>;

/// Queries all members concurrently. Empty for a peer cluster (`--cluster`), whose masters cannot be called directly.
pub(super) async fn collect(operator: &OperatorClient, members: &[Member]) -> SecurityByMaster {
    if operator.is_for_peer() {
        return SecurityByMaster::new();
    }
    let requests = members.iter().map(async |member| {
        let unknown = |error: anyhow::Error| MasterSecurity {
            unknown: Some(error.to_string()),
            ..MasterSecurity::default()
        };
        let request = fetch_security(operator.http(), &member.http);
        let result = operator
            .cancel_if_master_silent(&member.http, request)
            .await;
        let result = result.unwrap_or_else(|silent| Err(silent.into()));
        (member.id, result.unwrap_or_else(unknown))
    });
    join_all(requests).await.into_iter().collect()
}

async fn fetch_security(http: &Http, address: &str) -> anyhow::Result<MasterSecurity> {
    let response = retry_rate_limited(|| http.get(address, routes::STATUS, STATUS_TIMEOUT)).await?;
    if let Some(denial) = response.denial() {
        return Err(denial.into());
    }
    let status: Status<regency_tls::Status> = serde_json::from_slice(&response.body)?;
    Ok(MasterSecurity {
        status: status.security,
        unknown: None,
    })
}

/// The rows of the table, each `[label, text]`. A cluster on loopback without TLS and ACLs has no rows.
pub(super) fn rows(all: &SecurityByMaster, now_ms: u64) -> Vec<[String; 2]> {
    let mut rows = Vec::new();
    let mut add = |name: &str, text: String| rows.push([name.to_owned(), text]);
    let uses_tls = all
        .values()
        .any(|master| master.status.tls.mode != Mode::Off);
    let uses_acls = all
        .values()
        .any(|master| master.status.acls_digest.is_some());
    if uses_tls {
        add("tls", tls_summary(all, now_ms));
    }
    if uses_acls {
        add("acls", acl_summary(all));
    }
    for (id, master) in all {
        let peers = &master.status.tls.plain_peers;
        if !peers.is_empty() {
            add("plain", format!("master {id}: {}", plain_peer_list(peers)));
        }
    }
    let is_secured = uses_tls || uses_acls;
    for text in warning_texts(all, now_ms, is_secured) {
        add("warning", text);
    }
    rows
}

fn warning_texts(all: &SecurityByMaster, now_ms: u64, is_secured: bool) -> Vec<String> {
    let mut texts = Vec::from_iter(differing_acls_warning(all));
    let mut groups = group_masters_by(all, |master| certificate_warning(master, now_ms));
    groups.extend(group_masters_by(all, reload_warning));
    groups.extend(group_masters_by(all, insecure_warning));
    if is_secured {
        groups.extend(group_masters_by(all, unknown_status_warning));
    }
    for (text, masters) in groups {
        texts.push(format!("{masters}: {text}"));
    }
    texts
}

fn acl_summary(all: &SecurityByMaster) -> String {
    describe_setting(all, |master| {
        let authorization = master.status.authorization.as_deref();
        authorization.unwrap_or("off").to_owned()
    })
}

/// The TLS modes, and the days until the first certificate of a master or CA expires.
fn tls_summary(all: &SecurityByMaster, now_ms: u64) -> String {
    const DAY_MS: u64 = 86_400_000;
    let expiry_times = all.values().flat_map(|master| {
        let tls = &master.status.tls;
        [tls.expires_ms, tls.ca_expires_ms]
    });
    let first_expiry_ms = expiry_times.flatten().min().unwrap_or(0);
    let days_left = first_expiry_ms.saturating_sub(now_ms) / DAY_MS;
    let modes = describe_setting(all, |master| master.status.tls.mode.to_string());
    format!("{modes}; certificates of masters valid for {days_left} more days")
}

fn differing_acls_warning(all: &SecurityByMaster) -> Option<String> {
    let digest = |master: &MasterSecurity| {
        master
            .status
            .acls_digest
            .clone()
            .unwrap_or_else(|| "none".to_owned())
    };
    let digests = group_masters_by(all, |master| master.has_responded().then(|| digest(master)));
    (digests.len() > 1).then(|| {
        format!(
            "ACLs differ: {}; give all masters the same file [runbook acls-differ]",
            describe_setting(all, digest)
        )
    })
}

fn certificate_warning(master: &MasterSecurity, now_ms: u64) -> Option<String> {
    let notices = master.status.tls.notices(now_ms);
    let (runbook, text) = notices
        .into_iter()
        .find(|(runbook, _)| runbook.starts_with("certificate"))?;
    Some(format!("{text} [runbook {runbook}]"))
}

fn reload_warning(master: &MasterSecurity) -> Option<String> {
    let reason = master.status.tls.files_invalid.as_ref()?;
    Some(format!(
        "TLS files not reloaded: {reason} [runbook file-invalid]"
    ))
}

fn insecure_warning(master: &MasterSecurity) -> Option<String> {
    let reason = master.status.insecure.as_ref()?;
    Some(format!("insecure: {reason} [runbook insecure-listener]"))
}

fn unknown_status_warning(master: &MasterSecurity) -> Option<String> {
    let error = master.unknown.as_ref()?;
    Some(format!("TLS and ACLs unknown: {error}"))
}

/// Each value with the masters that have it, such as `("require", "masters 1, 2")`.
fn group_masters_by(
    all: &SecurityByMaster,
    value: impl Fn(&MasterSecurity) -> Option<String>,
) -> Vec<(String, String)> {
    let mut groups = BTreeMap::<String, Vec<String>>::new();
    for (id, master) in all {
        if let Some(value) = value(master) {
            groups.entry(value).or_default().push(id.to_string());
        }
    }
    let named = groups.into_iter().map(|(value, ids)| {
        let noun = if ids.len() == 1 { "master" } else { "masters" };
        (value, format!("{noun} {}", ids.join(", ")))
    });
    named.collect()
}

/// The common value, or each value with its masters if they differ.
fn describe_setting(all: &SecurityByMaster, value: impl Fn(&MasterSecurity) -> String) -> String {
    let groups = group_masters_by(all, |master| master.has_responded().then(|| value(master)));
    match groups.as_slice() {
        [(value, _)] => value.clone(),
        groups => {
            let each: Vec<_> = groups
                .iter()
                .map(|(value, masters)| format!("{value} ({masters})"))
                .collect();
            each.join(", ")
        }
    }
}

fn plain_peer_list(peers: &[PlainPeer]) -> String {
    let first_peers = peers.iter().take(PEERS_LISTED_MAX);
    let mut names: Vec<_> = first_peers
        .map(|peer| format!("{} ({})", peer.address, peer.port))
        .collect();
    if peers.len() > PEERS_LISTED_MAX {
        names.push(format!("{} more in --json", peers.len() - PEERS_LISTED_MAX));
    }
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(all: &str) -> String {
        let rows = rows(&serde_json::from_str(all).unwrap(), 0);
        rows.iter().map(|row| row.join(" ") + "\n").collect()
    }

    #[test]
    fn differences_and_dangers_name_their_masters() {
        let first_peers = text(
            r#"{"1": {"acls_digest": "aa", "authorization": "enforce", "insecure": "no TLS"},
                "2": {"acls_digest": "bb", "authorization": "enforce", "insecure": "no TLS", "tls": {"mode": "offer",
                      "expires_ms": 172800000, "ca_expires_ms": 9972800000,
                      "plain_peers": [{"port": "raft", "address": "10.0.0.1", "connections": 2}]}},
                "3": {"unknown": "timeout"}}"#,
        );
        assert_eq!(
            first_peers,
            "tls off (master 1), offer (master 2); certificates of masters valid for 2 more days\n\
             acls enforce\n\
             plain master 2: 10.0.0.1 (raft)\n\
             warning ACLs differ: aa (master 1), bb (master 2); give all masters the same file [runbook acls-differ]\n\
             warning master 2: certificate expires at 1970-01-03T00:00:00Z; replace it [runbook certificate-expires]\n\
             warning masters 1, 2: insecure: no TLS [runbook insecure-listener]\n\
             warning master 3: TLS and ACLs unknown: timeout\n"
        );
    }

    #[test]
    fn a_plain_cluster_on_loopback_has_no_rows() {
        assert_eq!(text(r#"{"1": {}, "2": {"unknown": "timeout"}}"#), "");
    }
}
