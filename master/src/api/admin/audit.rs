//! `GET /regency/audit?after=INDEX`: the audit log of operators' changes and of requests that this master refused. Also
//! writes the records of changes that are not commands of the state.

use std::time::Duration;

use axum::Json;
use axum::extract::{Query, State};
use regency_api::audit::{AuditLog, AuditQuery, AuditRecord, Refusal};
use regency_auth::{AccessDenied, Action, Caller, operation};
use regency_state::{AtomicBatch, Audited, Command, DocumentWrite, WriteDocuments};

use crate::context::MasterContext;

/// Maximum time that a change waits for the commit of its audit record.
const RECORD_WAIT: Duration = Duration::from_secs(1);

pub(in crate::api) async fn get(
    State(cx): State<MasterContext>,
    caller: Caller,
    Query(query): Query<AuditQuery>,
) -> Result<Json<AuditLog>, AccessDenied> {
    caller.authorize(Action::AdministerCluster, Some(operation::AUDIT))?;
    let applied = cx.consensus.state().get();
    let records = applied
        .state
        .audit_trail()
        .filter(|record| query.after.is_none_or(|after| record.index > after));
    let records = records.map(|record| AuditRecord {
        action: record.action.clone(),
        index: record.index,
        object: record.object.clone(),
        principal: record.principal.clone(),
        time_ms: record.wall.0,
    });
    let refusals = cx.access.refusals().into_iter().map(|refusal| Refusal {
        action: refusal.action.to_owned(),
        count: refusal.count,
        enforced: refusal.enforced,
        object: refusal.object,
        principal: refusal.principal,
    });
    Ok(Json(AuditLog {
        records: records.collect(),
        refusals: refusals.collect(),
    }))
}

/// Records a change that is not a command of the state. A cluster that takes no writes must still be repairable, so if
/// the record cannot be committed, it is only in this master's log.
pub(super) async fn record(cx: &MasterContext, caller: &Caller, action: &str, object: String) {
    record_with_writes(cx, caller, action, object, Vec::new()).await;
}

/// Like [`record`], and commits `writes` in the same entry.
pub(super) async fn record_with_writes(
    cx: &MasterContext,
    caller: &Caller,
    action: &str,
    object: String,
    writes: Vec<DocumentWrite>,
) {
    let principal = caller.principal();
    tracing::info!(
        principal,
        action,
        object,
        "cluster administered by operator"
    );
    let record = Audited {
        principal: principal.map(str::to_owned),
        action: action.to_owned(),
        object,
        command: None,
    };
    let mut command = Command::Audited(record);
    if !writes.is_empty() {
        let commands = vec![Command::WriteDocuments(WriteDocuments { writes }), command];
        command = Command::AtomicBatch(AtomicBatch { commands });
    }
    let result = tokio::time::timeout(RECORD_WAIT, cx.batcher.propose(command)).await;
    // From the outside in: it did not time out, the proposal was committed, and the state machine accepted it.
    let is_recorded = matches!(result, Ok(Ok(Ok(_))));
    if !is_recorded {
        tracing::warn!(principal, action, result = ?result, "audit record may not be committed");
    }
}
