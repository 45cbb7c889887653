//! Agent groups that grow when work waits and shrink when they are idle, without I/O (docs/adr/0071).
//!
//! | module | holds |
//! |---|---|
//! | `name` | the names of groups and machines |
//! | `document` | the stored groups and machines |
//! | [`request`] | operators' changes of groups |
//! | [`program`] | the calls of the operator's program, and the memory of their results |
//! | `snapshot` | the machines of a round, joined with their agents |
//! | `lifecycle` | the next step of each machine |
//! | `sizing` | the machines that are added, taken back and given up |
//! | [`Scaler`] | one round of all that |
//! | [`problems`] | the problems in the status of a round |

mod document;
mod host_samples;
mod lifecycle;
mod name;
pub mod problems;
pub mod program;
pub mod request;
mod scaler;
mod sizing;
mod snapshot;
mod template;

pub use document::{DOCUMENT_KINDS, has_documents};
pub use name::MachineName;
pub use scaler::{Replacements, Scaler, ScalerInputs, ScalerRound};
