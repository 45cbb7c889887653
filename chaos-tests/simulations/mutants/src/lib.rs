//! The catalogue of mutants for mutation testing: deliberate defects that the test suites must detect.
//!
//! None of them is in the product's code. Each mutant of the product is a text replacement in `changes/`: a file, the
//! text to find, and its replacement. `--bin with-defects` of `regency-chaos-tests` applies all of them to one copy of
//! the tree, in which a run-time switch enables one: [`on!`] in the replacements, [`select`] in the tests. A few
//! mutants are defects of the model test's own log; these can be enabled in every build of the tests.
//!
//! Each must be detected by the suite that it is listed under (`docs/contributing/testing.md`). A survivor is a gap in that suite.

use std::sync::atomic::{AtomicUsize, Ordering};

/// The test suite that must detect a mutant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Suite {
    /// The model test in `chaos-tests`: decisions of masters and agents, over a correct log.
    Model,
    /// The model test, for defects in its own models of the log, of a leader's runtime and of an agent's disk.
    ModelItself,
    /// The simulator, `chaos-tests/simulations/sim`: replication and its disks.
    Simulator,
    /// The simulator's whole clusters: the messages of leaders, and the ports of masters.
    Cluster,
    /// The simulator's check of liveness: the rules that replace a leader, and the health of members.
    Liveness,
    /// The simulation of workloads, `chaos-tests/simulations/scripted`: services, jobs, planner, scaling and routing.
    Workloads,
}

