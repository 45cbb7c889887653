//! The stores into which all documents are divided, and their capacities.
//!
//! A *document* is a keyed value in the replicated state, such as an app or a secret. Each belongs
//! to one [`Store`], so that too many jobs, for example, leave room for apps. Any principal may fill a store up
//! to its *size*. Beyond that is a *reserve*, which the principal who uses the most may not fill, so that the others
//! can still write. Stopping and removing need writes too, so they have a limit of their own.

mod size;
mod usage;

use regency_state::{DocumentWrite, FEATURE_LEVEL_FLOOR, State};

pub use self::size::StoreSize;
pub use self::usage::{Owner, StoreUsage, has_free_slot};
use crate::document::{self, DocumentKind};
use crate::{Error, Violations};

/// `settings/capacity/STORE` holds the size that an operator has set.
pub const CAPACITY_KIND: DocumentKind =
    DocumentKind::new::<StoreSize>("settings/capacity/", Store::Settings, FEATURE_LEVEL_FLOOR);

/// The smallest size of a store.
pub const SIZE_MIN: StoreSize = StoreSize::new(100, 64 << 10);
/// Dividing a limit that principals share, such as the size of a store, by this number gives its reserve.
const RESERVE_DIVISOR: usize = 4;

/// A part of the documents with a capacity of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Store {
    /// Apps, groups and deployments.
    Services,
    /// Jobs, runs and budgets.
    Jobs,
    /// Secrets.
    Secrets,
    /// Tokens that expire.
    Tokens,
    /// Agent groups and machines.
    Scaling,
    /// Capacities, and the receipts of requests.
    Settings,
    /// The table of stable ports, at which tasks reach other apps. It has one document for each port number in use.
    StablePorts,
    /// The last failures of apps. The masters write them, so they take nothing from a team's share.
    Failures,
}

/// The limits of one store in one state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Capacity {
    /// The space that any principal may fill. Requests for apps leave a small part of it free, for recording the ends
    /// of deployments.
    pub size: StoreSize,
    /// Further space, which all principals but the largest user may fill.
    pub reserve: StoreSize,
    /// Requests that stop or remove something are accepted until the store holds this much.
    pub removal_limit: StoreSize,
}

impl Store {
    /// Its name in routes and messages.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Services => "services",
            Self::Jobs => "jobs",
            Self::Secrets => "secrets",
            Self::Tokens => "tokens",
            Self::Scaling => "scaling",
            Self::Settings => "settings",
            Self::StablePorts => "stable-ports",
            Self::Failures => "failures",
        }
    }

    /// Its size unless a flag or a setting says otherwise.
    #[must_use]
    pub const fn default_size(self) -> StoreSize {
        match self {
            Self::Services => StoreSize::new(100_000, 64 << 20),
            Self::Jobs => StoreSize::new(150_000, 256 << 20),
            Self::Secrets => StoreSize::new(2_000, 2 << 20),
            Self::Tokens | Self::Scaling | Self::Settings | Self::StablePorts | Self::Failures => {
                self.size_max()
            }
        }
    }

    /// The largest size that flags and settings allow.
    #[must_use]
    pub const fn size_max(self) -> StoreSize {
        match self {
            Self::Services => StoreSize::new(400_000, 256 << 20),
            Self::Jobs => StoreSize::new(500_000, 1 << 30),
            Self::Secrets => StoreSize::new(20_000, 16 << 20),
            Self::StablePorts | Self::Failures => StoreSize::new(1 << 16, 128 << 20),
            Self::Tokens | Self::Scaling | Self::Settings => StoreSize::new(10_000, 20 << 20),
        }
    }

    /// The most space that the store can take in the state: its largest size, its reserve, and as much as the reserve
    /// again for removals.
    #[must_use]
    pub const fn size_max_with_reserves(self) -> StoreSize {
        let size_parts = RESERVE_DIVISOR;
        let reserve_parts = 1;
        let removal_parts = 1;
        self.size_max()
            .fraction(size_parts + reserve_parts + removal_parts, size_parts)
    }

    /// The limits of the store. A size that an operator has set overrides `size_from_flags`.
    #[must_use]
    pub fn capacity(self, state: &State, size_from_flags: StoreSize) -> Capacity {
        let size = self.setting(state).unwrap_or(size_from_flags);
        Capacity {
            size,
            reserve: size.fraction(1, RESERVE_DIVISOR),
            removal_limit: self.size_max_with_reserves(),
        }
    }

    /// The size that an operator has set. An unreadable one counts as the largest, because a store that seems
    /// full loses its history, such as old runs.
    #[must_use]
    pub fn setting(self, state: &State) -> Option<StoreSize> {
        let stored = state.document(&self.setting_key())?;
        Some(document::decode(stored).unwrap_or(self.size_max()))
    }

    /// The write that sets its size, or with `None` leaves it to the flags again.
    ///
    /// # Errors
    /// If the size is out of range.
    pub fn resize(self, state: &State, size: Option<StoreSize>) -> Result<DocumentWrite, Error> {
        let Some(size) = size else {
            return Ok(document::remove(state, self.setting_key()));
        };
        let mut violations = Violations::default();
        let mut check_range = |field: &'static str, value: usize, min: usize, max: usize| {
            if !(min..=max).contains(&value) {
                violations.add(field, format!("got {value}, expected {min} to {max}"));
            }
        };
        let max = self.size_max();
        check_range(
            "/documents",
            size.documents,
            SIZE_MIN.documents,
            max.documents,
        );
        check_range("/bytes", size.bytes, SIZE_MIN.bytes, max.bytes);
        violations.into_result()?;
        Ok(document::put(state, self.setting_key(), &size, None))
    }

    fn setting_key(self) -> String {
        format!("{}{}", CAPACITY_KIND.prefix, self.name())
    }
}
