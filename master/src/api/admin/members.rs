//! Handlers of `/regency/members`: the Raft membership, its health, and changes of it.
//!
//! | call | effect |
//! |---|---|
//! | `GET /regency/members` | lists the members as this master knows them; on the leader, with their health |
//! | `GET /regency/members/health` | the leader's health report |
//! | `POST /regency/members` | adds a learner |
//! | `POST /regency/members/promote` | makes learners voters |
//! | `POST /regency/members/remove` | removes members |
//! | `POST /regency/members/replace` | replaces a voter by a learner |
//! | `POST /regency/members/transfer-leader` | transfers leadership |
//!
//! Other masters forward calls that need the leader (`forward`); without a leader the response is 503. A refusal is 409
//! with an error code and a message. Changes are idempotent.

use std::collections::BTreeSet;

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::request::Parts;
use axum::http::{Response, StatusCode, Uri};
use axum::response::IntoResponse;
use regency_api::error::{ErrorResponse, code};
use regency_api::members::{
    AddMember, Health, Member, MemberIds, Membership, ReplaceMember, TransferLeader,
};
use regency_auth::{Action, Caller, operation};
use regency_raft_store::members::decide::{MemberHealth, MembershipChange};
use regency_raft_store::{MemberError, MemberView, Members, PeerSpec};
use regency_types::NodeId;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::audit;
use super::readiness::{self, Readiness};
use super::transfer_receipt::{LeaderTerm, TransferReceipt};
use crate::access;
use crate::api::leader_history::leader_history;
use crate::api::responses;
use crate::api::status::{cluster_counts, disk_space, snapshot_transfer};
use crate::context::{CurrentLeader, MasterContext};

pub(in crate::api) async fn list(State(cx): State<MasterContext>) -> Response<Body> {
    json(&current_membership(&cx))
}

/// Reports problems, which make the cluster unhealthy, and notes, which do not.
pub(in crate::api) async fn health(State(cx): State<MasterContext>, uri: Uri) -> Response<Body> {
    if let Some(redirection) = redirect_unless_leader(&cx, &uri).await {
        return redirection;
    }
    let (members, health) = cx.consensus.health();
    let replication_problems = crate::problems::replication_problems(&cx).into_iter();
    let mut problems: Vec<String> = replication_problems
        .map(|problem| problem.message)
        .collect();
    let mut notes = cx.consensus.address_notes();
    let overload = cx.leader_for_reads().and_then(|leader| leader.overload());
    let brief_overload = overload.filter(|overload| !overload.is_lasting());
    notes.extend(brief_overload.map(|overload| overload.to_string()));
    notes.extend(stretched_timing_note(&cx));
    notes.extend(crate::problems::topology(&cx.consensus, &members, &health).notes());
    let others = members_to_probe(&cx, &members, &health.members);
    for probe in readiness::probe_all(&cx, &others).await {
        match probe {
            Readiness::Ready => {}
            Readiness::NotReady(reason) => problems.push(reason),
            Readiness::Unknown(reason) => notes.push(reason),
        }
    }
    json(&Health {
        healthy: problems.is_empty(),
        problems,
        notes,
        writable: cx.consensus.write_outage().is_none(),
        voters: health.voters,
        voters_alive: health.voters_alive,
        voters_writing: health.voters_writing,
        quorum: health.quorum,
        failure_tolerance: health.tolerates,
        failure_tolerance_at_best: health.tolerates_at_best,
        lag_entries_max: cx.consensus.lag_entries_max(),
        history: leader_history(&cx.consensus.state().get().state),
        counts: cluster_counts(&cx),
        membership: to_membership(&cx, members, &health.members),
    })
}

/// The id and HTTP address of each other healthy member. The unhealthy ones are among the problems already.
fn members_to_probe(
    cx: &MasterContext,
    members: &Members,
    health: &[MemberHealth],
) -> Vec<(u64, String)> {
    let own_node = cx.consensus.node();
    let mut others = Vec::new();
    for (member, member_health) in members.members.iter().zip(health) {
        let is_healthy = member_health.reason.is_none();
        if is_healthy && member.node != own_node {
            others.push((member.node.0, member.http.clone()));
        }
    }
    others
}

