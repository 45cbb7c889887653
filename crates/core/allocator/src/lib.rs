//! The resource allocator: hierarchical dominant resource fairness (DRF) with quotas, as a pure function.
//!
//! [`allocate`] takes a view of the cluster and returns the offers to make. It keeps no state between calls, reads no
//! clock and draws no random numbers: the same view, options and cycle give the same plans in the same order, on any
//! master. Plans are only proposals, and are validated again against the newest state when applied.
//!
//! Reading order: [`view`] has the input and output types, `allocate` the two stages, `visit` the allocation of one
//! agent, `tree` the order in which frameworks are served, `share` the dominant share, `filters` the offer filters, and
//! `quota` limits and headroom. [`constraints`] evaluates offer constraints. [`explain`] finds out why a framework gets
//! no offers. [`Turns`] is a run that a planner takes part in.

pub mod constraints;
pub mod explain;
pub mod view;

mod allocate;
mod amounts;
mod decline_filters;
mod filters;
mod quota;
mod remainder;
mod share;
mod shuffle;
mod tree;
mod turns;
mod visit;

pub use allocate::{Stage, allocate};
pub use filters::suits;
pub use share::dominant_share;
pub use turns::{Turn, Turns};
pub use view::{
    AgentCapabilities, AgentView, ClusterView, Cycle, DeclineFilter, FrameworkCapabilities,
    FrameworkRole, FrameworkView, OfferPlan, Options, RecentDecline, RoleView,
};

#[cfg(test)]
mod tests;
