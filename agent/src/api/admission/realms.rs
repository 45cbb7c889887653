//! The authentication realm of each HTTP path, as in Mesos (slave/slave.cpp, `Slave::initialize`; slave/main.cpp).
//!
//! A *realm* is a group of routes for which authentication is turned on together.

use regency_auth::Realm;

use crate::api::url::PREFIXES;

/// The admission rule of a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RoutePolicy<'a> {
    /// Callers that this realm admits.
    Endpoint(Realm),
    /// Callers that this realm admits, if `get_endpoints` allows them this path.
    EndpointWithAcl(Realm, &'a str),
    /// `/api/v1`, which operators and executors call.
    AgentApi,
    /// Executors.
    ExecutorApi,
    /// Any other path. It needs authentication if the read-only or the read-write realm does.
    Unknown,
}

impl<'a> RoutePolicy<'a> {
    pub(super) fn for_path(path: &'a str) -> Self {
        // The longest matching prefix, such as `/slave(1)`, is removed.
        let without_prefix = PREFIXES
            .iter()
            .filter_map(|prefix| path.strip_prefix(prefix));
        let path = without_prefix.min_by_key(|path| path.len()).unwrap_or(path);
        let path = path.strip_suffix(".json").unwrap_or(path);
        match path {
            "/health" | "/version" => Self::Endpoint(Realm::Open),
            "/metrics" | "/metrics/discovery" => Self::Endpoint(Realm::Metrics),
            "/state" | "/flags" | "/system/stats" | "/files/browse" | "/files/read"
            | "/files/download" | "/regency/security" | "/regency/audit" | "/metrics/workloads" => {
                Self::Endpoint(Realm::ReadOnly)
            }
            "/containers"
            | "/containerizer/debug"
            | "/files/debug"
            | "/metrics/snapshot"
            | "/monitor/statistics" => Self::EndpointWithAcl(Realm::ReadOnly, path),
            "/regency/usage" => Self::EndpointWithAcl(Realm::ReadOnly, "/monitor/statistics"),
            "/logging/toggle" => Self::EndpointWithAcl(Realm::ReadWrite, path),
            "/api/v1" | "/api/v1/" | "/api/v1/operator" => Self::AgentApi,
            "/api/v1/executor" => Self::ExecutorApi,
            _ => Self::Unknown,
        }
    }
}