/// A note on Raft timeouts that are *stretched*: longer than configured, because the masters have seen delays.
fn stretched_timing_note(cx: &MasterContext) -> Option<String> {
    const ADVICE: &str = "this ends with the delays, and needs no action unless it lasts";
    if let Some(cause) = cx.consensus.stretch_cause() {
        let timing = cx.consensus.timing_in_force();
        let cause = cause.name();
        return Some(format!("timing is stretched ({cause}): {timing}; {ADVICE}"));
    }
    let cause = cx.consensus.vote_stretch_cause()?;
    let timeout = cx.consensus.vote_timing().election_max;
    Some(format!(
        "the wait for votes is stretched ({}): {timeout:?}; {ADVICE}",
        cause.name()
    ))
}

pub(in crate::api) async fn add(
    State(cx): State<MasterContext>,
    caller: Caller,
    uri: Uri,
    body: Bytes,
) -> Response<Body> {
    let add: AddMember = match parse_body(&body) {
        Ok(add) => add,
        Err(response) => return *response,
    };
    if let Err(error) = check_addresses(&add) {
        return error_response(StatusCode::BAD_REQUEST, code::MALFORMED, error.to_string());
    }
    if let Some(refusal) = refuse_unless_authorized_at_leader(&cx, &caller, &uri).await {
        return refusal;
    }
    let spec = PeerSpec {
        id: NodeId(add.id),
        raft: add.raft,
        http: add.http,
        agent: add.agent,
    };
    let object = format!("master {} at {}", add.id, spec.raft);
    let task_cx = cx.clone();
    let promote = add.promote;
    let result = run_to_completion(async move {
        let result = if promote {
            // A candidate is a learner that is promoted automatically once it is stable.
            task_cx.consensus.add_candidate(&spec).await
        } else {
            task_cx.consensus.add_learner(&spec).await
        };
        if result.is_ok() {
            audit::record(&task_cx, &caller, "add_member", object).await;
        }
        result
    });
    change_response(&cx, &uri, result.await)
}

pub(in crate::api) async fn promote(
    State(cx): State<MasterContext>,
    caller: Caller,
    uri: Uri,
    body: Bytes,
) -> Response<Body> {
    let ids: MemberIds = match parse_body(&body) {
        Ok(ids) => ids,
        Err(response) => return *response,
    };
    let change = MembershipChange {
        promote: node_ids(ids.ids),
        ..MembershipChange::default()
    };
    apply_change(&cx, &caller, &uri, &change, ids.force).await
}

pub(in crate::api) async fn remove(
    State(cx): State<MasterContext>,
    caller: Caller,
    uri: Uri,
    body: Bytes,
) -> Response<Body> {
    let ids: MemberIds = match parse_body(&body) {
        Ok(ids) => ids,
        Err(response) => return *response,
    };
    let change = MembershipChange {
        remove: node_ids(ids.ids),
        ..MembershipChange::default()
    };
    apply_change(&cx, &caller, &uri, &change, ids.force).await
}

pub(in crate::api) async fn replace(
    State(cx): State<MasterContext>,
    caller: Caller,
    uri: Uri,
    body: Bytes,
) -> Response<Body> {
    let replace: ReplaceMember = match parse_body(&body) {
        Ok(replace) => replace,
        Err(response) => return *response,
    };
    let change = MembershipChange {
        promote: BTreeSet::from([NodeId(replace.new)]),
        remove: BTreeSet::from([NodeId(replace.old)]),
    };
    apply_change(&cx, &caller, &uri, &change, replace.force).await
}

