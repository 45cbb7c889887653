//! The names of secrets, which ACLs, routes and definitions must read alike.

const NAME_BYTES_MAX: usize = 200;

/// A text that is not the name of a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "got '{given:.80}', expected up to {NAME_BYTES_MAX} letters, digits and any of -_.@:#+=, in parts separated by '/'"
)]
pub struct InvalidSecretName {
    given: String,
}

/// The name under which a secret is stored. A slash in front is optional, as in DC/OS.
///
/// # Errors
/// What a name must be like.
pub fn secret_name(given: &str) -> Result<&str, InvalidSecretName> {
    let name = given.trim_start_matches('/');
    let is_plain = |part: &str| {
        !matches!(part, "" | "." | "..")
            && part
                .bytes()
                .all(|it| it.is_ascii_alphanumeric() || b"-_.@:#+=".contains(&it))
    };
    if name.len() <= NAME_BYTES_MAX && name.split('/').all(is_plain) {
        Ok(name)
    } else {
        Err(InvalidSecretName {
            given: given.to_owned(),
        })
    }
}
