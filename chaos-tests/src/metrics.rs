//! A parser of the metrics list in `docs/reference/metrics.md`, which is generated from the code, and checks of the metric names
//! in dashboards, alerts and runbooks.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Labels that any series may have, from Prometheus or because of its type.
const COMMON_LABELS: [&str; 7] = [
    "cluster",
    "instance",
    "job",
    "le",
    "quantile",
    "__name__",
    "alertname",
];
/// The suffixes of a histogram's series.
const HISTOGRAM_SUFFIXES: [&str; 3] = ["_bucket", "_sum", "_count"];

/// One entry of the metrics list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetricSpec {
    /// `counter`, `gauge` or `histogram`.
    pub kind: String,
    /// `cluster`, `leader` or `process`.
    pub scope: String,
    /// Names of labels with all their values; none where any value may occur.
    pub labels: BTreeMap<String, BTreeSet<String>>,
}

/// All metrics of masters or of agents, by name.
#[derive(Debug, Clone, Default)]
pub struct Catalogue(pub BTreeMap<String, MetricSpec>);

impl Catalogue {
    /// Reads a section of the document, `Masters`, `Agents`, `Discovery` or `Workloads`.
    ///
    /// # Panics
    /// When it is not there.
    #[must_use]
    pub fn from_section(section: &str) -> Self {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/metrics.md");
        let text = std::fs::read_to_string(path).expect("the document");
        let (_, text) = text
            .split_once(&format!("\n## {section}\n"))
            .expect("the section");
        let text = text.split("\n## ").next().expect("the first part");
        Self(text.lines().filter_map(row).collect())
    }

    /// The metrics of all processes together.
    #[must_use]
    pub fn from_all_sections() -> Self {
        let mut all = Self::from_section("Masters");
        all.0.extend(Self::from_section("Agents").0);
        all.0.extend(Self::from_section("Discovery").0);
        all.0.extend(Self::from_section("Workloads").0);
        all
    }

    /// The metric that a series belongs to.
    #[must_use]
    pub fn find(&self, series: &str) -> Option<(&str, &MetricSpec)> {
        let exact = self.0.get_key_value(series);
        let found = exact.or_else(|| {
            let base = HISTOGRAM_SUFFIXES
                .iter()
                .find_map(|end| series.strip_suffix(end));
            let found = self.0.get_key_value(base?);
            found.filter(|(_, listed)| listed.kind == "histogram")
        });
        found.map(|(name, listed)| (name.as_str(), listed))
    }

    /// Checks a mention of a series for defects, such as a label that the series does not have.
    ///
    /// # Errors
    /// The first defect found.
    pub fn check(&self, mention: &Mention) -> Result<(), String> {
        let Mention { series, labels } = mention;
        let (_, listed) = self
            .find(series)
            .ok_or_else(|| format!("nobody emits {series}"))?;
        for (label, value) in labels {
            if COMMON_LABELS.contains(&label.as_str()) {
                continue;
            }
            let Some(known) = listed.labels.get(label) else {
                return Err(format!("{series} has no label '{label}'"));
            };
            // Alternatives of a pattern; other patterns and variables are taken as they are.
            let is_plain = |value: &str| value.chars().all(|c| c.is_alphanumeric() || c == '_');
            let unknown = value
                .split('|')
                .find(|value| is_plain(value) && !value.is_empty() && !known.contains(*value));
            if let Some(value) = unknown.filter(|_| !known.is_empty()) {
                return Err(format!("'{label}' of {series} is never '{value}'"));
            }
        }
        Ok(())
    }
}

/// A line of the table.
fn row(line: &str) -> Option<(String, MetricSpec)> {
    let mut cells = line.strip_prefix("| `")?.split(" | ");
    let name = cells.next()?.trim_end_matches('`').to_owned();
    let kind = cells.next()?;
    let scope = cells.next()?;
    let labels = cells.next()?;
    let label = |label: &str| {
        let (name, values) = label.strip_prefix('`')?.split_once('`')?;
        let values = values.trim_start_matches(':').split(',').map(str::trim);
        let values = values.filter(|value| !value.is_empty()).map(str::to_owned);
        Some((name.to_owned(), values.collect()))
    };
    Some((
        name,
        MetricSpec {
            kind: kind.to_owned(),
            scope: scope.to_owned(),
            labels: labels.split("; ").filter_map(label).collect(),
        },
    ))
}

/// A series named in a query, a rule, a text, or by `/metrics`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mention {
    /// Its name.
    pub series: String,
    /// Labels with the value or pattern to match; empty where only the label is named.
    pub labels: Vec<(String, String)>,
}

/// All series of Regency that a text names. What ends with `_` names a family, and is left out.
#[must_use]
pub fn mentions(text: &str) -> Vec<Mention> {
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == ':';
    let mut found = Vec::new();
    let mut rest = text;
    while let Some(at) = rest.find("regency_") {
        let begins = !rest[..at].ends_with(is_name);
        let named = &rest[at..];
        let end = named.find(|c| !is_name(c)).unwrap_or(named.len());
        let (name, after) = named.split_at(end);
        rest = after;
        // Behind a name it is punctuation, in one it makes the name of a recording rule.
        let name = name.trim_end_matches(':');
        if !begins || name.ends_with('_') || name.contains(':') {
            continue;
        }
        let selector = after.trim_start().strip_prefix('{');
        let selector = selector.and_then(|selector| Some(selector.split_once('}')?.0));
        found.push(Mention {
            series: name.to_owned(),
            labels: selector.map(matchers).unwrap_or_default(),
        });
    }
    found
}