pub(in crate::api) async fn transfer_leader(
    State(cx): State<MasterContext>,
    caller: Caller,
    head: Parts,
    body: Bytes,
) -> Response<Body> {
    let uri = &head.uri;
    let transfer: TransferLeader = match parse_body(&body) {
        Ok(transfer) => transfer,
        Err(response) => return *response,
    };
    if let Some(refusal) = refuse_unless_authorized_at_leader(&cx, &caller, uri).await {
        return refusal;
    }
    let current = LeaderTerm {
        leader: cx.consensus.node().0,
        term: cx.consensus.leadership().borrow().term.0,
    };
    let mut receipt_writes = Vec::new();
    if let Some(receipt) = TransferReceipt::for_request(&caller, &head, &body) {
        let applied = cx.consensus.state().get();
        match receipt.first_recipient(&applied.state) {
            Some(first) if first.term != current.term => {
                return late_transfer_response(&cx, &transfer, first.leader);
            }
            Some(_) => {}
            None => receipt_writes = receipt.writes(&applied.state, current),
        }
    }
    // Recorded first, because this master cannot propose after the transfer.
    let target = transfer
        .to
        .map_or_else(|| "any master".to_owned(), |id| format!("master {id}"));
    let action = "request_leader_transfer";
    audit::record_with_writes(&cx, &caller, action, target, receipt_writes).await;
    let result = cx
        .consensus
        .transfer_leadership(transfer.to.map(NodeId))
        .await;
    let successor = cx
        .consensus
        .leadership()
        .borrow()
        .leader
        .as_ref()
        .map(|it| it.node.0);
    if let (Ok(_), Some(target), Some(successor)) = (&result, transfer.to, successor)
        && successor != target
    {
        let message =
            format!("master {target} did not take over; master {successor} leads instead");
        return error_response(StatusCode::CONFLICT, code::NOT_HANDED_OVER, message);
    }
    change_response(&cx, uri, result.map(drop))
}

/// The response to a copy of a transfer that `first_leader` got in an earlier term: whether the wish is fulfilled now.
fn late_transfer_response(
    cx: &MasterContext,
    transfer: &TransferLeader,
    first_leader: u64,
) -> Response<Body> {
    let leader = cx.consensus.node().0;
    let is_fulfilled = transfer
        .to
        .map_or(leader != first_leader, |to| leader == to);
    if is_fulfilled {
        return json(&current_membership(cx));
    }
    let message = format!(
        "master {first_leader} got this request in an earlier term, and master {leader} leads now; to transfer \
         leadership again, make a new request"
    );
    error_response(StatusCode::CONFLICT, code::NOT_HANDED_OVER, message)
}

/// Authorizes, makes and audits a change. To permit an even number of voters, `force` must name the changed members.
async fn apply_change(
    cx: &MasterContext,
    caller: &Caller,
    uri: &Uri,
    change: &MembershipChange,
    force: BTreeSet<u64>,
) -> Response<Body> {
    if let Some(refusal) = refuse_unless_authorized_at_leader(cx, caller, uri).await {
        return refusal;
    }
    let object = describe(change);
    let task_cx = cx.clone();
    let caller = caller.clone();
    let change = change.clone();
    let result = run_to_completion(async move {
        let result = task_cx
            .consensus
            .change_members(&change, &node_ids(force))
            .await;
        if result.is_ok() {
            audit::record(&task_cx, &caller, "change_members", object).await;
        }
        result
    });
    change_response(cx, uri, result.await)
}

fn describe(change: &MembershipChange) -> String {
    let promoted = change
        .promote
        .iter()
        .map(|id| format!("promote master {id}"));
    let removed = change.remove.iter().map(|id| format!("remove master {id}"));
    access::audit::abbreviated_list(promoted.chain(removed))
}

/// Runs a change and the writing of its audit record in a task of their own. A handler is dropped when its client hangs
/// up, which could leave the change without its record.
async fn run_to_completion(
    change: impl Future<Output = Result<(), MemberError>> + Send + 'static,
) -> Result<(), MemberError> {
    match regency_runtime::spawn(change).await {
        Ok(result) => result,
        Err(error) => Err(MemberError::OutcomeUnknown(error.to_string())),
    }
}

/// The redirect or error response to a change, unless this master leads and the caller is authorized.
async fn refuse_unless_authorized_at_leader(
    cx: &MasterContext,
    caller: &Caller,
    uri: &Uri,
) -> Option<Response<Body>> {
    if let Some(redirection) = redirect_unless_leader(cx, uri).await {
        return Some(redirection);
    }
    match caller.authorize(Action::AdministerCluster, Some(operation::MEMBERS)) {
        Ok(()) => None,
        Err(denied) => Some(error_response(
            StatusCode::FORBIDDEN,
            code::UNAUTHORIZED,
            denied.to_string(),
        )),
    }
}

/// The redirect or 503 of a master that does not lead.
async fn redirect_unless_leader(cx: &MasterContext, uri: &Uri) -> Option<Response<Body>> {
    match cx.await_leader().await {
        CurrentLeader::Here(_) => None,
        CurrentLeader::There(leader) => Some(responses::redirect(&leader.http, uri)),
        CurrentLeader::Nowhere => Some(no_leader_response()),
    }
}

