//! The registry of agents attached to this leader, with the time of the last contact with each.
//!
//! An attachment is the open gRPC stream of an agent. It lasts for one term at most, whereas the agent's registration
//! is in the replicated state.
//!
//! An agent's *session* is the task that serves its stream, and is reached through a *mailbox*.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use regency_leader_core::agent_conflict::ContactHistory;
use regency_leader_core::last_contact::LastContact;
use regency_types::AgentId;
use tokio::sync::Notify;

use crate::metrics;
use crate::metrics::mesos::{Count, count_either};

use super::{AttachmentEnd, FrameworkMessage, Mailbox, Notices};

/// One attachment as the leader knows it.
#[derive(Debug)]
struct Attachment {
    /// A number that distinguishes attachments of the same agent.
    generation: u64,
    mailbox: Arc<Mailbox>,
}

#[derive(Debug, Default)]
struct Inner {
    attached: BTreeMap<AgentId, Attachment>,
    /// The keys of `attached`, shared by all readers until they change.
    cached_ids: Option<Arc<BTreeSet<AgentId>>>,
    /// Agents that attached (`true`) or detached since the allocator last checked.
    changes: BTreeMap<AgentId, bool>,
    /// Agents that have detached since the last liveness check.
    departures: BTreeSet<AgentId>,
    /// Agents that have attached since the last call of `next_arrivals`.
    arrivals: BTreeSet<AgentId>,
    last_contact: LastContact,
    /// The warnings that attached agents report about their own processes, for those that have any.
    notices: BTreeMap<AgentId, Notices>,
    next_generation: u64,
    closed: bool,
}

impl Inner {
    /// To be called after each change of `attached`.
    fn invalidate_ids_and_set_gauge(&mut self) {
        self.cached_ids = None;
        ::metrics::gauge!(metrics::AGENTS_ATTACHED).set(self.attached.len() as f64);
    }
}

/// All attachments of this leader.
#[derive(Debug, Default)]
pub(crate) struct Attachments {
    inner: Mutex<Inner>,
    /// Notified after each attachment.
    arrival: Notify,
}

impl Attachments {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Attaches an agent, ends its older attachment, and returns the new generation; `None` if the term has ended.
    pub(crate) fn attach(&self, agent: AgentId, mailbox: Arc<Mailbox>, now_ms: u64) -> Option<u64> {
        let mut inner = self.lock();
        if inner.closed {
            return None;
        }
        inner.next_generation += 1;
        let generation = inner.next_generation;
        inner.last_contact.attached(agent.clone(), now_ms);
        inner.changes.insert(agent.clone(), true);
        inner.arrivals.insert(agent.clone());
        let attachment = Attachment {
            generation,
            mailbox,
        };
        if let Some(old) = inner.attached.insert(agent, attachment) {
            old.mailbox.end(AttachmentEnd::Superseded);
        }
        inner.invalidate_ids_and_set_gauge();
        self.arrival.notify_one();
        Some(generation)
    }

    /// Removes an attachment if it is still the agent's current one, and returns whether it was.
    pub(crate) fn detach(&self, agent: &AgentId, generation: u64) -> bool {
        let mut inner = self.lock();
        let attached = inner.attached.get(agent);
        let is_current = attached.is_some_and(|a| a.generation == generation);
        if is_current {
            inner.attached.remove(agent);
            inner.notices.remove(agent);
            inner.departures.insert(agent.clone());
            inner.changes.insert(agent.clone(), false);
            inner.invalidate_ids_and_set_gauge();
        }
        is_current
    }

    /// Records the notices that an agent reports about its process.
    pub(crate) fn set_notices(&self, agent: &AgentId, notices: Notices) {
        if notices.is_empty() {
            self.lock().notices.remove(agent);
        } else {
            self.lock().notices.insert(agent.clone(), notices);
        }
    }

    /// Returns the notices that agents report about their processes.
    pub(crate) fn notices(&self) -> BTreeMap<AgentId, Notices> {
        self.lock().notices.clone()
    }

    /// Records a contact with an agent.
    pub(crate) fn record_contact(&self, agent: &AgentId, now_ms: u64) {
        self.lock().last_contact.record_contact(agent, now_ms);
    }

    /// The time of the last contact with the agent, in monotonic milliseconds; `None` if there was none.
    pub(crate) fn last_contact_ms(&self, agent: &AgentId) -> Option<u64> {
        self.lock().last_contact.last_ms(agent)
    }

