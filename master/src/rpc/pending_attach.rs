//! An attach request that awaits its answer, which goes into the leader's record of refused agents.

use std::sync::{Arc, Mutex, PoisonError};

use regency_leader_core::session::message::AttachRefusal;

use crate::leader::Leader;

struct Requester {
    leader: Arc<Leader>,
    address: String,
    name: String,
}

/// Empty once the request is answered, so that the later end of the session is not recorded as a refusal.
#[derive(Default)]
pub(super) struct PendingAttach(Mutex<Option<Box<Requester>>>);

impl PendingAttach {
    pub(super) fn set_requester(&self, leader: &Arc<Leader>, address: &str, name: &str) {
        let requester = Requester {
            leader: Arc::clone(leader),
            address: address.to_owned(),
            name: name.to_owned(),
        };
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Box::new(requester));
    }

    /// Records a refusal, or removes an earlier one if the agent is accepted. Does nothing if no request is pending.
    pub(super) fn record_answer(&self, answer: Result<(), &AttachRefusal>) {
        let Some(requester) = self.0.lock().unwrap_or_else(PoisonError::into_inner).take() else {
            return;
        };
        let now_ms = requester.leader.clock.monotonic_ms();
        let mut refused_agents = requester.leader.refused_agents();
        match answer {
            Ok(()) => refused_agents.remove(&requester.address),
            Err(refusal) => {
                refused_agents.record(&requester.address, &requester.name, refusal, now_ms)
            }
        }
    }
}
