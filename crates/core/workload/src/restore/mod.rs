//! The phases after a restore, in which the cluster learns what its agents run before it acts.
//!
//! A leader commits the [`preparation`] before it serves requests, and then regularly the
//! [`next_step`]. The engines of apps and jobs do nothing while the cluster [`awaits_agents`], and
//! silence causes no timeout while the cluster [`awaits_first_agent`].
//!
//! The backup's drains and maintenance are *held*: suspended until an operator resumes or discards
//! them. A restore keeps these documents in the replicated state:
//!
//! | key | value |
//! |---|---|
//! | `restore/record` | the kind and phase of the last restore |
//! | `restore/drain/AGENT` | a held drain of the backup |
//! | `restore/maintenance/MACHINE` | a held machine of the backup's maintenance schedule |

mod drains;
mod holds;
mod maintenance;
mod problems;
mod record;
mod steps;

use regency_state::FEATURE_LEVEL_FLOOR;

pub use self::drains::DrainRelease;
pub use self::problems::{RestoreProblem, problems};
pub use self::record::{awaits_agents, awaits_first_agent, restored_at};
pub use self::steps::{
    HoldRelease, abandon_preparation, needs_preparation, next_step, preparation, release,
    write_batches,
};
use crate::document::DocumentKind;
use crate::store::Store;

/// Most agents or machines in one log entry.
const HOLDS_PER_ENTRY_MAX: usize = 100;

/// The kinds of documents of a restore.
pub const DOCUMENT_KINDS: &[DocumentKind] = &[
    DocumentKind::new::<record::RestoreRecord>(record::KEY, Store::Settings, FEATURE_LEVEL_FLOOR),
    DocumentKind::new::<drains::HeldDrain>(
        drains::DRAIN_PREFIX,
        Store::Settings,
        FEATURE_LEVEL_FLOOR,
    ),
    DocumentKind::new::<maintenance::HeldMaintenance>(
        maintenance::MAINTENANCE_PREFIX,
        Store::Settings,
        FEATURE_LEVEL_FLOOR,
    ),
];
