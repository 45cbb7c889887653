//! The Regency agent: it attaches to the leading master, runs tasks in containers, and serves the agent HTTP API.
//!
//! All decisions are made by the state machine in `regency-agent-core`; this crate does the I/O. One event loop
//! (`session::driver`) feeds the state machine, checkpoints its records, and only then carries out its actions.
//!
//! The modules in layers, lowest first. Each may import only those listed before it.
//!
//! | module | holds |
//! |---|---|
//! | `os` | Linux: files, processes, mounts, cgroup files, clocks |
//! | `store` | the work directory, the checkpoint log, sandbox directories |
//! | [`shim`] | the process that supervises one command, and its protocol with the agent |
//! | [`metrics`] | the catalogue of Prometheus metrics, and event counters |
//! | `flags` | the command line |
//! | `security` | TLS, credentials and ACLs as loaded at the start; executor tokens |
//! | `state` | the agent's description, its faults, and read-only views of its tasks |
//! | `containerizer` | launching, isolating, checking and cleaning up containers, Docker's included |
//! | `session` | the event loop, and its streams to the master and to executors |
//! | `api` | the HTTP port: the operator API and the executor API |
//! | `run`, [`shutdown`], `simulation` | entry points: `regency agent`, `regency stop-tasks`, a simulated agent |

mod api;
mod containerizer;
mod flags;
pub mod metrics;
mod os;
mod run;
mod security;
mod session;
pub mod shim;
pub mod shutdown;
pub mod simulation;
mod state;
mod store;

pub use flags::{
    AgentFlags, ContainerDns, Dns, DockerConfig, DockerFlags, EffectiveFlags, IsolationFlags,
    NetworkDns, NetworkMode, OperatorFlags, OutputFlags, SecurityFlags, UpdateFlags, VolumeFlags,
};
pub use run::{run, run_until};
pub use session::attach;
