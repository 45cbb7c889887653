//! The endpoints that masters publish, as a function of the replicated state. No I/O.
//!
//! | item | from | to |
//! |---|---|---|
//! | [`Snapshot`] | one state, or two | the list of `/regency/endpoints`, or its changes |
//! | [`scrape_targets`] | a state | tasks for Prometheus |
//! | [`port_writes`] | apps and jobs | the stable ports to add and to free |
//! | [`problems`] | apps and jobs | upstreams of jobs and VIPs that lead nowhere |

mod directory;
mod hosts;
mod port_problems;
mod ports;
mod snapshot;
mod targets;
mod task;
mod vips;

pub use directory::directory_may_differ;
pub use port_problems::problems;
pub use ports::port_writes;
pub use snapshot::{Member, Snapshot};
pub use targets::scrape_targets;
