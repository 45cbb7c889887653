//! The `regency audit` command: committed changes and refused requests, merged from the audit logs of all masters.
//!
//! A *record* is a committed change. All masters have the same records, so they are taken from the most up-to-date one.
//! A *refusal* is counted only by the master that got the request, so those of all masters are listed.

use std::io::Write as _;
use std::process::ExitCode;
use std::time::{Duration, UNIX_EPOCH};

use futures::future::join_all;
use regency_api::audit::{self, AuditLog, AuditQuery, AuditRecord};
use regency_operator::{CallError, OperatorClient};
use serde::Serialize;

use super::QueryFlags;
use super::execute::{block_on, print};
use super::table::unwrapped_table;

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    common: QueryFlags,

    /// Show only changes after this Raft log index; 0 shows all that are retained.
    #[arg(long, value_name = "INDEX", default_value_t = 0)]
    after: u64,
}

/// The audit logs of all masters, merged; also the form of `--json`.
#[derive(Debug, Default, Serialize)]
struct MergedAudit {
    records: Vec<CommittedChange>,
    refusals: Vec<Refusal>,
}

#[derive(Debug, Serialize)]
struct CommittedChange {
    index: u64,
    time_ms: u64,
    #[serde(flatten)]
    request: AuditedRequest,
}

#[derive(Debug, Serialize)]
struct Refusal {
    /// The master that counted it.
    master: String,
    #[serde(flatten)]
    request: AuditedRequest,
    count: u64,
    /// False if the requests were carried out anyway, because of `--authorization=report`.
    enforced: bool,
}

#[derive(Debug, Serialize)]
struct AuditedRequest {
    principal: Option<String>,
    action: String,
    object: String,
}

/// Prints the changes from the most up-to-date master, and the refusals from all masters.
pub(crate) fn run(flags: Flags) -> anyhow::Result<ExitCode> {
    block_on(async {
        let audit = collect(flags.common.masters.client()?, flags.after).await?;
        if flags.common.json {
            print(serde_json::to_string(&audit)?)
        } else {
            print(text(&audit))
        }
    })
}

async fn collect(operator: OperatorClient, after: u64) -> anyhow::Result<MergedAudit> {
    let query = AuditQuery { after: Some(after) };
    if let Some(peer) = operator.http().cluster() {
        return collect_from_peer(&operator, peer, &query).await;
    }
    // The members' own addresses, so that none is counted under two names.
    let masters = operator.member_addresses().await?;
    let masters = if masters.is_empty() {
        operator.masters().to_vec()
    } else {
        masters
    };
    let requests = masters
        .iter()
        .map(|master| fetch_log(&operator, master, &query));
    let mut merged_audit = MergedAudit::default();
    let mut failures = Vec::new();
    for (master, response) in masters.iter().zip(join_all(requests).await) {
        match response {
            Ok(log) => merged_audit.add(master, log),
            Err(failure) => failures.push(failure),
        }
    }
    if failures.len() == masters.len() {
        // Prefer the error of a master that responded: `false` sorts first.
        failures.sort_by_key(|it| matches!(it, CallError::NoResponse { .. }));
        return Err(failures.swap_remove(0).into());
    }
    warn_of_missing_refusals(failures)?;
    Ok(merged_audit)
}

/// With `--cluster`, the request is forwarded to that peer cluster, where only one master responds.
async fn collect_from_peer(
    operator: &OperatorClient,
    peer: &str,
    query: &AuditQuery,
) -> anyhow::Result<MergedAudit> {
    let AuditLog { records, refusals } = operator.audit(query).await?;
    writeln!(
        std::io::stderr(),
        "warning: of a peer cluster, only the refusals of one master are shown"
    )?;
    Ok(MergedAudit {
        records: records.into_iter().map(CommittedChange::from).collect(),
        refusals: refusals
            .into_iter()
            .map(|it| Refusal::new(peer, it))
            .collect(),
    })
}

