//! Agent groups that grow when work waits and shrink when they are idle, without I/O (docs/adr/0071).
//!
//! | module | holds |
//! |---|---|
//! | `name` | the names of groups and machines |
//! | `document` | the stored groups and machines |
//! | [`request`] | operators' changes of groups |
//! | [`program`], `call_log` | the calls of the operator's program, and the memory of their results |
//! | `snapshot` | the machines of a round, joined with their agents |
//! | `listing` | the machines that exist according to that program |
//! | `lifecycle` | the next step of each machine |
//! | `sizing` | the machines that are added, taken back and given up |
//! | `scale_in`, `status` | the commands that shrink groups, and the report for operators |
//! | [`Scaler`] | one round of all that |
//! | [`problems`] | the problems in the status of a round |

mod call_log;
mod document;
mod host_samples;
mod lifecycle;
mod listing;
mod name;
pub mod problems;
pub mod program;
pub mod request;
mod scale_in;
mod scaler;
mod sizing;
mod snapshot;
mod status;
mod template;

pub use document::{DOCUMENT_KINDS, has_documents};
pub use name::MachineName;
pub use scaler::{Replacements, Scaler, ScalerInputs, ScalerRound};
