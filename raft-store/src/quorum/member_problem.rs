//! The reasons for which a member is unhealthy, with their metric labels.

use std::fmt;

/// The reason that a member is unhealthy; the first that applies is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberProblem {
    /// Its data directory was rolled back to an older copy.
    RolledBack,
    /// It was started with an empty or another data directory.
    LostDirectory,
    /// It does not answer.
    Unreachable,
    /// It takes no entries.
    DiskFull,
    /// It answers, but makes no progress.
    Stalled,
    /// It has not received any entry since this leader was elected.
    Empty,
    /// It lacks so many entries.
    Behind(u64),
}

impl MemberProblem {
    /// All values of [`Self::label`].
    pub(crate) const LABELS: [&str; 4] = ["rolled_back", "unreachable", "disk_full", "behind"];

    /// The label in metrics.
    pub(crate) const fn label(self) -> &'static str {
        let [rolled_back, unreachable, disk_full, behind] = Self::LABELS;
        match self {
            Self::RolledBack => rolled_back,
            Self::LostDirectory | Self::Unreachable => unreachable,
            Self::DiskFull => disk_full,
            Self::Stalled | Self::Empty | Self::Behind(_) => behind,
        }
    }
}

impl fmt::Display for MemberProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RolledBack => f.write_str("has a data directory that was rolled back"),
            Self::LostDirectory => f.write_str("has lost its data directory"),
            Self::Unreachable => f.write_str("does not answer"),
            Self::DiskFull => f.write_str("has a full disk and takes no entries"),
            Self::Stalled => f.write_str("answers, but stores no entries"),
            Self::Empty => f.write_str("has received nothing yet"),
            Self::Behind(lag_entries) => write!(f, "is {lag_entries} entries behind"),
        }
    }
}