macro_rules! mutants {
    ($($suite:ident {$($(#[doc = $what:literal])+ $name:ident,)+})+) => {
        /// A defect.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Mutant {
            $($($(#[doc = $what])+ $name,)+)+
        }

        impl Mutant {
            /// All of them.
            pub const ALL: &'static [Self] = &[$($(Self::$name,)+)+];

            /// Its name.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $($(Self::$name => stringify!($name),)+)+
                }
            }

            /// Returns a description of the defect.
            #[must_use]
            pub fn what(self) -> &'static str {
                match self {
                    $($(Self::$name => concat!($($what,)+).trim(),)+)+
                }
            }

            /// Returns the test suite that must detect this mutant.
            #[must_use]
            pub const fn suite(self) -> Suite {
                match self {
                    $($(Self::$name => Suite::$suite,)+)+
                }
            }
        }
    };
}

impl Mutant {
    /// The mutants that a suite must detect.
    pub fn for_suite(suite: Suite) -> impl Iterator<Item = Self> {
        Self::ALL
            .iter()
            .copied()
            .filter(move |mutant| mutant.suite() == suite)
    }

    /// The one with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL
            .iter()
            .copied()
            .find(|mutant| mutant.name() == name)
    }
}

mutants! {
    Model {
        // The replicated state.
        /// An accepted offer stays outstanding.
        OfferOutlivesAccept,
        /// A repeated ACCEPT is not recognised.
        AcceptNotRemembered,
        /// A framework can accept offers of another one.
        AcceptForeignOffers,
        /// The resources of an ended offer are not freed.
        LeakOffer,
        /// The resources of a terminated task are not freed.
        LeakTask,
        /// The resources of a terminated executor are not freed.
        LeakExecutor,
        /// An executor is charged for each of its tasks.
        ChargeExecutorTwice,
        /// Offers ignore what is already allocated.
        OfferTwice,
        /// Disconnected frameworks get offers.
        OfferToTheAbsent,
        /// An offer expires before its deadline.
        ExpireOffersEarly,
        /// Reports apply to any launch of a task.
        DropGenerationCheck,
        /// An agent with another checkpoint directory is accepted.
        DropEpochCheck,
        /// Repeated reports are applied again.
        ApplyReportsAgain,
        /// A terminal state is not final.
        EndIsNotFinal,
        /// An acknowledgement applies to any update.
        AcknowledgeAnyUpdate,
        /// An acknowledgement is not forwarded to the agent.
        AcknowledgementNotPassedOn,
        /// A failover loses unacknowledged updates.
        LoseUpdatesOnFailover,
        /// A failover loses offers.
        LoseOffersOnFailover,
        /// A failover loses filters.
        LoseFiltersOnFailover,
        /// A failover resets the counter of offer ids.
        ReuseOfferIds,
        /// A failover resets the launch generations.
        ReuseGenerations,
        /// The id of a removed framework is reused.
        ReuseFrameworkIds,
        /// Cluster time jumps at a failover.
        TimeRunsWithoutLeader,
        /// A kill is stored, but not sent to the agent.
        ForgetKill,
        /// A kill for an unreachable agent is dropped.
        DropKillForAbsent,
        /// Unconfirmed launches are not withdrawn when their agent is marked unreachable.
        NoWithdrawal,
        /// The tasks of an unreachable agent are terminal.
        UnreachableIsGone,
        /// A resynchronisation takes pending launches for lost.
        LoseLaunchesOnResync,
        /// Agents are not notified of removed frameworks.
        TeardownNotPassedOn,
        /// A framework is removed before its failover timeout.
        ExpireFrameworksEarly,
        /// A framework is removed right after a failover.
        NoGraceAfterFailover,
        /// A filter never expires.
        FilterForever,
        /// REVIVE does not clear filters.
        ReviveKeepsFilters,

        // Decisions of the leader.
        /// An agent is marked unreachable for silence at an earlier leader.
        CondemnUnheard,
        /// An agent's silence is counted from time 0, not from the start of the term.
        SilenceBeforeTerm,
        /// Time in which a leader turned agents away counts as their silence.
        SilenceUnderOverload,
        /// The same, but only once an agent is suspected.
        SuspicionUnderOverload,
        /// An agent that responds again stays suspected.
        SuspectForever,
        /// Silence counts only in terms that last a third of the agent timeout.
        IgnoreShortTerms,
        /// An unreachable agent that responds again stays unreachable.
        LeaveGivenUp,
        /// An agent that knows a higher term is accepted.
        AdmitFromTheFuture,
        /// Agents get only the newest command.
        CommandsFromNewest,
        /// Frameworks that do not return after a failover are not timed out.
        AwaitNobody,
        /// Updates are not retried.
        NoRetries,
        /// A call does not wait for earlier ones that would undo it.
        CallsOvertake,

        // The allocator.
        /// Resources of unattached agents are offered.
        OfferAbsentAgents,
        /// Filters are ignored.
        IgnoreFilters,
        /// Filters never expire in the allocator.
        FiltersNeverExpire,

        // The agent.
        /// An agent follows a master of a lower term.
        FollowLowerTerm,
        /// An agent does not persist the highest term.
        ForgetTerm,
        /// Messages on an abandoned stream are processed.
        HearLeftStreams,
        /// A launch is started again after a restart.
        StartAgain,
        /// A command runs before its start is recorded.
        GoBeforeRecord,
        /// A withdrawn launch leaves no tombstone.
        NoTombstone,
        /// The exit of a process is reported repeatedly.
        EndTwice,
        /// An update replaces queued ones.
        UpdateReplacesWaiting,
        /// Report numbers restart when the agent starts.
        ReportNumbersRestart,
        /// A restart of the agent loses a kill.
        KillForgottenAtRestart,
        /// SIGTERM is never followed by SIGKILL.
        NoSigkill,
        /// The tasks of a removed framework keep running.
        FrameworkTasksRunOn,
        /// A call of a framework overtakes an earlier one of the same framework in a batch.
        BatchReordersCalls,
        /// Two changes of one task share an entry.
        BatchHidesEvent,
    }
    ModelItself {
        /// An agent acts on a command before persisting it.
        ActBeforeSync,
        /// A leader sends uncommitted state.
        TellBeforeCommit,
        /// A new leader lacks the newest committed entries.
        LoseCommitted,
        /// A deposed leader can still commit.
        CommitAfterDeposition,
        /// A leader takes the start of its term for a contact with every agent.
        ElectionClearsSuspicion,
        /// A call counts as done when its caller stops waiting.
        AbandonedCallLosesPlace,
    }
    Simulator {
        // The log and its writer.
        /// Entries are reported as durable without a sync.
        EntriesNotSynced,
        /// A vote is not written to the disk.
        ForgetVote,
        /// Truncated entries are not truncated on disk.
        KeepCutEntries,
        /// A new segment is used before its name is durable.
        SegmentNameNotSynced,
        /// The file with vote and markers is written without a sync.
        MarkersNotSynced,
        /// All log entries count as committed at a start.
        TakeLogForCommitted,

        // Snapshots.
        /// A snapshot is renamed before its content is durable.
        SnapshotNotSynced,
        /// The log is purged before the name of the snapshot is durable.
        SnapshotNameNotSynced,
        /// A snapshot claims to end one entry too early.
        SnapshotSaysLess,
        /// A received snapshot is not installed.
        KeepStateAtInstall,

        // The state machine, proposals and reads.
        /// Followers skip an entry now and then.
        FollowersSkipEntries,
        /// A write is acknowledged when it is in the leader's log.
        AnswerBeforeCommit,
        /// A write with unknown outcome is reported as refused.
        UnknownIsRefused,
        /// A leader serves consistent reads without a quorum check.
        ReadUnconfirmed,
        /// Followers serve consistent reads from their local state.
        ReadWithoutLeader,
    }
    Cluster {
        // Messages of the leader.
        /// A framework is sent offers before they are committed.
        OfferBeforeCommit,
        /// A framework is sent an update before it is committed.
        UpdateBeforeCommit,
        /// An offer is sent twice on a stream.
        SendOffersTwice,
        /// A deposed leader continues to serve.
        ServeOnWhenDeposed,
        /// A leader in doubt sends to its agents.
        SendInDoubt,
        /// A leader in doubt appends to its log.
        AppendInDoubt,

        // The port for frameworks.
        /// A call, such as an acknowledgement, is answered before it is committed.
        AnswerCallsEarly,
        /// A framework that resubscribes gets a new id.
        SubscribeAsNew,

        // The port for operators.
        /// A consistent read skips the read barrier.
        ReadWithoutBarrier,
        /// A read ignores the requested minimum index.
        IgnoreMinIndex,
        /// A resumed event stream repeats the last event.
        RepeatEvent,
        /// A resumed event stream skips an event.
        SkipEvent,
    }
    Liveness {
        /// A leader that commits nothing leads on as long as a majority answers.
        LeadOnWithoutProgress,
        /// A member that answers but stores nothing counts as healthy.
        CountStalledMembers,
        /// A leader that has stepped down still asks its followers to confirm reads.
        ReadsBreakSilence,
    }
    Workloads {
        // Rollouts.
        /// A new version does not wait for the dependency that its request changes.
        DependentDoesNotWait,
        /// A rollback starts older versions on the volumes of apps that it does not name.
        RollbackDowngradesData,
        /// A new version starts without its `beforeDeploy`.
        SkipMigration,
        /// A canary is promoted as soon as it serves.
        CanaryPromotesItself,
        /// An upgrade ignores `minimumHealthCapacity`.
        IgnoreHealthyMinimum,
        /// The volume that a dropped version has added takes the place of the original.
        RollbackKeepsAddedVolume,
        /// An instance gets its signal while it is still listed.
        SignalWithoutWithdrawal,
        /// Maintenance reports instances and attempts as lost while they still run.
        LostIsEnded,
        /// A crash loop is no longer listed once its failures are minutes apart.
        SlowCrashLoopIsSilent,

        // Jobs.
        /// The last handled due time is not moved when its run is created.
        DueTimeNotRecorded,
        /// Of several due times only the last starts, although all should.
        OnlyLatestDueTime,
        /// Schedules fire by a clock that the other masters disagree with.
        FireWithoutAgreedClock,
        /// A run waits only for its first dependency.
        IgnoreSecondParent,
        /// An attempt that exits with 0 after its timeout is a success.
        LateSuccessCounts,
        /// Writes of jobs are not checked against the head document.
        HeadNotChecked,
        /// A lost attempt is repeated without using a retry.
        RelaunchLostAttempt,
        /// A repeated submission is not recognised.
        SubmissionNotRemembered,
        /// A run launches more tasks than its parallelism.
        IgnoreParallelism,
        /// An unfinished run reserves no room in the store.
        RunReservesNothing,

        // The planner.
        /// Other work goes before an instance that returns to its volume.
        DatabaseAwaitsItsTurn,
        /// The room of an ended instance is not kept for its successor.
        RoomNotKept,
        /// Nothing is preempted for waiting work.
        NoPreemption,
        /// Agents with faults get new tasks.
        UnfitAgentsGetWork,

        // Scaling.
        /// A group grows only to half of its maximum.
        GrowOnlyToHalf,
        /// A group keeps its idle machines.
        NeverShrink,

        // Routing.
        /// The stream of endpoints does not report removed tasks.
        StreamKeepsRemoved,
        /// Instances get no traffic while the masters are out of contact with their agents.
        DoubtfulIsGone,
        /// The instances on a machine that has shut down keep their traffic.
        DisconnectedServes,
        /// All instances are called with the port and scheme of the published version.
        OneBackendForAll,
        /// An app that is held after a restore has the routes of the backup.
        BackupRoutesForHeldApp,
        /// A password ends with the routes of its version, although that still gets requests.
        GuardEndsWithRoutes,
        /// A guarded path is open while its new app waits at a gate.
        GuardWaitsAtGate,
        /// An unreachable instance is replaced after its app's timeout, although it has an external volume.
        ExternalVolumeChangesHands,
    }
}

/// The index of the selected mutant plus one; 0 for none.
static SELECTED: AtomicUsize = AtomicUsize::new(0);

/// Whether this is the copy of the tree that has the product's defects. The copy is made with `true` here.
pub const IN_THE_PRODUCT: bool = false;

/// Switches a defect on, in the whole process, and all others off.
pub fn select(mutant: Option<Mutant>) {
    let at = mutant.map_or(0, |mutant| mutant as usize + 1);
    SELECTED.store(at, Ordering::SeqCst);
}

/// Whether this defect is switched on.
#[must_use]
pub fn on(mutant: Mutant) -> bool {
    SELECTED.load(Ordering::Relaxed) == mutant as usize + 1
}

/// Whether the defect with this name is switched on, without anything to import: for the texts in `changes/`.
#[macro_export]
macro_rules! on {
    ($name:ident) => {
        $crate::on($crate::Mutant::$name)
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_defect_is_switched_on_at_a_time() {
        assert!(Mutant::ALL.iter().all(|mutant| !on(*mutant)));
        for mutant in Mutant::ALL {
            select(Some(*mutant));
            let those: Vec<_> = Mutant::ALL.iter().filter(|m| on(**m)).collect();
            assert_eq!(those, [mutant]);
        }
        select(None);
    }

    #[test]
    fn every_defect_has_a_description() {
        for mutant in Mutant::ALL {
            assert!(!mutant.what().is_empty(), "{}", mutant.name());
        }
    }
}