async fn fetch_log(
    operator: &OperatorClient,
    master: &str,
    query: &AuditQuery,
) -> Result<AuditLog, CallError> {
    let pinned = operator.pinned_to(master);
    let log = operator
        .cancel_if_master_silent(master, pinned.audit(query))
        .await;
    log.unwrap_or_else(|_silent| {
        Err(CallError::NoResponse {
            masters: master.to_owned(),
            reason: "it is silent while other masters respond".to_owned(),
        })
    })
}

impl MergedAudit {
    fn add(&mut self, master: &str, log: AuditLog) {
        let last_index =
            |records: &[CommittedChange]| records.iter().map(|record| record.index).max();
        let records: Vec<_> = log.records.into_iter().map(CommittedChange::from).collect();
        if last_index(&records) > last_index(&self.records) {
            self.records = records;
        }
        let refusals = log.refusals.into_iter().map(|it| Refusal::new(master, it));
        self.refusals.extend(refusals);
    }
}

fn warn_of_missing_refusals(failures: Vec<CallError>) -> std::io::Result<()> {
    for failure in failures {
        // The usual text of `NoResponse` has advice for a cluster that cannot be found, which would mislead here.
        let failure = match failure {
            CallError::NoResponse { masters, reason } => {
                format!("no response from {masters}: {reason}")
            }
            other => other.to_string(),
        };
        writeln!(
            std::io::stderr(),
            "warning: the refusals of one master are missing: {failure}"
        )?;
    }
    Ok(())
}

fn text(audit: &MergedAudit) -> String {
    let records = audit.records.iter().map(|record| {
        let time =
            humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(record.time_ms));
        let [principal, action, object] = record.request.cells();
        [
            record.index.to_string(),
            time.to_string(),
            principal,
            action,
            object,
        ]
    });
    let records = unwrapped_table(["index", "time", "principal", "action", "object"], records);
    if audit.refusals.is_empty() {
        return records;
    }
    let refusals = audit.refusals.iter().map(|refusal| {
        let verdict = if refusal.enforced {
            "refused"
        } else {
            "reported"
        };
        let [principal, action, object] = refusal.request.cells();
        [
            refusal.master.clone(),
            verdict.to_owned(),
            refusal.count.to_string(),
            principal,
            action,
            object,
        ]
    });
    let header = [
        "master",
        "verdict",
        "count",
        "principal",
        "action",
        "object",
    ];
    format!("{records}\n\n{}", unwrapped_table(header, refusals))
}

impl From<AuditRecord> for CommittedChange {
    fn from(record: AuditRecord) -> Self {
        Self {
            index: record.index,
            time_ms: record.time_ms,
            request: AuditedRequest {
                principal: record.principal,
                action: record.action,
                object: record.object,
            },
        }
    }
}

impl Refusal {
    fn new(master: &str, refusal: audit::Refusal) -> Self {
        Self {
            master: master.to_owned(),
            request: AuditedRequest {
                principal: refusal.principal,
                action: refusal.action,
                object: refusal.object,
            },
            count: refusal.count,
            enforced: refusal.enforced,
        }
    }
}

impl AuditedRequest {
    /// The principal, action and object as table cells. Clients choose these texts, so control characters are escaped:
    /// they could forge lines or steer the terminal.
    fn cells(&self) -> [String; 3] {
        [
            self.principal.as_ref(),
            Some(&self.action),
            Some(&self.object),
        ]
        .map(|text| match text {
            Some(text) if text.contains(char::is_control) => format!("{text:?}"),
            Some(text) if !text.is_empty() => text.clone(),
            _ => "-".to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_one_line_whatever_its_object() {
        let audit = r#"{"refusals": [], "records":
            [{"index": 7, "time_ms": 1000, "principal": null, "action": "kill", "object": "a\n8 \u001b[2J"}]}"#;
        let audit: AuditLog = serde_json::from_str(audit).unwrap();
        let text = text(&MergedAudit {
            records: audit
                .records
                .into_iter()
                .map(CommittedChange::from)
                .collect(),
            refusals: Vec::new(),
        });
        assert_eq!(text.lines().count(), 2, "{text}");
        assert!(
            text.contains("1970-01-01T00:00:01Z") && !text.contains('\u{1b}'),
            "{text}"
        );
    }
}