/// The members after a change, or why it was not made.
fn change_response(
    cx: &MasterContext,
    uri: &Uri,
    result: Result<(), MemberError>,
) -> Response<Body> {
    let error = match result {
        Ok(()) => return json(&current_membership(cx)),
        Err(error) => error,
    };
    let status = match &error {
        // Leadership was lost, or given away for this change.
        MemberError::NotLeader => {
            let own_node = cx.consensus.node();
            let leader = cx.consensus.leadership().borrow().leader.clone();
            return match leader.filter(|leader| leader.node != own_node) {
                Some(leader) => responses::redirect(&leader.http, uri),
                None => responses::not_applied(no_leader_response()),
            };
        }
        MemberError::OutcomeUnknown(_) => StatusCode::SERVICE_UNAVAILABLE,
        MemberError::Silent { .. }
        | MemberError::OtherNode { .. }
        | MemberError::OtherCluster { .. }
        | MemberError::IdTaken { .. }
        | MemberError::TooOld { .. }
        | MemberError::IdUsed { .. }
        | MemberError::Objection(_)
        | MemberError::NoTransferTarget(_)
        | MemberError::NotHandedOver(_)
        | MemberError::OtherTiming { .. }
        | MemberError::InProgress => StatusCode::CONFLICT,
    };
    tracing::info!(%error, path = uri.path(), "membership change failed");
    error_response(status, error.code(), error.to_string())
}

fn current_membership(cx: &MasterContext) -> Membership {
    let (members, health) = cx.consensus.health();
    to_membership(cx, members, &health.members)
}

/// `health` has one item for each member, in the same order. It is reported only if this master leads.
fn to_membership(cx: &MasterContext, members: Members, health: &[MemberHealth]) -> Membership {
    let leadership = cx.consensus.leadership().borrow().clone();
    let leader = leadership.leader.map(|leader| leader.node);
    Membership {
        cluster_id: cx.consensus.cluster_id().map(|id| id.to_string()),
        node_id: cx.consensus.node().0,
        term: leadership.term.0,
        leader: leader.map(|node| node.0),
        membership_index: members.index,
        joint: members.joint,
        feature_level: cx.consensus.feature_level(),
        members: members
            .members
            .into_iter()
            .zip(health)
            .map(|(member, health)| to_member(cx, member, health, leader, members.leads))
            .collect(),
        former_ids: members.former.iter().map(|node| node.0).collect(),
    }
}

fn to_member(
    cx: &MasterContext,
    member: MemberView,
    health: &MemberHealth,
    leader: Option<NodeId>,
    reports_health: bool,
) -> Member {
    let ms = |d: std::time::Duration| u64::try_from(d.as_millis()).unwrap_or(u64::MAX);
    let build = cx.consensus.build_version(member.node);
    let report = cx.consensus.member_report(member.node);
    Member {
        id: member.node.0,
        incarnation: member.incarnation.to_string(),
        hostname: member.hostname,
        raft: member.raft,
        http: member.http,
        agent: member.agent,
        voter: member.voter,
        leader: leader == Some(member.node),
        alive: member.alive,
        lag_entries: member.lag_entries,
        last_contact_ms: member.last_contact.map(ms),
        promote: member.promote && !member.voter,
        healthy: reports_health.then_some(health.reason.is_none()),
        reason: health
            .reason
            .filter(|_| reports_health)
            .map(|reason| reason.to_string()),
        lasting_ms: health.time_in_state.map(ms).filter(|_| reports_health),
        disk: cx.consensus.disk_space(member.node).map(disk_space),
        feature_level_max: build.as_ref().map(|build| build.feature_level_max),
        version: build.map(|build| build.version),
        snapshot_sending: cx
            .consensus
            .snapshot_sending(member.node)
            .map(snapshot_transfer),
        unreached: report.map(|report| report.unreached.iter().map(|node| node.0).collect()),
        zone: crate::problems::zone(&cx.consensus, member.node),
    }
}

fn node_ids(ids: BTreeSet<u64>) -> BTreeSet<NodeId> {
    ids.into_iter().map(NodeId).collect()
}

