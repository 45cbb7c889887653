//! Cron expressions with time zones. Where cron programs differ, the rules are those of Debian's cron(8) and
//! crontab(5), unless a schedule has another [`Dialect`].

use croner::Cron;
use croner::parser::CronParser;
use jiff::civil::{Date, DateTime};
use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{SignedDuration, Timestamp};
use regency_api::jobs::DueTime;
use regency_types::WallTime;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Longest expression: enough to list each value of each field.
const BYTES_MAX: usize = 1024;
/// Whether the search for the next occurrence may return the time that it starts from.
const INCLUDES_START: bool = false;
/// Only this many characters of an unknown zone's name are compared with the known names.
const COMPARED_CHARS_MAX: usize = 64;
/// The shortest misspelled name for which a zone is suggested.
const MISSPELLED_BYTES_MIN: usize = 6;
/// The advice that ends the error message for a malformed expression.
const SYNTAX_HELP: &str = "the fields are minute, hour, day of month, month, day of week and optionally year; \
                     names have three letters, as in MON or JAN; \
                     for seconds write seven fields, as in '*/10 * * * * * *'";

/// The meaning of a schedule where programs differ.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
pub enum Dialect {
    /// A day is due if its day of month or its day of week matches.
    #[default]
    Cron,
    /// Both must match (Metronome's `CronSpec.scala`), and the starting deadline also ends a run that waits for
    /// resources (its `JobRunExecutorActor.scala`).
    Metronome,
}

/// The end of a range that a bare date is read as: the first or the last instant of that day.
#[derive(Debug, Clone, Copy)]
pub(crate) enum RangeEnd {
    First,
    Last,
}

/// An expression in a time zone.
#[derive(Debug, Clone)]
pub struct Timetable {
    cron: Cron,
    zone: TimeZone,
    /// Whether minute and hour are fixed. Such an expression is due exactly once on a day when a
    /// clock change skips or repeats its time. Other expressions follow the clock.
    is_fixed_time: bool,
}

/// The reason why an expression or its time zone is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CronError {
    /// The zone is unknown, but similar to a known one.
    #[error("'{name}' is not a time zone; did you mean '{suggestion}'?")]
    ZoneMisspelled {
        /// The requested zone.
        name: String,
        /// The most similar known zone.
        suggestion: String,
    },
    /// The zone is unknown.
    #[error("'{0}' is not a time zone; use a name such as UTC or Europe/Berlin")]
    ZoneUnknown(String),
    /// The expression has this many bytes.
    #[error("has {0} characters; the limit is {BYTES_MAX}")]
    TooLong(usize),
    /// The expression has too few or too many fields.
    #[error("'{expression}' has {count} fields; {SYNTAX_HELP}")]
    FieldCount {
        /// The expression.
        expression: String,
        /// The number of its fields.
        count: usize,
    },
    /// A field cannot be parsed.
    #[error("'{expression}' is not valid: {reason}; {SYNTAX_HELP}")]
    Syntax {
        /// The expression.
        expression: String,
        /// The parser's message.
        reason: String,
    },
}

/// Looks up a zone of the IANA database.
///
/// # Errors
/// If there is none of this name; the message suggests the most similar.
pub fn time_zone(name: &str) -> Result<TimeZone, CronError> {
    if let Ok(zone) = TimeZone::get(name)
        && !zone.is_unknown()
    {
        return Ok(zone);
    }
    Err(match similar_zone(name) {
        Some(suggestion) => CronError::ZoneMisspelled {
            name: name.to_owned(),
            suggestion,
        },
        None => CronError::ZoneUnknown(name.to_owned()),
    })
}

/// The known zone whose name or city is nearest to `name`, within two edits. A short name gets no
/// suggestion.
fn similar_zone(name: &str) -> Option<String> {
    let normalized: String = name
        .to_lowercase()
        .replace(' ', "_")
        .chars()
        .take(COMPARED_CHARS_MAX)
        .collect();
    let distance = |zone_name: &String| {
        let zone_name = zone_name.to_lowercase();
        let city = zone_name.rsplit('/').next().unwrap_or_default();
        strsim::osa_distance(&normalized, &zone_name).min(strsim::osa_distance(&normalized, city))
    };
    let names = jiff::tz::db().available().map(|it| it.as_str().to_owned());
    let nearest = names.min_by_key(distance)?;
    let is_similar = normalized.len() >= MISSPELLED_BYTES_MIN && distance(&nearest) <= 2;
    is_similar.then_some(nearest)
}

/// Rewrites `0-SUN` as `0-0`. The parser reads `SUN` at the end of a range as 7, which would make it the whole week.
fn sunday_ranges_as_numbers(weekdays: &str) -> String {
    let term = |term: &str| match term.to_uppercase().split_once("-SUN") {
        Some((first, step)) if first.parse() == Ok(0_u8) => format!("0-0{step}"),
        _ => term.to_owned(),
    };
    weekdays.split(',').map(term).collect::<Vec<_>>().join(",")
}

