//! The parts that the two built-in frameworks, services and jobs, have in common. No I/O.
//!
//! | module | holds |
//! |---|---|
//! | [`framework`] | their ids and `FrameworkInfo` |
//! | [`document`], [`store`] | kinds and envelope of documents; capacities and their owners |
//! | [`schema`], [`json`], [`Error`] | reading of definitions |
//! | [`template`] | the command and container of a task |
//! | [`constraint`], [`pattern`], [`fit`], [`explain`] | whether a task fits on an agent, and why it fits on none |
//! | [`stable_ports`] | the ports that lead to upstreams and VIPs |
//! | [`before_deploy`], [`every_agent`] | what jobs, planner and scaler know of these fields of apps |
//! | [`application`] | the name of what is applied together, and what it protects |
//! | [`preview`], [`missing_parts`] | the effect of a change before it is made, and what a definition will not find |
//! | [`offers`], [`roles`], [`Call`] | their offers and scheduler calls |
//! | [`restore`] | the phases after a restore, and the drains that it holds |
//! | [`Rights`] | the interface to the ACLs |

pub mod application;
pub mod before_deploy;
mod call;
pub mod constraint;
pub mod document;
mod error;
pub mod every_agent;
pub mod explain;
pub mod fit;
pub mod framework;
pub mod json;
pub mod missing_parts;
mod move_obstacle;
pub mod offers;
pub mod pattern;
pub mod preview;
pub mod restore;
mod rights;
pub mod roles;
pub mod schema;
pub mod stable_ports;
pub mod store;
pub mod template;

pub use call::{Accept, Call, disk_of};
pub use error::{Error, ErrorBody, FieldError, Violations};
pub use move_obstacle::MoveObstacle;
pub use rights::{Denial, Rights, RunAs, Unrestricted};
