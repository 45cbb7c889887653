//! The state of one history of the model test (log, leaders, agents, frameworks), and the execution of each operation
//! on it.

use std::collections::BTreeMap;

use regency_leader_core::session;
use regency_mutants::{Mutant, on};
use regency_resources::{Milli, Resources};
use regency_state::{
    BeginTerm, Command, Effect, FEATURE_LEVEL, MasterInfo, Proposal, RaiseFeatureLevel, State,
    Verdict,
};
use regency_state_testkit::agent::Crash;
use regency_testkit::Rng;
use regency_types::{AgentEpoch, ClusterId, DurationMs, Incarnation, NodeId, Term, WallTime};

use super::agents::SimAgent;
use super::connection::Connection;
use super::coverage::{Coverage, Fault};
use super::framework::SimFramework;
use super::leader::Leader;
use super::log::{Caller, Log, PendingProposal, brief};
use super::op::{Kind, Op};
use crate::invariants::{CheckResult, Entry, Evidence, Invariants, Violation};

/// The most entries between `Log::earlier` and the newest state.
const EARLIER_ENTRIES_MAX: usize = 3;

/// One in this many histories begins at the first feature level, and climbs with each term. The others run at the newest.
const CLIMBING_EVERY: u64 = 10;

const CLUSTER: ClusterId = ClusterId(7);
/// The number of ids that one agent can generate.
pub(super) const IDS: u128 = 1_000_000;

/// Appends a line to the trace, if tracing is on.
macro_rules! note {
    ($world:expr, $($what:tt)+) => {
        if let Some(trace) = &mut $world.trace {
            trace.push(format!($($what)+));
        }
    };
}
pub(super) use note;

/// The whole state of one history.
#[derive(Debug)]
pub struct World {
    /// Monotonic milliseconds, the same for all.
    pub(super) now_ms: u64,
    pub(super) log: Log,
    /// The current leader.
    pub(super) leader: Option<Leader>,
    /// A deposed leader that has not noticed yet.
    pub(super) old: Option<Leader>,
    pub(super) term: Term,
    /// The feature level of the next term.
    next_level: u32,
    pub(super) connections: BTreeMap<u64, Connection>,
    pub(super) agents: Vec<SimAgent>,
    pub(super) frameworks: Vec<SimFramework>,
    pub(super) invariants: Invariants,
    pub(super) coverage: Coverage,
    pub(super) trace: Option<Vec<String>>,
    pub(super) n_minted: u128,
    pub(super) n_streams: u64,
    pub(super) healing: bool,
    pub(super) agents_stand_still: bool,
    /// The leader takes no attachments at the moment.
    pub(super) leader_is_overloaded: bool,
    /// Whether an attaching agent is asked for a resync.
    pub(super) asks_pictures: bool,
    /// Milliseconds without a serving leader, up to the start of the current one.
    unserved_ms: u64,
    /// The time at which the last leader ended.
    leaderless_since_ms: u64,
}

impl World {
    /// The world of a seed, in which nothing happened yet.
    #[must_use]
    pub fn new(seed: u64, traced: bool) -> Self {
        let mut rng = Rng::new(seed ^ 0x5eed);
        let mut world = Self {
            now_ms: 1_000,
            log: Log::default(),
            leader: None,
            old: None,
            term: Term(0),
            next_level: if seed % CLIMBING_EVERY == CLIMBING_EVERY - 1 {
                1
            } else {
                FEATURE_LEVEL
            },
            connections: BTreeMap::new(),
            agents: Vec::new(),
            frameworks: Vec::new(),
            invariants: Invariants::default(),
            coverage: Coverage::default(),
            trace: traced.then(Vec::new),
            n_minted: 0,
            n_streams: 0,
            healing: false,
            agents_stand_still: false,
            leader_is_overloaded: false,
            asks_pictures: false,
            unserved_ms: 0,
            leaderless_since_ms: 0,
        };
        for n in 0..1 + rng.index(2) {
            let epoch = AgentEpoch(world.mint());
            let first_id = world.mint() * IDS;
            let units = 2 + rng.below(4) as i64;
            world.agents.push(SimAgent::new(n, epoch, units, first_id));
        }
        for n in 0..1 + rng.index(2) {
            let timeout = DurationMs::from_secs(rng.below(3) * 60);
            let partition_aware = rng.chance(70);
            let role = if rng.chance(50) { "*" } else { "eng" };
            world
                .frameworks
                .push(SimFramework::new(n, role, timeout, partition_aware));
        }
        world
    }