    /// The contact history of an agent whose identity or address another agent claims. `began_ms` is the term's
    /// start.
    pub(crate) fn contact_history(
        &self,
        agent: &AgentId,
        began_ms: u64,
        now_ms: u64,
    ) -> ContactHistory {
        let mut inner = self.lock();
        let is_attached = inner.attached.contains_key(agent);
        let last_contact = &mut inner.last_contact;
        last_contact.probe(agent, is_attached, began_ms, now_ms)
    }

    /// As [`Self::last_contact_ms`], with whether the agent has detached since.
    pub(crate) fn last_contact(&self, agent: &AgentId) -> Option<(u64, bool)> {
        let inner = self.lock();
        let last_ms = inner.last_contact.last_ms(agent)?;
        Some((last_ms, !inner.attached.contains_key(agent)))
    }

    /// Whether the agent is attached.
    pub(crate) fn is_attached(&self, agent: &AgentId) -> bool {
        self.lock().attached.contains_key(agent)
    }

    /// Returns the number of attached agents.
    pub(crate) fn n_attached(&self) -> usize {
        self.lock().attached.len()
    }

    /// Agents that attached (`true`) or detached since the last call.
    pub(super) fn take_changes(&self) -> BTreeMap<AgentId, bool> {
        std::mem::take(&mut self.lock().changes)
    }

    /// Waits for an attachment, and returns the agents that have attached since the last call.
    pub(super) async fn next_arrivals(&self) -> BTreeSet<AgentId> {
        self.arrival.notified().await;
        std::mem::take(&mut self.lock().arrivals)
    }

    /// Agents whose attachments have ended since the last call.
    pub(super) fn take_departures(&self) -> BTreeSet<AgentId> {
        std::mem::take(&mut self.lock().departures)
    }

    /// The agents attached.
    pub(crate) fn attached(&self) -> Arc<BTreeSet<AgentId>> {
        let Inner {
            cached_ids,
            attached,
            ..
        } = &mut *self.lock();
        Arc::clone(cached_ids.get_or_insert_with(|| Arc::new(attached.keys().cloned().collect())))
    }

    /// Passes a message on to an executor; drops it when the agent is not attached here or does not
    /// keep up.
    pub(crate) fn send_to_executor(&self, agent: &AgentId, message: FrameworkMessage) {
        let is_sent = match self.lock().attached.get(agent) {
            Some(attachment) => attachment.mailbox.send(message),
            None => false,
        };
        count_either(
            is_sent,
            Count::ValidFrameworkMessages,
            Count::InvalidFrameworkMessages,
        );
        if !is_sent {
            tracing::debug!(agent_id = %agent, "dropped message to executor");
        }
    }

    /// Wakes the agent's session to send its pending commands.
    pub(crate) fn send_pending_commands(&self, agent: &AgentId) {
        if let Some(attachment) = self.lock().attached.get(agent) {
            attachment.mailbox.request_sync();
        }
    }

    /// Tells the agent's session that its outbox is stalled at this command.
    pub(super) fn report_stall(&self, agent: &AgentId, command_seq: u64) {
        if let Some(attachment) = self.lock().attached.get(agent) {
            attachment.mailbox.report_stall(command_seq);
        }
    }

    /// Wakes all sessions to send their pending commands.
    pub(crate) fn send_all_pending_commands(&self) {
        for attachment in self.lock().attached.values() {
            attachment.mailbox.request_sync();
        }
    }

    /// Ends the attachment of an agent that was removed.
    pub(crate) fn remove(&self, agent: &AgentId) {
        let mut inner = self.lock();
        inner.last_contact.removed(agent);
        inner.notices.remove(agent);
        inner.departures.insert(agent.clone());
        if let Some(attachment) = inner.attached.remove(agent) {
            inner.changes.insert(agent.clone(), false);
            attachment.mailbox.end(AttachmentEnd::Removed);
        }
        inner.invalidate_ids_and_set_gauge();
    }

