//! The kinds of fault, and what each needs of the cluster. *Nemesis* is Jepsen's term for a source of faults.

use serde::{Deserialize, Serialize};

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Nemesis {
    /// kill -9 of the leader; it is started again afterwards.
    LeaderKill,
    /// SIGSTOP of the leader.
    LeaderFreeze,
    /// kill -9 of any master.
    AnyKill,
    /// kill -9 of a majority of the masters at the same time.
    MajorityKill,
    /// kill -9 of all masters at the same time.
    WholeClusterKill,
    /// kill -9 of an agent.
    AgentKill,
    /// kill -9 of a master as soon as it runs again, several times.
    RestartLoop,
    /// Leadership is transferred.
    LeaderTransfer,
    /// Messages from one master to another are lost in one direction only.
    PartitionAsymmetric,
    /// The leader is partitioned from all other masters.
    PartitionLeader,
    /// Two halves are connected only through one master.
    PartitionBridge,
    /// Connections between masters are reset repeatedly.
    ConnectionDrop,
    /// All messages between masters are delayed.
    Delay,
    /// Connections between the leader and another master stay open, but carry no data.
    HalfOpen,
    /// CPU hogs on the machine.
    CpuStarvation,
    /// Clients that subscribe to events and never read.
    SlowReader,
    /// Many clients that connect at the same time, repeatedly.
    ReconnectStorm,
    /// A backup is saved and verified during other activity.
    SnapshotSave,
    /// A master is replaced by a new one.
    MembershipChurn,
    /// A master loses its data directory, and is replaced by a new one.
    DeletedDataDir,
    /// One bit is flipped in the files of a stopped master.
    BitFlip,
    /// The disk of a master is full.
    DiskFull,
    /// Syncs of the leader's disk stall.
    DiskStall,
    /// Writes and syncs on the disk of a master fail with EIO.
    DiskError,
    /// The leader dies after the commit of an offer, before sending it.
    DieBeforeOffer,
    /// The leader dies after the commit of a launch, before sending it.
    DieBeforeLaunch,
    /// The leader dies after the commit of a kill, before sending it.
    DieBeforeKill,
    /// The leader dies after the commit of an update, before sending it.
    DieBeforeUpdate,
    /// The leader dies after the commit of an acknowledgement, before sending it.
    DieBeforeAcknowledgement,
    /// The leader dies after the commit of an agent's reports, before confirming them.
    DieBeforeReportsCommitted,
    /// The wall clock of a master jumps by an hour, ahead or back, and is later restored.
    ClockJump,
    /// An agent dies, is marked gone, and returns: with its old work directory, and with an empty one.
    AgentGone,
    /// All masters are lost, and the cluster is restored from a backup.
    SnapshotRestore,
    /// Every packet from and to the leader is lost.
    CablePull,
    /// Many packets from and to a master are lost.
    PacketLoss,
    /// A member is stopped and started with another release.
    Upgrade,
    /// All masters are stopped for 90 % of the time.
    Overload,
    /// Some or all agents are cut off from the masters until they are unreachable.
    PartitionAgents,
    /// The leader reaches only one other master.
    PartitionPartial,
    /// Each master reaches only its two neighbours in a ring.
    PartitionRing,
    /// The masters reach only one of them, the hub.
    PartitionStar,
    /// Large packets between the leader and the other masters are lost.
    LargePacketLoss,
    /// No name server answers the masters.
    SilentNameServers,
    /// A master has used up its file descriptors.
    DescriptorExhaustion,
    /// Each access to the work directory of the sick agent fails with EIO.
    AgentDiskError,
    /// Syncs of that directory stall.
    AgentDiskStall,
    /// The sick agent and its tasks can start no process.
    AgentPidExhaustion,
}

