//! DNS names of apps, VIPs and hosts.

use std::net::Ipv6Addr;

const MAX_LABEL_BYTES: usize = 63;
const MAX_NAME_BYTES: usize = 253;

/// Makes one DNS label of a name, as Mesos-DNS does (`RFC1123` in `records/labels`). It may be empty.
#[must_use]
pub fn to_dns_label(name: &str) -> String {
    let mapped: String = name
        .chars()
        .filter_map(|character| match character {
            '-' | '.' | '_' => Some('-'),
            _ if character.is_ascii_alphanumeric() => Some(character.to_ascii_lowercase()),
            _ => None,
        })
        .collect();
    let trimmed = mapped.trim_matches('-');
    let (head, tail) = trimmed.split_at(trimmed.len().min(MAX_LABEL_BYTES));
    // A long name is cut. Hyphens on both sides of the cut are dropped, and later characters fill their
    // place.
    let mut label = [head.trim_end_matches('-'), tail.trim_start_matches('-')].concat();
    label.truncate(MAX_LABEL_BYTES);
    label
}

/// The DNS names of an app: `/shop/db` has `db.shop` and `db-shop`. One that is not valid in DNS is left out.
pub(crate) fn app_names(id: &str) -> Vec<String> {
    let parts: Vec<&str> = id.trim_matches('/').rsplit('/').collect();
    let raw = parts.join(".").to_ascii_lowercase();
    let dns_label = to_dns_label(&raw);
    let mut names = vec![raw, dns_label];
    names.dedup();
    names.retain(|name| is_name(name));
    names
}

/// The canonical spelling of a host: `Shop.Example.` becomes `shop.example`. `None` for a wildcard, or
/// anything else that is not one host.
pub(crate) fn literal_host(text: &str) -> Option<String> {
    if let Ok(address) = text.parse::<Ipv6Addr>() {
        return Some(address.to_string());
    }
    let name = text.trim_end_matches('.');
    is_name(name).then(|| name.to_ascii_lowercase())
}

/// Whether the text is not empty, and has only letters, digits, `-` and `_`.
pub(crate) fn is_word(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    !text.is_empty() && text.bytes().all(is_allowed)
}

fn is_name(name: &str) -> bool {
    let is_label = |label: &str| label.len() <= MAX_LABEL_BYTES && is_word(label);
    name.len() <= MAX_NAME_BYTES && name.split('.').all(is_label)
}
