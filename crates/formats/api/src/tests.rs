//! Tests of the JSON forms: exact output, and values of later releases.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::audit::AuditLog;
use crate::explain::Explanation;
use crate::members::{Health, MemberChange, MemberIds};
use crate::problems::{Problem, ProblemArea, ProblemReport, Severity};
use crate::status::{Role, Status};
use crate::targets::Target;

const HISTORY_AND_COUNTS: &str = r#"
    "leader_since_ms": 9, "leader_changes": [{"term": 2, "since_ms": 9, "cluster_time_ms": 3, "from": null,
        "to": {"id": 1, "hostname": "m1"}, "reason": "start", "stages": {"first_commit_ms": 4}, "agents_expected": 0,
        "agents_returned": 0, "timed_out": false}],
    "serving_ms": null, "agents_attached": 1, "agents_registered": 2, "agents_unreachable": 1,
    "agent_faults": {"disk": 1}, "frameworks_connected": 1, "frameworks": 1, "offers_outstanding": 0, "tasks_active": 3,
    "tasks_unreachable": 1, "updates_unacknowledged": 0"#;
const DISK: &str =
    r#"{"level": "enough", "free_bytes": 9, "reserve_bytes": 1, "missing_bytes": 0}"#;

/// Reads and writes `text`, which has no white space within strings, and expects the same bytes.
fn assert_round_trip<T: Serialize + DeserializeOwned>(text: &str) {
    let text: String = text.split_whitespace().collect();
    let value: T = serde_json::from_str(&text).unwrap();
    assert_eq!(serde_json::to_string(&value).unwrap(), text);
}

#[test]
fn a_status_keeps_its_field_order_and_nulls() {
    assert_round_trip::<Status<Value>>(&format!(
        r#"{{"node_id": 1, "cluster_id": null, "incarnation": "i", "process": "p", "version": "v", "wall_ms": 9,
        "term": 2, "role": "leader", "leader": {{"id": 1, "http": "h", "agent": "a"}}, "serving": true,
        "in_doubt": false, "overload": null, "timing": {{"heartbeat_ms": 50, "election_timeout_min_ms": 150,
        "election_timeout_max_ms": 300, "stretched_by": null, "silence_timeout_ms": 200, "vote_timeout_ms": 300,
        "votes_stretched_by": null}}, "writable": true, "write_outage": null,
        "newest_entry_age_ms": 1, "applied_index": 7, "committed_index": 7, "last_log_index": 7, "snapshot_index": null,
        "last_quorum_ack_ms": 1, "last_leader_contact_ms": null, {HISTORY_AND_COUNTS},
        "state_hash": {{"index": 5, "digest": "d", "agree": 3}}, "feature_level": 1, "feature_level_max": 2,
        "disk": {DISK}, "snapshot_receiving": {{"percent": 50, "done_bytes": 1, "bytes": 2}}, "halted": null,
        "members": [{{"id": 1, "incarnation": "i", "raft": "r", "http": "h", "agent": "a", "voter": true,
        "lag_entries": null, "version": null, "feature_level_max": null}}],
        "security": {{"tls": {{}}, "insecure": null, "acls_digest": null, "authorization": "off"}}}}"#
    ));
}

#[test]
fn a_health_report_keeps_its_field_order_and_nulls() {
    assert_round_trip::<Health>(&format!(
        r#"{{"healthy": true, "problems": [], "notes": [], "writable": true, "voters": 1, "voters_alive": 1,
        "voters_writing": 1, "quorum": 1, "failure_tolerance": 0, "failure_tolerance_at_best": 0, "lag_entries_max": 9,
        {HISTORY_AND_COUNTS}, "cluster_id": "c", "node_id": 1, "term": 2, "leader": 1, "membership_index": 1,
        "joint": false, "feature_level": 1, "members": [{{"id": 1, "incarnation": "i", "hostname": "m1", "raft": "r",
        "http": "h", "agent": "a", "voter": true, "leader": true, "promote": false, "alive": true, "lag_entries": 0,
        "last_contact_ms": null, "healthy": true, "reason": null, "lasting_ms": 5, "disk": {DISK}, "version": "v",
        "feature_level_max": 2, "snapshot_sending": null, "unreached": [2], "zone": "z"}}], "former_ids": [4]}}"#
    ));
}

#[test]
fn other_responses_keep_their_field_order_and_omissions() {
    assert_round_trip::<ProblemReport>(
        r#"{"problems": [{"area": "agents", "message": "m", "runbook": "r", "severity": "warning", "subject": "s"}],
        "services": {"running": 2}}"#,
    );
    assert_round_trip::<AuditLog>(
        r#"{"records": [{"action": "a", "index": 1, "object": "o", "principal": null, "time_ms": 2}],
        "refusals": [{"action": "a", "count": 1, "enforced": true, "object": "o", "principal": "p"}]}"#,
    );
    assert_round_trip::<Target>(
        r#"{"targets": ["h:1"], "labels": {"__meta_regency_agent_faults": "", "__meta_regency_agent_id": "S0",
        "__meta_regency_agent_state": "active", "__meta_regency_hostname": "h", "__meta_regency_kind": "agent"}}"#,
    );
    assert_round_trip::<Explanation>(
        r#"{"summary": "s", "offers": [{"role": "r", "offered": false, "rule": "x", "summary": "s", "advice": "",
        "nearest_agent": {"id": "S0", "hostname": "h", "short_of": [{"resource": "mem", "has": 1.0, "needs": 2.5}]},
        "agents": 0, "or": [{"rule": "y", "text": "t"}]}], "details": []}"#,
    );
}

#[test]
fn fields_and_values_of_later_releases_are_tolerated() {
    let status = json!({"node_id": 1, "term": 2, "role": "observer", "newer": [1],
        "security": {"tls": {"mode": "newer"}}});
    assert_eq!(
        serde_json::from_value::<Status>(status).unwrap().role,
        Role::Other
    );
    let problem = json!({"area": "newer", "message": "m", "runbook": "r", "severity": "info", "subject": "s", "n": 1});
    let problem: Problem = serde_json::from_value(problem).unwrap();
    assert_eq!(
        (problem.area, problem.severity),
        (ProblemArea::Other, Severity::Other)
    );
}

#[test]
fn arbitrary_json_is_no_status() {
    assert!(serde_json::from_value::<Status>(json!({"error": "not found"})).is_err());
}

#[test]
fn a_member_change_is_serialized_as_its_body() {
    let change = MemberChange::Remove(MemberIds {
        ids: [3].into(),
        force: [].into(),
    });
    assert_eq!(change.route(), "/regency/members/remove");
    assert_eq!(json!(change), json!({"ids": [3], "force": []}));
}
