//! Mesos resources with exact fixed-point arithmetic.
//!
//! An agent's total, an offer and a task's usage are all [`Resources`]: an ordered, canonical collection in which sums
//! and differences are exact. The crate does not track who owns resources.
//!
//! Reading order: [`Milli`], [`Ranges`] and [`Set`] are the three kinds of [`Value`]; [`ResourceKey`] identifies the
//! resource that a value is an amount of; [`Resources`] holds both. [`Quantities`] keeps only names and scalar sums.
//! [`parse`] reads the text forms of Mesos' flags.

mod milli;
mod ranges;
mod set;
mod value;

pub mod role;

mod disk;
mod key;
mod reservation;
mod shared_key;

mod conversion;
mod filters;
mod quantities;
mod resources;
mod tally;

mod attribute;
pub mod parse;

pub use attribute::{Attribute, AttributeValue};
pub use conversion::Conversion;
pub use disk::{DiskInfo, DiskSource, DiskSourceKind, Persistence, Volume, VolumeMode};
pub use key::ResourceKey;
pub use milli::{AmountError, Milli};
pub use quantities::Quantities;
pub use ranges::{Range, RangeError, Ranges};
pub use reservation::{Reservation, ReservationKind};
pub use resources::{Resource, Resources, Shortage};
pub use set::Set;
pub use shared_key::SharedKey;
pub use tally::{Sign, Tally};
pub use value::{Value, ValueKind};
