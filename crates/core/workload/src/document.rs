//! Documents: their kinds, and the envelope of their values, which is a stored format.
//!
//! A *document* is a value under a key in the replicated state, such as an app or a job. The value is
//! JSON in an *envelope* that names its format: `{"format": 1, "value": ...}`.

use regency_state::model::Document;
use regency_state::{DocumentWrite, State};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

use crate::store::Store;

/// The beginning of the keys of services.
pub const SERVICES_PREFIX: &str = "services/";
/// The beginning of the keys of jobs.
pub const JOBS_PREFIX: &str = "jobs/";
/// Bytes of a log entry beside its documents.
pub const ENTRY_OVERHEAD_BYTES: usize = 4096;
/// Bytes that each write adds to a log entry beside its document.
pub const WRITE_OVERHEAD_BYTES: usize = 24;

/// The version of the format. A later one may be written only from the feature level at which all masters read it.
const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Envelope<T> {
    format: u32,
    value: T,
}

/// One kind of document. The masters have a list of all kinds.
#[derive(Debug, Clone, Copy)]
pub struct DocumentKind {
    /// The beginning of its keys.
    pub prefix: &'static str,
    /// The store whose capacity it takes.
    pub store: Store,
    /// The feature level from which on it may be written.
    pub feature_level: u32,
    /// Checks that a document can be read as the type of its values.
    pub check: fn(&Document) -> Result<(), DecodeError>,
}

impl DocumentKind {
    /// The kind whose values have the type `T`.
    #[must_use]
    pub const fn new<T: DeserializeOwned>(
        prefix: &'static str,
        store: Store,
        feature_level: u32,
    ) -> Self {
        Self {
            prefix,
            store,
            feature_level,
            check: |document| decode::<T>(document).map(drop),
        }
    }
}

/// The reason why a document cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    /// It is no JSON, or has another type.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    /// A later release has written it.
    #[error("it has format {0}, and this master reads format {FORMAT}")]
    Format(u32),
}

/// Writes a document, unless it changed since `state`.
///
/// # Panics
/// If the value has a map whose keys are not text.
#[must_use]
pub fn put(
    state: &State,
    key: String,
    value: &impl Serialize,
    principal: Option<&str>,
) -> DocumentWrite {
    let json = serde_json::to_vec(&Envelope {
        format: FORMAT,
        value,
    });
    DocumentWrite {
        value: Some(json.expect("all maps have text as keys").into()),
        principal: principal.map(str::to_owned),
        expected_version: state.document(&key).map(|document| document.version),
        key,
    }
}

/// Removes a document, unless it changed since `state`.
#[must_use]
pub fn remove(state: &State, key: String) -> DocumentWrite {
    DocumentWrite {
        expected_version: state.document(&key).map(|document| document.version),
        key,
        value: None,
        principal: None,
    }
}

/// The value of a document.
///
/// # Errors
/// Why it cannot be read.
pub fn decode<T: DeserializeOwned>(document: &Document) -> Result<T, DecodeError> {
    match serde_json::from_slice::<Envelope<IgnoredAny>>(&document.value)?.format {
        FORMAT => Ok(serde_json::from_slice::<Envelope<T>>(&document.value)?.value),
        other => Err(DecodeError::Format(other)),
    }
}

/// Returns the bytes that a write adds to its log entry.
#[must_use]
pub fn size(write: &DocumentWrite) -> usize {
    let principal = write.principal.as_ref().map_or(0, String::len);
    write.key.len() + principal + write.value.as_ref().map_or(0, |value| value.len())
}
