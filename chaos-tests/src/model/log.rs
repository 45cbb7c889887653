//! The replicated log in the model test, with the guarantees of Raft and no more.
//!
//! Proposals of the present leader are in flight until they are committed, in any order. When the
//! leader dies or is deposed, each is committed before its successor begins, or lost for ever. What
//! a deposed leader proposes is lost.

use regency_state::{ApplyResult, Command, Proposal, State};
use regency_types::{StreamId, Term};

use crate::invariants::Evidence;

/// The origin of a proposal, which decides where its verdict goes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Caller {
    /// One of the leader's duties. The next period tries again.
    Duty,
    /// An operator, who does not wait for the verdict and checks the result later.
    Operator,
    /// The session of an agent, on this connection.
    Session(u64),
    /// A framework subscribes.
    Subscribe {
        /// The index of the framework in the model.
        framework: usize,
        /// The subscription.
        stream: StreamId,
    },
    /// A framework called.
    Call {
        /// The index of the framework in the model.
        framework: usize,
        /// Number of the call.
        call: u64,
    },
}

/// A proposal that is neither committed nor lost yet.
#[derive(Debug, Clone)]
pub struct PendingProposal {
    /// Numbers of one log ascend.
    pub number: u64,
    /// The term it was made under.
    pub term: Term,
    /// The proposed change.
    pub proposal: Proposal,
    /// The proposer.
    pub caller: Caller,
    /// The leader's observations of the agent that is to be marked unreachable.
    pub evidence: Option<Evidence>,
}

/// The committed log with the state it leads to, and what is on its way into it.
#[derive(Debug, Default)]
pub struct Log {
    /// The state at the newest committed entry.
    pub state: State,
    /// Committed entries with what they gave.
    pub entries: Vec<(Proposal, ApplyResult)>,
    /// The current leader's uncommitted proposals.
    pub in_flight: Vec<PendingProposal>,
    /// The term of the newest committed entry.
    pub term: Term,
    /// The state some entries ago, for the check of batches and for a defect.
    pub earlier: State,
    n_proposed: u64,
}

impl Log {
    /// The next number.
    pub fn number(&mut self) -> u64 {
        self.n_proposed += 1;
        self.n_proposed
    }
}

/// For a line of a trace: what a command is about, without its bulk.
#[must_use]
pub fn brief(command: &Command) -> String {
    match command {
        Command::AcceptOffers(c) => {
            let offers: Vec<_> = c.offers.iter().flatten().map(|o| o.0).collect();
            format!("accept_offers {offers:?}")
        }
        Command::DeclineOffers(c) => {
            let offers: Vec<_> = c.offers.iter().map(|o| o.0).collect();
            format!("decline_offers {offers:?}")
        }
        Command::RescindOffers(c) => {
            let offers: Vec<_> = c.offers.iter().map(|o| o.0).collect();
            format!("rescind_offers {offers:?}")
        }
        Command::IssueOffers(c) => {
            let plans: Vec<_> = c
                .plans
                .iter()
                .map(|p| {
                    format!(
                        "{} on {} to {}",
                        p.resources,
                        short(&p.agent),
                        short(&p.framework)
                    )
                })
                .collect();
            format!("issue_offers {}", plans.join("; "))
        }
        Command::KillTask(c) => format!("kill_task {}", c.task.task),
        Command::AcknowledgeUpdate(c) => {
            format!("acknowledge_update of {}, {}", c.task.task, c.uuid.0)
        }
        Command::ApplyReports(c) => {
            let reports: Vec<_> = c
                .reports
                .iter()
                .map(|r| {
                    let head = r.head.as_ref().map_or("-", |h| h.state.name());
                    let latest = r.latest_state.name();
                    format!(
                        "{}: {}#{} head {head}, now {latest}",
                        r.report_seq, r.task.task, r.generation
                    )
                })
                .collect();
            format!(
                "apply_reports of {}, noted {}: {}",
                short(&c.agent),
                c.command_seq,
                reports.join("; ")
            )
        }
        Command::ResyncAgent(c) => format!(
            "resync_agent {}, noted {}, reports {}, {} tasks",
            short(&c.agent),
            c.command_seq,
            c.report_seq,
            c.tasks.len()
        ),
        Command::DrainAgent(c) => format!("drain_agent {}", short(&c.agent)),
        Command::AgentDrained(c) => format!("agent_drained {}", short(&c.agent)),
        Command::MarkAgentGone(c) => format!("mark_agent_gone {}", short(&c.agent)),
        Command::MarkAgentUnreachable(c) => format!("mark_agent_unreachable {}", short(&c.agent)),
        Command::BeginTerm(c) => format!("begin_term {}", c.term),
        other => other.name().to_owned(),
    }
}

/// The last part of an id.
#[must_use]
pub fn short(id: &impl std::fmt::Display) -> String {
    let text = id.to_string();
    text.rsplit('-').next().unwrap_or(&text).to_owned()
}
