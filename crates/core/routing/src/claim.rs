//! Names that have an owner, and their stored form.
//!
//! An app *claims* each name that it uses. When it is applied, the names that other apps already hold are
//! *withheld* from it. That decision is stored with its definition as a set of texts, the *entries*:
//!
//! - `host:shop.example` means that the app does not get this host.
//! - `rank:http.routers:web=2` means that the app shares the router `web`, with *rank* 2. Among the apps that
//!   share a router, service or middleware, the settings of the lowest rank are in force.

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
    /// A host name in a route.
    Host(String),
    /// A router, service or middleware of Traefik.
    Object(ObjectKey),
    /// The fields by which Traefik selects a router for a request. This claim is never withheld. It only
    /// serves to find routers that compete for the same requests.
    MatchCriteria(String),
}

impl Claim {
    /// Whether apps of one owner may have it together.
    pub(crate) fn is_shareable_within_owner(&self) -> bool {
        !matches!(self, Self::DnsName(_))
    }

    /// The entry that withholds this name. Definitions store it, so its format must not change.
    pub(crate) fn withheld_entry(&self) -> String {
        match self {
            Self::DnsName(name) => format!("dns:{name}"),
            Self::Vip(host) => format!("vip:{host}"),
            Self::Host(host) => format!("host:{host}"),
            Self::Object(key) => format!("{}:{}", key.section(), key.name),
            Self::MatchCriteria(criteria) => format!("selector:{criteria}"),
        }
    }

    /// The entry that gives an app this rank for the name. Its format must not change either.
    pub(crate) fn stored_rank_entry(&self, rank: u64) -> String {
        format!("{}{rank}", self.rank_prefix())
    }

    /// The rank in these entries, or 0.
    pub(crate) fn rank_in(&self, entries: &BTreeSet<String>) -> u64 {
        let prefix = self.rank_prefix();
        // The set is sorted, so an entry with this prefix is the first one at or after the prefix.
        let entry = entries.range(prefix.clone()..).next();
        entry
            .and_then(|entry| entry.strip_prefix(&prefix)?.parse().ok())
            .unwrap_or(0)
    }

    fn rank_prefix(&self) -> String {
        format!("rank:{}=", self.withheld_entry())
    }
}

impl fmt::Display for Claim {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DnsName(name) => write!(formatter, "DNS name {}", quote(name)),
            Self::Vip(host) => write!(formatter, "VIP {}", quote(&host.to_string())),
            Self::Host(host) => write!(formatter, "host {}", quote(host)),
            Self::Object(key) => key.fmt(formatter),
            Self::MatchCriteria(_) => formatter.write_str("rule"),
        }
    }
}
