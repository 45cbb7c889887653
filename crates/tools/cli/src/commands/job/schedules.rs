//! The schedules of a file in words, so that its author can check them.

use std::io::{self, Write as _};
use std::time::{SystemTime, UNIX_EPOCH};

use regency_api::jobs::{Applied, AppliedJob};
use regency_jobs::cron::{Dialect, Timetable, time_zone, warning};
use regency_telemetry::printable;
use regency_types::WallTime;
use serde_json::Value;

const DUE_TIMES_LISTED: usize = 3;

/// Describes the schedules of `jobs`, which the masters have accepted. It prints to standard error, since scripts read
/// standard output.
pub(super) fn print_in_words(jobs: &Value, applied: &Applied) -> anyhow::Result<()> {
    let now = WallTime(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() * 1000);
    for job in one_or_many(jobs) {
        let outcome = applied.jobs.iter().find(|it| job["id"] == it.id);
        for schedule in one_or_many(&job["schedules"]) {
            for line in lines(job, schedule, outcome, now).into_iter().flatten() {
                writeln!(io::stderr(), "{}", printable(&line))?;
            }
        }
    }
    Ok(())
}

pub(crate) fn one_or_many(value: &Value) -> &[Value] {
    value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice)
}

/// A schedule in words, its next due times, and any warning; of an unchanged job, only the warning. Returns `None`
/// without a schedule, or for one that only newer masters can read.
fn lines(
    job: &Value,
    schedule: &Value,
    outcome: Option<&AppliedJob>,
    now: WallTime,
) -> Option<Vec<String>> {
    let name = format!(
        "schedule {} of {}",
        schedule["id"].as_str()?,
        job["id"].as_str()?
    );
    let expression = schedule["cron"].as_str()?;
    let zone = schedule["timezone"].as_str().unwrap_or("UTC");
    let dialect = match schedule["dialect"].as_str() {
        Some(name) => serde_json::from_value(name.to_uppercase().into()).ok()?,
        None => Dialect::default(),
    };
    let warning = warning(expression, dialect).map(|text| format!("warning: {name}: {text}"));
    if outcome.is_some_and(|it| it.change == "unchanged") {
        return Some(Vec::from_iter(warning));
    }
    let timetable = Timetable::new(expression, time_zone(zone).ok()?, dialect).ok()?;
    let mut lines = vec![format!("{name}: {} ({zone})", timetable.description())];
    if schedule["enabled"] == false {
        lines.push("  disabled".to_owned());
    } else if outcome.is_some_and(|it| it.paused) {
        lines.push("  paused".to_owned());
    } else {
        let next = timetable.due_times(now).take(DUE_TIMES_LISTED);
        lines.extend(next.map(|it| format!("  due {}", timetable.describe(it).local)));
    }
    lines.extend(warning);
    Some(lines)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_schedule_of_an_unchanged_job_is_not_repeated() {
        let job = json!({"id": "report"});
        let schedule = json!({"id": "nightly", "cron": "0 3 * * *"});
        for (change, n_lines) in [("created", 1 + DUE_TIMES_LISTED), ("unchanged", 0)] {
            let outcome = AppliedJob {
                change: change.to_owned(),
                ..AppliedJob::default()
            };
            let printed = lines(&job, &schedule, Some(&outcome), WallTime(0)).unwrap();
            assert_eq!(printed.len(), n_lines, "{printed:?}");
        }
    }
}