    /// Returns how often each fault occurred.
    #[must_use]
    pub fn coverage(&self) -> &Coverage {
        &self.coverage
    }

    /// Returns the trace, if one was recorded.
    #[must_use]
    pub fn trace(&self) -> &[String] {
        self.trace.as_deref().unwrap_or_default()
    }

    /// Committed entries.
    #[must_use]
    pub fn n_entries(&self) -> usize {
        self.log.entries.len()
    }

    /// Committed entries with what they gave.
    #[must_use]
    pub fn entries(&self) -> &[(Proposal, regency_state::ApplyResult)] {
        &self.log.entries
    }

    /// The state they lead to.
    #[must_use]
    pub fn state(&self) -> &State {
        &self.log.state
    }

    pub(super) fn mint(&mut self) -> u128 {
        self.n_minted += 1;
        self.n_minted
    }

    pub(super) fn count_fault(&mut self, fault: Fault) {
        self.coverage.hit(fault);
    }

    /// The leader of a term, also when it was deposed and does not know.
    pub(super) fn leader_of(&self, term: Term) -> Option<&Leader> {
        let leaders = self.leader.iter().chain(&self.old);
        let mut those = leaders.filter(|leader| leader.term == term);
        those.next()
    }

    pub(super) fn leader_of_mut(&mut self, term: Term) -> Option<&mut Leader> {
        let leaders = self.leader.iter_mut().chain(&mut self.old);
        let mut those = leaders.filter(|leader| leader.term == term);
        those.next()
    }

    /// For how long leaders have served.
    pub(super) fn served_ms(&self) -> u64 {
        self.now_ms - self.unserved_ms
    }

    pub(super) fn cluster(&self) -> ClusterId {
        CLUSTER
    }

    // ---- The log

    /// A leader proposes.
    pub(super) fn propose(&mut self, term: Term, command: Command, caller: Caller) -> CheckResult {
        let now_ms = self.now_ms;
        let Some(leader) = self.leader_of(term) else {
            return Ok(());
        };
        let deposed = leader.deposed;
        let evidence = match &command {
            Command::MarkAgentUnreachable(c) => {
                let served_ms = self.served_ms();
                Some(Evidence {
                    agent: c.agent.clone(),
                    silent_ms: leader.silent_ms(&c.agent, now_ms),
                    overloaded_ms: leader.overloaded_ms(&c.agent),
                    unheard_ms: self.invariants.ms_since_contact(&c.agent, served_ms),
                })
            }
            _ => None,
        };
        let proposal = Proposal {
            proposed_at: leader.cluster_time(now_ms),
            wall: WallTime(now_ms),
            command,
        };
        note!(
            self,
            "         {term}: proposes {}{}",
            brief(&proposal.command),
            if deposed { " (deposed)" } else { "" }
        );
        if deposed {
            self.count_fault(Fault::OldLeaderProposed);
            if !on(Mutant::CommitAfterDeposition) {
                return Ok(());
            }
        }
        if on(Mutant::TellBeforeCommit)
            && let Some(leader) = self.leader_of_mut(term)
        {
            let applied = leader.state.apply(&proposal);
            self.carry_out(term, &applied.effects)?;
        }
        let number = self.log.number();
        self.log.in_flight.push(PendingProposal {
            number,
            term,
            proposal,
            caller,
            evidence,
        });
        Ok(())
    }

