//! The Raft state machine: decodes committed entries, applies them, publishes the state and returns verdicts.
//!
//! An entry that panics may leave the state half changed. The state is then rebuilt from the last published one and the
//! entries since, and the proposer gets a refusal. Every master does the same, because the same entry meets the same
//! state. An entry that does not decode halts this master instead, since it cannot know how the others will apply it.
//!
//! Applying a proposal yields a *verdict*, the result for its proposer, and *effects*, the work that follows for the
//! leader. To *publish* the state is to make it visible to readers, which happens once per chunk of entries.

use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use openraft::OptionalSend;
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use regency_log_engine::{Progress, failpoint};
use regency_state::{ApplyResult, Command, Proposal, Refusal, State};
use regency_types::Term;
use tokio::sync::watch;

use super::audit::StateAudit;
use super::build_snapshot::{Snapshot, SnapshotWriter};
use super::commit_age::CommitAge;
use super::effects::{EffectBatch, EffectSink};
use super::entries::{AppliedEntry, EntrySink};
use super::reader::AppliedState;
use crate::data_dir::identity::{Identity, SkippedEntry};
use crate::removed_members::RemovedMembers;
use crate::snapshot::{self, LoadedSnapshot, OutgoingSnapshots, SnapshotFile, SnapshotStore};
use crate::types::{
    ApplyResponse, Entry, EntryPayload, LogId, SnapshotMeta, StoredMembership, TypeConfig,
};
use crate::{feature_level, metrics};

/// The consensus core of this master.
pub(crate) type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// Entries applied between two publications of the state, when that many are waiting.
const PUBLISH_EVERY_ENTRIES: usize = 256;
/// Bytes of entries applied before others get a turn on this thread, heartbeats above all.
const YIELD_AFTER_BYTES: usize = 64 * 1024;

/// Regency's implementation of openraft's `RaftStateMachine`.
pub(crate) struct StateMachine {
    state: State,
    applied: Option<LogId>,
    membership: StoredMembership,
    removed_members: RemovedMembers,
    /// Holder of the newest snapshot, shared with the tasks that write and send snapshots.
    outgoing: Arc<OutgoingSnapshots>,
    published: watch::Sender<Arc<AppliedState>>,
    /// The proposals applied since the last publication, with their indexes.
    unpublished: Vec<(u64, Bytes)>,
    effects: EffectSink,
    /// Gets the state after every single entry, for the publisher of change events.
    entries: EntrySink,
    store: SnapshotStore,
    commit_age: Arc<CommitAge>,
    identity: Arc<Identity>,
    /// Entries that an operator decided not to apply.
    skips: Vec<SkippedEntry>,
    /// Compares digests of the masters' states, to detect one that has diverged.
    audit: Arc<StateAudit>,
    /// An entry that raises the feature level above this limit halts this master.
    feature_level_max: u32,
    /// Progress counter of applied entries.
    progress: Progress,
    /// [`State::apply_at`]; tests replace it to cause a panic.
    apply: fn(&mut State, u64, &Proposal) -> ApplyResult,
}

/// The results of a chunk of entries, which are held back until its state is published.
struct ChunkOutput {
    /// `None` if there is no receiver for them.
    entries: Option<Vec<AppliedEntry>>,
    effects: Vec<EffectBatch>,
    responses: Vec<(ApplyResponder<TypeConfig>, ApplyResponse)>,
}

impl StateMachine {
    /// A machine that continues from the newest snapshot, if there is one.
    pub(crate) fn new(
        store: SnapshotStore,
        newest: Option<(LoadedSnapshot, SnapshotFile)>,
        identity: Arc<Identity>,
        effects: EffectSink,
        audit: Arc<StateAudit>,
        outgoing: Arc<OutgoingSnapshots>,
    ) -> Self {
        let mut machine = Self {
            state: State::default(),
            applied: None,
            membership: StoredMembership::default(),
            removed_members: RemovedMembers::default(),
            outgoing,
            published: watch::Sender::new(Arc::new(AppliedState {
                index: 0,
                term: Term(0),
                state: State::default(),
                removed_members: RemovedMembers::default(),
            })),
            commit_age: Arc::default(),
            unpublished: Vec::new(),
            effects,
            entries: EntrySink::default(),
            store,
            skips: identity.skips(),
            identity,
            audit,
            feature_level_max: regency_state::FEATURE_LEVEL,
            progress: Progress::UNWATCHED,
            apply: State::apply_at,
        };
        if let Some((loaded, file)) = newest {
            machine.replace_with_snapshot(loaded, file);
        }
        machine
    }

