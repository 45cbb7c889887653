//! SUPPRESS and REVIVE in the model test: they take effect in their order of arrival, even if the framework stops waiting.

use std::collections::BTreeMap;

use regency_leader_core::call_order::{CallKind, CallOrder, CallTicket};
use regency_mutants::{Mutant, on};
use regency_state::{Command, Outcome};
use regency_types::{FrameworkId, Term};

use super::World;
use super::coverage::Fault;
use super::log::Caller;
use super::op::Kind;
use super::world::note;
use crate::invariants::{CheckResult, Violation};

/// The calls in progress at one leader.
#[derive(Debug, Default)]
pub(super) struct OrderedCalls {
    order: CallOrder,
    /// By the framework's index and the number of its call.
    in_progress: BTreeMap<(usize, u64), OrderedCall>,
    /// The highest number of a call that took effect, kept for the invariant.
    newest_done: BTreeMap<(FrameworkId, CallKind), u64>,
}

#[derive(Debug)]
struct OrderedCall {
    framework: FrameworkId,
    kind: CallKind,
    ticket: CallTicket,
    /// Until it is proposed.
    command: Option<Command>,
}

impl World {
    /// A call arrives at a leader. All but SUPPRESS and REVIVE are proposed immediately, to be tried in every order.
    pub(super) fn begin_call(
        &mut self,
        term: Term,
        at: usize,
        call: u64,
        command: Command,
    ) -> CheckResult {
        let (framework, kind) = match &command {
            Command::SuppressOffers(it) => (it.framework.clone(), CallKind::Suppress),
            Command::ReviveOffers(it) => (it.framework.clone(), CallKind::Revive),
            _ => {
                return self.propose(
                    term,
                    command,
                    Caller::Call {
                        framework: at,
                        call,
                    },
                );
            }
        };
        if let Some(leader) = self.leader_of_mut(term) {
            let ticket = leader.calls.order.begin(framework.clone(), kind);
            let ordered = OrderedCall {
                framework,
                kind,
                ticket,
                command: Some(command),
            };
            leader.calls.in_progress.insert((at, call), ordered);
        }
        self.propose_due_calls(term)
    }

    fn propose_due_calls(&mut self, term: Term) -> CheckResult {
        while let Some(leader) = self.leader_of_mut(term) {
            let OrderedCalls {
                order, in_progress, ..
            } = &mut leader.calls;
            let due = in_progress
                .iter_mut()
                .filter(|(_, it)| !order.must_wait(&it.ticket))
                .find_map(|(key, it)| Some((*key, it.command.take()?)));
            let Some(((framework, call), command)) = due else {
                break;
            };
            let caller = Caller::Call { framework, call };
            if let Command::ReviveOffers(it) = &command
                && order.is_settled()
                && leader.state.has_nothing_to_revive(&it.framework)
            {
                note!(self, "         {term}: has nothing to revive");
                self.call_answered(framework, call, Some(Ok(Outcome::Done)));
                self.end_call(term, &caller, true)?;
            } else {
                self.propose(term, command, caller)?;
            }
        }
        Ok(())
    }

    /// The proposal of a call has ended. It must not have undone a later call.
    pub(super) fn end_call(
        &mut self,
        term: Term,
        caller: &Caller,
        has_verdict: bool,
    ) -> CheckResult {
        let (&Caller::Call { framework, call }, Some(leader)) = (caller, self.leader_of_mut(term))
        else {
            return Ok(());
        };
        let calls = &mut leader.calls;
        let Some(ended) = calls.in_progress.remove(&(framework, call)) else {
            return Ok(());
        };
        calls.order.end(&ended.ticket, has_verdict);
        if has_verdict {
            let is_overtaken = calls.newest_done.iter().any(|((id, kind), number)| {
                *id == ended.framework && *kind != ended.kind && *number > call
            });
            if is_overtaken {
                let what = format!(
                    "{:?} of framework {framework} undid a later call",
                    ended.kind
                );
                return Err(Violation::new("I16", what));
            }
            let newest = calls
                .newest_done
                .entry((ended.framework, ended.kind))
                .or_default();
            *newest = call.max(*newest);
        }
        self.propose_due_calls(term)
    }

    /// A framework sends SUPPRESS or REVIVE, stops waiting for all its calls, and sends the opposite.
    pub(super) fn abandon_calls(&mut self, at: usize, b: u32) -> CheckResult {
        let (first, second) = match b.is_multiple_of(4) {
            true => (Kind::Revive, Kind::Suppress),
            false => (Kind::Suppress, Kind::Revive),
        };
        self.framework_calls(at, first, b)?;
        if !self.frameworks[at].calls.is_empty() {
            self.count_fault(Fault::CallAbandoned);
        }
        self.forget_calls(at);
        if on(Mutant::AbandonedCallLosesPlace)
            && let Some(leader) = &mut self.leader
        {
            for (_, call) in leader.calls.in_progress.range((at, 0)..(at + 1, 0)) {
                leader.calls.order.end(&call.ticket, true);
            }
        }
        self.framework_calls(at, second, b)
    }
}
