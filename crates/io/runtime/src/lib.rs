//! Process utilities: clocks, id generation, back-off, named async tasks, stop signals, memory budgets, TCP sockets,
//! and parsing of addresses and text files.
//!
//! The pure crates cannot depend on this one: time and ids are read at the edge and passed to them as
//! arguments.

pub mod address;
pub mod backoff;
pub mod clock;
pub mod completion;
pub mod dial;
pub mod files;
pub mod heap;
pub mod huge_pages;
pub mod ids;
pub mod memory;
pub mod names;
pub mod net;
pub mod shutdown;
pub mod simulation;
pub mod sockets;
pub mod tasks;
pub mod text;

pub use backoff::Backoff;
pub use clock::{Clock, SystemClock};
pub use completion::run_to_completion;
pub use ids::{CountingIds, IdGenerator, RandomIds};
pub use shutdown::{StopSignal, stop_signal};
pub use simulation::{simulated, spawn_blocking};
pub use tasks::{AsyncExitReason, AsyncTaskExit, TaskSet, spawn};