/// The fields from the minute on. Only an expression of seven fields begins with the second.
fn without_second<'a, 'b>(fields: &'a [&'b str]) -> &'a [&'b str] {
    if fields.len() == 7 {
        &fields[1..]
    } else {
        fields
    }
}

/// The reason why a valid expression may not mean what its author thinks.
#[must_use]
pub fn warning(expression: &str, dialect: Dialect) -> Option<String> {
    let fields: Vec<_> = expression.split_whitespace().collect();
    let [minute, hour, day, _, weekday, ..] = *without_second(&fields) else {
        return None;
    };
    // In Quartz, six fields begin with the second, and often end like this.
    let looks_like_quartz = matches!(fields[..], [_, _, _, _, _, "*" | "?"]);
    if looks_like_quartz && dialect == Dialect::Cron {
        return Some(format!(
            "six fields begin with the minute and end with the year; if the first is the second, write '{expression} *'"
        ));
    }
    for (field, unit, period) in [(minute, "minutes", 60), (hour, "hours", 24)] {
        let step = field
            .strip_prefix("*/")
            .and_then(|it| it.parse::<u32>().ok());
        if let Some(step) = step.filter(|it| !u32::is_multiple_of(period, *it)) {
            return Some(format!(
                "'{field}' is not every {step} {unit}: the count begins again after {period}"
            ));
        }
    }
    if day == "?" && weekday.starts_with(|it: char| it.is_ascii_digit()) {
        return Some(
            "day 1 is Monday here, and Sunday in Quartz; write names such as MON".to_owned(),
        );
    }
    let matches_either_day = dialect == Dialect::Cron && ambiguous_days(expression).is_some();
    matches_either_day.then(|| "it is due when either the day of month or the day of week matches; the first Monday is MON#1".to_owned())
}

/// The day of month and the day of week, if both are restricted. Only then the dialects give different days.
pub(crate) fn ambiguous_days(expression: &str) -> Option<[&str; 2]> {
    let fields: Vec<_> = expression.split_whitespace().collect();
    let [_, _, day, _, weekday, ..] = *without_second(&fields) else {
        return None;
    };
    Some([day, weekday]).filter(|days| days.iter().all(|it| !it.starts_with(['*', '?'])))
}

/// The error for an expression, with only the last clause of the parser's message.
fn syntax_error(expression: &str, parser_message: &str) -> CronError {
    let last_clause = parser_message.rsplit(": ").next().unwrap_or_default();
    CronError::Syntax {
        expression: expression.to_owned(),
        reason: last_clause.trim_end_matches('.').to_owned(),
    }
}

impl Timetable {
    /// Parses five fields, a nickname such as `@daily`, six fields that end with the year as in Metronome's
    /// `CronSpec.scala`, or seven fields that begin with the second.
    ///
    /// # Errors
    /// What is wrong with the expression.
    pub fn new(expression: &str, zone: TimeZone, dialect: Dialect) -> Result<Self, CronError> {
        if expression.len() > BYTES_MAX {
            return Err(CronError::TooLong(expression.len()));
        }
        let mut fields: Vec<&str> = match expression.trim().to_lowercase().as_str() {
            "@hourly" => "0 * * * *",
            "@daily" | "@midnight" => "0 0 * * *",
            "@weekly" => "0 0 * * 0",
            "@monthly" => "0 0 1 * *",
            "@yearly" | "@annually" => "0 0 1 1 *",
            _ => expression,
        }
        .split_whitespace()
        .collect();
        // All forms are brought to seven fields: second, minute, hour, day of month, month, day of
        // week and year.
        match fields.len() {
            5 => fields = [&["0"], &fields[..], &["*"]].concat(),
            6 => fields.insert(0, "0"),
            7 => {}
            count => {
                return Err(CronError::FieldCount {
                    expression: expression.to_owned(),
                    count,
                });
            }
        }
        let weekdays = sunday_ranges_as_numbers(fields[5]);
        fields[5] = &weekdays;
        let minute_and_hour = [fields[1], fields[2]];
        let is_fixed_time = minute_and_hour
            .iter()
            .all(|field| !field.starts_with(['*', '?']));
        // Cron, too, requires both if either day begins with `*`, as `*/2` does.
        let must_match_both_days =
            dialect == Dialect::Metronome || ambiguous_days(expression).is_none();
        // `sloppy_ranges` accepts a step without a full range, such as `0/10` or `/10`.
        let parser = CronParser::builder()
            .sloppy_ranges(true)
            .dom_and_dow(must_match_both_days);
        let cron = parser.build().parse(&fields.join(" "));
        Ok(Self {
            cron: cron.map_err(|error| syntax_error(expression, &error.to_string()))?,
            zone,
            is_fixed_time,
        })
    }