    /// Caps the feature level.
    pub(crate) fn with_feature_level_max(mut self, level: u32) -> Self {
        self.feature_level_max = level;
        self
    }

    /// Sets the sink for the state after each entry.
    pub(crate) fn with_entries(mut self, entries: EntrySink) -> Self {
        self.entries = entries;
        self
    }

    /// Sets the counter for startup progress.
    pub(crate) fn with_progress(mut self, progress: Progress) -> Self {
        self.progress = progress;
        self
    }

    /// Returns the tracker of the newest applied entry's age.
    pub(crate) fn commit_age(&self) -> Arc<CommitAge> {
        Arc::clone(&self.commit_age)
    }

    /// Returns a receiver of the applied state.
    pub(crate) fn states(&self) -> watch::Receiver<Arc<AppliedState>> {
        self.published.subscribe()
    }

    /// Replaces the state with that of a snapshot, and publishes it.
    fn replace_with_snapshot(&mut self, loaded: LoadedSnapshot, file: SnapshotFile) {
        self.state = loaded.state;
        self.applied = loaded.meta.last_log_id;
        self.membership = loaded.meta.last_membership.clone();
        self.removed_members = loaded.removed_members;
        self.audit
            .update_divergence(&self.state, self.membership.membership());
        self.outgoing.set_newest(loaded.meta, file);
        self.publish();
        let index = self.applied.map_or(0, |at| at.index);
        self.entries.put(AppliedEntry {
            index,
            state: self.state.clone(),
            operations: Vec::new(),
            // There is a gap: the receiver has not seen the entries that the snapshot replaces.
            follows: false,
        });
    }

    fn publish(&mut self) {
        self.unpublished.clear();
        self.commit_age.note_applied();
        metrics::feature_level(self.state.feature_level());
        self.published.send_replace(Arc::new(AppliedState {
            index: self.applied.map_or(0, |at| at.index),
            term: Term(self.applied.map_or(0, |at| at.leader_id.term)),
            state: self.state.clone(),
            removed_members: self.removed_members.clone(),
        }));
    }

    fn deliver(&mut self, output: ChunkOutput) {
        for entry in output.entries.unwrap_or_default() {
            self.entries.put(entry);
        }
        for batch in output.effects {
            self.effects.put(batch);
        }
        for (responder, response) in output.responses {
            responder.send(response);
        }
    }

