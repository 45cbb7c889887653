//! Marathon's label selector, the `label` parameter: `tier==web, env!=test, zone in (a, b), team notin (x), public`.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::LazyLock;

use regex::Regex;

use crate::Error;

/// A name or value. A backslash takes the next character as it is.
const WORD: &str = r"(?:\\.|[^\\\s,()=!])+";

static WORDS: LazyLock<Regex> = LazyLock::new(|| Regex::new(WORD).expect("it is constant"));
/// One condition. Its groups are the label (1), then operator and value (2, 3) or operator and list (4, 5).
static TERM: LazyLock<Regex> = LazyLock::new(|| {
    let comparison = format!(r"\s*(==|!=)\s*({WORD})");
    let set = format!(r"\s+(in|notin)\s*\((\s*{WORD}\s*(?:,\s*{WORD}\s*)*)\)");
    Regex::new(&format!(r"^\s*({WORD})(?:{comparison}|{set})?\s*(?:,|$)")).expect("it is constant")
});

/// Conditions on labels, all of which must hold. Each requires its label to exist.
#[derive(Debug, Clone, Default)]
pub struct LabelSelector(Vec<Term>);

#[derive(Debug, Clone)]
struct Term {
    label: String,
    values: Vec<String>,
    /// Whether the label must have one of the values, or none of them. A bare label has `false` and no values.
    must_be_among: bool,
}

impl LabelSelector {
    pub(super) fn matches(&self, labels: &BTreeMap<String, String>) -> bool {
        self.0.iter().all(|term| {
            labels
                .get(&term.label)
                .is_some_and(|value| term.values.contains(value) == term.must_be_among)
        })
    }
}

impl FromStr for LabelSelector {
    type Err = Error;

    fn from_str(mut rest: &str) -> Result<Self, Error> {
        let mut terms = Vec::new();
        while !rest.trim().is_empty() {
            let found = TERM.captures(rest).ok_or_else(|| {
                Error::Parameter(format!(
                    "invalid label selector at '{rest}'; expected 'a', 'a==b', 'a!=b', 'a in (b, c)' or 'a notin (b, c)'"
                ))
            })?;
            let either = |a, b| found.get(a).or(found.get(b)).map_or("", |it| it.as_str());
            let operator = either(2, 4);
            let values = WORDS.find_iter(either(3, 5));
            terms.push(Term {
                label: unescaped(&found[1]),
                values: values.map(|it| unescaped(it.as_str())).collect(),
                must_be_among: matches!(operator, "==" | "in"),
            });
            rest = &rest[found[0].len()..];
        }
        Ok(Self(terms))
    }
}

fn unescaped(word: &str) -> String {
    let parts: Vec<String> = word
        .split(r"\\")
        .map(|part| part.replace('\\', ""))
        .collect();
    parts.join(r"\")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_terms_must_hold() {
        let labels = [("tier", "web"), ("note", "a, b")]
            .map(|(key, value)| (key.into(), value.into()))
            .into();
        let matches = |text: &str| text.parse::<LabelSelector>().map(|it| it.matches(&labels));
        for text in [
            "",
            "tier",
            "tier == web,note",
            "tier in (db, web), tier notin (db)",
            r"note==a\,\ b",
        ] {
            assert_eq!(matches(text), Ok(true), "{text}");
        }
        for text in ["zone", "zone!=a", "tier!=web", "note, tier in (db)"] {
            assert_eq!(matches(text), Ok(false), "{text}");
        }
        for text in ["tier=web", "tier in ()", "tier in (a", ",", "a b"] {
            assert!(matches(text).is_err(), "{text}");
        }
    }
}
