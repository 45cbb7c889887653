//! Names that have an owner, and their stored form.

use std::collections::BTreeSet;
use std::fmt;

use crate::label::quote;
use crate::traefik::key::ObjectKey;
use crate::vip::VipHost;

/// A name that an app uses.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Claim {
    DnsName(String),
    Vip(VipHost),
    Host(String),
    Object(ObjectKey),
    /// All that Traefik selects a router by. It is never withheld, and serves to find routers that tie.
    Selector(String),
}

impl Claim {
    /// Whether apps of one owner may have it together.
    pub(crate) fn is_shareable(&self) -> bool {
        !matches!(self, Self::DnsName(_))
    }

    /// The entry among an app's withheld names. Definitions store it, so it never changes.
    pub(crate) fn entry(&self) -> String {
        match self {
            Self::DnsName(name) => format!("dns:{name}"),
            Self::Vip(host) => format!("vip:{host}"),
            Self::Host(host) => format!("host:{host}"),
            Self::Object(key) => format!("{}:{}", key.section(), key.name),
            Self::Selector(selector) => format!("selector:{selector}"),
        }
    }

    /// The entry which withholds only the app's settings, in favour of those of a lower rank. It is stored too.
    pub(crate) fn rank_entry(&self, rank: u64) -> String {
        format!("{}{rank}", self.rank_prefix())
    }

    /// The rank in these entries, or 0.
    pub(crate) fn rank(&self, entries: &BTreeSet<String>) -> u64 {
        let prefix = self.rank_prefix();
        let entry = entries.range(prefix.clone()..).next();
        entry
            .and_then(|entry| entry.strip_prefix(&prefix)?.parse().ok())
            .unwrap_or(0)
    }

    fn rank_prefix(&self) -> String {
        format!("rank:{}=", self.entry())
    }
}

impl fmt::Display for Claim {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DnsName(name) => write!(formatter, "DNS name {}", quote(name)),
            Self::Vip(host) => write!(formatter, "VIP {}", quote(&host.to_string())),
            Self::Host(host) => write!(formatter, "host {}", quote(host)),
            Self::Object(key) => key.fmt(formatter),
            Self::Selector(_) => formatter.write_str("rule"),
        }
    }
}