impl Nemesis {
    /// All kinds of fault.
    pub const ALL: [Self; 47] = [
        Self::LeaderKill,
        Self::LeaderFreeze,
        Self::AnyKill,
        Self::MajorityKill,
        Self::WholeClusterKill,
        Self::AgentKill,
        Self::RestartLoop,
        Self::LeaderTransfer,
        Self::PartitionAsymmetric,
        Self::PartitionLeader,
        Self::PartitionBridge,
        Self::ConnectionDrop,
        Self::Delay,
        Self::HalfOpen,
        Self::CpuStarvation,
        Self::SlowReader,
        Self::ReconnectStorm,
        Self::SnapshotSave,
        Self::MembershipChurn,
        Self::DeletedDataDir,
        Self::BitFlip,
        Self::DiskFull,
        Self::DiskStall,
        Self::DiskError,
        Self::DieBeforeOffer,
        Self::DieBeforeLaunch,
        Self::DieBeforeKill,
        Self::DieBeforeUpdate,
        Self::DieBeforeAcknowledgement,
        Self::DieBeforeReportsCommitted,
        Self::ClockJump,
        Self::AgentGone,
        Self::SnapshotRestore,
        Self::CablePull,
        Self::PacketLoss,
        Self::Upgrade,
        Self::Overload,
        Self::PartitionAgents,
        Self::PartitionPartial,
        Self::PartitionRing,
        Self::PartitionStar,
        Self::LargePacketLoss,
        Self::SilentNameServers,
        Self::DescriptorExhaustion,
        Self::AgentDiskError,
        Self::AgentDiskStall,
        Self::AgentPidExhaustion,
    ];

