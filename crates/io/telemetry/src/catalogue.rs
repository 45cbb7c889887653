//! The catalogue of metrics: name, kind, labels and help text in one table, used to register them with the recorder,
//! initialize them to zero, and generate the manual.
//!
//! A crate lists its metrics with [`catalogue!`](crate::catalogue!).

use std::fmt::Write as _;

use metrics::{counter, describe_counter, describe_gauge, describe_histogram, gauge};

/// The way to aggregate the series of several processes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// From the replicated state, the same on each master: combine with `max`.
    Cluster,
    /// Known to the leader, not a number elsewhere: combine with `max`.
    Leader,
    /// Specific to one process: combine with `sum`, or view each separately.
    Process,
}

/// The type of a metric, as Prometheus has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Only rises, from zero at the start of the process.
    Counter,
    /// A counter with fractions, which the recorder lacks. It is written at each scrape, by [`crate::Gauges`].
    FractionalCounter,
    /// A current value, absent until it is measured.
    Gauge,
    /// A gauge that begins at 0, such as a number of connections.
    FromZero,
    /// A distribution.
    Histogram,
}

/// A label of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Label {
    /// Its name.
    pub name: &'static str,
    /// All its values, if they are known beforehand; empty for others, such as roles.
    pub values: &'static [&'static str],
}

/// One metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Metric {
    /// Its name with the unit at its end: `_seconds`, `_bytes`, `_ratio`, `_total` for counters.
    pub name: &'static str,
    /// Its type.
    pub kind: Kind,
    /// The metric's scope, which determines how to aggregate it.
    pub scope: Scope,
    /// Its labels.
    pub labels: &'static [Label],
    /// Its help text.
    pub help: &'static str,
}

