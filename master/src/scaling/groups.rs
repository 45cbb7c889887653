//! The leader's duty that runs the rounds of the scaler of agent groups, and the calls that they ask for.
//!
//! An *agent group* is a set of machines that grows and shrinks with the demand. In each *round*, the *scaler* decides
//! which machines to add or remove. A *call* is one run of the operator's *machine program*, which does that work.
//! Calls run in the background, and a later round reads their results.

use std::sync::Arc;

use futures::future::join_all;
use regency_runtime::IdGenerator;
use regency_scaling::program::{Operation, ProgramCall, ProgramError};
use regency_scaling::{Scaler, ScalerInputs, ScalerRound};
use regency_services::evacuation;
use regency_state::{Refusal, State};
use regency_types::ClusterTime;
use regency_workload::Unrestricted;
use tokio::sync::mpsc;

use super::{GroupReport, Scaling};
use crate::jobs::Jobs;
use crate::leader::Leader;
use crate::metrics::scaling::RESTARTS;
use crate::scheduler::session::SessionError;
use crate::services::Services;
use crate::workload::driver::{NextRound, OnNewEntry, Pace, RoundContext, Rounds};
use crate::workload::{self, EngineError};

/// The operation of a finished call, with the program's output or an error message.
type CallResult = (Operation, Result<String, ProgramError>);

#[derive(Debug, Clone)]
pub(crate) struct GroupRounds {
    pub(crate) scaling: Arc<Scaling>,
    pub(crate) services: Arc<Services>,
    pub(crate) jobs: Arc<Jobs>,
    pub(crate) ids: Arc<dyn IdGenerator>,
}

/// The scaler, while it is needed, and the results of its calls. The channel needs no bound, because each call
/// sends only one result.
pub(crate) struct ScalerMemory {
    scaler: Option<Scaler>,
    sender: mpsc::UnboundedSender<CallResult>,
    results: mpsc::UnboundedReceiver<CallResult>,
}

impl Default for ScalerMemory {
    fn default() -> Self {
        let (sender, results) = mpsc::unbounded_channel();
        Self {
            scaler: None,
            sender,
            results,
        }
    }
}

impl Rounds for GroupRounds {
    const NAME: &str = "scaler of agent groups";
    const RESTART_COUNTER: &str = RESTARTS;
    type Memory = ScalerMemory;

    fn pace(&self) -> Pace<'_> {
        Pace {
            pause_max: self.scaling.flags.agent_group_interval,
            on_new_entry: OnNewEntry::Ignore,
            wake_signal: Some(&self.scaling.groups_changed),
        }
    }

    fn end_term(&self) {
        self.scaling.last_round.send_replace(None);
    }

    async fn round(
        &self,
        cx: &RoundContext,
        memory: &mut ScalerMemory,
    ) -> Result<NextRound, EngineError> {
        let mut report = GroupReport {
            index: cx.leader.state().index,
            ..GroupReport::default()
        };
        let is_scaler_needed = self.scaling.program.is_some()
            || regency_scaling::has_documents(&cx.leader.state().state);
        if is_scaler_needed {
            report.status = self.commit_round(cx, memory).await?.status;
        } else {
            memory.scaler = None;
        }
        self.scaling.last_round.send_replace(Some(Arc::new(report)));
        Ok(NextRound::AfterPause)
    }
}

impl GroupRounds {
    /// Gives the scaler the results of finished calls, lets it decide, starts its calls and commits its commands.
    async fn commit_round(
        &self,
        cx: &RoundContext,
        memory: &mut ScalerMemory,
    ) -> Result<ScalerRound, EngineError> {
        let leader = &cx.leader;
        let mut scaler = memory
            .scaler
            .take()
            .unwrap_or_else(|| Scaler::new(self.ids.uuid()));
        while let Ok((operation, result)) = memory.results.try_recv() {
            scaler.record_call_result(&operation, result);
        }
        // A deposed leader must not call the program.
        leader
            .consensus
            .read_barrier()
            .await
            .map_err(|_| SessionError::Closed)?;
        let rounds = self.clone();
        // The spawned closure must own the scaler, so it hands the scaler back together with the result.
        let decision = cx.spawn_decision(move |leader, now| {
            (
                rounds.decide(leader, &leader.state().state, &mut scaler, now),
                scaler,
            )
        });
        let (mut round, scaler) = decision.await?;
        memory.scaler = Some(scaler);
        for call in round.calls.drain(..) {
            self.spawn_call(leader, call, memory.sender.clone());
        }
        let commands = round.commands.drain(..);
        let proposals = join_all(commands.map(|command| leader.propose(command)));
        for verdict in proposals.await {
            match verdict {
                Ok(Ok(_)) => {}
                Ok(Err(refusal @ Refusal::DocumentLimit(_))) => round
                    .status
                    .program_failures
                    .push(format!("cannot record machines: {refusal}")),
                // The next round decides again from the state.
                other => tracing::debug!(?other, "command of scaler not committed"),
            }
        }
        Ok(round)
    }

    fn decide(
        &self,
        leader: &Leader,
        state: &State,
        scaler: &mut Scaler,
        now: ClusterTime,
    ) -> ScalerRound {
        let services = &self.services;
        let default_roles = services.flags.accepted_resource_roles_default_behavior;
        let region = workload::region(leader);
        let services_report = services.last_round.borrow().clone().unwrap_or_default();
        let catalog = services.catalog(&leader.consensus);
        let planner = leader.planner_report();
        let job_catalog = self.jobs.catalog();
        self.jobs.view(&Unrestricted, None, |jobs| {
            let mut pending = services_report.waiting.pending_tasks(&catalog, region);
            pending.extend(jobs.pending_tasks());
            scaler.round(ScalerInputs {
                state,
                is_attached: &|agent| leader.attachments.is_attached(agent),
                // `paused_lenders` are the pools in which a framework other than services and jobs has recently wanted
                // offers.
                is_pool_idle: &|pool| !planner.paused_lenders.contains(pool),
                runs: &regency_jobs::planning::active_runs(&job_catalog),
                pending: &pending,
                on_every_agent: &catalog.every_agent_shapes(default_roles),
                replacements: &|agent| {
                    evacuation::replacements(&catalog, agent, default_roles, region)
                },
                program: self.scaling.program.as_ref().map(|it| it.settings()),
                now,
            })
        })
    }

    /// Runs the machine program in the background. The call outlives the term, so that no machine is left half
    /// created.
    fn spawn_call(
        &self,
        leader: &Leader,
        mut call: ProgramCall,
        results: mpsc::UnboundedSender<CallResult>,
    ) {
        let Some(program) = self.scaling.program.clone() else {
            return;
        };
        let (membership, _quorum_health) = leader.consensus.health();
        // A new machine needs the address at which each master listens for agents.
        let master_addresses: Vec<_> = membership
            .members
            .iter()
            .map(|it| it.agent.clone())
            .collect();
        call.environment
            .insert("MACHINE_MASTERS", master_addresses.join(","));
        regency_runtime::spawn(async move {
            let result = program.call(&call).await;
            // The receiver is gone if the term has ended; the next leader then repeats the call.
            let _ = results.send((call.operation, result));
        });
    }
}
