//! The leader's duty that runs the rounds of the scaler of agent groups, and the calls that they ask for.

use std::convert::Infallible;
use std::sync::Arc;

use futures::future::join_all;
use regency_runtime::{IdGenerator, spawn_blocking};
use regency_scaling::program::{Operation, ProgramCall};
use regency_scaling::{Scaler, ScalerInputs, ScalerRound};
use regency_services::evacuation;
use regency_state::{Refusal, State};
use regency_types::ClusterTime;
use regency_workload::Unrestricted;
use tokio::sync::mpsc;

use super::{GroupReport, Scaling, TermGuard};
use crate::jobs::Jobs;
use crate::leader::{Leader, Restartable};
use crate::metrics::scaling::RESTARTS;
use crate::scheduler::session::SessionError;
use crate::services::Services;
use crate::workload::{self, EngineError};

type CallResult = (Operation, Result<String, String>);

#[derive(Debug, Clone)]
pub(crate) struct GroupDriver {
    pub(crate) scaling: Arc<Scaling>,
    pub(crate) services: Arc<Services>,
    pub(crate) jobs: Arc<Jobs>,
    pub(crate) ids: Arc<dyn IdGenerator>,
}

impl Restartable for GroupDriver {
    type Error = EngineError;

    async fn begin_term(&self) -> impl Send {
        TermGuard(Arc::clone(&self.scaling))
    }

    async fn run(&self, leader: &Arc<Leader>) -> Result<Infallible, EngineError> {
        // Bounded by the calls in progress.
        let (sender, mut results) = mpsc::unbounded_channel::<CallResult>();
        let mut memory = None;
        loop {
            let index = leader.state().index;
            let mut round = ScalerRound::default();
            round.status.has_program = self.scaling.program.is_some();
            if round.status.has_program || regency_scaling::has_documents(&leader.state().state) {
                let mut scaler = memory.unwrap_or_else(|| Scaler::new(self.ids.uuid()));
                while let Ok((operation, result)) = results.try_recv() {
                    scaler.record(&operation, result);
                }
                (round, scaler) = self.round(leader, scaler, &sender).await?;
                memory = Some(scaler);
            } else {
                memory = None;
            }
            self.scaling
                .last_round
                .send_replace(Some(Arc::new(GroupReport {
                    index,
                    status: round.status,
                })));
            // Either way it is time for the next.
            let _ = tokio::time::timeout(
                self.scaling.flags.agent_group_interval,
                self.scaling.groups_changed.notified(),
            )
            .await;
        }
    }

    async fn recover(&self) {}

    fn report_restart(&self, error: Option<EngineError>) {
        tracing::warn!(error = %error.unwrap_or(EngineError::Panicked), "restarting scaler of agent groups");
        ::metrics::counter!(RESTARTS).increment(1);
    }
}

impl GroupDriver {
    /// Decides a round and carries it out.
    async fn round(
        &self,
        leader: &Arc<Leader>,
        mut scaler: Scaler,
        results: &mpsc::UnboundedSender<CallResult>,
    ) -> Result<(ScalerRound, Scaler), EngineError> {
        // A deposed leader must not call the program.
        leader
            .consensus
            .read_barrier()
            .await
            .map_err(|_| SessionError::Closed)?;
        let now = leader
            .consensus
            .cluster_time()
            .ok_or(SessionError::Closed)?;
        let (driver, owned_leader) = (self.clone(), Arc::clone(leader));
        let decided = spawn_blocking(move || {
            (
                driver.decide(&owned_leader, &owned_leader.state().state, &mut scaler, now),
                scaler,
            )
        });
        let (mut round, scaler) = decided.await.map_err(|_| EngineError::Panicked)?;
        round
            .calls
            .drain(..)
            .for_each(|call| self.spawn_call(leader, call, results.clone()));
        for verdict in join_all(
            round
                .commands
                .drain(..)
                .map(|it| leader.consensus.propose(it)),
        )
        .await
        {
            match verdict {
                Ok(Ok(_)) => {}
                Ok(Err(refusal @ Refusal::DocumentLimit(_))) => round
                    .status
                    .program_failures
                    .push(format!("cannot record machines: {refusal}")),
                // The next round sees what became of it.
                other => tracing::debug!(?other, "command of scaler not committed"),
            }
        }
        Ok((round, scaler))
    }

    fn decide(
        &self,
        leader: &Leader,
        state: &State,
        scaler: &mut Scaler,
        now: ClusterTime,
    ) -> ScalerRound {
        let (services, region) = (&self.services, workload::region(leader));
        let (report, catalog) = (
            services.last_round.borrow().clone().unwrap_or_default(),
            services.catalog(&leader.consensus),
        );
        let decided = self.jobs.view(&Unrestricted, None, |jobs| {
            let mut pending: Vec<_> = report
                .queue
                .iter()
                .filter_map(|it| it.pending_tasks(&catalog, region))
                .collect();
            pending.extend(jobs.pending_tasks());
            scaler.round(ScalerInputs {
                state,
                is_attached: &|agent| leader.attachments.is_attached(agent),
                pending: &pending,
                replacements: &|agent| {
                    evacuation::replacements(
                        &catalog,
                        agent,
                        services.flags.accepted_resource_roles_default_behavior,
                        region,
                    )
                },
                program: self.scaling.program.as_ref().map(|it| it.settings()),
                now,
            })
        });
        decided.unwrap_or_else(|why| {
            let mut round = ScalerRound::default();
            round.status.program_failures.push(why);
            round
        })
    }

    /// The call outlives the term, so that no machine is left half made.
    fn spawn_call(
        &self,
        leader: &Leader,
        mut call: ProgramCall,
        results: mpsc::UnboundedSender<CallResult>,
    ) {
        let Some(program) = self.scaling.program.clone() else {
            return;
        };
        let masters: Vec<_> = leader
            .consensus
            .health()
            .0
            .members
            .iter()
            .map(|it| it.agent.clone())
            .collect();
        call.environment
            .insert("MACHINE_MASTERS", masters.join(","));
        regency_runtime::spawn(async move {
            let result = program.call(&call).await;
            // After the term, the next leader repeats the call.
            let _ = results.send((call.operation, result));
        });
    }
}
