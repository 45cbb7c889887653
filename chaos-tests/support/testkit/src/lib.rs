//! Test utilities shared by several crates.
//!
//! - [`Rng`]: seeded random numbers.
//! - [`malformed`]: HTTP requests with one defect each.
//! - [`Proxy`]: TCP connections that a test can break.
//! - [`CampaignProgress`]: the progress of a long campaign.
//! - [`prerequisites`]: checks for root and for programs.
//! - [`wait`], [`Latch`] and [`loopback`]: the means against races in tests with processes and sockets.
//!
//! Nothing here is compiled into the product.

mod latch;
pub mod loopback;
pub mod malformed;
pub mod prerequisites;
mod progress;
mod proxy;
mod rng;
pub mod wait;

pub use latch::Latch;
pub use progress::CampaignProgress;
pub use proxy::Proxy;
pub use rng::Rng;
