//! Cluster membership: viewing, adding, promoting and removing masters, by operators or by the autopilot.
//!
//! A new master first catches up as a learner, then is promoted to voter. A change of voters is one step
//! from the current set to the next, so a replacement never passes through an even number. [`decide`] alone
//! decides what is allowed; the other modules gather the facts and execute.
//!
//! A node id belongs to one data directory for ever, even after its member is removed: see `removed_members`.

mod addresses;
mod admission;
mod autopilot_loop;
mod change;
mod error;
mod hand_over;
mod removed;
mod silence;
mod view;

pub use self::error::MemberError;
pub use self::removed::Exclusion;
pub use self::view::{MemberView, Members};

pub use crate::quorum::member_problem::MemberProblem;
pub use crate::quorum::{autopilot, decide};
