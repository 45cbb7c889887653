//! Marathon's label selector, the `label` parameter: `tier==web, env!=test, zone in (a, b), team notin (x), public`.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::LazyLock;

use regex::Regex;

use crate::Error;

/// A name or value. A backslash takes the next character as it is.
const WORD: &str = r"(?:\\.|[^\\\s,()=!])+";

static WORDS: LazyLock<Regex> = LazyLock::new(|| Regex::new(WORD).expect("it is constant"));
/// One condition, with the comma after it.
static TERM: LazyLock<Regex> = LazyLock::new(|| {
    let comparison = format!(r"\s*(?P<operator>==|!=)\s*(?P<value>{WORD})");
    let list = format!(r"\s*{WORD}\s*(?:,\s*{WORD}\s*)*");
    let set = format!(r"\s+(?P<set_operator>in|notin)\s*\((?P<list>{list})\)");
    let term = format!(r"^\s*(?P<label>{WORD})(?:{comparison}|{set})?\s*(?:,|$)");
    Regex::new(&term).expect("it is constant")
});

/// Conditions on labels, all of which must hold. Each requires its label to exist.
#[derive(Debug, Clone, Default)]
pub struct LabelSelector(Vec<Term>);

#[derive(Debug, Clone)]
struct Term {
    label: String,
    allowed: AllowedValues,
}

#[derive(Debug, Clone)]
enum AllowedValues {
    Any,
    Only(Vec<String>),
    Except(Vec<String>),
}

impl LabelSelector {
    pub(super) fn matches(&self, labels: &BTreeMap<String, String>) -> bool {
        self.0.iter().all(|term| {
            let Some(value) = labels.get(&term.label) else {
                return false;
            };
            match &term.allowed {
                AllowedValues::Any => true,
                AllowedValues::Only(values) => values.contains(value),
                AllowedValues::Except(values) => !values.contains(value),
            }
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
            let group = |name: &str| found.name(name).map(|it| it.as_str());
            let words = WORDS.find_iter(group("value").or(group("list")).unwrap_or_default());
            let values = words.map(|it| unescaped(it.as_str())).collect();
            let allowed = match group("operator").or(group("set_operator")) {
                None => AllowedValues::Any,
                Some("==" | "in") => AllowedValues::Only(values),
                Some(_) => AllowedValues::Except(values),
            };
            terms.push(Term {
                label: unescaped(&found["label"]),
                allowed,
            });
            rest = &rest[found[0].len()..];
        }
        Ok(Self(terms))
    }
}

/// Removes the escapes: `a\,b` becomes `a,b`, and `a\\b` becomes `a\b`.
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
