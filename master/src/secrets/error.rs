//! The errors of keys and secrets. None quotes a key or a value.

use regency_workload::document::DecodeError;

const HOW_TO_MAKE: &str = "make a key with 'regency secret keygen'";

#[derive(Debug, thiserror::Error)]
pub(crate) enum SecretError {
    #[error("key {number} is not one word of {chars_min} or more ASCII characters; {HOW_TO_MAKE}")]
    InvalidKey { number: usize, chars_min: usize },
    #[error("it has no key; {HOW_TO_MAKE}")]
    EmptyKeyFile,
    #[error("the leader has no --secrets-key-file; {HOW_TO_MAKE}, and give it to all masters")]
    NoKeyFile,
    #[error(
        "secret '{name}' is encrypted with the key {key}, which the master's --secrets-key-file lacks"
    )]
    UnknownKey { name: String, key: String },
    #[error("the value is too long to be encrypted")]
    ValueTooLong,
    #[error("secret '{0}' does not exist; see 'regency secret set'")]
    NotFound(String),
    #[error("cannot read secret '{0}': {1}")]
    Unreadable(String, DecodeError),
    #[error("secret '{0}' is damaged; set it again")]
    Damaged(String),
    #[error("its secrets have more than {0} bytes together")]
    TaskLimit(usize),
    #[error(transparent)]
    InvalidTask(#[from] prost::DecodeError),
}

impl From<SecretError> for regency_workload::Error {
    fn from(error: SecretError) -> Self {
        Self::Conflict(error.to_string())
    }
}
