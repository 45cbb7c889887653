//! The metric `regency_build_info`: version, commit and feature level of the running program.

use metrics::gauge;

/// Label: `master`, `agent` or `discovery`.
const COMPONENT: &str = "component";
const VERSION: &str = "version";
const COMMIT: &str = "commit";
const FEATURE_LEVEL: &str = "feature_level";

crate::catalogue! {
    /// The metrics of this module.
    pub const METRICS;

    /// Always 1. The labels name the version and commit of the program, and the highest feature level that it supports.
    BUILD_INFO = "regency_build_info", Gauge, Process, [VERSION], [COMMIT], [FEATURE_LEVEL], [COMPONENT => ["master", "agent", "discovery"]];
}

/// Identifies a build of the program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BuildInfo {
    /// The release number.
    pub version: &'static str,
    /// The abbreviated commit, or `unknown`.
    pub commit: &'static str,
    /// The highest feature level that it supports.
    pub feature_level: u32,
}

impl BuildInfo {
    /// Sets the metric, for `master`, `agent` or `discovery`.
    pub fn export(&self, component: &'static str) {
        gauge!(
            BUILD_INFO,
            VERSION => self.version,
            COMMIT => self.commit,
            FEATURE_LEVEL => self.feature_level.to_string(),
            COMPONENT => component,
        )
        .set(1.0);
    }
}