/// Defines the metrics of a crate: a constant with the name of each, for the code that emits it, and a table of all.
///
/// The comment above a metric is its description in `/metrics` and in the manual. Labels follow in brackets, with
/// all their values if these are known beforehand.
///
/// ```
/// const RESULT: &str = "result";
///
/// regency_telemetry::catalogue! {
///     /// The metrics of the kitchen.
///     pub const METRICS;
///
///     /// Meals that were served or sent back.
///     MEALS = "kitchen_meals_total", Counter, Process, [RESULT => ["served", "sent_back"]];
///     /// Age of the oldest order at each table.
///     ORDER_AGE = "kitchen_order_age_seconds", Gauge, Process, ["table"];
/// }
///
/// assert_eq!(MEALS, METRICS[0].name);
/// assert_eq!(METRICS[1].help, "Age of the oldest order at each table");
/// ```
#[macro_export]
macro_rules! catalogue {
    (@values) => { &[] };
    (@values $values:expr) => { &$values };
    (
        $(#[$about:meta])*
        $vis:vis const $table:ident;
        $(
            $(#[doc = $help:literal])+
            $metric:ident = $name:literal, $kind:ident, $scope:ident
            $(, [$label:expr $(=> $values:expr)?])*;
        )+
    ) => {
        $(
            $(#[doc = $help])+
            pub(crate) const $metric: &str = $name;
        )+
        $(#[$about])*
        $vis const $table: &[$crate::catalogue::Metric] = &[$(
            $crate::catalogue::Metric {
                // Not the constant: the compiler then warns of an unused constant, which is a metric that is never
                // emitted.
                name: $name,
                kind: $crate::catalogue::Kind::$kind,
                scope: $crate::catalogue::Scope::$scope,
                labels: &[$(
                    $crate::catalogue::Label {
                        name: $label,
                        values: $crate::catalogue!(@values $($values)?),
                    }
                ),*],
                help: $crate::catalogue::help_of(concat!($($help),+)),
            }
        ),+];
    };
}

/// The description that a comment makes: without the space in front and the last full stop, as is usual in
/// `/metrics`.
#[doc(hidden)]
#[must_use]
pub const fn help_of(comment: &'static str) -> &'static str {
    let comment = comment.trim_ascii();
    match comment.as_bytes() {
        [text @ .., b'.'] => comment.split_at(text.len()).0,
        _ => comment,
    }
}

impl Metric {
    /// Returns the metric's unit, derived from its name; empty for plain numbers.
    #[must_use]
    pub fn unit(&self) -> &'static str {
        let name = self
            .name
            .trim_end_matches("_max")
            .trim_end_matches("_total");
        [
            ("_timestamp_seconds", "seconds since 1970"),
            ("_seconds", "seconds"),
            ("_bytes", "bytes"),
            ("_ratio", "0 to 1"),
        ]
        .into_iter()
        .find_map(|(end, unit)| name.ends_with(end).then_some(unit))
        .unwrap_or_default()
    }

    /// Describes it to the recorder. A counter begins at zero with every value of its labels, so that
    /// `increase` sees the first event.
    fn register(&self) {
        match self.kind {
            Kind::Gauge => describe_gauge!(self.name, self.help),
            Kind::FromZero => {
                describe_gauge!(self.name, self.help);
                for labels in combinations(self.labels) {
                    gauge!(self.name, labels).increment(0.0);
                }
            }
            Kind::FractionalCounter => {}
            Kind::Histogram => describe_histogram!(self.name, self.help),
            Kind::Counter => {
                describe_counter!(self.name, self.help);
                for labels in combinations(self.labels) {
                    counter!(self.name, labels).increment(0);
                }
            }
        }
    }
}

/// Describes metrics to the recorder and begins their counters at zero.
pub fn register(metrics: &[Metric]) {
    for metric in metrics {
        metric.register();
    }
}

/// Each combination of the values of labels; none if one of them has values that are not known beforehand.
fn combinations(labels: &[Label]) -> Vec<Vec<metrics::Label>> {
    let mut combinations: Vec<Vec<metrics::Label>> = vec![Vec::new()];
    for label in labels {
        let mut extended = Vec::new();
        for prefix in &combinations {
            for value in label.values {
                let mut combination = prefix.clone();
                combination.push(metrics::Label::from_static_parts(label.name, value));
                extended.push(combination);
            }
        }
        combinations = extended;
    }
    combinations
}

/// A table of metrics for the manual, sorted by name.
#[must_use]
pub fn table(metrics: &[Metric]) -> String {
    let mut sorted: Vec<&Metric> = metrics.iter().collect();
    sorted.sort_by_key(|metric| metric.name);
    let mut table =
        "| metric | type | scope | labels | unit | meaning |\n|---|---|---|---|---|---|\n"
            .to_owned();
    for metric in sorted {
        let kind = match metric.kind {
            Kind::Counter | Kind::FractionalCounter => "counter",
            Kind::Gauge | Kind::FromZero => "gauge",
            Kind::Histogram => "histogram",
        };
        let scope = match metric.scope {
            Scope::Cluster => "cluster",
            Scope::Leader => "leader",
            Scope::Process => "process",
        };
        let labels: Vec<String> = metric.labels.iter().map(Label::markdown_cell).collect();
        let _ = writeln!(
            table,
            "| `{}` | {kind} | {scope} | {} | {} | {} |",
            metric.name,
            labels.join("; "),
            metric.unit(),
            metric.help.replace('|', "\\|")
        );
    }
    table
}

impl Label {
    fn markdown_cell(&self) -> String {
        match self.values {
            [] => format!("`{}`", self.name),
            values => format!("`{}`: {}", self.name, values.join(", ")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::install_metrics;

    crate::catalogue! {
        /// The metrics of these tests.
        const METRICS;

        /// Events of the
        /// test. All of them.
        EVENTS = "regency_test_catalogue_total", Counter, Process,
            ["way" => ["in", "out"]], ["end" => ["good", "bad"]];
        /// Events of a role
        OPEN = "regency_test_catalogue_open_total", Counter, Leader, ["role"];
        /// Largest | event
        LARGEST = "regency_test_catalogue_bytes_max", Gauge, Cluster;
        /// Events now
        NOW = "regency_test_catalogue_now", FromZero, Process;
    }

    #[test]
    fn counters_exist_from_the_start_with_every_label_that_is_known() {
        let recorder = install_metrics().expect("nobody else installs one");
        register(METRICS);
        let rendered = recorder.render();
        for way in ["in", "out"] {
            for end in ["good", "bad"] {
                let line = format!("{EVENTS}{{way=\"{way}\",end=\"{end}\"}} 0");
                assert!(rendered.contains(&line), "no '{line}' in:\n{rendered}");
            }
        }
        assert!(!rendered.contains(&format!("{OPEN}{{")));
        assert!(!rendered.contains(&format!("\n{LARGEST} ")));
        assert!(rendered.contains(&format!("\n{NOW} 0\n")), "{rendered}");
    }

    #[test]
    fn the_table_has_a_line_for_each() {
        let table = table(METRICS);
        let lines: Vec<&str> = table.lines().skip(2).collect();
        assert_eq!(
            lines,
            [
                r"| `regency_test_catalogue_bytes_max` | gauge | cluster |  | bytes | Largest \| event |",
                "| `regency_test_catalogue_now` | gauge | process |  |  | Events now |",
                "| `regency_test_catalogue_open_total` | counter | leader | `role` |  | Events of a role |",
                "| `regency_test_catalogue_total` | counter | process | `way`: in, out; `end`: good, bad |  | Events of the test. All of them |",
            ]
        );
    }
}