    /// Commits a proposal and returns its verdict.
    pub(super) fn append(&mut self, entry: &PendingProposal) -> CheckResult<Verdict> {
        if self.log.entries.len().is_multiple_of(EARLIER_ENTRIES_MAX) {
            self.log.check_batches(EARLIER_ENTRIES_MAX)?;
            self.log.earlier = self.log.state.clone();
        }
        let before = self.log.state.clone();
        let applied = self.log.state.apply(&entry.proposal);
        note!(
            self,
            "         committed: {} => {}",
            brief(&entry.proposal.command),
            verdict_text(&applied.verdict)
        );
        self.count_entry_coverage(entry, &before, &applied);
        let step = Entry {
            step: regency_state_testkit::rules::Step {
                before: &before,
                proposal: &entry.proposal,
                applied: &applied,
                after: &self.log.state,
            },
            term: entry.term,
            newest_term: self.log.term,
            evidence: entry.evidence.as_ref(),
        };
        self.invariants.entry(&step)?;
        self.log.term = self.log.term.max(entry.term);
        let verdict = applied.verdict.clone();
        self.log.entries.push((entry.proposal.clone(), applied));
        Ok(verdict)
    }

    /// A proposal in flight is committed, and its leader carries out what follows.
    pub(super) fn commit(&mut self, at: usize, answered: bool) -> CheckResult {
        let entry = self.log.in_flight.remove(at);
        if at > 0 {
            self.count_fault(Fault::ProposalOvertaken);
        }
        let verdict = self.append(&entry)?;
        let serves = self
            .leader
            .as_ref()
            .is_some_and(|leader| leader.term == entry.term);
        if !serves {
            return Ok(());
        }
        let state = self.log.state.clone();
        if let Some(leader) = &mut self.leader {
            leader.state = state;
        }
        let told = on(Mutant::TellBeforeCommit);
        if !told && let Some((_, applied)) = self.log.entries.last() {
            let effects = applied.effects.clone();
            self.carry_out(entry.term, &effects)?;
        }
        self.end_call(entry.term, &entry.caller, true)?;
        let may_be_lost = matches!(entry.caller, Caller::Call { .. } | Caller::Subscribe { .. });
        if answered || !may_be_lost {
            self.answer(entry.term, entry.caller, Some(verdict))
        } else {
            self.count_fault(Fault::AnswerLost);
            self.call_is_unknown(&entry);
            Ok(())
        }
    }

    /// Commits all proposals in flight, and their immediate consequences.
    pub(super) fn commit_all(&mut self, order: u32) -> CheckResult {
        let n = self.log.in_flight.len();
        for k in 0..n {
            let left = self.log.in_flight.len();
            if left == 0 {
                break;
            }
            let at = if order == 0 {
                0
            } else {
                (order >> (k % 16)) as usize % left
            };
            self.commit(at, true)?;
        }
        Ok(())
    }

    /// Delivers the verdict of a proposal to its caller; `None` means that it was certainly not proposed.
    fn answer(&mut self, term: Term, caller: Caller, verdict: Option<Verdict>) -> CheckResult {
        match caller {
            Caller::Duty | Caller::Operator => Ok(()),
            Caller::Session(no) => self.session_has_verdict(no, verdict),
            Caller::Subscribe { framework, stream } => {
                self.subscribed(term, framework, stream, verdict)
            }
            Caller::Call { framework, call } => {
                self.call_answered(framework, call, verdict);
                Ok(())
            }
        }
    }

