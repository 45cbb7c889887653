//! The spelling of the names of tasks and frameworks, after `records/generator.go` of Mesos-DNS.
//!
//! A *label* is a part of a DNS name between dots. Several tasks can have one name, so each *instance* also has
//! the name `NAME-HASH-AGENT`, such as `web-xe7ac-s1`. `HASH-AGENT` is its *tag*: a hash of the task's id,
//! and the last part of the agent's id.

use std::sync::LazyLock;

use data_encoding::{Encoding, Specification};
use regency_api::endpoints::Endpoint;
use regency_routing::to_dns_label;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

/// RFC 1035, 2.3.4.
pub(crate) const LABEL_BYTES_MAX: usize = 63;
/// With these three limits the name of an instance fits into the 253 bytes of a DNS name, in every domain.
const DOTTED_NAME_BYTES_MAX: usize = 100;
const FRAMEWORK_BYTES_MAX: usize = 100;
const AGENT_BYTES_MAX: usize = 9;
const HASH_CHARS: usize = 5;

static Z_BASE_32: LazyLock<Encoding> = LazyLock::new(|| {
    let mut specification = Specification::new();
    specification
        .symbols
        .push_str("ybndrfg8ejkmcpqxot1uwisza345h769");
    specification.encoding().expect("32 different symbols")
});

/// The DNS names that are derived from a task's name: one label, and with discovery info also the name with its dots.
pub(crate) fn dns_names_for_task(name: &str, has_discovery_info: bool) -> Vec<String> {
    let mut names = vec![to_dns_label(name)];
    if has_discovery_info && name.len() <= DOTTED_NAME_BYTES_MAX {
        names.push(name.to_ascii_lowercase());
    }
    names.dedup();
    names.retain(|name| name.split('.').all(is_label));
    names
}

/// A leading underscore would let a task's name pass for the port of another.
fn is_label(text: &str) -> bool {
    (1..=LABEL_BYTES_MAX).contains(&text.len())
        && !text.starts_with('_')
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

/// The name of a framework in DNS, unless it is empty or too long.
pub(crate) fn framework_domain(name: &str) -> Option<String> {
    let labels = name
        .split('.')
        .map(to_dns_label)
        .filter(|label| !label.is_empty());
    let domain = labels.collect::<Vec<_>>().join(".");
    (1..=FRAMEWORK_BYTES_MAX)
        .contains(&domain.len())
        .then_some(domain)
}

/// `HASH-AGENT`, which distinguishes the instances of one name.
pub(crate) fn instance_tag(endpoint: &Endpoint) -> String {
    let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, endpoint.task.as_bytes());
    let hash = Z_BASE_32.encode(hash.as_ref());
    let agent = endpoint.agent.rsplit('-').next().unwrap_or_default();
    let agent = agent
        .chars()
        .filter(char::is_ascii_alphanumeric)
        .take(AGENT_BYTES_MAX);
    let agent: String = agent
        .map(|character| character.to_ascii_lowercase())
        .collect();
    format!("{}-{agent}", &hash[..HASH_CHARS])
}

/// The part of a name that would be an [`instance_tag`].
pub(crate) fn instance_tag_in(name: &str) -> Option<&str> {
    let (hyphen, _) = name.rmatch_indices('-').nth(1)?;
    Some(&name[hyphen + 1..])
}

/// `NAME-TAG`, with the name shortened where DNS requires it.
pub(crate) fn instance_name(name: &str, tag: &str) -> String {
    if name.len() > DOTTED_NAME_BYTES_MAX {
        return instance_name(&to_dns_label(name), tag);
    }
    let last_label_start = name.rfind('.').map_or(0, |dot| dot + 1);
    // The hyphen and the tag become part of the last label, and count towards its limit.
    let suffix_bytes = "-".len() + tag.len();
    let end = name.floor_char_boundary(last_label_start + LABEL_BYTES_MAX - suffix_bytes);
    [&name[..end], "-", tag].concat()
}

/// The labels of `name` before `domain`; empty for the domain itself.
pub(crate) fn strip_domain<'a>(name: &'a str, domain: &str) -> Option<&'a str> {
    match name.strip_suffix(domain)? {
        "" => Some(""),
        prefix => prefix.strip_suffix('.'),
    }
}

/// A requested name as the zone has it: in lower case, and without the last dot. Mesos-DNS also ignores `.*`
/// (`cleanWild` in `resolver/resolver.go`).
pub(crate) fn normalize(mut name: String) -> String {
    name.make_ascii_lowercase();
    if name.ends_with('.') {
        name.pop();
    }
    if name.contains('*') {
        return name.replace(".*", "");
    }
    name
}
