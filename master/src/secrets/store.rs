//! The documents of secrets, `secrets/NAME`, which are a stored format.

use bytes::Bytes;
use regency_state::{DocumentWrite, FEATURE_LEVEL_FLOOR, State};
use regency_workload::Error;
use regency_workload::document::{self, DocumentKind};
use regency_workload::store::{Capacity, Owner, Store, StoreSize, StoreUsage};
use serde::{Deserialize, Serialize};

use super::error::SecretError;
use super::keyring::{Ciphertext, Keyring};

const PREFIX: &str = "secrets/";
pub(crate) const KIND: DocumentKind =
    DocumentKind::new::<StoredSecret>(PREFIX, Store::Secrets, FEATURE_LEVEL_FLOOR);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct StoredSecret {
    pub(crate) value: Ciphertext,
    pub(crate) updated_ms: u64,
    pub(crate) author: Option<String>,
}

pub(crate) fn names(state: &State) -> impl Iterator<Item = &str> {
    state.documents(PREFIX).map(|it| &it.key[PREFIX.len()..])
}

pub(crate) fn size(state: &State) -> StoreSize {
    state
        .documents(PREFIX)
        .fold(StoreSize::default(), |sum, it| {
            sum + StoreSize::from_document(Some(it.bytes()))
        })
}

/// The store's usage by author. Costly, because it decodes all secrets.
pub(crate) fn usage(state: &State) -> StoreUsage {
    let mut usage = StoreUsage::default();
    for stored in state.documents(PREFIX) {
        let author = document::decode::<StoredSecret>(stored)
            .ok()
            .and_then(|it| it.author);
        usage.add(
            Owner::new(author.as_deref()),
            StoreSize::new(1, stored.bytes()),
        );
    }
    usage
}

pub(crate) fn find(state: &State, name: &str) -> Result<StoredSecret, SecretError> {
    let stored = state
        .document(&format!("{PREFIX}{name}"))
        .ok_or_else(|| SecretError::NotFound(name.to_owned()))?;
    document::decode(stored).map_err(|error| SecretError::Unreadable(name.to_owned(), error))
}

pub(crate) fn value(state: &State, keyring: &Keyring, name: &str) -> Result<Bytes, SecretError> {
    keyring.decrypt(name, &find(state, name)?.value)
}

/// The write that stores a secret. If it does not grow the store, it is allowed even when the store is full.
pub(crate) fn put(
    state: &State,
    name: &str,
    secret: &StoredSecret,
    capacity: Capacity,
) -> Result<DocumentWrite, Error> {
    let write = document::put(state, format!("{PREFIX}{name}"), secret, None);
    let size_before = size(state);
    let new_size = StoreSize::new(1, document::size(&write));
    let replaced_size = StoreSize::from_document(state.document(&write.key).map(|it| it.bytes()));
    let size_after = size_before + new_size - replaced_size;
    let limit = capacity.size;
    let grows_beyond_limit = size_after.exceeds(limit) && size_after.exceeds(size_before);
    if !grows_beyond_limit {
        return Ok(write);
    }
    // Beyond the limit there is a reserve, which is open to every author but the one who uses the most.
    let state_after = regency_workload::preview::state_after(state, vec![write.clone()])?;
    let usage = usage(&state_after);
    if !usage.is_admitted(&Owner::new(secret.author.as_deref()), limit, capacity) {
        return Err(Error::Forbidden(format!(
            "there would be {} secrets of {} bytes, and the masters allow {} (--secrets-max) of {} (--secret-store-bytes-max); {}; \
             remove secrets, or see 'regency store list'",
            size_after.documents,
            size_after.bytes,
            limit.documents,
            limit.bytes,
            usage.describe_largest_users(capacity)
        )));
    }
    Ok(write)
}

pub(crate) fn remove(state: &State, name: &str) -> Result<DocumentWrite, Error> {
    let removal = document::remove(state, format!("{PREFIX}{name}"));
    let exists = removal.expected_version.is_some();
    if !exists {
        return Err(Error::unknown("Secret", name));
    }
    Ok(removal)
}
