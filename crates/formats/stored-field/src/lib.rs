//! Helpers to convert domain types to and from the fields of stored protobuf messages, and their errors.
//!
//! Shared by the formats of masters (`regency-stored`) and agents (`regency-agent-stored`). This crate knows none of
//! their messages.

mod error;

use bytes::Bytes;
use regency_types::{IdError, TaskState};

pub use error::StoredError;

/// A type of the domain that is stored as the message `M`.
pub trait Stored<M>: Sized {
    /// Converts it to its message.
    fn store(&self) -> M;

    /// Converts a message back.
    ///
    /// # Errors
    /// When the message is malformed, or not known to this version.
    fn load(message: M) -> Result<Self, StoredError>;
}

/// Converts values to a repeated field.
pub fn store_all<'a, M, T: Stored<M> + 'a>(all: impl IntoIterator<Item = &'a T>) -> Vec<M> {
    all.into_iter().map(Stored::store).collect()
}

/// Reads what [`store_all`] writes.
///
/// # Errors
/// That of the first one that cannot be read.
pub fn load_all<M, T: Stored<M>, C: FromIterator<T>>(messages: Vec<M>) -> Result<C, StoredError> {
    messages.into_iter().map(T::load).collect()
}

/// Loads an optional submessage.
///
/// # Errors
/// When it is present and cannot be read.
pub fn load_optional<M, T: Stored<M>>(message: Option<M>) -> Result<Option<T>, StoredError> {
    message.map(T::load).transpose()
}

/// A submessage that is always written.
///
/// # Errors
/// When it is missing: that is damage.
pub fn required<T>(message: Option<T>, field: &'static str) -> Result<T, StoredError> {
    message.ok_or_else(|| StoredError::malformed(field, "it is missing"))
}

/// The member of a oneof that is set.
///
/// # Errors
/// When there is none: a newer program chose what this one does not know.
pub fn required_oneof<T>(choice: Option<T>, what: &'static str) -> Result<T, StoredError> {
    choice.ok_or(StoredError::Unknown { what })
}

/// An id in text form.
///
/// # Errors
/// When it is not a valid one.
pub fn load_id<T: TryFrom<String, Error = IdError>>(
    text: String,
    field: &'static str,
) -> Result<T, StoredError> {
    T::try_from(text).map_err(|e| StoredError::malformed(field, e))
}

/// Like [`load_id`], for an optional id.
///
/// # Errors
/// When the id is present and invalid.
pub fn load_optional_id<T: TryFrom<String, Error = IdError>>(
    text: Option<String>,
    field: &'static str,
) -> Result<Option<T>, StoredError> {
    text.map(|text| load_id(text, field)).transpose()
}

/// Stores a 128-bit id as 16 big-endian bytes.
#[must_use]
pub fn store_u128(number: u128) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

/// Reads what [`store_u128`] writes.
///
/// # Errors
/// When it has another length.
pub fn load_u128(bytes: &[u8], field: &'static str) -> Result<u128, StoredError> {
    bytes.try_into().map(u128::from_be_bytes).map_err(|_| {
        StoredError::malformed(field, format!("it has {} bytes instead of 16", bytes.len()))
    })
}

/// Like [`store_u128`]; `None` is stored as empty bytes.
#[must_use]
pub fn store_optional_u128(number: Option<u128>) -> Bytes {
    number.map_or_else(Bytes::new, store_u128)
}

/// Reads what [`store_optional_u128`] writes.
///
/// # Errors
/// When it has another length.
pub fn load_optional_u128(bytes: &[u8], field: &'static str) -> Result<Option<u128>, StoredError> {
    match bytes {
        [] => Ok(None),
        some => load_u128(some, field).map(Some),
    }
}

/// The stored number of a task state: its own number plus 1, because 0 stands for an absent field.
#[must_use]
pub fn store_task_state(state: TaskState) -> u32 {
    state.number().unsigned_abs() + 1
}

/// Reads what [`store_task_state`] writes.
///
/// # Errors
/// When it is missing, or not known to this version.
pub fn load_task_state(number: u32, field: &'static str) -> Result<TaskState, StoredError> {
    load_optional_task_state(number, field)?
        .ok_or_else(|| StoredError::malformed(field, "it is missing"))
}

/// Like [`load_task_state`]; 0 means `None`.
///
/// # Errors
/// When the state is unknown to this version.
pub fn load_optional_task_state(
    number: u32,
    field: &'static str,
) -> Result<Option<TaskState>, StoredError> {
    let Some(number) = number.checked_sub(1) else {
        return Ok(None);
    };
    i32::try_from(number)
        .ok()
        .and_then(TaskState::from_number)
        .map(Some)
        .ok_or(StoredError::Unknown { what: field })
}
