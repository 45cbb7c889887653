//! Pure decisions about the membership, without clock, log or network: safety checks, health, autopilot.

pub mod autopilot;
pub mod decide;
mod health;
pub(crate) mod member_problem;