fn parse_body<T: DeserializeOwned>(body: &[u8]) -> Result<T, Box<Response<Body>>> {
    let bad_request = |message: String| {
        Box::new(error_response(
            StatusCode::BAD_REQUEST,
            code::MALFORMED,
            message,
        ))
    };
    // Serde would also accept an array as a struct.
    if body.trim_ascii_start().first() != Some(&b'{') {
        return Err(bad_request(
            "the body is not the JSON object that is expected".to_owned(),
        ));
    }
    let unexpected_json = |reason: String| {
        bad_request(format!(
            "the body is not the JSON that is expected: {reason}"
        ))
    };
    let mut reader = serde_json::Deserializer::from_slice(body);
    let value: T = serde_path_to_error::deserialize(&mut reader).map_err(|error| {
        // Serde's own message has only the type of an invalid field, not its path.
        unexpected_json(match error.path().iter().next() {
            None => error.inner().to_string(),
            Some(_) => format!("'{}': {}", error.path(), error.inner()),
        })
    })?;
    reader
        .end()
        .map_err(|error| unexpected_json(error.to_string()))?;
    Ok(value)
}

fn check_addresses(add: &AddMember) -> anyhow::Result<()> {
    if add.id == 0 {
        anyhow::bail!("'id' is 0; ids are numbers from 1");
    }
    for (field, value) in [
        ("raft", &add.raft),
        ("http", &add.http),
        ("agent", &add.agent),
    ] {
        let parts = value.rsplit_once(':');
        let is_valid = parts.is_some_and(|(host, port)| {
            !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port != 0)
        });
        if !is_valid {
            anyhow::bail!("'{field}' is '{value}', not of the form HOST:PORT");
        }
    }
    Ok(())
}

fn json(body: &impl Serialize) -> Response<Body> {
    axum::Json(body).into_response()
}

fn no_leader_response() -> Response<Body> {
    let message = "no leader is known; is a majority of the voters running?".to_owned();
    error_response(StatusCode::SERVICE_UNAVAILABLE, code::NO_LEADER, message)
}

fn error_response(status: StatusCode, error_code: &str, message: String) -> Response<Body> {
    let error = error_code.to_owned();
    let mut response = json(&ErrorResponse { error, message });
    *response.status_mut() = status;
    response
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use http_body_util::BodyExt as _;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn a_wrong_body_is_refused_with_the_field() {
        let wrong = |text: &str| {
            parse_body::<MemberIds>(text.as_bytes())
                .expect_err(text)
                .status()
        };
        for text in ["", "[]", r#"{"ids": 1}"#, r#"{"ids": [1], "forse": [1]}"#] {
            assert_eq!(wrong(text), StatusCode::BAD_REQUEST, "{text}");
        }
        let Err(refused) = parse_body::<MemberIds>(br#"{"ids": [1, "x"]}"#) else {
            panic!("a name is no number");
        };
        let body = refused.into_body().collect().await;
        let body = body.expect("a body").to_bytes();
        assert!(
            String::from_utf8_lossy(&body).contains("'ids[1]'"),
            "{body:?}"
        );
        let ids: MemberIds = parse_body(br#"{"ids": [3, 2]}"#).expect("good");
        assert_eq!(ids.ids, BTreeSet::from([2, 3]));
        assert!(ids.force.is_empty());
    }

    #[tokio::test]
    async fn a_change_is_recorded_after_its_client_hung_up() {
        let (commit, committed) = oneshot::channel::<()>();
        let (record, recorded) = oneshot::channel::<()>();
        let request = run_to_completion(async move {
            committed.await.expect("sent");
            record.send(()).expect("awaited");
            Ok(())
        });
        assert!(request.now_or_never().is_none());
        commit.send(()).expect("the change goes on");
        recorded.await.expect("a record");
    }

    #[test]
    fn clients_recognize_an_unknown_outcome() {
        let error = MemberError::OutcomeUnknown(String::new());
        assert_eq!(error.code(), code::OUTCOME_UNKNOWN);
    }

    #[test]
    fn addresses_have_a_host_and_a_port() {
        let add = |id, raft: &str| AddMember {
            id,
            raft: raft.to_owned(),
            http: "h:2".to_owned(),
            agent: "[::1]:3".to_owned(),
            promote: false,
        };
        check_addresses(&add(1, "h.example:1")).expect("valid");
        assert!(check_addresses(&add(0, "h:1")).is_err());
        for bad in ["", "h", ":1", "h:", "h:0", "h:99999"] {
            let error = check_addresses(&add(1, bad)).expect_err(bad).to_string();
            assert!(error.contains("'raft'"), "{error}");
        }
    }
}
