//! Secrets on their way to an agent and back. The state has a task with names; only its agent gets the values.

use bytes::Bytes;
use prost::Message as _;
use regency_state::State;
use regency_wire::v1::{Secret, TaskInfo};

use super::error::SecretError;
use super::{Keyring, store};

/// The most bytes that secrets add to one task, so that it fits in a message to its agent.
const TASK_BYTES_MAX: usize = 1 << 20;
/// The name of each secret in a task that was adopted from its agent. No secret can have it.
pub(crate) const UNKNOWN_NAME: &str = "(unknown)";

/// The decrypted values of the secrets that one task names, or the reason why the task cannot have them.
pub(crate) fn values(
    state: &State,
    keyring: &Keyring,
    names: &[String],
) -> Result<Vec<Bytes>, SecretError> {
    let mut n_bytes = 0;
    let mut values = Vec::new();
    for name in names {
        let value = store::value(state, keyring, name)?;
        n_bytes += value.len();
        if n_bytes > TASK_BYTES_MAX {
            return Err(SecretError::TaskLimit(TASK_BYTES_MAX));
        }
        values.push(value);
    }
    Ok(values)
}

pub(crate) fn referenced_names(task: &mut TaskInfo) -> Vec<String> {
    task.secrets_mut()
        .iter()
        .filter_map(|it| Some(it.reference.as_ref()?.name.clone()))
        .collect()
}

/// Replaces names by values in an encoded task of an app or job. After an error the task is unchanged,
/// and its agent refuses it.
pub(crate) fn resolve(
    state: &State,
    keyring: &Keyring,
    encoded: &mut Bytes,
) -> Result<(), SecretError> {
    if !Secret::may_be_named_in(encoded) {
        return Ok(());
    }
    let mut task = TaskInfo::decode(encoded.clone())?;
    let values = values(state, keyring, &referenced_names(&mut task))?;
    if !values.is_empty() {
        let references = task
            .secrets_mut()
            .into_iter()
            .filter(|it| it.reference.is_some());
        for (secret, value) in references.zip(values) {
            *secret = Secret::from_value(value);
        }
        *encoded = task.encode_to_vec().into();
    }
    Ok(())
}

/// Removes the values from an encoded task of an app or job that an agent reports, before it reaches the log.
pub(crate) fn redact(encoded: &Bytes) -> Bytes {
    let Ok(mut task) = TaskInfo::decode(encoded.clone()) else {
        // An unreadable task may hold values too, so none of it is kept.
        return Bytes::new();
    };
    let secrets = task.secrets_mut();
    if secrets.is_empty() {
        return encoded.clone();
    }
    for secret in secrets {
        *secret = Secret::from_name(UNKNOWN_NAME);
    }
    task.encode_to_vec().into()
}
