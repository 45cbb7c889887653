//! Prints due times of cron expressions, for the comparison in `chaos-tests/clients/metronome`.
//!
//! Each line of stdin has an expression, a time zone, a start in seconds since 1970 and a count, separated by tabs.
//! The answer is a line with that many due times after the start, in seconds too, or with `error:` and the reason.

use std::error::Error;
use std::io::{self, Write};

use regency_jobs::cron::{Dialect, Timetable, time_zone};
use regency_types::WallTime;

fn answer(line: &str) -> Result<String, Box<dyn Error>> {
    let [expression, zone, start, count] = line.split('\t').collect::<Vec<_>>()[..] else {
        return Err("a line has four fields: expression, zone, start and count".into());
    };
    let timetable = Timetable::new(expression, time_zone(zone)?, Dialect::Cron)?;
    let start = WallTime(start.parse::<u64>()?.saturating_mul(1000));
    let due_times = timetable.due_times(start).take(count.parse()?);
    let seconds: Vec<String> = due_times.map(|due| (due.0 / 1000).to_string()).collect();
    Ok(seconds.join(" "))
}

fn main() -> io::Result<()> {
    let mut output = io::stdout().lock();
    for line in io::stdin().lines() {
        let answer = answer(&line?).unwrap_or_else(|why| format!("error: {why}"));
        writeln!(output, "{answer}")?;
    }
    Ok(())
}
