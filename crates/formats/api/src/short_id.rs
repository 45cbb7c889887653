//! The short forms of ids, which people read and type.

/// The text between the app and the UUID in the task id of an instance.
pub(crate) const INSTANCE_SEPARATOR: &str = ".instance-";
const SHORT_UUID_CHARS: usize = 8;

/// `web.1a2b3c4d` for an instance of an app; any other id as it is.
#[must_use]
pub fn task(id: &str) -> String {
    if let Some((app, uuid)) = id.rsplit_once(INSTANCE_SEPARATOR)
        && let Some(digits) = uuid.get(..SHORT_UUID_CHARS)
    {
        return format!("{app}.{digits}");
    }
    id.to_owned()
}

/// Whether `input` is a prefix of `uuid` of at least four characters, so that a mistyped name such as `db` selects
/// nothing.
#[must_use]
pub fn abbreviates_uuid(input: &str, uuid: &str) -> bool {
    input.len() >= 4 && uuid.starts_with(input)
}

/// `S3`: the id of an agent without the cluster id before it.
#[must_use]
pub fn agent(id: &str) -> &str {
    id.rsplit_once('-').map_or(id, |(_, number)| number)
}

/// The first group of the UUID of a deployment.
#[must_use]
pub fn deployment(id: &str) -> &str {
    id.split_once('-').map_or(id, |(digits, _)| digits)
}
