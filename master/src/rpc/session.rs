//! The I/O driver of an agent's session; the decisions are made in [`regency_leader_core::session`].
//!
//! The driver turns the agent's messages, timers, and [`Mail`] from other parts of the leader into an [`Input`] for the
//! [`Session`], and executes each [`Action`] that it returns. For example, a task report yields `Action::Propose`. The
//! result of that log entry goes back in as `Input::Verdict`, which yields the `Action::Send` that confirms the report.
//!
//! The driver also pings the agent, fills secrets into launches, and relays messages between executors and frameworks.

mod receive;
mod send;

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;

use futures::FutureExt as _;
use regency_leader_core::agent_conflict::{AddressConflict, ConflictingAgent};
use regency_leader_core::reports;
use regency_leader_core::session::message::{AttachRefusal, Reason};
use regency_leader_core::session::{
    Action, AttachRequest, Input, LeaderContext, Notice, ProposalFailure, ProposalFailureCause,
    Session,
};
use regency_raft_store::ProposeError;
use regency_rpc::AgentMessages;
use regency_rpc::proto::regency::agent::v1 as wire;
use regency_rpc::proto::regency::agent::v1::master_message::Message as ToAgent;
use regency_state::{Command, Verdict};
use regency_telemetry::ClusterEvent;
use regency_types::{AgentId, DurationMs};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::sleep_until;

use super::agent_sender::{AgentSender, SessionEnded};
use super::pings::{Pinger, ms};
use super::resync::ResyncParts;
use super::send_queue::SendQueue;
use super::{authorize, notices};
use crate::leader::{AttachmentEnd, Leader, Mail, Mailbox};

/// The request of an agent that may attach now.
pub(super) struct AdmittedAgent {
    pub(super) attach: AttachRequest,
    pub(super) pings: Pinger,
    /// The admission permit, which is released when the agent has its answer.
    pub(super) permit: OwnedSemaphorePermit,
}

/// A session with one leader, and the handles to carry out its actions.
pub(super) struct SessionDriver<'a> {
    leader: &'a Leader,
    sender: &'a AgentSender,
    /// The name in the agent's certificate.
    certificate_name: Option<&'a str>,
    session: Session,
    pings: Pinger,
    mailbox: Arc<Mailbox>,
    /// Set once the leader lists the agent as attached. Earlier proposals register the agent; later ones are its reports.
    attachment: Option<AttachmentGuard<'a>>,
    /// The parts received so far of a resync, the agent's list of all that it runs.
    resync_parts: ResyncParts,
    send_queue: SendQueue,
}

/// Removes the session from the leader's attachments however it ends.
struct AttachmentGuard<'a> {
    leader: &'a Leader,
    agent: AgentId,
    /// Tells this attachment from a later one of the same agent.
    generation: u64,
}

impl Drop for AttachmentGuard<'_> {
    fn drop(&mut self) {
        let attachments = &self.leader.attachments;
        let was_current = attachments.detach(&self.agent, self.generation);
        // It is no disconnect if the agent has attached again, or if this leader has stopped serving.
        if !was_current || !self.leader.consensus.gate().is_open() {
            return;
        }
        self.leader.load.count_disconnect();
        if let Some(agent) = self.leader.state().state.agent(&self.agent) {
            ClusterEvent::AgentDisconnected {
                agent_id: agent.id.to_string(),
                hostname: agent.spec.hostname.clone(),
                tasks: agent.tasks.len() as u64,
            }
            .log();
        }
    }
}

impl<'a> SessionDriver<'a> {
    /// Serves an admitted agent until its session ends. Each step is boxed, so that an idle session is small.
    pub(super) async fn run(
        leader: &'a Leader,
        sender: &'a AgentSender,
        certificate_name: Option<&'a str>,
        admission: Box<AdmittedAgent>,
        incoming: &mut AgentMessages,
    ) -> Result<(), SessionEnded> {
        let mailbox = Arc::new(Mailbox::default());
        let mut driver = Box::pin(Self::answer_attach(
            leader,
            sender,
            certificate_name,
            admission,
            &mailbox,
        ))
        .await?;
        let arrivals = incoming.arrivals();
        // One timer for the whole session: a new one takes the lock of the runtime's timers twice.
        let mut timer = pin!(sleep_until(driver.next_due_at()));
        loop {
            let due_at = driver.next_due_at();
            if timer.deadline() != due_at {
                timer.as_mut().reset(due_at);
            }
            let step = tokio::select! {
                // Each piece of a large message counts as contact, so a slow agent is not taken for a silent one.
                message = arrivals.read_with_progress(
                    incoming.message(),
                    || driver.record_contact(),
                ) => {
                    let Ok(Some(message)) = message else { return Ok(()) };
                    driver.handle_with_backlog(message, incoming).boxed()
                }
                capacity = sender.wait_for_room(), if !driver.send_queue.is_empty() => {
                    capacity?;
                    driver.flush().boxed()
                }
                // Messages of frameworks are taken only while the send queue is empty.
                mail = mailbox.next(driver.send_queue.is_empty()) => match mail {
                    Mail::Sync => driver.handle_input(Input::Sync).boxed(),
                    Mail::End(AttachmentEnd::Superseded) => driver.handle_input(Input::Superseded).boxed(),
                    Mail::End(AttachmentEnd::Removed) => driver.handle_input(Input::Removed).boxed(),
                    Mail::End(AttachmentEnd::TermEnded) => return Ok(()),
                    Mail::Message(message) => {
                        let message = wire::ExecutorMessage {
                            framework_id: message.executor.framework.to_string(),
                            executor_id: message.executor.executor.to_string(),
                            data: message.data,
                        };
                        driver.send_queue.push(ToAgent::ExecutorMessage(message));
                        driver.flush().boxed()
                    }
                },
                () = &mut timer => driver.send_due().boxed(),
            };
            step.await?;
        }
    }

