//! Golden test and generator of `docs/reference/metrics.md`, from the metric catalogues of masters, agents and discovery.

use std::path::PathBuf;

use regency_telemetry::catalogue::{Metric, table};

/// Set to regenerate the document.
const WRITE: &str = "REGENCY_WRITE_DOCS";

const HEAD: &str = "\
<!-- Generated: REGENCY_WRITE_DOCS=1 cargo test --workspace --test commands metrics -->
# Metrics

Masters, agents and `regency discovery` export these at `/metrics` on their HTTP ports, in the text format of Prometheus. Dashboards and alerts
are in [grafana](../../grafana/README.md). The leader and the agents have those of [workloads](#workloads) at `/metrics/workloads`.

| scope | values | over several masters |
|---|---|---|
| cluster | from the replicated state, the same on each master | `max` |
| leader | known to the leader; not a number (`NaN`) or absent on the others | `max` |
| process | of each process | `sum`, or each by itself |

A counter begins at 0 when the process starts, with each value of its labels that is listed here; `increase` sees the first
event. Labels without a list take other values as they occur, such as names of roles. Histograms have the suffixes `_bucket`,
`_sum` and `_count`; those without a unit are summaries with the label `quantile`.
";

fn document() -> String {
    let section = |title: &str, catalogue: &[&[Metric]]| {
        let metrics: Vec<Metric> = catalogue.iter().copied().flatten().copied().collect();
        format!("\n## {title}\n\n{}", table(&metrics))
    };
    let masters = section("Masters", regency_master::metrics::CATALOGUE);
    let agents = section("Agents", regency_agent::metrics::CATALOGUE);
    let discovery = section("Discovery", regency_discovery::metrics::CATALOGUE);
    let workloads = section(
        "Workloads",
        &[
            regency_master::metrics::workloads::METRICS,
            regency_agent::metrics::workloads::METRICS,
        ],
    );
    format!("{HEAD}{masters}{agents}{discovery}{workloads}")
}

#[test]
fn the_metrics_page_is_current() {
    let place = PathBuf::from(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../docs/reference/metrics.md"
    ));
    if std::env::var_os(WRITE).is_some() {
        std::fs::write(&place, document()).expect("the document can be written");
    }
    let there = std::fs::read_to_string(&place).expect("there is a document");
    let expected = document();
    let differing = there.lines().zip(expected.lines()).find(|(a, b)| a != b);
    assert!(
        there == expected,
        "docs/reference/metrics.md is outdated; regenerate it with {WRITE}=1. First difference: {differing:?}"
    );
}

#[test]
fn no_metric_is_listed_twice() {
    for catalogue in [
        regency_master::metrics::CATALOGUE,
        regency_agent::metrics::CATALOGUE,
        regency_discovery::metrics::CATALOGUE,
    ] {
        let mut names: Vec<&str> = catalogue
            .iter()
            .copied()
            .flatten()
            .map(|m| m.name)
            .collect();
        let n_listed = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), n_listed);
    }
}
