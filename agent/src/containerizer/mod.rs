//! The containerizer: launches containers, isolates and checks them, and cleans up after them.
//!
//! It decides nothing about tasks: it carries out the state machine's actions and reports events. May import `os`,
//! `store`, `shim`, `metrics`, `flags`, `security` and `state`.
//!
//! * [`tasks`]: containers of tasks and executors. [`checks`]: their checks and health checks.
//! * [`operator_containers`]: nested and standalone containers, launched through the agent API.
//! * [`launcher`]: starting, signalling and recovering shims, for both kinds.
//! * [`docker`]: creating and managing Docker containers. The client that it shares with shims is in `shim::docker`.
//! * [`isolation`]: isolators and cgroups. [`abilities`]: the resulting features, as advertised to the masters.
//! * [`gpus`]: the devices that each container gets. [`discovery`]: the stable ports of its upstreams.
//! * [`fetch`]: downloads into sandboxes. [`volumes`]: host, sandbox and persistent volumes.
//! * [`gc`]: removal of old sandboxes. [`disk_usage`]: disk quotas. [`disk_pressure`]: a full or read-only disk.
//! * [`self_test`], [`restart_loop`]: the other faults of the machine.

pub(crate) mod abilities;
pub(crate) mod checks;
pub(crate) mod discovery;
pub(crate) mod disk_pressure;
pub(crate) mod disk_usage;
pub(crate) mod docker;
pub(crate) mod fetch;
pub(crate) mod gc;
pub(crate) mod gpus;
pub(crate) mod isolation;
pub(crate) mod launcher;
pub(crate) mod operator_containers;
pub(crate) mod restart_loop;
pub(crate) mod self_test;
pub(crate) mod step_watch;
pub(crate) mod tasks;
pub(crate) mod volumes;
