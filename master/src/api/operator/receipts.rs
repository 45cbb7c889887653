//! Receipts for the writes of Mesos' routes, so that a late copy of a request with an `Idempotency-Key` does nothing.
//!
//! The receipt is committed in one atomic entry with the command. It is written on the condition that its document is
//! unchanged, so of two copies that are proposed at the same time, one is refused and then finds the receipt.

use axum::body::{Body, Bytes};
use axum::extract::rejection::BytesRejection;
use axum::extract::{FromRequest as _, Request};
use regency_auth::Caller;
use regency_state::{AtomicBatch, Command, State, WriteDocuments};
use serde_json::Value;

use crate::documents::receipts::{RequestIdentity, idempotency_key};

/// Middleware that adds a [`RequestIdentity`] to the extensions of a request with a key.
pub(super) async fn attach_identity(request: Request) -> Result<Request, BytesRejection> {
    let Some(key) = idempotency_key(request.headers()).map(str::to_owned) else {
        return Ok(request);
    };
    let (mut head, body) = request.into_parts();
    let body = Bytes::from_request(Request::from_parts(head.clone(), body), &()).await?;
    let principal = head.extensions.get::<Caller>().and_then(Caller::principal);
    let identity = RequestIdentity::from_request(principal, &key, &head, &body);
    head.extensions.insert(identity);
    Ok(Request::from_parts(head, Body::from(body)))
}

/// Whether a command changes nothing although the state accepts it. It gets no receipt, because the verdict of a batch
/// would hide that from the client.
pub(super) fn has_no_object(state: &State, command: &Command) -> bool {
    matches!(command, Command::KillTask(kill) if state.task(&kill.task).is_none())
}

/// Adds the receipt of a request to its command.
pub(super) fn with_receipt(state: &State, identity: &RequestIdentity, command: Command) -> Command {
    // These routes respond with an empty body, so there is no result to keep.
    let writes = identity.record(state, state.now(), Some(Value::Null));
    if writes.is_empty() {
        return command;
    }
    Command::AtomicBatch(AtomicBatch {
        commands: vec![Command::WriteDocuments(WriteDocuments { writes }), command],
    })
}

#[cfg(test)]
mod tests {
    use regency_testkit::malformed::Request;
    use serde_json::json;

    use super::*;
    use crate::api::testing::workloads::{ADMIN, WorkloadMaster, request};

    fn with_key(key: &str, line: &str, body: &Value) -> Request {
        let mut request = request(ADMIN, line, body);
        request.headers.push(("idempotency-key".into(), key.into()));
        request
    }

    fn call(name: &str, arguments: Value) -> Value {
        json!({"type": name, name.to_lowercase(): arguments})
    }

    #[tokio::test]
    async fn a_late_copy_of_a_write_of_mesos_does_nothing() {
        let fixture = WorkloadMaster::start().await;
        let ids = &fixture.master.ids;
        let agent = json!({"agent_id": {"value": ids.agent}});
        let framework = json!({"framework_id": {"value": ids.framework}});
        let kill = |task: &str| {
            let mut arguments = framework.clone();
            arguments["task_id"] = json!({"value": task});
            call("KILL_TASK", arguments)
        };
        let weight = |weight: u32| json!([{"role": "eng", "weight": weight}]);
        let writes = [
            ("POST /api/v1", call("DEACTIVATE_AGENT", agent.clone())),
            ("POST /api/v1", call("REACTIVATE_AGENT", agent.clone())),
            ("PUT /weights", weight(2)),
            ("PUT /weights", weight(3)),
            ("POST /api/v1", kill(&ids.task)),
            ("POST /api/v1", call("DRAIN_AGENT", agent.clone())),
            ("POST /api/v1", call("TEARDOWN", framework.clone())),
        ];
        let unknown_task = with_key("unknown", "POST /api/v1", &kill("nobody"));
        assert_eq!(fixture.master.send(&unknown_task).await.0, 400);
        let mut requests = Vec::new();
        for (number, (line, body)) in writes.iter().enumerate() {
            let request = with_key(&number.to_string(), line, body);
            let copies = tokio::join!(fixture.master.send(&request), fixture.master.send(&request));
            assert_eq!((copies.0.0, copies.1.0), (200, 200), "{body}: {copies:?}");
            requests.push(request);
        }
        assert_eq!(fixture.state().audit_trail().count(), writes.len());

        let drained = json!({"value": ids.agent});
        regency_testkit::wait::until("the drained agent is reactivated", || async {
            let reactivate = call("REACTIVATE_AGENT", json!({"agent_id": drained}));
            let request = request(ADMIN, "POST /api/v1", &reactivate);
            (fixture.master.send(&request).await.0 == 200).then_some(())
        })
        .await;
        for request in requests.iter().rev() {
            assert_eq!(fixture.master.send(request).await.0, 200);
        }
        let state = fixture.state();
        assert_eq!(state.audit_trail().count(), writes.len() + 1);
        assert!(state.agents().all(|agent| !agent.deactivated));
    }
}
