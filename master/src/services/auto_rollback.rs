//! The leader's commits of [automatic rollbacks](regency_services::auto_rollback), in the name of each upgrade's author.

use std::collections::BTreeSet;
use std::time::Duration;

use regency_services::auto_rollback;
use regency_services::request::{Context, Plan};
use regency_state::{Audited, Command, WriteDocuments};

use super::ServiceRounds;
use crate::access::audit;
use crate::workload::driver::{NextRound, Pace, RoundContext, Rounds};
use crate::workload::{EngineError, WorkloadRights};

const PERIOD: Duration = Duration::from_secs(1);

/// Undoes at most one deployment in each round.
pub(crate) struct RollbackRounds(pub(crate) ServiceRounds);

impl Rounds for RollbackRounds {
    const NAME: &str = "automatic rollbacks";
    const RESTART_COUNTER: &str = ServiceRounds::RESTART_COUNTER;
    /// The deployments that could not be undone. They stay in progress, and so in the status.
    type Memory = BTreeSet<String>;

    fn pace(&self) -> Pace<'_> {
        Pace {
            pause_max: PERIOD,
            ..Pace::default()
        }
    }

    async fn round(
        &self,
        cx: &RoundContext,
        refused_ids: &mut Self::Memory,
    ) -> Result<NextRound, EngineError> {
        let ServiceRounds {
            services, access, ..
        } = &self.0;
        let consensus = &cx.leader.consensus;
        let _engine_guard = services.engine.lock().await;
        let Some(now) = consensus.cluster_time() else {
            return Ok(NextRound::AfterPause);
        };
        let (_, catalog) = services.feed.followed(&consensus.state()).await;
        let wall = cx.leader.clock.wall();
        let Some(rollback) =
            auto_rollback::due(&catalog, now, wall).find(|it| !refused_ids.contains(&it.failed.id))
        else {
            return Ok(NextRound::AfterPause);
        };
        let deployment = rollback.failed;
        let plan = rollback.plan(
            &catalog,
            Context {
                rights: &WorkloadRights(access.caller(rollback.author)),
                force: true,
                idempotency_key: Some(&deployment.id),
                request_id: None,
                defaults: services.flags.defaults(),
                stable_ports: services.flags.stable_ports,
                entry_bytes_max: consensus.proposal_bytes_max(),
                // No limit applies, because the rollback replaces the failed deployment.
                deployments_max: usize::MAX,
                now,
                wall,
            },
        );
        let result = match plan {
            Ok(plan) => commit_plan(cx, rollback.author, plan).await?,
            Err(error) => Err(error.to_string()),
        };
        if let Err(error) = result {
            tracing::warn!(
                deployment = deployment.id,
                error,
                "cannot roll back deployment"
            );
            refused_ids.insert(deployment.id.clone());
        }
        Ok(NextRound::AfterPause)
    }
}

/// The inner error is the state's refusal, after which the rounds go on.
async fn commit_plan(
    cx: &RoundContext,
    author: Option<&str>,
    plan: Plan,
) -> Result<Result<(), String>, EngineError> {
    let command = Command::Audited(Audited {
        principal: author.map(str::to_owned),
        action: "auto_roll_back".to_owned(),
        object: audit::abbreviated_list(&plan.deployment.scope),
        command: Some(Box::new(Command::WriteDocuments(WriteDocuments {
            writes: plan.writes,
        }))),
    });
    match cx.commit(command).await {
        Ok(()) => Ok(Ok(())),
        Err(EngineError::Refused(refusal)) => Ok(Err(refusal.to_string())),
        Err(error) => Err(error),
    }
}
