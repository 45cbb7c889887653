//! The use of resources by each app and job on this agent, at `/metrics/workloads`. No series names a task.
//!
//! Containers are measured at each scrape, so one that begins and ends between two is not counted.

use std::collections::BTreeMap;

use regency_telemetry::Gauges;
use regency_telemetry::workloads::{Workload, WorkloadKind, WorkloadTable};
use regency_wire::v1::ResourceStatistics;

use super::ROLE;

const APP: &str = "app";
/// Prometheus has its own label `job`.
const JOB: &str = "job_id";

regency_telemetry::catalogue! {
    /// The metrics at `/metrics/workloads`.
    pub const METRICS;

    /// CPU time that the instances of an app used.
    APP_CPU = "regency_app_cpu_seconds_total", FractionalCounter, Process, [APP], [ROLE];
    /// Time in which they waited because of their limit of CPUs.
    APP_THROTTLED = "regency_app_cpu_throttled_seconds_total", FractionalCounter, Process, [APP], [ROLE];
    /// CPUs that they may use.
    APP_CPU_LIMIT = "regency_app_cpu_limit", Gauge, Process, [APP], [ROLE];
    /// Their resident memory, without the cache of files.
    APP_MEMORY = "regency_app_memory_bytes", Gauge, Process, [APP], [ROLE];
    /// Memory that they may use.
    APP_MEMORY_LIMIT = "regency_app_memory_limit_bytes", Gauge, Process, [APP], [ROLE];
    /// CPU time that the tasks of a job used.
    JOB_CPU = "regency_job_cpu_seconds_total", FractionalCounter, Process, [JOB], [ROLE];
    /// Time in which they waited because of their limit of CPUs.
    JOB_THROTTLED = "regency_job_cpu_throttled_seconds_total", FractionalCounter, Process, [JOB], [ROLE];
    /// CPUs that they may use.
    JOB_CPU_LIMIT = "regency_job_cpu_limit", Gauge, Process, [JOB], [ROLE];
    /// Their resident memory, without the cache of files.
    JOB_MEMORY = "regency_job_memory_bytes", Gauge, Process, [JOB], [ROLE];
    /// Memory that they may use.
    JOB_MEMORY_LIMIT = "regency_job_memory_limit_bytes", Gauge, Process, [JOB], [ROLE];
    /// Apps and jobs beyond `--workload-series-max`, which are summed as `other`.
    UNNAMED = "regency_agent_workloads_unnamed", Gauge, Process;
}

/// The names of the counters, and then of the gauges.
const NAMES: [(WorkloadKind, [&str; 5]); 2] = [
    (
        WorkloadKind::App,
        [
            APP_CPU,
            APP_THROTTLED,
            APP_CPU_LIMIT,
            APP_MEMORY,
            APP_MEMORY_LIMIT,
        ],
    ),
    (
        WorkloadKind::Job,
        [
            JOB_CPU,
            JOB_THROTTLED,
            JOB_CPU_LIMIT,
            JOB_MEMORY,
            JOB_MEMORY_LIMIT,
        ],
    ),
];

/// One container of an app or job at a scrape.
#[derive(Debug)]
pub(crate) struct ContainerSample<'a> {
    pub(crate) container: &'a str,
    pub(crate) workload: &'a Workload,
    pub(crate) statistics: &'a ResourceStatistics,
    /// Whether the reader may see it.
    pub(crate) is_visible: bool,
}

/// The counters, which outlast single containers.
#[derive(Debug)]
pub(crate) struct WorkloadUsage {
    table: WorkloadTable<2>,
    /// The seconds of each container that are counted; `None` before the first scrape.
    counted: Option<BTreeMap<String, [f64; 2]>>,
}

impl WorkloadUsage {
    pub(crate) const fn new(named_max: usize) -> Self {
        Self {
            table: WorkloadTable::new(named_max),
            counted: None,
        }
    }

    /// Counts what all containers have used since the last scrape, and returns the series in Prometheus' text format.
    pub(crate) fn scrape(&mut self, samples: &[ContainerSample<'_>]) -> String {
        self.count(samples);
        let mut present = BTreeMap::new();
        for sample in samples {
            let statistics = sample.statistics;
            let own = [
                statistics.cpus_limit(),
                statistics.mem_rss_bytes() as f64,
                statistics.mem_limit_bytes() as f64,
            ];
            let sums = present
                .entry(sample.workload.clone())
                .or_insert(Some([0.0; 3]));
            *sums = sums
                .filter(|_| sample.is_visible)
                .map(|sums| std::array::from_fn(|n| sums[n] + own[n]));
        }
        let rows = self.table.rows(present);
        let mut text = Gauges::new(METRICS);
        for (kind, names) in NAMES {
            for (position, name) in names.into_iter().enumerate() {
                let of_kind = rows.iter().filter(|it| it.workload.kind == kind);
                let series = of_kind.filter_map(|it| {
                    let value = it.counters.iter().chain(&it.gauges).nth(position)?;
                    Some((it.labels(), *value))
                });
                text.write(name, series);
            }
        }
        let n_unnamed: usize = rows.iter().map(|it| it.n_unnamed).sum();
        text.write(UNNAMED, [([], n_unnamed as f64)]);
        text.into_text()
    }

    fn count(&mut self, samples: &[ContainerSample<'_>]) {
        let mut counted = BTreeMap::new();
        for sample in samples {
            let statistics = sample.statistics;
            let seconds = [
                statistics.cpus_user_time_secs() + statistics.cpus_system_time_secs(),
                statistics.cpus_throttled_time_secs(),
            ];
            // What containers used before this agent started was counted by its predecessor.
            let mut totals = self.counted.as_ref().map_or(seconds, |all| {
                all.get(sample.container).copied().unwrap_or_default()
            });
            for (counter, total) in totals.iter_mut().enumerate() {
                let increase = (seconds[counter] - *total).max(0.0);
                self.table.add(sample.workload, counter, increase);
                *total += increase;
            }
            counted.insert(sample.container.to_owned(), totals);
        }
        self.counted = Some(counted);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_outlasts_a_container_and_ends_with_the_last() {
        let workload = Workload {
            kind: WorkloadKind::App,
            name: "/web".to_owned(),
            role: "shop".to_owned(),
        };
        let mut usage = WorkloadUsage::new(10);
        let mut scrape = |containers: &[(&str, f64)]| {
            let statistics = Vec::from_iter(containers.iter().map(|it| ResourceStatistics {
                cpus_user_time_secs: Some(it.1),
                mem_rss_bytes: Some(5),
                ..ResourceStatistics::default()
            }));
            let samples = containers.iter().zip(&statistics);
            let text = usage.scrape(&Vec::from_iter(samples.map(|(it, statistics)| {
                ContainerSample {
                    container: it.0,
                    workload: &workload,
                    statistics,
                    is_visible: true,
                }
            })));
            [APP_CPU, APP_MEMORY].map(|name| {
                let series = format!(r#"{name}{{app="/web",role="shop"}} "#);
                text.lines()
                    .find_map(|it| it.strip_prefix(&series)?.parse::<u32>().ok())
            })
        };
        assert_eq!(scrape(&[("a", 100.0)]), [Some(0), Some(5)]);
        assert_eq!(scrape(&[("a", 101.0), ("b", 2.0)]), [Some(3), Some(10)]);
        assert_eq!(scrape(&[("b", 4.0)]), [Some(5), Some(5)]);
        assert_eq!(scrape(&[]), [None, None]);
    }
}
