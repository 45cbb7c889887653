//! The order among the calls of a framework that are in progress together.
//!
//! A scheduler that stops waiting for one call sends the next, and proposals can overtake each other on their way into the
//! log. So a call waits for the earlier ones that would undo it or falsify its answer. ACCEPT and DECLINE never wait.
//!
//! For example, a REVIVE removes decline filters, so it must not overtake the DECLINE that adds one. A call has a
//! *verdict* once its log entry is applied. If it ends without one, the entry may or may not be applied later.

use std::collections::BTreeSet;

use regency_types::FrameworkId;

/// The class of a call, as far as its order matters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CallKind {
    /// ACCEPT, which launches tasks and adds filters.
    Accept,
    /// DECLINE and the answers to inverse offers, which add filters.
    Decline,
    /// SUPPRESS.
    Suppress,
    /// REVIVE.
    Revive,
    /// UPDATE_FRAMEWORK and SUBSCRIBE, which replace roles and their suppression.
    Update,
    /// KILL, SHUTDOWN and reconciliations, which look for what an ACCEPT has launched.
    Lookup,
}

impl CallKind {
    /// Whether it can add a filter or suppress a role, which a REVIVE undoes.
    fn may_withhold_offers(self) -> bool {
        Self::Revive.predecessors().contains(&self)
    }

    /// The kinds of earlier calls that it waits for.
    const fn predecessors(self) -> &'static [Self] {
        match self {
            Self::Accept | Self::Decline => &[],
            Self::Suppress => &[Self::Revive, Self::Update],
            Self::Revive => &[Self::Accept, Self::Decline, Self::Suppress, Self::Update],
            Self::Update => &[Self::Suppress, Self::Revive, Self::Update],
            Self::Lookup => &[Self::Accept],
        }
    }
}

/// The place of a call in the order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallTicket {
    framework: FrameworkId,
    kind: CallKind,
    number: u64,
}

/// The calls in progress at one leader.
#[derive(Debug, Default)]
pub struct CallOrder {
    in_progress: BTreeSet<CallTicket>,
    /// The number of calls that have begun, which is also the number of the newest ticket.
    n_begun: u64,
    /// Set while a call that ended without a verdict may still add a filter or suppress offers. It holds the number
    /// of the newest ticket at that moment. The verdict of any later ticket clears it.
    unknown_outcome_at_ticket: Option<u64>,
}

impl CallOrder {
    /// Puts a call behind all that have begun.
    pub fn begin(&mut self, framework: FrameworkId, kind: CallKind) -> CallTicket {
        self.n_begun += 1;
        let ticket = CallTicket {
            framework,
            kind,
            number: self.n_begun,
        };
        self.in_progress.insert(ticket.clone());
        ticket
    }

    /// Whether an earlier call that this one must follow is in progress.
    #[must_use]
    pub fn must_wait(&self, ticket: &CallTicket) -> bool {
        ticket.kind.predecessors().iter().any(|&kind| {
            // Tickets sort by framework, then kind, then number. So the range below contains exactly this framework's
            // earlier calls of this kind.
            let bound = |number| CallTicket {
                framework: ticket.framework.clone(),
                kind,
                number,
            };
            self.in_progress
                .range(bound(0)..bound(ticket.number))
                .next()
                .is_some()
        })
    }

    /// Ends a call when its proposal has ended, not when its caller has left.
    pub fn end(&mut self, ticket: &CallTicket, has_verdict: bool) {
        self.in_progress.remove(ticket);
        if has_verdict {
            // Entries are applied in the order of the log. If this call began after the one with the unknown outcome
            // had ended, the entry of that one has been applied by now, or never will be.
            if self
                .unknown_outcome_at_ticket
                .is_some_and(|number| number < ticket.number)
            {
                self.unknown_outcome_at_ticket = None;
            }
        } else if ticket.kind.may_withhold_offers() {
            self.unknown_outcome_at_ticket = Some(self.n_begun);
        }
    }

    /// Whether the applied state shows all filters and suppressions of the calls that have ended.
    #[must_use]
    pub const fn is_settled(&self) -> bool {
        self.unknown_outcome_at_ticket.is_none()
    }
}

#[cfg(test)]
mod tests {
    use regency_types::ClusterId;

    use super::CallKind::{Accept, Lookup, Revive, Suppress};
    use super::*;

    #[test]
    fn a_call_waits_only_for_earlier_calls_of_its_framework_that_would_undo_it() {
        let mut order = CallOrder::default();
        order.begin(ClusterId(1).framework_id(2), Suppress);
        let tickets = [Suppress, Revive, Suppress, Accept, Lookup]
            .map(|kind| order.begin(ClusterId(1).framework_id(1), kind));
        assert_eq!(
            tickets.each_ref().map(|it| order.must_wait(it)),
            [false, true, true, false, true]
        );
        for ticket in &tickets {
            assert!(!order.must_wait(ticket), "{ticket:?}");
            order.end(ticket, true);
        }
    }

    #[test]
    fn an_unknown_outcome_is_settled_only_by_the_verdict_of_a_later_call() {
        let mut order = CallOrder::default();
        let framework = ClusterId(1).framework_id(1);
        let unknown = order.begin(framework.clone(), Suppress);
        let concurrent = order.begin(framework.clone(), Accept);
        order.end(&unknown, false);
        order.end(&concurrent, true);
        assert!(!order.is_settled());
        let later = order.begin(framework, Revive);
        order.end(&later, true);
        assert!(order.is_settled());
    }
}