    /// The first due time after `after`; `None` if there is none.
    #[must_use]
    pub fn next(&self, after: WallTime) -> Option<WallTime> {
        let after = Timestamp::from_second(i64::try_from(after.0 / 1000).ok()?).ok()?;
        let due = if self.is_fixed_time {
            self.next_fixed(after)?
        } else {
            let from = after.to_zoned_datetime(self.zone.clone());
            self.cron
                .find_next_occurrence(&from, INCLUDES_START)
                .ok()?
                .timestamp()
        };
        Some(WallTime(u64::try_from(due.as_second()).ok()? * 1000))
    }

    /// The next due time of an expression with a fixed time of day. The search is in local time,
    /// and passes over the second occurrence of a time that a clock change repeats.
    fn next_fixed(&self, after: Timestamp) -> Option<Timestamp> {
        let mut local = self.zone.to_datetime(after);
        loop {
            local = self
                .cron
                .find_next_occurrence(&local, INCLUDES_START)
                .ok()?;
            let due = self.resolve(local)?;
            if due > after {
                return Some(due);
            }
        }
    }

    /// A repeated local time means its first occurrence, and a skipped one the end of the gap.
    fn resolve(&self, local: DateTime) -> Option<Timestamp> {
        let ambiguous = self.zone.to_ambiguous_timestamp(local);
        let is_skipped = matches!(ambiguous.offset(), AmbiguousOffset::Gap { .. });
        let earlier = ambiguous.earlier().ok()?;
        if is_skipped {
            // `earlier` lies before the gap, and `following` lists the zone's clock changes after it. The first of
            // them is the instant at which the clock jumps to the end of the gap.
            Some(self.zone.following(earlier).next()?.timestamp())
        } else {
            Some(earlier)
        }
    }

    /// All due times after `after`.
    pub fn due_times(&self, after: WallTime) -> impl Iterator<Item = WallTime> {
        std::iter::successors(self.next(after), |due| self.next(*due))
    }

    /// Reads an instant, or a date or time of this zone. `None` if it is invalid, or not after the start of 1970.
    pub(crate) fn parse_time(&self, text: &str, end: RangeEnd) -> Option<WallTime> {
        let text = text.trim();
        let instant = match text.parse::<Timestamp>() {
            Ok(instant) => instant,
            // The parser of local times would ignore the name of a zone.
            Err(_) if text.contains('[') => return None,
            Err(_) if text.contains(['T', 't', ' ']) => self.resolve(text.parse().ok()?)?,
            Err(_) => {
                let day: Date = text.parse().ok()?;
                match end {
                    RangeEnd::First => self.resolve(day.into())?,
                    // Counted back from the next day, because a clock change may skip or repeat the last hour.
                    RangeEnd::Last => self
                        .resolve(day.tomorrow().ok()?.into())?
                        .checked_sub(SignedDuration::from_millis(1))
                        .ok()?,
                }
            }
        };
        u64::try_from(instant.as_millisecond())
            .ok()
            .filter(|ms| *ms > 0)
            .map(WallTime)
    }

    /// The expression in English.
    #[must_use]
    pub fn description(&self) -> String {
        self.cron.describe().trim_end_matches('.').to_owned()
    }