/// A line of `/metrics` with its value; nothing for comments.
#[must_use]
pub fn exported(line: &str) -> Option<(Mention, f64)> {
    let (series, value) = line.rsplit_once(' ')?;
    let (series, labels) = series.split_once('{').unwrap_or((series, ""));
    let mention = Mention {
        series: series.to_owned(),
        labels: matchers(labels.trim_end_matches('}')),
    };
    Some((mention, value.parse().ok()?)).filter(|_| !line.starts_with('#'))
}

/// `a="x",b=~"y|z"`, or only names.
fn matchers(selector: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    let mut rest = selector;
    loop {
        rest = rest.trim_start_matches(|c: char| c == ',' || c.is_whitespace());
        let end = rest.find(['=', '!', ',']).unwrap_or(rest.len());
        let (label, after) = rest.split_at(end);
        if label.is_empty() {
            return found;
        }
        let value = after.trim_start_matches(['=', '!', '~', ' ']);
        let (value, after) = match value.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"').unwrap_or((quoted, "")),
            None => ("", after),
        };
        found.push((label.trim().to_owned(), value.to_owned()));
        rest = after;
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use serde_json::Value;

    use super::*;
    use crate::doc_commands::checkout;

    fn catalogue() -> Catalogue {
        let rows = [
            "| `regency_a_total` | counter | process | `way`: in, out; `code` |  | Some |",
            "| `regency_b_seconds` | histogram | process |  | seconds | Some |",
        ];
        Catalogue(rows.iter().filter_map(|line| row(line)).collect())
    }

    #[test]
    fn series_are_found_in_queries_texts_and_metrics() {
        let text = r#"rate(regency_a_total{way=~"in|out", code!="200"}[5m]) / regency_b_seconds_count
            and `regency_a_total{code}`, all of `regency_raft_`, max:regency_a_total:sum"#;
        let label = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let mention = |series: &str, labels: &[(String, String)]| Mention {
            series: series.to_owned(),
            labels: labels.to_vec(),
        };
        assert_eq!(
            mentions(text),
            [
                mention(
                    "regency_a_total",
                    &[label("way", "in|out"), label("code", "200")]
                ),
                mention("regency_b_seconds_count", &[]),
                mention("regency_a_total", &[label("code", "")]),
            ]
        );
    }

    #[test]
    fn lines_of_metrics_are_read() {
        let (mention, value) = exported(r#"a_total{way="in",code="200"} 3"#).expect("a series");
        assert_eq!((mention.series.as_str(), value), ("a_total", 3.0));
        assert_eq!(mention.labels.len(), 2);
        assert!(exported("up NaN").is_some_and(|(_, value)| value.is_nan()));
        assert_eq!(exported("# HELP up 1"), None);
    }

    #[test]
    fn a_series_that_is_not_listed_is_reported() {
        let check = |text: &str| {
            let mention = mentions(text).pop().expect("a series");
            catalogue().check(&mention)
        };
        for good in [
            r#"regency_a_total{way="in",code="404",instance="x"}"#,
            r#"regency_a_total{way=~"$way"}"#,
            r#"regency_b_seconds_bucket{le="1"}"#,
        ] {
            assert_eq!(check(good), Ok(()), "{good}");
        }
        for (bad, why) in [
            ("regency_c", "nobody emits regency_c"),
            ("regency_a_total_bucket", "nobody emits"),
            (r#"regency_a_total{way="up"}"#, "never 'up'"),
            (r#"regency_a_total{way=~"in|up"}"#, "never 'up'"),
            (r#"regency_a_total{node="1"}"#, "no label 'node'"),
        ] {
            let told = check(bad).expect_err("it is wrong");
            assert!(told.contains(why), "{bad}: {told}");
        }
    }

    /// All files below a folder.
    fn files(folder: &Path, found: &mut Vec<PathBuf>) {
        for entry in std::fs::read_dir(folder).expect("a folder of the checkout") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                files(&path, found);
            } else {
                found.push(path);
            }
        }
    }

    /// All strings in a JSON document, a line each.
    fn strings(value: &Value, found: &mut String) {
        match value {
            Value::String(text) => {
                found.push_str(text);
                found.push('\n');
            }
            Value::Array(all) => all.iter().for_each(|value| strings(value, found)),
            Value::Object(all) => all.values().for_each(|value| strings(value, found)),
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    #[test]
    fn panels_alerts_and_runbooks_name_only_listed_metrics() {
        let mut places = Vec::new();
        for folder in ["grafana", "deploy", "docs"] {
            files(&checkout().join(folder), &mut places);
        }
        let catalogue = Catalogue::from_all_sections();
        // A word in a text counts as a metric only if it begins like one, such as `regency_raft_term`.
        let family = |name: &str| name.splitn(3, '_').take(2).collect::<Vec<_>>().join("_");
        let families: BTreeSet<String> = catalogue.0.keys().map(|name| family(name)).collect();
        let is_metric =
            |name: &str| name.matches('_').count() > 1 && families.contains(&family(name));
        let mut n_mentions = 0;
        let mut wrong = Vec::new();
        for place in places {
            let extension = place.extension().and_then(|extension| extension.to_str());
            if !matches!(extension, Some("json" | "yml" | "yaml" | "md")) {
                continue;
            }
            let mut text = std::fs::read_to_string(&place).expect("a text");
            if extension == Some("json") {
                let json = serde_json::from_str(&text).expect("JSON");
                text.clear();
                strings(&json, &mut text);
            }
            for mention in mentions(&text) {
                if extension == Some("md") && !is_metric(&mention.series) {
                    continue;
                }
                n_mentions += 1;
                if let Err(why) = catalogue.check(&mention) {
                    wrong.push(format!("{}: {why}", place.display()));
                }
            }
        }
        assert!(n_mentions > 100, "only {n_mentions} are named");
        assert!(wrong.is_empty(), "{wrong:#?}");
    }
}