    /// Ends all attachments, and refuses new ones.
    pub(crate) fn close_all(&self) {
        let mut inner = self.lock();
        inner.closed = true;
        for (_, attachment) in std::mem::take(&mut inner.attached) {
            attachment.mailbox.end(AttachmentEnd::TermEnded);
        }
        inner.invalidate_ids_and_set_gauge();
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::query::fixture::{Cluster, resources};
    use regency_leader_core::agent_conflict::{AddressConflict, Claim, ConflictingAgent};
    use regency_leader_core::session::AttachRequest;
    use regency_state::model::AgentSpec;
    use regency_types::{AgentEpoch, BootId, DurationMs, Term};

    const CONFLICT_TIMEOUT: DurationMs = DurationMs(6_000);

    /// Builds the attach request of an agent with these checkpoints.
    fn attach(epoch: u128, boot: u128, address: &str) -> AttachRequest {
        AttachRequest {
            cluster: None,
            agent: None,
            epoch: AgentEpoch(epoch),
            boot: BootId(boot),
            highest_term: Term(0),
            spec: AgentSpec {
                hostname: String::new(),
                address: address.to_owned(),
                total: resources("cpus:1"),
                version: String::new(),
                abilities: Vec::new(),
                info: Bytes::new(),
            },
            has_domain: false,
            report_seq: 0,
            command_seq: 0,
            digest: None,
        }
    }

    #[test]
    fn a_cloned_agent_conflicts_with_its_original_and_a_restarted_one_does_not() {
        let mut cluster = Cluster::new();
        let agent = cluster.agent(1, "cpus:1");
        let own = "10.0.0.1:5051";
        for (attach, expect) in [
            (attach(1, 1, own), None),
            (attach(1, 2, own), Some(Claim::IdAfterReboot)),
            (attach(1, 2, "10.0.0.2:5051"), Some(Claim::IdAfterReboot)),
            (attach(1, 1, "10.0.0.1:5052"), Some(Claim::Id)),
            (attach(2, 1, own), Some(Claim::Address)),
            (attach(2, 1, "10.0.0.2:5051"), None),
        ] {
            let found = ConflictingAgent::find(&cluster.state, &attach, false);
            assert_eq!(found.as_ref().map(|found| found.claim), expect);
            assert!(found.is_none_or(|found| found.agent == agent));
        }
    }

    #[test]
    fn a_conflict_ends_when_the_previous_agent_does_not_answer() {
        let mut cluster = Cluster::new();
        let agent = cluster.agent(1, "cpus:1");
        let place = |attachments: &Attachments, claim, now_ms| {
            let attach = match claim {
                Claim::Id => attach(1, 1, "10.0.0.1:5052"),
                Claim::IdAfterReboot => attach(1, 2, "10.0.0.1:5051"),
                Claim::Address => attach(2, 1, "10.0.0.1:5051"),
            };
            let incumbent =
                ConflictingAgent::find(&cluster.state, &attach, false).expect("there is one");
            assert_eq!(incumbent.claim, claim);
            incumbent.judge(
                attachments.contact_history(&agent, 1_000, now_ms),
                now_ms,
                CONFLICT_TIMEOUT,
            )
        };
        let attached = || {
            let attachments = Attachments::default();
            let generation = attachments.attach(agent.clone(), Arc::default(), 2_000);
            (attachments, generation.expect("the term goes on"))
        };
        for claim in [Claim::Id, Claim::IdAfterReboot, Claim::Address] {
            let (attachments, _) = attached();
            assert_eq!(place(&attachments, claim, 2_500), AddressConflict::Unclear);
            assert_eq!(place(&attachments, claim, 3_500), AddressConflict::Unclear);
            attachments.record_contact(&agent, 4_000);
            assert_eq!(place(&attachments, claim, 4_500), AddressConflict::Taken);
            // It falls silent, and its connection stays open.
            assert_eq!(place(&attachments, claim, 10_000), AddressConflict::Free);
        }
        // Its connection ends, as that of an agent that is started again at another port.
        let (attachments, generation) = attached();
        attachments.detach(&agent, generation);
        assert_eq!(place(&attachments, Claim::Id, 2_500), AddressConflict::Free);
        // Others wait: it may be back in a moment.
        for claim in [Claim::IdAfterReboot, Claim::Address] {
            assert_eq!(place(&attachments, claim, 7_999), AddressConflict::Unclear);
            assert_eq!(place(&attachments, claim, 8_000), AddressConflict::Free);
        }
        // A new leader has had no contact with any agent yet.
        let new = Attachments::default();
        for claim in [Claim::Id, Claim::IdAfterReboot, Claim::Address] {
            assert_eq!(place(&new, claim, 6_999), AddressConflict::Unclear);
            assert_eq!(place(&new, claim, 7_000), AddressConflict::Free);
        }
    }
}
