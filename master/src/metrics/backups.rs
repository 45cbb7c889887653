//! The metric of backups.

use std::time::Duration;

use regency_telemetry::Gauges;

regency_telemetry::catalogue! {
    /// The metrics of backups.
    pub(crate) const METRICS;

    /// Age of the state in the newest backup that `regency snapshot save` has stored; without one, for how long the
    /// cluster has run.
    BACKUP_AGE = "regency_master_backup_age_seconds", Gauge, Process;
}

/// The gauge, in Prometheus' text format.
pub(crate) fn text(age: Duration) -> String {
    let mut text = Gauges::new(METRICS);
    text.write(BACKUP_AGE, [([], age.as_secs_f64())]);
    text.into_text()
}