    fn apply_entry(
        &mut self,
        entry: Entry,
        responder: Option<ApplyResponder<TypeConfig>>,
        output: &mut ChunkOutput,
    ) -> io::Result<()> {
        let at = entry.log_id;
        let mut verdict = None;
        let mut operations = Vec::new();
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Membership(membership) => {
                self.removed_members
                    .note_removals(self.membership.membership(), &membership);
                self.membership = StoredMembership::new(Some(at), membership);
                // A change of voters changes which digests have a majority.
                self.audit
                    .update_divergence(&self.state, self.membership.membership());
            }
            EntryPayload::Normal(proposal) => {
                self.outgoing
                    .schedule
                    .count_applied(crate::compression::expanded_len(&proposal.bytes));
                let applied = self.apply_proposal(at, &proposal.bytes)?;
                verdict = Some(applied.verdict);
                operations = applied.operations;
                output.effects.push(EffectBatch {
                    index: at.index,
                    term: Term(at.leader_id.term),
                    effects: applied.effects,
                });
            }
        }
        self.applied = Some(at);
        self.progress.advance(1);
        self.audit.on_applied(at.index, &self.state);
        if let Some(entries) = &mut output.entries {
            entries.push(AppliedEntry {
                index: at.index,
                state: self.state.clone(),
                operations,
                follows: true,
            });
        }
        if let Some(responder) = responder {
            output
                .responses
                .push((responder, ApplyResponse { verdict }));
        }
        Ok(())
    }

    fn apply_proposal(&mut self, at: LogId, bytes: &Bytes) -> io::Result<ApplyResult> {
        let skip_record = self.skips.iter().find(|skip| skip.index == at.index);
        if skip_record.is_some_and(|skip| skip.digest == SkippedEntry::digest_of(bytes)) {
            metrics::skipped();
            tracing::warn!(log_index = at.index, "skipping poisoned log entry");
            return Ok(poisoned(at));
        }
        let proposal = crate::compression::decode_entry(bytes).map_err(|error| {
            tracing::error!(
                log_index = at.index,
                term = at.leader_id.term,
                %error,
                bytes = bytes.len(),
                "cannot decode log entry; stopping. If no release can read it, see 'regency recover --skip-index'"
            );
            io::Error::new(
                io::ErrorKind::InvalidData,
                format!("entry {} does not decode: {error}", at.index),
            )
        })?;
        if let Command::RaiseFeatureLevel(raise) = &proposal.command {
            check_feature_level(raise.level, self.feature_level_max)?;
        }
        let apply = self.apply;
        let state = &mut self.state;
        match std::panic::catch_unwind(AssertUnwindSafe(|| apply(state, at.index, &proposal))) {
            Ok(applied) => {
                self.unpublished.push((at.index, bytes.clone()));
                if matches!(proposal.command, Command::ReportStateHash(_)) {
                    self.check_state_digests()?;
                }
                Ok(applied)
            }
            Err(panic) => {
                self.state = self.rebuild_state()?;
                let message = regency_runtime::tasks::panic_message(panic.as_ref());
                metrics::poison();
                tracing::error!(
                    log_index = at.index,
                    term = at.leader_id.term,
                    command = proposal.command.name(),
                    panic = message,
                    bytes = bytes.len(),
                    "panic while applying log entry; rejected on all masters"
                );
                Ok(poisoned(at))
            }
        }
    }

    /// Rebuilds the state as it was before the entry that panicked. A clone before each entry would be simpler, but the
    /// state is copy-on-write, so every entry would then copy all that it touches.
    fn rebuild_state(&self) -> io::Result<State> {
        let mut state = self.published.borrow().state.clone();
        for (index, bytes) in &self.unpublished {
            let proposal = crate::compression::decode_entry(bytes).map_err(io::Error::other)?;
            (self.apply)(&mut state, *index, &proposal);
        }
        Ok(state)
    }

    /// Fails, which halts this master, if its state differs from the majority's.
    fn check_state_digests(&self) -> io::Result<()> {
        let result = self.audit.check(&self.state, self.membership.membership());
        result.map_err(|outvoted| {
            tracing::error!("{outvoted}");
            io::Error::new(io::ErrorKind::InvalidData, outvoted)
        })
    }
}

/// Fails, which halts this master, if the cluster's feature level is not supported.
fn check_feature_level(cluster: u32, supported: u32) -> io::Result<()> {
    feature_level::check_supported(cluster, supported).map_err(|error| {
        tracing::error!("{error}");
        io::Error::new(io::ErrorKind::InvalidData, error)
    })
}