    /// Begins the session, and holds the admission permit until the agent has its answer.
    async fn answer_attach(
        leader: &'a Leader,
        sender: &'a AgentSender,
        certificate_name: Option<&'a str>,
        admission: Box<AdmittedAgent>,
        mailbox: &Arc<Mailbox>,
    ) -> Result<Box<Self>, SessionEnded> {
        let context = leader_context(leader, &admission.attach);
        let AdmittedAgent {
            attach,
            pings,
            permit,
        } = *admission;
        let (session, actions) = Session::begin(context, attach, &leader.state().state);
        let mut driver = Box::new(Self {
            leader,
            sender,
            certificate_name,
            session,
            pings,
            mailbox: Arc::clone(mailbox),
            attachment: None,
            resync_parts: ResyncParts::default(),
            send_queue: SendQueue::default(),
        });
        driver.execute_actions(actions).await?;
        drop(permit);
        Ok(driver)
    }

    /// Whether the agent sent no byte for the whole timeout, while this leader listened.
    fn is_silent(&self) -> bool {
        let leader = self.leader;
        let now_ms = self.leader.clock.monotonic_ms();
        let presence = self.session.agent().map(|id| leader.presence(id, now_ms));
        presence.is_some_and(|presence| presence.silent >= leader.ping_schedule().timeout)
    }

    /// Passes an input to the session, with the newest state.
    fn decide_actions(&mut self, input: Input) -> Vec<Action> {
        self.session.handle(input, &self.leader.state().state)
    }

    async fn handle_input(&mut self, input: Input) -> Result<(), SessionEnded> {
        let actions = self.decide_actions(input);
        if actions.is_empty() {
            return Ok(());
        }
        // Boxed, so that an idle session does not hold the memory of a busy one.
        Box::pin(self.execute_actions(actions)).await
    }

    /// Executes the session's actions, and the further actions that result from them.
    async fn execute_actions(&mut self, actions: Vec<Action>) -> Result<(), SessionEnded> {
        let mut actions = VecDeque::from(actions);
        while let Some(action) = actions.pop_front() {
            let answer = match action {
                Action::Send(message) => {
                    self.send(message).await?;
                    continue;
                }
                Action::Note(notice) => {
                    self.handle_notice(notice);
                    continue;
                }
                // Checks that this master still leads.
                Action::Confirm => {
                    Input::Confirmed(self.leader.consensus.read_barrier().await.is_ok())
                }
                Action::ProbeConflict(incumbent) => {
                    Input::ConflictResolved(self.judge_conflict(&incumbent))
                }
                Action::Propose(command) if self.attachment.is_some() => {
                    Input::Verdict(self.commit_report(command).await?)
                }
                // The agent is not attached yet, so this command registers it.
                Action::Propose(registration) => {
                    Input::Verdict(propose(self.leader, registration, None).await)
                }
                Action::Join(agent) => {
                    self.bind_to_certificate(&agent).await?;
                    self.register_attachment(agent)?;
                    Input::Joined
                }
                Action::Refuse(refused) => {
                    self.sender.refuse(refused).await;
                    return Err(SessionEnded);
                }
                Action::End => return Err(SessionEnded),
            };
            actions.extend(self.decide_actions(answer));
        }
        Ok(())
    }

    /// Decides whether this agent may replace the registered one whose id or address it claims, which may still be alive.
    fn judge_conflict(&self, incumbent: &ConflictingAgent) -> AddressConflict {
        let leader = self.leader;
        let now_ms = leader.clock.monotonic_ms();
        let contacts =
            leader
                .attachments
                .contact_history(&incumbent.agent, leader.began_ms, now_ms);
        // Time in which this leader could not receive messages does not count as silence of the incumbent.
        let not_listening_ms = leader.not_listening_ms(contacts.last_contact_ms, now_ms);
        let timeout = DurationMs(ms(leader.ping_schedule().timeout) + not_listening_ms);
        incumbent.judge(contacts, now_ms, timeout)
    }

