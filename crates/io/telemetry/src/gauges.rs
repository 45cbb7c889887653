//! Prometheus gauges that are computed at scrape time.
//!
//! The recorder of the `metrics` crate keeps a series until the process ends, even that of a removed role. These gauges
//! keep no state between scrapes.

use std::borrow::Cow;
use std::fmt::Write as _;

use crate::catalogue::{Kind, Metric};

/// Text in Prometheus' format, to follow that of the recorder.
#[derive(Debug, Clone)]
pub struct Gauges {
    metrics: &'static [Metric],
    text: String,
}

impl Gauges {
    /// No text yet, for metrics of this table.
    #[must_use]
    pub const fn new(metrics: &'static [Metric]) -> Self {
        let text = String::new();
        Self { metrics, text }
    }

    /// Writes a gauge of the table: for each series the values of its labels, in the order of the metric's, and
    /// its value. Without a series nothing is written.
    ///
    /// # Panics
    /// When the metric is not in the table.
    pub fn write<'a, const N: usize>(
        &mut self,
        name: &str,
        series: impl IntoIterator<Item = ([&'a str; N], f64)>,
    ) {
        let metric = self.metrics.iter().find(|metric| metric.name == name);
        let metric = metric.expect("names and their table are written together");
        let kind = match metric.kind {
            Kind::FractionalCounter => "counter",
            _ => "gauge",
        };
        let mut has_header = false;
        for (values, value) in series {
            if !has_header {
                let _ = writeln!(self.text, "# HELP {name} {}", metric.help);
                let _ = writeln!(self.text, "# TYPE {name} {kind}");
                has_header = true;
            }
            self.text.push_str(name);
            let labels = metric.labels.iter().zip(values);
            for (n, (label, value)) in labels.enumerate() {
                self.text.push(if n == 0 { '{' } else { ',' });
                self.text.extend([label.name, "=\"", &escaped(value), "\""]);
            }
            self.text.push_str(if N == 0 { " " } else { "} " });
            let _ = writeln!(self.text, "{value}");
        }
    }

    /// Returns the text written so far.
    #[must_use]
    pub fn into_text(self) -> String {
        self.text
    }
}

/// A label's value as the text format wants it. The exporter's own function takes two backslashes for one that is
/// escaped already, and so gives two roles the same name.
fn escaped(value: &str) -> Cow<'_, str> {
    if !value.bytes().any(|it| matches!(it, b'\\' | b'"' | b'\n')) {
        return value.into();
    }
    let value = value.replace('\\', "\\\\").replace('"', "\\\"");
    value.replace('\n', "\\n").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    crate::catalogue! {
        /// The metrics of this test.
        const METRICS;

        /// What a role has.
        HELD = "regency_test_held", Gauge, Cluster, ["role"], ["resource" => ["cpus"]];
        /// All that there is.
        ALL = "regency_test_all", Gauge, Cluster;
        /// What nobody has.
        NONE = "regency_test_none", Gauge, Cluster;
    }

    #[test]
    fn values_of_labels_stay_what_users_wrote() {
        let mut gauges = Gauges::new(METRICS);
        let series = [([r#"a\\b"c"#, "cpus"], 1.5), (["ü{}\n", "cpus"], f64::NAN)];
        gauges.write(HELD, series);
        gauges.write(ALL, [([], 2.0)]);
        gauges.write::<0>(NONE, []);
        assert_eq!(
            gauges.into_text(),
            r#"# HELP regency_test_held What a role has
# TYPE regency_test_held gauge
regency_test_held{role="a\\\\b\"c",resource="cpus"} 1.5
regency_test_held{role="ü{}\n",resource="cpus"} NaN
# HELP regency_test_all All that there is
# TYPE regency_test_all gauge
regency_test_all 2
"#
        );
    }
}