/// Returns the refusal for an entry that panicked, or that an operator decided to skip.
fn poisoned(at: LogId) -> ApplyResult {
    // The text must be the same on all masters, so it omits the panic's details.
    let message = format!("entry {} broke an invariant", at.index);
    ApplyResult {
        verdict: Err(Refusal::Internal(message)),
        effects: Vec::new(),
        operations: Vec::new(),
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = SnapshotWriter;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut chunks = entries.ready_chunks(PUBLISH_EVERY_ENTRIES);
        while let Some(chunk) = chunks.next().await {
            let mut output = ChunkOutput {
                entries: self.entries.has_receiver().then(Vec::new),
                effects: Vec::new(),
                responses: Vec::with_capacity(chunk.len()),
            };
            let mut bytes_since_yield = 0;
            for item in chunk {
                let (entry, responder) = item?;
                if let EntryPayload::Normal(proposal) = &entry.payload {
                    bytes_since_yield += proposal.bytes.len();
                }
                self.apply_entry(entry, responder, &mut output)?;
                if bytes_since_yield >= YIELD_AFTER_BYTES {
                    bytes_since_yield = 0;
                    tokio::task::yield_now().await;
                }
            }
            // Publish first, so that the receiver of a verdict or an effect sees the matching state.
            self.publish();
            self.deliver(output);
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotWriter> {
        let last_bytes = self.outgoing.newest().map_or(0, |(_, file)| file.bytes());
        let is_due = self.outgoing.schedule.begin_if_due(last_bytes);
        if is_due || force {
            return Some(self.get_snapshot_builder().await);
        }
        None
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotWriter {
        SnapshotWriter {
            state: self.state.clone(),
            meta: SnapshotMeta {
                last_log_id: self.applied,
                last_membership: self.membership.clone(),
            },
            removed_members: self.removed_members.clone(),
            store: self.store.clone(),
            identity: Arc::clone(&self.identity),
            outgoing: Arc::clone(&self.outgoing),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotFile,
    ) -> Result<(), io::Error> {
        let store = self.store.clone();
        let cluster = self.identity.cluster();
        let last = meta.last_log_id;
        let level_max = self.feature_level_max;
        let (loaded, file) = regency_runtime::spawn_blocking(move || -> io::Result<_> {
            let loaded = snapshot::load(&snapshot, cluster)?;
            check_feature_level(loaded.state.feature_level(), level_max)?;
            if loaded.meta.last_log_id != last {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    "the snapshot ends with another entry than announced",
                ));
            }
            failpoint!("snapshot.install.loaded");
            let file = store.adopt(&snapshot, last.as_ref())?;
            failpoint!("snapshot.install.adopted");
            Ok((loaded, file))
        })
        .await??;
        // Freeing a large state is slow. These clones keep the old one alive until another thread drops it.
        let old_state = (self.state.clone(), self.published.borrow().clone());
        self.replace_with_snapshot(loaded, file);
        regency_runtime::spawn_blocking(move || drop(old_state));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        let current = self.outgoing.to_send();
        Ok(current.map(|(meta, snapshot)| Snapshot { meta, snapshot }))
    }
}

#[cfg(test)]
mod tests {
    use openraft::RaftSnapshotBuilder as _;
    use regency_log_engine::EngineKind;
    use regency_runtime::CountingIds;
    use regency_state::{BeginTerm, ExpireFilters, MasterInfo, ReportStateHash};
    use regency_testkit::wait::until_true;
    use regency_types::{ClusterId, ClusterTime, Incarnation, NodeId, WallTime};

    use super::*;
    use crate::types::{EncodedProposal, log_id};

    const AUDIT_EVERY: u64 = 4;

    fn machine(dir: &std::path::Path) -> StateMachine {
        let identity = Identity::open(dir, NodeId(1), EngineKind::Sled, &CountingIds::default())
            .expect("new directory");
        identity.join(ClusterId(1)).expect("joins");
        let store = SnapshotStore::open(&dir.join("snapshots"), "test").expect("opens");
        let effects = EffectSink::new(16);
        let audit = StateAudit::new(AUDIT_EVERY);
        let outgoing = OutgoingSnapshots::new(|| None);
        StateMachine::new(store, None, Arc::new(identity), effects, audit, outgoing)
    }

    fn begin_term() -> Command {
        Command::BeginTerm(BeginTerm {
            cluster: ClusterId(1),
            term: Term(1),
            master: MasterInfo {
                node: NodeId(1),
                incarnation: Incarnation(1),
                process: 1,
                hostname: "h".into(),
                http: "h:1".into(),
                address_for_agents: "h:2".into(),
                version: "test".into(),
            },
        })
    }

    fn proposal(command: Command, at_ms: u64) -> Bytes {
        regency_stored::encode_proposal(&Proposal {
            proposed_at: ClusterTime(at_ms),
            wall: WallTime(0),
            command,
        })
        .into()
    }

    async fn apply(machine: &mut StateMachine, entries: Vec<(u64, Bytes)>) -> io::Result<()> {
        let entries = entries.into_iter().map(|(index, bytes)| {
            let entry = Entry {
                log_id: log_id(1, index),
                payload: EntryPayload::Normal(EncodedProposal { bytes }),
            };
            Ok((entry, None))
        });
        machine.apply(futures::stream::iter(entries)).await
    }

    fn poison(state: &mut State, index: u64, proposal: &Proposal) -> ApplyResult {
        let applied = state.apply_at(index, proposal);
        assert!(
            proposal.proposed_at != ClusterTime(66),
            "an invariant broke"
        );
        applied
    }

    #[tokio::test]
    async fn a_poison_entry_changes_nothing_and_the_next_one_is_applied() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let mut machine = machine(dir.path());
        machine.apply = poison;
        let states = machine.states();
        apply(&mut machine, vec![(0, proposal(begin_term(), 5))])
            .await
            .expect("applied");
        let before = regency_stored::state_digest(&states.borrow().state);
        apply(&mut machine, vec![(1, proposal(begin_term(), 66))])
            .await
            .expect("refused, not failed");
        assert_eq!(states.borrow().index, 1);
        assert_eq!(regency_stored::state_digest(&states.borrow().state), before);
        let refused = machine
            .apply_proposal(log_id(1, 2), &proposal(begin_term(), 66))
            .expect("refused, not failed");
        assert!(matches!(refused.verdict, Err(Refusal::Internal(_))));
        assert!(refused.effects.is_empty());
        apply(
            &mut machine,
            vec![(3, proposal(Command::ExpireFilters(ExpireFilters), 70))],
        )
        .await
        .expect("applied");
        assert_eq!(states.borrow().state.now(), ClusterTime(70));
    }

    #[tokio::test]
    async fn entries_around_a_poison_entry_keep_what_they_did() {
        let states = [false, true].map(async |poisoned| {
            let dir = tempfile::tempdir().expect("temporary directory");
            let mut machine = machine(dir.path());
            machine.apply = poison;
            let mut chunk = vec![
                (0, proposal(begin_term(), 5)),
                (1, proposal(begin_term(), 60)),
            ];
            if poisoned {
                chunk.push((2, proposal(begin_term(), 66)));
            }
            chunk.push((3, proposal(begin_term(), 70)));
            apply(&mut machine, chunk).await.expect("applied");
            machine.state
        });
        let [whole, poisoned] = states;
        assert_eq!(whole.await, poisoned.await);
    }

    #[tokio::test]
    async fn an_entry_that_does_not_decode_stops_the_machine_before_it() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let mut machine = machine(dir.path());
        let states = machine.states();
        apply(&mut machine, vec![(0, proposal(begin_term(), 5))])
            .await
            .expect("applied");
        let error = apply(&mut machine, vec![(1, Bytes::from_static(b"\xff\xff"))])
            .await
            .expect_err("stops");
        assert!(error.to_string().contains("entry 1"), "{error}");
        assert_eq!(states.borrow().index, 0);
        assert_eq!(machine.applied, Some(log_id(1, 0)));
    }

    #[tokio::test]
    async fn a_snapshot_with_another_last_entry_than_announced_is_not_stored() {
        let sender_dir = tempfile::tempdir().expect("temporary directory");
        let mut sender = machine(sender_dir.path());
        apply(&mut sender, vec![(0, proposal(begin_term(), 5))])
            .await
            .expect("applied");
        let mut builder = sender.get_snapshot_builder().await;
        let mut sent = builder.build_snapshot().await.expect("written");
        sent.meta.last_log_id = Some(log_id(1, 7));

        let receiver_dir = tempfile::tempdir().expect("temporary directory");
        let mut receiver = machine(receiver_dir.path());
        let installed = receiver.install_snapshot(&sent.meta, sent.snapshot).await;
        let error = installed.expect_err("refused");
        assert!(error.to_string().contains("than announced"), "{error}");
        assert!(receiver.store.files().expect("listed").is_empty());
    }

    #[tokio::test]
    async fn a_snapshot_holds_the_state_at_the_time_of_the_request() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let mut machine = machine(dir.path());
        apply(&mut machine, vec![(0, proposal(begin_term(), 5))])
            .await
            .expect("applied");
        let mut builder = machine.get_snapshot_builder().await;
        apply(
            &mut machine,
            vec![(1, proposal(Command::ExpireFilters(ExpireFilters), 70))],
        )
        .await
        .expect("applied");
        let snapshot = builder.build_snapshot().await.expect("written");
        assert_eq!(snapshot.meta.last_log_id, Some(log_id(1, 0)));
        let loaded = snapshot::load(&snapshot.snapshot, Some(ClusterId(1))).expect("whole");
        assert_eq!(loaded.state.now(), ClusterTime(5));
        let current = machine.get_current_snapshot().await.expect("read");
        assert_eq!(current.expect("there").meta, snapshot.meta);
    }

    /// A machine of three voters that has digested its state after entry [`AUDIT_EVERY`].
    async fn audited(dir: &std::path::Path) -> (StateMachine, u128) {
        let mut machine = machine(dir);
        let info = crate::types::MemberInfo::default();
        let members = (1..=3).map(|node| (node, info.clone()));
        let membership = crate::types::Membership::new(
            vec![std::collections::BTreeSet::from([1, 2, 3])],
            members.collect::<std::collections::BTreeMap<_, _>>(),
        );
        machine.membership =
            StoredMembership::new(Some(log_id(1, 0)), membership.expect("all are known"));
        let entries = (1..=AUDIT_EVERY).map(|index| (index, proposal(begin_term(), index)));
        apply(&mut machine, entries.collect())
            .await
            .expect("applied");
        until_true("a digest", || machine.audit.digest(AUDIT_EVERY).is_some()).await;
        let digest = regency_stored::RunningDigest::default().digest(machine.state.clone());
        assert_eq!(machine.audit.digest(AUDIT_EVERY), Some(digest));
        (machine, digest)
    }

    fn report(index: u64, node: u64, digest: u128) -> (u64, Bytes) {
        let command = Command::ReportStateHash(ReportStateHash {
            node: NodeId(node),
            index: AUDIT_EVERY,
            schema: regency_stored::DIGEST_VERSION,
            digest,
        });
        (index, proposal(command, 100))
    }

    #[tokio::test]
    async fn a_master_whose_state_is_not_that_of_the_majority_stops() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let (mut machine, own) = audited(dir.path()).await;
        apply(&mut machine, vec![report(5, 1, own), report(6, 2, own + 1)])
            .await
            .expect("nobody has a majority");
        assert_eq!(machine.audit.last_agreement(), None);
        let error = apply(&mut machine, vec![report(7, 3, own + 1)])
            .await
            .expect_err("it is outvoted");
        assert!(error.to_string().contains("entry 4"), "{error}");
        assert!(!error.to_string().contains('\n'), "{error}");
        assert_eq!(machine.applied, Some(log_id(1, 6)));
    }

    #[tokio::test]
    async fn a_master_in_the_majority_continues_despite_one_differing_report() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let (mut machine, own) = audited(dir.path()).await;
        let reports = vec![
            report(5, 2, own + 1),
            report(6, 1, own),
            report(7, 3, own),
            // Who has no vote does not count, nor does a second word.
            report(8, 4, own + 1),
            report(9, 1, own + 1),
        ];
        apply(&mut machine, reports).await.expect("it is right");
        let judged = machine.audit.last_agreement().expect("two agree");
        assert_eq!((judged.index, judged.digest), (AUDIT_EVERY, own));
        assert_eq!(judged.n_agree, 2);
    }
}