    /// A time with its text in this zone.
    #[must_use]
    pub fn describe(&self, time: WallTime) -> DueTime {
        let instant = i64::try_from(time.0)
            .ok()
            .and_then(|ms| Timestamp::from_millisecond(ms).ok());
        let instant = instant.unwrap_or(Timestamp::MAX);
        DueTime {
            ms: time.0,
            local: instant
                .display_with_offset(self.zone.to_offset(instant))
                .to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn due_times(expression: &str, zone: &str, after: &str, n: usize) -> Vec<String> {
        let table = Timetable::new(expression, time_zone(zone).unwrap(), Dialect::Cron).unwrap();
        let after = WallTime(after.parse::<Timestamp>().unwrap().as_millisecond() as u64);
        let all = table.due_times(after).take(n);
        all.map(|due| table.describe(due).local[5..].to_owned())
            .collect()
    }

    #[test]
    fn a_fixed_time_is_due_once_when_it_is_skipped_or_repeated() {
        let berlin = |after| due_times("30 2 * * *", "Europe/Berlin", after, 2);
        assert_eq!(
            berlin("2027-03-27T12:00Z"),
            ["03-28T03:00:00+02:00", "03-29T02:30:00+02:00"]
        );
        assert_eq!(
            berlin("2027-10-30T12:00Z"),
            ["10-31T02:30:00+02:00", "11-01T02:30:00+01:00"]
        );
        assert_eq!(berlin("2027-10-31T02:10+01:00")[0], "11-01T02:30:00+01:00");
    }

    #[test]
    fn an_hourly_expression_is_due_in_both_repeated_hours() {
        let due = due_times("@hourly", "Europe/Berlin", "2027-10-31T01:30+02:00", 3);
        assert_eq!(
            due,
            [
                "10-31T02:00:00+02:00",
                "10-31T02:00:00+01:00",
                "10-31T03:00:00+01:00"
            ]
        );
    }

    #[test]
    fn a_fixed_time_is_not_due_again_after_a_start_in_the_repeated_hour() {
        let due = due_times(
            "0-30 0 * * *",
            "America/Havana",
            "2022-11-06T00:23-05:00",
            1,
        );
        assert_eq!(due, ["11-07T00:00:00-05:00"]);
    }

    #[test]
    fn an_expression_follows_the_clock_through_a_change_of_half_an_hour() {
        let island = |expression, after| due_times(expression, "Australia/Lord_Howe", after, 2);
        assert_eq!(
            island("32 * * * *", "2021-10-03T01:00+10:30"),
            ["10-03T01:32:00+10:30", "10-03T02:32:00+11:00"]
        );
        assert_eq!(
            island("53 * * * *", "2018-04-01T01:00+11:00"),
            ["04-01T01:53:00+11:00", "04-01T01:53:00+10:30"]
        );
    }

    #[test]
    fn an_expression_that_follows_the_clock_is_not_due_at_a_skipped_midnight() {
        let due = due_times(
            "0 */10 15 * *",
            "America/Sao_Paulo",
            "2017-10-14T18:50-03:00",
            1,
        );
        assert_eq!(due, ["10-15T10:00:00-02:00"]);
    }

    #[test]
    fn a_range_from_zero_to_sunday_is_one_day() {
        let utc = |expression| due_times(expression, "UTC", "2027-01-01T12:00Z", 2);
        let sundays = ["01-03T00:00:00+00:00", "01-10T00:00:00+00:00"];
        assert_eq!(utc("0 0 * * 0-SUN"), sundays);
        assert_eq!(utc("0 0 * * 7,00-sun/2"), sundays);
        assert_eq!(
            utc("0 0 * * SAT-SUN"),
            ["01-02T00:00:00+00:00", "01-03T00:00:00+00:00"]
        );
    }

    #[test]
    fn the_sixth_field_is_the_year_and_seven_fields_begin_with_the_second() {
        let utc = |expression| due_times(expression, "UTC", "2027-01-01T00:00:00.5Z", 2);
        assert_eq!(utc("0 0 1 6 * 2027"), ["06-01T00:00:00+00:00"]);
        assert_eq!(
            utc("*/10 * * * * * *"),
            ["01-01T00:00:10+00:00", "01-01T00:00:20+00:00"]
        );
        assert_eq!(utc("0 0 30 2 *"), [""; 0]);
    }

    #[test]
    fn errors_name_the_value_and_a_remedy() {
        assert!(
            time_zone("Berlin")
                .unwrap_err()
                .to_string()
                .ends_with("did you mean 'Europe/Berlin'?")
        );
        let error = Timetable::new("0 30 2 * * *", TimeZone::UTC, Dialect::Cron)
            .unwrap_err()
            .to_string();
        assert!(
            error.starts_with("'0 30 2 * * *' is not valid") && error.contains("seven fields"),
            "{error}"
        );
    }

    #[test]
    fn expressions_of_other_dialects_get_a_warning() {
        for (expression, part) in [
            ("0 0 2 * * *", "write '0 0 2 * * * *'"),
            ("*/90 * * * *", "not every 90 minutes"),
            ("0 0 */7 * * * *", "not every 7 hours"),
            ("0 0 9 ? * 2-6 *", "Quartz"),
            ("0 9 1-7 * 1", "MON#1"),
        ] {
            assert!(
                warning(expression, Dialect::Cron).unwrap().contains(part),
                "{expression}"
            );
        }
        for plain in [
            "@daily",
            "*/15 */6 * * 1-5",
            "0 0 1 6 * 2027",
            "0 9 ? * MON",
        ] {
            assert_eq!(warning(plain, Dialect::Cron), None);
        }
    }

    #[test]
    fn a_day_ends_after_its_repeated_last_hour() {
        let table = Timetable::new(
            "@hourly",
            time_zone("America/Santiago").unwrap(),
            Dialect::Cron,
        )
        .unwrap();
        let end = table.parse_time("2024-04-06", RangeEnd::Last).unwrap();
        assert_eq!(table.describe(end).local, "2024-04-06T23:59:59.999-04:00");
    }
}
