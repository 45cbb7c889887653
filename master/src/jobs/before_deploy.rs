//! The leader's rounds that [start the runs of `beforeDeploy`](regency_services::before_deploy) and record their ends.
//!
//! An app's `beforeDeploy` is a job whose run the app's deployment waits for. The rounds therefore read the documents
//! of both the service engine and the job engine.

use std::sync::Arc;
use std::time::Duration;

use regency_jobs::federation::ClusterNames;
use regency_jobs::request::{AppJobs, Context};
use regency_jobs::spec::Defaults;
use regency_services::before_deploy;
use regency_state::{Command, DocumentWrite, WriteDocuments};
use regency_types::ClusterTime;
use regency_workload::Unrestricted;

use super::Jobs;
use crate::leader::Leader;
use crate::services::{ServiceRounds, Services};
use crate::workload::EngineError;
use crate::workload::driver::{NextRound, Pace, RoundContext, Rounds};

const PAUSE: Duration = Duration::from_millis(250);

#[derive(Clone)]
pub(crate) struct BeforeDeployRounds {
    pub(crate) services: Arc<Services>,
    pub(crate) jobs: Arc<Jobs>,
}

impl Rounds for BeforeDeployRounds {
    const NAME: &str = "runs of beforeDeploy";
    const RESTART_COUNTER: &str = ServiceRounds::RESTART_COUNTER;
    type Memory = ();

    fn pace(&self) -> Pace<'_> {
        Pace {
            pause_max: PAUSE,
            ..Pace::default()
        }
    }

    async fn round(&self, cx: &RoundContext, (): &mut ()) -> Result<NextRound, EngineError> {
        let decide = || {
            let rounds = self.clone();
            cx.spawn_decision(move |leader, now| rounds.next_writes(leader, now))
        };
        // Decide first without the engines' locks, so that an idle round delays neither engine.
        let (_log_index, apps) = self.services.feed.newest();
        let cluster_uses_services = apps.is_used();
        if !cluster_uses_services || decide().await?.is_none() {
            return Ok(NextRound::AfterPause);
        }
        // Lock both engines and decide again. Otherwise a busy engine could change the documents between the decision
        // and its commit, and so invalidate the writes in every round.
        let _services = self.services.engine.lock().await;
        let _jobs = self.jobs.engine.lock().await;
        let Some(writes) = decide().await? else {
            return Ok(NextRound::AfterPause);
        };
        cx.commit(Command::WriteDocuments(WriteDocuments { writes }))
            .await?;
        self.jobs.changed.notify_one();
        Ok(NextRound::Immediately)
    }
}

impl BeforeDeployRounds {
    fn next_writes(&self, leader: &Leader, now: ClusterTime) -> Option<Vec<DocumentWrite>> {
        let apps = self.services.catalog(&leader.consensus);
        // This is the leader's time of day, and whether a majority of the masters agrees with it.
        let (wall, is_wall_agreed) = self.jobs.wall_and_agreement();
        let jobs = AppJobs {
            catalog: &self.jobs.catalog(),
            cx: Context {
                state: apps.newest_state(),
                // A placeholder: `AppJobs` does not use the rights of its context.
                rights: &Unrestricted,
                idempotency_key: None,
                defaults: Defaults {
                    role: &self.jobs.flags.job_role,
                    network: self.jobs.default_network.as_deref(),
                },
                role_of_app: &|app| apps.role_of(app),
                stable_ports: self.services.flags.stable_ports,
                clusters: ClusterNames::default(),
                limits: self.jobs.limits,
                now,
                wall,
                is_wall_agreed,
            },
        };
        before_deploy::next_writes(&apps, &jobs, now)
    }
}
