//! `regency chaos`: fault injection and invariant checks for clusters.
//!
//! - [`scenario`]: files that define faults. [`schedule`] draws their order and times from a seed.
//! - [`driver`]: starts and stops processes. [`command_driver`] does so with a user's [`shell`] commands, and has
//!   [`fault_commands`]; the driver for local processes is in the `regency` binary.
//! - [`links`], [`namespaces`], [`packet_filter`], [`name_server`] and [`disk`]: injected faults of the network between
//!   masters, and of their disks.
//! - [`faults`]: injects faults and checks that they take effect. Wrong behaviour of the cluster is a [`finding`].
//! - [`phases`]: the faults in force. `majority` decides whether writes must succeed; [`outages`] measures that.
//! - [`workload`]: clients that use the public APIs and record the [`history`], with [`app_history`],
//!   [`job_history`], [`stateful_history`] from the [`stateful_ledger`], and [`samples`].
//! - [`invariants`]: checks on that history, with [`linearizable`]. A [`narrative`] explains a violation.
//! - [`run`]: a whole run; [`epochs`] continues one after a restore from a backup.
//! - [`report`], [`html_report`] and [`progress`]: the results as JSON and HTML, and the progress output.

pub mod app_history;
pub mod command_driver;
pub mod disk;
pub mod driver;
pub mod epochs;
pub mod event_stream;
pub mod fault_commands;
pub mod faults;
pub mod finding;
pub mod history;
pub mod html_report;
pub mod invariants;
pub mod job_history;
pub mod linearizable;
pub mod links;
mod majority;
pub mod name_server;
pub mod namespaces;
pub mod narrative;
mod nemesis;
pub mod outages;
pub mod packet_filter;
pub mod phases;
pub mod pressure;
pub mod process;
pub mod progress;
pub mod recorder;
pub mod report;
pub mod run;
pub mod samples;
pub mod scenario;
pub mod schedule;
pub mod shell;
pub mod sick_machine;
pub mod stateful_history;
pub mod stateful_ledger;
pub mod status;
pub mod workload;
