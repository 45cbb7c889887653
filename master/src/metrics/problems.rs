//! The Prometheus metric of current problems, with which alerts and dashboards can name their subjects.

use std::collections::BTreeMap;

use regency_api::problems::{Problem, ProblemArea};
use regency_jobs::JobId;
use regency_services::{Catalog, PathId, Unrestricted};
use regency_telemetry::Gauges;

regency_telemetry::catalogue! {
    /// The metrics of this file.
    pub(crate) const METRICS;

    /// 1 for each problem that `regency status` lists; absent without any, and on followers. `problem` is the name of
    /// its runbook. After 20 subjects of a kind the rest are `others`.
    PROBLEM = "regency_master_problem", Gauge, Leader, ["problem"], ["subject"];
    /// 1 for each of those problems that is about an app or a job, with the role of that.
    PROBLEM_ROLE = "regency_master_problem_role", Gauge, Leader, ["problem"], ["subject"], ["role"];
}

/// The role of the app or job that a problem is about.
pub(super) fn role_of<'a>(
    problem: &Problem,
    apps: &'a Catalog,
    jobs: &'a regency_jobs::Catalog,
) -> Option<&'a str> {
    match problem.area {
        ProblemArea::Jobs => jobs.role_of(&JobId::new(&problem.subject).ok()?),
        ProblemArea::Services => {
            let deployment = apps.deployment(&problem.subject, &Unrestricted).ok();
            let deployed = deployment.filter(|_| problem.runbook == "deployment-stalled");
            let app = match deployed
                .and_then(|it| it.changes.iter().find(|change| !change.is_done(apps)))
            {
                Some(change) => change.app.clone(),
                None => PathId::new(&problem.subject).ok()?,
            };
            let service = apps.service(&app)?;
            match service.definition() {
                Some(definition) => Some(&definition.app.role),
                None => Some(&service.all_instances().next()?.task.role),
            }
        }
        _ => None,
    }
}

/// The series of these problems, in Prometheus' text format.
pub(crate) fn text(problems: &[Problem], apps: &Catalog, jobs: &regency_jobs::Catalog) -> String {
    let series: BTreeMap<_, _> = problems
        .iter()
        .map(|it| {
            (
                [&*it.runbook, &*it.subject],
                role_of(it, apps, jobs).filter(|_| it.subject != "others"),
            )
        })
        .collect();
    let mut text = Gauges::new(METRICS);
    text.write(PROBLEM, series.keys().map(|labels| (*labels, 1.0)));
    let with_roles = series
        .iter()
        .filter_map(|([runbook, subject], role)| Some(([*runbook, *subject, (*role)?], 1.0)));
    text.write(PROBLEM_ROLE, with_roles);
    text.into_text()
}
