//! Standard Prometheus process metrics (memory, CPU time, start time), and the count of dropped log lines.

use metrics::{counter, gauge};
use rustix::time::{ClockId, clock_gettime};
use sysinfo::{Pid, ProcessRefreshKind, ProcessesToUpdate, System};

use crate::gauges::Gauges;

crate::catalogue! {
    /// The metrics of this module.
    pub const METRICS;

    /// Resident memory of the process.
    RESIDENT_MEMORY_BYTES = "process_resident_memory_bytes", Gauge, Process;
    /// When the process started, in seconds since 1970.
    START_TIME_SECONDS = "process_start_time_seconds", Gauge, Process;
    /// CPU time that the process used.
    CPU_SECONDS = "process_cpu_seconds_total", FractionalCounter, Process;
    /// Log lines that were dropped because standard error was not read.
    LOG_LINES_DROPPED = "regency_log_lines_dropped_total", Counter, Process;
}

/// Updates the metrics. Those that the system does not provide stay absent.
pub(crate) fn measure() {
    counter!(LOG_LINES_DROPPED).absolute(crate::log_writer::n_dropped());
    let Ok(mut system) = System::new() else {
        return;
    };
    let own = Pid::from_u32(std::process::id());
    let remove_dead_processes = false;
    system.refresh_processes_specifics(
        ProcessesToUpdate::Some(&[own]),
        remove_dead_processes,
        ProcessRefreshKind::nothing().with_memory(),
    );
    if let Some(process) = system.process(own) {
        gauge!(RESIDENT_MEMORY_BYTES).set(process.memory() as f64);
        gauge!(START_TIME_SECONDS).set(process.start_time() as f64);
    }
}

/// The CPU time of the process, in the format of `/metrics`.
pub(crate) fn cpu_seconds_text() -> String {
    let mut text = Gauges::new(METRICS);
    let used = clock_gettime(ClockId::ProcessCPUTime);
    text.write(
        CPU_SECONDS,
        [([], used.tv_sec as f64 + used.tv_nsec as f64 / 1e9)],
    );
    text.into_text()
}

#[cfg(test)]
mod tests {
    use crate::install_metrics;

    use super::*;

    #[test]
    fn a_process_exports_its_memory_start_time_and_cpu_time() {
        let rendered = install_metrics().expect("a recorder").render();
        let value = |name: &str| {
            let mut lines = rendered.lines();
            let value = lines.find_map(|line| line.strip_prefix(name)?.trim().parse::<f64>().ok());
            value.unwrap_or_else(|| panic!("no value of {name} in:\n{rendered}"))
        };
        assert!(value(RESIDENT_MEMORY_BYTES) > 100_000.0);
        assert!(value(START_TIME_SECONDS) > 1_600_000_000.0);
        assert!(value(CPU_SECONDS).fract() > 0.0);
    }
}
