//! The agent's state as other modules read and report it. May import `os`, `store`, `metrics`, `flags` and `security`.
//!
//! The state itself belongs to `regency-agent-core`, and changes only in `session::driver`.
//!
//! * [`description`], [`hostname`]: the `AgentInfo`. [`constants`]: values that are fixed at the start.
//! * [`faults`]: conditions under which no new task is taken. [`discovery`]: the status of `regency discovery`.
//! * [`steps`]: the age of work that may hang.
//! * [`view`]: a snapshot of the state. [`history`]: recently completed tasks and executors in it.
//! * [`model`]: a snapshot as Mesos' frameworks, executors and tasks. [`task_status`]: an update as a `TaskStatus`.

pub(crate) mod constants;
pub(crate) mod description;
pub(crate) mod discovery;
pub(crate) mod faults;
pub(crate) mod history;
mod hostname;
pub(crate) mod model;
pub(crate) mod steps;
pub(crate) mod task_status;
pub(crate) mod view;
