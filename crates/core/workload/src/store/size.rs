//! Amounts of the document store, by number and by size.

use std::fmt;
use std::ops::{Add, Sub};

use serde::{Deserialize, Serialize};

/// An amount of the document store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreSize {
    /// The number of documents.
    pub documents: usize,
    /// Their size.
    pub bytes: usize,
}

impl StoreSize {
    /// A number of documents, and their size in bytes.
    #[must_use]
    pub const fn new(documents: usize, bytes: usize) -> Self {
        Self { documents, bytes }
    }

    /// One document of this size, if there is one.
    #[must_use]
    pub fn from_document(bytes: Option<usize>) -> Self {
        Self {
            documents: bytes.is_some().into(),
            bytes: bytes.unwrap_or(0),
        }
    }

    /// A fraction of this amount.
    #[must_use]
    pub const fn fraction(self, numerator: usize, denominator: usize) -> Self {
        Self {
            documents: self.documents * numerator / denominator,
            bytes: self.bytes * numerator / denominator,
        }
    }

    /// Whether it is above `limit` by number or by size.
    #[must_use]
    pub fn exceeds(self, limit: Self) -> bool {
        self.documents > limit.documents || self.bytes > limit.bytes
    }

    /// The part of `capacity` that it takes, by number or by size, whichever is more.
    #[must_use]
    pub fn ratio(self, capacity: Self) -> f64 {
        let by_number = self.documents as f64 / capacity.documents as f64;
        by_number.max(self.bytes as f64 / capacity.bytes as f64)
    }
}

impl Add for StoreSize {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            documents: self.documents + other.documents,
            bytes: self.bytes + other.bytes,
        }
    }
}

impl Sub for StoreSize {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self {
            documents: self.documents - other.documents,
            bytes: self.bytes - other.bytes,
        }
    }
}

impl fmt::Display for StoreSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes in {} documents", self.bytes, self.documents)
    }
}
