//! The responses of `/version` and GET_VERSION.

use regency_wire::v1::VersionInfo;
use serde_json::{Value, json};

/// The Mesos version whose behaviour clients may count on; they read it as three integers.
pub(super) const MESOS_VERSION: &str = "1.11.0";
/// The version of Regency.
pub(super) const REGENCY_VERSION: &str = env!("CARGO_PKG_VERSION");

/// The answer of `/version`.
pub(super) fn version() -> Value {
    json!({
        "version": MESOS_VERSION,
        "regency_version": REGENCY_VERSION,
    })
}

/// The answer to GET_VERSION.
pub(super) fn version_info() -> VersionInfo {
    VersionInfo {
        version: MESOS_VERSION.to_owned(),
        ..VersionInfo::default()
    }
}
