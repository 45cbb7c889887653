//! The agent's state machine, without I/O.
//!
//! [`Core`] takes inputs (messages of the leading master, events of task processes, timer ticks) and produces a
//! [`Step`]: records to checkpoint, then actions to carry out. It reads no clock, generates no id and touches no file,
//! so every interleaving of crashes and messages can be tested in memory.
//!
//! Invariants:
//!
//! * Each launch of a task is started at most once, across any crashes: the intent to start it is checkpointed first,
//!   and a launch of which only that intent is found after a crash is never started.
//! * A task may have *members*: init steps and sidecars. They start in order, each at most once, and have all ended
//!   before the task's terminal update. After a crash, the start of such a task continues from its checkpoint.
//! * Every checkpointed launch ends in exactly one terminal update.
//! * An update is dropped only when it is acknowledged, or when its framework is removed.
//! * The tasks of a group are started together or not at all. If one ends in a state other than TASK_FINISHED, the rest
//!   are killed (unless they run in a custom executor, which decides itself).
//! * A task is delivered to its executor at most once, unless the executor reports that it does not know the task. An
//!   executor is started at most once.
//! * The agent's reports of task states to the master have numbers (`report_seq`) that never decrease. A report is
//!   durable before it is sent, except that the end of a task is reported even while checkpoints fail
//!   ([`CheckpointOutage`]).
//! * Messages of a term lower than the highest one that the agent ever attached under are ignored.
//!
//! The crate deliberately knows nothing of protobuf, sockets or processes.
//!
//! Reading order: [`launch`], [`executor`], [`check`] and [`update`] (data types), `durable` (checkpointed state),
//! [`message`] (protocol with the master), [`step`] (output), [`machine`] (transitions).

pub mod check;
pub mod deferral;
mod durable;
pub mod executor;
pub mod exit;
pub mod launch;
pub mod limitation;
pub mod machine;
pub mod member;
pub mod message;
pub mod process;
pub mod reason;
pub mod step;
pub mod update;

pub use check::{CheckResult, CheckStatus, HealthRule, KillCause};
pub use deferral::DeferredRecords;
pub use durable::{DurableState, Record, Task, TaskPhase};
pub use executor::{
    Executor, ExecutorEvent, ExecutorPhase, ExecutorUpdate, InstanceId, Subscription,
};
pub use exit::{Exit, OUTPUT_OF_REMOVED_SANDBOX};
pub use launch::{ContainerId, Launch, LaunchId};
pub use limitation::{Limitation, LimitationKind};
pub use machine::{
    CheckpointCursors, CheckpointOutage, Core, Input, RecoveredProcess, RestrictedStep, Timing,
};
pub use member::{Member, MemberPhase, MemberProgress, MemberSpec};
pub use message::{
    Adoption, AgentMessage, Command, Drain, Fence, GroupMember, MasterMessage, NumberedCommand,
    Refusal,
};
pub use process::ProcessRef;
pub use reason::Reason;
pub use step::{Action, Cx, IdSource, Step, StopReason, StreamNo};
pub use update::{Source, Update};
