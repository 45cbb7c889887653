//! The list of problems as series, so that alerts and dashboards can name their subjects.

use std::collections::BTreeSet;

use regency_services::Unrestricted;
use regency_telemetry::Gauges;

use crate::api::ApiCx;

regency_telemetry::catalogue! {
    /// Those of this file.
    pub(crate) const METRICS;

    /// 1 for each problem that `regency status` lists; absent without any, and on followers. `problem` is the name of
    /// its runbook. After 20 subjects of a kind the rest are `others`.
    PROBLEM = "regency_master_problem", Gauge, Leader, ["problem"], ["subject"];
}

/// In Prometheus' text format.
pub(crate) fn text(cx: &ApiCx) -> String {
    let mut text = Gauges::new(METRICS);
    if let Some(leader) = cx.leading() {
        let problems = super::current(cx, &leader, &Unrestricted, true);
        let series: BTreeSet<_> = problems
            .iter()
            .map(|it| [&*it.runbook, &*it.subject])
            .collect();
        text.write(PROBLEM, series.into_iter().map(|labels| (labels, 1.0)));
    }
    text.into_text()
}