    /// Lets every component do its pending work, except the parts that `b` skips.
    fn run_to_quiescence(&mut self, b: u32) -> CheckResult {
        let Some(term) = self.leader.as_ref().map(|leader| leader.term) else {
            return Ok(());
        };
        self.commit_all(0)?;
        for at in 0..self.agents.len() {
            self.connect(at, term)?;
            self.exchange(at)?;
            if b & 1 == 0 {
                self.advance_processes(at, false)?;
                self.exchange(at)?;
            }
        }
        for at in 0..self.frameworks.len() {
            if self.frameworks[at].asked.is_none() {
                self.subscribe(at, 0)?;
                self.commit_all(0)?;
            }
        }
        if b & 6 != 6 {
            self.allocate(false, None)?;
            self.commit_all(0)?;
        }
        for at in 0..self.frameworks.len() {
            self.read_events(at)?;
            if b & 8 == 0 {
                self.acknowledge_some(at, u32::MAX)?;
                self.commit_all(0)?;
            }
        }
        Ok(())
    }

    /// Each proposal of a leader that leads no more is committed before its successor begins, or
    /// lost. Its callers learn neither.
    fn resolve_in_flight(&mut self, choice: u32) -> CheckResult {
        let open = std::mem::take(&mut self.log.in_flight);
        for (k, entry) in open.into_iter().enumerate() {
            if choice >> (k % 32) & 1 == 1 {
                self.count_fault(Fault::ProposalInherited);
                let _verdict = self.append(&entry)?;
            } else {
                self.count_fault(Fault::ProposalLost);
                note!(self, "         lost: {}", brief(&entry.proposal.command));
            }
            self.call_is_unknown(&entry);
        }
        Ok(())
    }

    pub(super) fn leader_dies(&mut self, choice: u32) -> CheckResult {
        let Some(leader) = self.leader.take() else {
            return Ok(());
        };
        self.leaderless_since_ms = self.now_ms;
        self.count_fault(Fault::LeaderDied);
        note!(self, "         the leader of {} dies", leader.term);
        self.resolve_in_flight(choice)?;
        self.lose_uncommitted_contacts(&leader);
        self.hang_up(&leader)
    }

    fn leader_is_deposed(&mut self, choice: u32) -> CheckResult {
        self.old_leader_notices()?;
        let Some(mut leader) = self.leader.take() else {
            return Ok(());
        };
        self.leaderless_since_ms = self.now_ms;
        self.count_fault(Fault::LeaderDeposed);
        note!(
            self,
            "         the leader of {} is deposed, which it does not know",
            leader.term
        );
        self.resolve_in_flight(choice)?;
        self.lose_uncommitted_contacts(&leader);
        leader.deposed = true;
        self.old = Some(leader);
        Ok(())
    }

    pub(super) fn old_leader_notices(&mut self) -> CheckResult {
        let Some(leader) = self.old.take() else {
            return Ok(());
        };
        note!(self, "         the old leader of {} notices", leader.term);
        self.hang_up(&leader)
    }

    /// All streams and attachments of a leader end.
    fn hang_up(&mut self, leader: &Leader) -> CheckResult {
        for framework in 0..self.frameworks.len() {
            self.stream_is_lost(framework, leader.term);
        }
        let own: Vec<u64> = self
            .connections
            .iter()
            .filter(|(_, connection)| connection.term == leader.term)
            .map(|(no, _)| *no)
            .collect();
        for no in own {
            self.leader_closes(no);
        }
        Ok(())
    }

    pub(super) fn elect(&mut self) -> CheckResult {
        if self.leader.is_some() {
            return Ok(());
        }
        self.unserved_ms += self.now_ms - self.leaderless_since_ms;
        self.term = Term(self.term.0 + 1);
        let term = self.term;
        if on(Mutant::LoseCommitted) {
            self.log.state = self.log.earlier.clone();
        }
        let level = self.next_level;
        if self.log.state.feature_level() < level {
            self.append_before_serving(Command::RaiseFeatureLevel(RaiseFeatureLevel { level }))?;
        }
        self.next_level = FEATURE_LEVEL.min(level * 2 + 1);
        let command = Command::BeginTerm(BeginTerm {
            cluster: CLUSTER,
            term,
            master: MasterInfo {
                node: NodeId(1 + term.0 % 3),
                incarnation: Incarnation(u128::from(term.0 % 3)),
                process: u128::from(term.0),
                hostname: "m".to_owned(),
                http: "m:5050".to_owned(),
                address_for_agents: "m:5061".to_owned(),
                version: "1".to_owned(),
            },
        });
        let carried = self.log.state.tasks().any(|t| t.unacked.is_some());
        if carried {
            self.count_fault(Fault::UpdateCarriedOver);
        }
        self.append_before_serving(command)?;
        self.count_fault(Fault::Failover);
        let state = self.log.state.clone();
        self.leader = Some(Leader::new(term, state, self.now_ms));
        Ok(())
    }