    /// Waits for a permit, and commits an agent's report. During this the agent is pinged but not read from, and does
    /// not count as silent.
    async fn commit_report(
        &mut self,
        command: Command,
    ) -> Result<Result<Verdict, ProposalFailure>, SessionEnded> {
        let leader = self.leader;
        let mut committed = Box::pin(async {
            let permit = leader.load.reporting.acquire().await;
            propose(leader, command, Some(permit)).await
        });
        loop {
            tokio::select! {
                verdict = &mut committed => return Ok(verdict),
                () = sleep_until(self.pings.next_ping_at()) => {
                    self.record_contact();
                    self.pings.send(leader, self.sender).await?;
                }
            }
        }
    }

    /// Binds the agent to the name in its certificate, once in its life.
    async fn bind_to_certificate(&self, agent: &AgentId) -> Result<(), SessionEnded> {
        let claim = self.certificate_name.and_then(|certificate_name| {
            authorize::set_owner_command(&self.leader.state().state, agent, certificate_name)
        });
        let Some(claim) = claim else { return Ok(()) };
        let reason = match propose(self.leader, claim, None).await {
            Ok(Ok(_outcome)) => return Ok(()),
            Ok(Err(_refusal)) => {
                format!("agent {agent} was removed, or belongs to another certificate name")
            }
            Err(error) => error.message,
        };
        self.sender
            .refuse(AttachRefusal::new(Reason::Retry, reason))
            .await;
        Err(SessionEnded)
    }

    /// Enters the session into the leader's attachments and starts its pings. Logs a reconnection if the agent was only
    /// briefly absent. Fails if the leader's term is over.
    fn register_attachment(&mut self, agent: AgentId) -> Result<(), SessionEnded> {
        let now_ms = self.leader.clock.monotonic_ms();
        let attachments = &self.leader.attachments;
        // The absence is measured first, because `attach` replaces the record of the previous attachment.
        let last_contact_ms = attachments
            .last_contact(&agent)
            .and_then(|(last_ms, has_detached)| has_detached.then_some(last_ms));
        // After a longer absence the agent was unreachable, and its return is logged as a different event.
        let timeout_ms = self.leader.config.agent_timeout.as_millis();
        let was_briefly_absent =
            last_contact_ms.is_some_and(|at| u128::from(now_ms.saturating_sub(at)) < timeout_ms);
        let generation = attachments.attach(agent.clone(), Arc::clone(&self.mailbox), now_ms);
        self.leader.failover.record_attachment(&agent, now_ms);
        let generation = generation.ok_or(SessionEnded)?;
        if was_briefly_absent && let Some(agent) = self.leader.state().state.agent(&agent) {
            ClusterEvent::AgentReconnected {
                agent_id: agent.id.to_string(),
                hostname: agent.spec.hostname.clone(),
            }
            .log();
        }
        self.pings.start_schedule(self.leader, generation);
        self.attachment = Some(AttachmentGuard {
            leader: self.leader,
            agent,
            generation,
        });
        Ok(())
    }

    fn record_contact(&self) {
        if let Some(agent) = self.session.agent() {
            let now_ms = self.leader.clock.monotonic_ms();
            self.leader.attachments.record_contact(agent, now_ms);
        }
    }

    /// Logs and counts an event of the session. An agent that has just attached also gets its resources offered.
    fn handle_notice(&self, notice: Notice) {
        if let (Notice::Attached(_), Some(agent)) = (&notice, self.session.agent()) {
            self.leader
                .allocation_requests
                .request_partial_round([agent.clone()]);
        }
        notices::log_and_count(&self.session, notice);
    }
}

fn leader_context(leader: &Leader, attach: &AttachRequest) -> LeaderContext {
    LeaderContext {
        cluster: leader.cluster,
        term: leader.term,
        has_domain: leader.config.domain.is_some(),
        adopts_agents_of: attach
            .cluster
            .filter(|cluster| leader.config.adopt_agents_of.contains(cluster)),
        entry_bytes_max: reports::entry_bytes_max(leader.consensus.proposal_bytes_max()),
    }
}

async fn propose(
    leader: &Leader,
    command: Command,
    permit: Option<OwnedSemaphorePermit>,
) -> Result<Verdict, ProposalFailure> {
    let is_registration = matches!(command, Command::RegisterAgent(_));
    let result = leader.batcher.propose_with_permit(command, permit).await;
    if is_registration && result.is_ok() {
        leader
            .load
            .registrations()
            .count(leader.clock.monotonic_ms());
    }
    result.map_err(|error| ProposalFailure {
        message: error.to_string(),
        cause: match error {
            ProposeError::NotLeader { leader } => ProposalFailureCause::NotLeader {
                leader: leader.map(|leader| leader.agent),
            },
            ProposeError::TooLarge { .. } => ProposalFailureCause::TooLarge,
            _ => ProposalFailureCause::Other,
        },
    })
}
