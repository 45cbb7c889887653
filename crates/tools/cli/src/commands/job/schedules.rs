//! The schedules of a file in words, so that its author can check them.

use std::io::{self, Write as _};
use std::time::{SystemTime, UNIX_EPOCH};

use regency_jobs::cron::{Timetable, time_zone, warning};
use regency_telemetry::printable;
use regency_types::WallTime;
use serde_json::Value;

const DUE_TIMES_LISTED: usize = 3;

/// Prints to standard error, since scripts read the other lines. The masters have accepted `jobs`.
pub(super) fn explain(jobs: &Value) -> anyhow::Result<()> {
    let now = WallTime(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() * 1000);
    for job in one_or_many(jobs) {
        for schedule in one_or_many(&job["schedules"]) {
            for line in lines(job, schedule, now).into_iter().flatten() {
                writeln!(io::stderr(), "{}", printable(&line))?;
            }
        }
    }
    Ok(())
}

fn one_or_many(value: &Value) -> &[Value] {
    value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice)
}

/// `None` without a schedule, or for one that only newer masters can read.
fn lines(job: &Value, schedule: &Value, now: WallTime) -> Option<Vec<String>> {
    let name = format!(
        "schedule {} of {}",
        schedule["id"].as_str()?,
        job["id"].as_str()?
    );
    let expression = schedule["cron"].as_str()?;
    let zone = schedule["timezone"].as_str().unwrap_or("UTC");
    let timetable = Timetable::new(expression, time_zone(zone).ok()?).ok()?;
    let mut lines = vec![format!("{name}: {} ({zone})", timetable.description())];
    if schedule["enabled"] == false {
        lines.push("  disabled".to_owned());
    } else {
        let next = timetable.due_times(now).take(DUE_TIMES_LISTED);
        lines.extend(next.map(|it| format!("  due {}", timetable.describe(it).local)));
    }
    lines.extend(warning(expression).map(|why| format!("warning: {name}: {why}")));
    Some(lines)
}