    /// Commits one of the first entries of the newest term.
    fn append_before_serving(&mut self, command: Command) -> CheckResult {
        let entry = PendingProposal {
            number: self.log.number(),
            term: self.term,
            // Cluster time has not advanced since the last entry, because no leader served.
            proposal: Proposal {
                proposed_at: self.log.state.now(),
                wall: WallTime(self.now_ms),
                command,
            },
            caller: Caller::Duty,
            evidence: None,
        };
        self.append(&entry).map(drop)
    }

    // ---- What a leader does because of an entry

    fn carry_out(&mut self, term: Term, effects: &[Effect]) -> CheckResult {
        for effect in effects {
            match effect {
                Effect::SendOffers { framework, offers } => {
                    self.send_offers(term, framework, offers)?;
                }
                Effect::SendRescind { framework, offer } => {
                    self.send_rescind(term, framework, *offer);
                }
                Effect::SendUpdate { task } => self.send_update(term, task)?,
                Effect::SendStatus { framework, status } => {
                    self.send_status(term, framework, status);
                }
                Effect::SyncAgent { agent } => {
                    let no = self.leader_of(term).and_then(|l| l.attached.get(agent));
                    if let Some(no) = no.copied() {
                        self.signal(no, session::Input::Sync)?;
                    }
                }
                Effect::DetachAgent { agent } => self.remove_agent(term, agent)?,
                Effect::CloseStream {
                    framework, stream, ..
                } => self.close_stream(term, framework, *stream),
                Effect::ReofferDeclined { offers } => {
                    if let Some(leader) = self.leader_of_mut(term) {
                        leader.turns.record_declines(offers, leader.state.now());
                    }
                }
                // The model ignores other effects.
                _ => {}
            }
        }
        Ok(())
    }

    // ---- Steps

