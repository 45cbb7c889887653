//! Authorization of agents by the name in their certificate. Agent id and epoch are in the environment of every task,
//! so they prove nothing.
//!
//! An agent's *owner* is the certificate name that it is bound to. No other name may continue or replace that agent.

use std::future::ready;

use regency_auth::{Access, AccessDenied};
use regency_leader_core::session::AttachRequest;
use regency_state::model::OwnedId;
use regency_state::{Command, SetOwner, State};
use regency_types::AgentId;

use crate::access::permissions;

/// The reason why an agent may not attach, for the agent's log.
#[derive(Debug, thiserror::Error)]
pub(super) enum AttachDenied {
    #[error(
        "the masters run with --authenticate-agents; give this agent --tls-cert, --tls-key and --tls-ca"
    )]
    NoCertificate,
    #[error(transparent)]
    Acl(#[from] AccessDenied),
    #[error(
        "agent {id} belongs to the certificate name '{owner}', not '{name}'; use a certificate with that name, \
         or mark that agent gone and start with an empty --work-dir, which loses its persistent volumes"
    )]
    OtherOwner {
        id: AgentId,
        owner: String,
        name: String,
    },
}

/// The ACLs and the certificate requirement that agents are checked against.
#[derive(Debug, Clone)]
pub(crate) struct AgentAuthorizer {
    pub(crate) access: Access,
    /// `--authenticate-agents`.
    pub(crate) needs_certificate: bool,
}

impl AgentAuthorizer {
    /// Completes when the ACLs no longer let the agent attach.
    pub(super) fn permission_revoked(
        &self,
        name: Option<&str>,
        attach: &AttachRequest,
    ) -> impl Future<Output = ()> + use<> {
        let total = attach.spec.total.clone();
        let is_allowed = move |caller| ready(permissions::authorize_agent(&caller, &total).is_ok());
        self.access.caller(name).access_revoked("agent", is_allowed)
    }

    /// Checks that the agent with this name in its certificate may attach.
    pub(super) fn check(
        &self,
        state: &State,
        name: Option<&str>,
        attach: &AttachRequest,
    ) -> Result<(), AttachDenied> {
        if name.is_none() && self.needs_certificate {
            return Err(AttachDenied::NoCertificate);
        }
        permissions::authorize_agent(&self.access.caller(name), &attach.spec.total)?;
        // Without --authenticate-agents, even an agent that has an owner may attach without a certificate.
        let Some(name) = name else { return Ok(()) };
        for id in claimed_agents(state, attach) {
            if let Some(owner) = state
                .owner(&OwnedId::Agent(id.clone()))
                .filter(|owner| *owner != name)
            {
                return Err(AttachDenied::OtherOwner {
                    id: id.clone(),
                    owner: owner.to_owned(),
                    name: name.to_owned(),
                });
            }
        }
        Ok(())
    }
}

/// The agents that a request to attach would continue or replace: the one with its id, the one with its epoch (which
/// identifies a work directory), and those at its address.
fn claimed_agents<'a>(state: &'a State, attach: &'a AttachRequest) -> Vec<&'a AgentId> {
    let by_epoch = state.agent_of_epoch(attach.epoch);
    let mut claimed_ids: Vec<&AgentId> = attach
        .agent
        .iter()
        .chain(by_epoch.map(|agent| &agent.id))
        .collect();
    let is_new_at_address = by_epoch.is_none_or(|agent| agent.spec.address != attach.spec.address);
    if is_new_at_address {
        // The new agent would supersede those at its address, and end their tasks.
        let agents_at_address = state
            .agents()
            .filter(|agent| agent.spec.address == attach.spec.address);
        claimed_ids.extend(agents_at_address.map(|agent| &agent.id));
    }
    claimed_ids
}

/// The command that binds an agent to the name in its certificate; `None` if it is bound.
pub(super) fn set_owner_command(state: &State, agent: &AgentId, name: &str) -> Option<Command> {
    let owned = OwnedId::Agent(agent.clone());
    let needs_owner = state.owner(&owned) != Some(name);
    needs_owner.then(|| {
        Command::SetOwner(SetOwner {
            owned,
            principal: name.to_owned(),
        })
    })
}
