//! Free disk space and its alarm levels: enough, low, full.
//!
//! The *reserve* is the space that should stay free. With a reserve of 256 MiB, the level is low below 256 MiB and full
//! below 32 MiB. It returns to enough at 288 MiB.

/// With less than the reserve divided by this free, the leader's entries are rejected.
pub(super) const FLOOR_DIVISOR: u64 = 8;

/// The alarm level of free disk space.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskSpaceLevel {
    /// All writes are accepted.
    Enough,
    /// Less than the reserve is free: no new writes of clients, and others should lead.
    Low,
    /// Nearly nothing is free, or a write failed on a full disk: entries are rejected too.
    Full,
}

impl DiskSpaceLevel {
    /// Its name in API responses.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Enough => "enough",
            Self::Low => "low",
            Self::Full => "full",
        }
    }
}

/// The free space on the disk that holds a data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    /// The alarm level.
    pub level: DiskSpaceLevel,
    /// Bytes that may be written.
    pub free_bytes: u64,
    /// Bytes that should stay free.
    pub reserve_bytes: u64,
}

impl DiskSpace {
    /// Bytes that must be freed to clear the alarm.
    #[must_use]
    pub const fn missing_bytes(&self) -> u64 {
        match self.level {
            DiskSpaceLevel::Enough => 0,
            DiskSpaceLevel::Low | DiskSpaceLevel::Full => {
                alarm_clear_bytes(self.reserve_bytes).saturating_sub(self.free_bytes)
            }
        }
    }
}

/// The free space at which the alarm clears. More than the reserve, so that it does not flap.
pub(super) const fn alarm_clear_bytes(reserve_bytes: u64) -> u64 {
    reserve_bytes.saturating_add(reserve_bytes / FLOOR_DIVISOR)
}
