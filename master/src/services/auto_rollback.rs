//! The leader's commits of [automatic rollbacks](regency_services::auto_rollback), in the name of each upgrade's author.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use regency_services::auto_rollback;
use regency_services::request::Context;
use regency_state::{Audited, Command, Refusal, WriteDocuments};

use super::EngineDriver;
use crate::access::audit;
use crate::leader::Leader;
use crate::scheduler::session::SessionError;
use crate::workload::{EngineError, WorkloadRights};

const PERIOD: Duration = Duration::from_secs(1);

/// Undoes at most one deployment in each period.
pub(super) async fn run(cx: &EngineDriver, leader: &Leader) -> Result<Infallible, EngineError> {
    // They stay in progress, and so in the status.
    let mut refused = BTreeSet::new();
    loop {
        tokio::time::sleep(PERIOD).await;
        let _locked = cx.services.engine.lock().await;
        let Some(now) = cx.consensus.cluster_time() else {
            continue;
        };
        let (catalog, wall) = (cx.services.catalog(&cx.consensus), leader.clock.wall());
        let Some(rollback) =
            auto_rollback::due(&catalog, now, wall).find(|it| !refused.contains(&it.failed.id))
        else {
            continue;
        };
        let failed = rollback.failed;
        let plan = rollback.plan(
            &catalog,
            Context {
                rights: &WorkloadRights(cx.access.caller(rollback.author)),
                force: true,
                idempotency_key: Some(&failed.id),
                request_id: None,
                defaults: cx.services.flags.defaults(),
                entry_bytes_max: cx.consensus.proposal_bytes_max(),
                // It takes the place of the one that it ends.
                deployments_max: usize::MAX,
                now,
                wall,
            },
        );
        let error = match plan {
            Err(error) => error.to_string(),
            Ok(plan) => {
                let command = Command::Audited(Audited {
                    principal: rollback.author.map(str::to_owned),
                    action: "auto_roll_back".to_owned(),
                    object: audit::list(&plan.deployment.scope),
                    command: Some(Box::new(Command::WriteDocuments(WriteDocuments {
                        writes: plan.writes,
                    }))),
                });
                match cx
                    .consensus
                    .propose(command)
                    .await
                    .map_err(SessionError::from)?
                {
                    Ok(_) | Err(Refusal::DocumentChanged(_)) => continue,
                    Err(refusal) => refusal.to_string(),
                }
            }
        };
        tracing::warn!(deployment = failed.id, error, "cannot roll back deployment");
        refused.insert(failed.id.clone());
    }
}