    /// Does one step.
    ///
    /// # Errors
    /// The first rule found broken.
    pub fn step(&mut self, n: usize, op: Op) -> CheckResult {
        note!(self, "{n:>4} {:>8} {:?}", self.now_ms, op.kind);
        self.now_ms += 1 + u64::from(op.b % 50);
        let Op { kind, a, b } = op;
        let pick = |n: usize| if n == 0 { None } else { Some(a as usize % n) };
        match kind {
            Kind::Settle => self.run_to_quiescence(b)?,
            Kind::Commit => {
                if let Some(at) = pick(self.log.in_flight.len()) {
                    self.commit(at, !b.is_multiple_of(6))?;
                }
            }
            Kind::CommitAll => self.commit_all(if b.is_multiple_of(3) { a } else { 0 })?,
            Kind::Refuse => {
                if let Some(at) = pick(self.log.in_flight.len()) {
                    let entry = self.log.in_flight.remove(at);
                    self.count_fault(Fault::ProposalRefused);
                    self.end_call(entry.term, &entry.caller, false)?;
                    self.answer(entry.term, entry.caller, None)?;
                }
            }
            Kind::LeaderDies => self.leader_dies(b)?,
            Kind::LeaderDiesUntold => {
                if let Some(at) = pick(self.log.in_flight.len())
                    && self.leader.is_some()
                {
                    let entry = self.log.in_flight.remove(at);
                    self.count_fault(Fault::CommittedUntold);
                    let _verdict = self.append(&entry)?;
                    self.call_is_unknown(&entry);
                    self.leader_dies(b)?;
                }
            }
            Kind::LeaderDeposed => self.leader_is_deposed(b)?,
            Kind::OldLeaderNotices => self.old_leader_notices()?,
            Kind::Elect => self.elect()?,
            Kind::LeaderChurn => self.churn_leaders(a, b)?,

            Kind::ToAgent => {
                let open: Vec<u64> = self.connections.keys().copied().collect();
                if let Some(at) = pick(open.len()) {
                    self.deliver_to_agent(open[at])?;
                }
            }
            Kind::ToLeader => {
                let open: Vec<u64> = self.connections.keys().copied().collect();
                if let Some(at) = pick(open.len()) {
                    self.deliver_to_leader(open[at])?;
                }
            }
            Kind::Exchange => {
                if let Some(at) = pick(self.agents.len()) {
                    self.exchange(at)?;
                }
            }
            Kind::Connect => {
                if let (Some(at), Some(leader)) = (pick(self.agents.len()), &self.leader) {
                    let term = leader.term;
                    self.connect(at, term)?;
                }
            }
            Kind::ConnectOld => {
                if let (Some(at), Some(leader)) = (pick(self.agents.len()), &self.old) {
                    let term = leader.term;
                    self.connect(at, term)?;
                }
            }
            Kind::OldLeaderPresses => {
                if let (Some(at), Some(leader)) = (pick(self.agents.len()), &self.old) {
                    let term = leader.term;
                    // One that knows of no other has no reason not to believe it.
                    if self.agents[at].highest_term <= term {
                        return self.check();
                    }
                    self.break_connection(at, true)?;
                    self.connect(at, term)?;
                    self.force_attach(at)?;
                }
            }
            Kind::AskPicture => {
                if let Some(at) = pick(self.agents.len()) {
                    self.request_resync(at);
                }
            }
            Kind::AskAtAttach => {
                if let (Some(at), Some(leader)) = (pick(self.agents.len()), &self.leader) {
                    let term = leader.term;
                    self.break_connection(at, true)?;
                    self.asks_pictures = true;
                    let answered = self.attach_and_answer(at, term);
                    self.asks_pictures = false;
                    answered?;
                }
            }
            Kind::SaidAgain => {
                if let (Some(at), Some(leader)) = (pick(self.agents.len()), &self.leader) {
                    let term = leader.term;
                    self.process_event(at, Kind::Running, b)?;
                    if let Some(no) = self.agents[at].stream {
                        self.deliver_to_leader(no)?;
                    }
                    self.break_connection(at, true)?;
                    self.process_event(at, Kind::Running, b >> 4)?;
                    self.connect(at, term)?;
                    self.exchange(at)?;
                }
            }
            Kind::Break => {
                if let Some(at) = pick(self.agents.len()) {
                    self.break_connection(at, true)?;
                }
            }
            Kind::BreakUnnoticed => {
                if let Some(at) = pick(self.agents.len()) {
                    self.break_connection(at, false)?;
                }
            }

            Kind::Prepared
            | Kind::PrepareFails
            | Kind::Running
            | Kind::Exit
            | Kind::WatcherDies
            | Kind::ExecutorSubscribes
            | Kind::ExecutorBreaks
            | Kind::ExecutorTells
            | Kind::LateNews => {
                if let Some(at) = pick(self.agents.len()) {
                    self.process_event(at, kind, b)?;
                }
            }
            Kind::CrashBeforeSync | Kind::CrashAfterSync => {
                if let Some(at) = pick(self.agents.len()) {
                    let crash = if kind == Kind::CrashBeforeSync {
                        Crash::BeforeSync
                    } else {
                        Crash::AfterSync
                    };
                    self.agents[at].machine.crash_next(crash);
                }
            }
            Kind::Crash => {
                if let Some(at) = pick(self.agents.len()) {
                    self.agent_dies(at)?;
                }
            }
            Kind::Reboot => {
                if let Some(at) = pick(self.agents.len()) {
                    self.agent_reboots(at)?;
                }
            }
            Kind::Wipe => {
                if let Some(at) = pick(self.agents.len()) {
                    self.wipe(at, b)?;
                }
            }
            Kind::Change => {
                if let Some(at) = pick(self.agents.len()) {
                    self.agents[at].units = 2 + i64::from(b % 6);
                    self.agent_dies(at)?;
                }
            }
            Kind::Impostor => {
                if let Some(at) = pick(self.agents.len()) {
                    self.impostor(at)?;
                }
            }

            Kind::Subscribe => {
                if let Some(at) = pick(self.frameworks.len()) {
                    self.subscribe(at, b)?;
                }
            }
            Kind::Hear => {
                if let Some(at) = pick(self.frameworks.len()) {
                    self.read_events(at)?;
                }
            }
            Kind::Accept
            | Kind::Repeat
            | Kind::Decline
            | Kind::Kill
            | Kind::Acknowledge
            | Kind::Revive
            | Kind::Suppress
            | Kind::ShutdownExecutor
            | Kind::Teardown => {
                if let Some(at) = pick(self.frameworks.len()) {
                    self.framework_calls(at, kind, b)?;
                }
            }
            Kind::Abandon => {
                if let Some(at) = pick(self.frameworks.len()) {
                    self.abandon_calls(at, b)?;
                }
            }
            Kind::StreamBreaks => {
                if let Some(at) = pick(self.frameworks.len()) {
                    self.stream_breaks(at)?;
                }
            }

            Kind::Allocate => {
                // Sometimes by the leader that was deposed.
                let timeout = b
                    .is_multiple_of(4)
                    .then(|| DurationMs(u64::from(b >> 8) % 40_000));
                self.allocate(b.is_multiple_of(7), timeout)?;
            }
            Kind::Drain | Kind::Deactivate | Kind::Reactivate | Kind::MarkGone => {
                self.operator_acts(kind, a, b)?;
            }
            Kind::Schedule | Kind::MachineDown | Kind::MachineUp => {
                self.maintenance_call(kind, a, b)?;
            }
            Kind::AskToLeave => self.issue_inverse_offers(b)?,
            Kind::AnswerInverse => self.answer_inverse_offer(a, b)?,
            Kind::Forget => self.forget_agents()?,
            Kind::Expire => {
                self.expire()?;
                self.check_drains()?;
            }
            Kind::Await => self.check_missing_frameworks()?,
            Kind::Retry => self.retry_updates()?,

            Kind::Moment => self.now_ms += u64::from(b % 500),
            Kind::Seconds => self.advance_time(u64::from(b % 10_000), false)?,
            Kind::Minute => self.advance_time(30_000 + u64::from(b % 60_000), false)?,
            Kind::SilentMinute => {
                // Sometimes because the agents' machines are stalled.
                self.agents_stand_still = b & 1 == 0;
                // Sometimes because the leader rejects all attachments.
                self.leader_is_overloaded = b >> 30 == 0;
                let passed = self.advance_time(30_000 + u64::from((b >> 1) % 90_000), true);
                (self.agents_stand_still, self.leader_is_overloaded) = (false, false);
                passed?;
            }
        }
        self.check()
    }

    /// Checks the invariants that must hold after every step, in addition to the checks of each entry.
    fn check(&mut self) -> CheckResult {
        for at in 0..self.agents.len() {
            if std::mem::take(&mut self.agents[at].touched) {
                let checked = self.agents[at].machine.check();
                checked.map_err(|what| Violation::new("I1", what))?;
            }
        }
        Ok(())
    }

    pub(super) fn agent_resources(units: i64) -> Resources {
        Resources::from_scalar("cpus", Milli::from_units(units))
            + Resources::from_scalar("mem", Milli::from_units(units * 64))
    }
}

fn verdict_text(verdict: &Verdict) -> String {
    match verdict {
        Ok(outcome) => format!("{outcome:?}"),
        Err(refusal) => format!("refused: {refusal}"),
    }
}