    /// Its name in scenarios and reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::LeaderKill => "leader-kill",
            Self::LeaderFreeze => "leader-freeze",
            Self::AnyKill => "any-kill",
            Self::MajorityKill => "majority-kill",
            Self::WholeClusterKill => "whole-cluster-kill",
            Self::AgentKill => "agent-kill",
            Self::RestartLoop => "restart-loop",
            Self::LeaderTransfer => "leader-transfer",
            Self::PartitionAsymmetric => "partition-asymmetric",
            Self::PartitionLeader => "partition-leader",
            Self::PartitionBridge => "partition-bridge",
            Self::ConnectionDrop => "connection-drop",
            Self::Delay => "delay",
            Self::HalfOpen => "half-open",
            Self::CpuStarvation => "cpu-starvation",
            Self::SlowReader => "slow-reader",
            Self::ReconnectStorm => "reconnect-storm",
            Self::SnapshotSave => "snapshot-save",
            Self::MembershipChurn => "membership-churn",
            Self::DeletedDataDir => "deleted-data-dir",
            Self::BitFlip => "bit-flip",
            Self::DiskFull => "disk-full",
            Self::DiskStall => "disk-stall",
            Self::DiskError => "disk-error",
            Self::DieBeforeOffer => "die-before-offer",
            Self::DieBeforeLaunch => "die-before-launch",
            Self::DieBeforeKill => "die-before-kill",
            Self::DieBeforeUpdate => "die-before-update",
            Self::DieBeforeAcknowledgement => "die-before-acknowledgement",
            Self::DieBeforeReportsCommitted => "die-before-reports-committed",
            Self::ClockJump => "clock-jump",
            Self::AgentGone => "agent-gone",
            Self::SnapshotRestore => "snapshot-restore",
            Self::CablePull => "cable-pull",
            Self::PacketLoss => "packet-loss",
            Self::Upgrade => "upgrade",
            Self::Overload => "overload",
            Self::PartitionAgents => "partition-agents",
            Self::PartitionPartial => "partition-partial",
            Self::PartitionRing => "partition-ring",
            Self::PartitionStar => "partition-star",
            Self::LargePacketLoss => "large-packet-loss",
            Self::SilentNameServers => "silent-name-servers",
            Self::DescriptorExhaustion => "descriptor-exhaustion",
            Self::AgentDiskError => "agent-disk-error",
            Self::AgentDiskStall => "agent-disk-stall",
            Self::AgentPidExhaustion => "agent-pid-exhaustion",
        }
    }

    /// For a `die-before-*` fault, the name of the place in the master's code at which it dies.
    #[must_use]
    pub fn failpoint(self) -> Option<&'static str> {
        self.name().strip_prefix("die-before-")
    }

    /// Whether it needs a test build of the masters.
    #[must_use]
    pub fn needs_test_build(self) -> bool {
        self.failpoint().is_some() || self == Self::ClockJump
    }

    /// Whether it kills masters like `kill -9`.
    #[must_use]
    pub fn kills_masters(self) -> bool {
        matches!(
            self,
            Self::LeaderKill
                | Self::AnyKill
                | Self::MajorityKill
                | Self::WholeClusterKill
                | Self::RestartLoop
        ) || self.failpoint().is_some()
    }

    /// Whether it needs masters on disks of [`crate::disk`].
    #[must_use]
    pub fn needs_faulty_disks(self) -> bool {
        matches!(self, Self::DiskFull | Self::DiskStall | Self::DiskError)
    }

    /// Whether it acts on the machine of [`crate::sick_machine::SICK_AGENT`].
    #[must_use]
    pub fn sickens_agent(self) -> bool {
        matches!(
            self,
            Self::AgentDiskError | Self::AgentDiskStall | Self::AgentPidExhaustion
        )
    }

    /// Whether it needs masters in their own network namespaces.
    #[must_use]
    pub fn needs_namespaces(self) -> bool {
        matches!(
            self,
            Self::CablePull | Self::PacketLoss | Self::LargePacketLoss | Self::SilentNameServers
        )
    }

    /// Whether it acts on the links between masters.
    #[must_use]
    pub fn needs_link_proxies(self) -> bool {
        self.cuts_links() || matches!(self, Self::ConnectionDrop | Self::Delay)
    }

    /// Whether it loses all messages from some masters to others.
    #[must_use]
    pub fn cuts_links(self) -> bool {
        matches!(
            self,
            Self::PartitionAsymmetric
                | Self::PartitionLeader
                | Self::PartitionBridge
                | Self::PartitionPartial
                | Self::PartitionRing
                | Self::PartitionStar
                | Self::HalfOpen
        )
    }

    /// Whether it is a condition of machines or links that is switched on and off, so that the commands of a cluster
    /// file can inject it.
    #[must_use]
    pub fn is_switchable(self) -> bool {
        self.needs_link_proxies()
            || self.needs_namespaces()
            || self.needs_faulty_disks()
            || matches!(
                self,
                Self::DescriptorExhaustion | Self::ClockJump | Self::CpuStarvation
            )
    }

    /// Whether a master may be unable to start under it, so that it must not hit one that is starting.
    #[must_use]
    pub fn hinders_start(self) -> bool {
        self.needs_faulty_disks()
            || matches!(self, Self::DescriptorExhaustion | Self::SilentNameServers)
    }

    /// Whether it can be in force together with others. The rest need a whole cluster, or act all the time.
    #[must_use]
    pub fn can_overlap(self) -> bool {
        self.cuts_links()
            || self.sickens_agent()
            || matches!(
                self,
                Self::LeaderKill
                    | Self::AnyKill
                    | Self::AgentKill
                    | Self::LeaderFreeze
                    | Self::CablePull
                    | Self::LargePacketLoss
                    | Self::SilentNameServers
                    | Self::DescriptorExhaustion
                    | Self::DiskFull
                    | Self::DiskStall
            )
    }

    /// Whether it can be in force together with `other`. The effects of two partitions could not be distinguished,
    /// nor those of two faults of an agent, which may be unable to start while it is sick.
    #[must_use]
    pub fn can_overlap_with(self, other: Self) -> bool {
        let hits_agent = |it: Self| it.sickens_agent() || it == Self::AgentKill;
        let are_alike = self == other
            || (self.cuts_links() && other.cuts_links())
            || (hits_agent(self) && hits_agent(other));
        self.can_overlap() && other.can_overlap() && !are_alike
    }
}
