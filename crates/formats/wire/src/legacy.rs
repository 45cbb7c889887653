//! JSON forms shared by the legacy endpoints (such as `/state`) of masters and agents: resources, attributes,
//! capabilities, chunks of files.

use std::collections::{BTreeMap, BTreeSet};

use regency_resources::{Milli, Quantities, Resources, Value};
use serde::Serialize;
use serde::ser::{SerializeMap, Serializer};

use crate::abilities::Ability;
use crate::v1::agent_info::capability::Type as AgentCapability;
use crate::v1::{Attribute, value};

/// The capabilities that every Regency agent has.
const AGENT_CAPABILITIES: [AgentCapability; 7] = [
    AgentCapability::MultiRole,
    AgentCapability::HierarchicalRole,
    AgentCapability::ReservationRefinement,
    // There are no resource providers, but frameworks request operation feedback only from agents with this capability,
    // as in Mesos.
    AgentCapability::ResourceProvider,
    AgentCapability::ResizeVolume,
    AgentCapability::AgentOperationFeedback,
    AgentCapability::AgentDraining,
];

/// The `AgentInfo.Capability` values of an agent with these abilities.
#[must_use]
pub fn agent_capabilities(abilities: &BTreeSet<Ability>) -> Vec<AgentCapability> {
    let mut capabilities = Vec::with_capacity(AGENT_CAPABILITIES.len() + 1);
    capabilities.extend(AGENT_CAPABILITIES);
    if abilities.contains(&Ability::Limits) {
        capabilities.push(AgentCapability::TaskResourceLimits);
    }
    capabilities
}

/// Resources as one object of sums: the four well-known scalars always, other scalars as
/// numbers, ranges and sets as text; revocable ones under keys of their own.
#[derive(Debug)]
pub struct ResourceTotals(pub Resources);

/// The scalars that are shown even when there are none.
const STANDARD_SCALARS: [&str; 4] = ["disk", "mem", "gpus", "cpus"];

impl Serialize for ResourceTotals {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Sums { standard, others } = sum_by_name(&self.0);
        let mut map = serializer.serialize_map(None)?;
        for (name, amount) in STANDARD_SCALARS.iter().zip(standard) {
            map.serialize_entry(name, &amount.to_f64())?;
        }
        for ((name, revocable), value) in others {
            let suffix = if revocable { "_revocable" } else { "" };
            let key = format!("{name}{suffix}");
            match value {
                Value::Scalar(amount) => map.serialize_entry(&key, &amount.to_f64())?,
                Value::Ranges(ranges) => map.serialize_entry(&key, &ranges.to_string())?,
                Value::Set(set) => map.serialize_entry(&key, &set.to_string())?,
            }
        }
        map.end()
    }
}

struct Sums<'a> {
    /// The amounts of `STANDARD_SCALARS` that are not revocable.
    standard: [Milli; STANDARD_SCALARS.len()],
    /// By name and by whether they are revocable.
    others: BTreeMap<(&'a str, bool), Value>,
}

fn sum_by_name(resources: &Resources) -> Sums<'_> {
    let mut standard_totals = [Milli::ZERO; STANDARD_SCALARS.len()];
    let mut others: BTreeMap<(&str, bool), Value> = BTreeMap::new();
    for entry in resources.entries() {
        let name = entry.key.name.as_str();
        // A shared resource counts once, however many tasks use it.
        let copies = if entry.key.shared { 1 } else { entry.copies };
        let value = match &entry.value {
            Value::Scalar(amount) => {
                Value::Scalar(Milli(amount.0.saturating_mul(i64::from(copies))))
            }
            other => other.clone(),
        };
        if let Value::Scalar(amount) = &value
            && !entry.key.revocable
            && let Some(at) = STANDARD_SCALARS
                .iter()
                .position(|standard| *standard == name)
        {
            standard_totals[at] += *amount;
            continue;
        }
        others
            .entry((name, entry.key.revocable))
            .and_modify(|total| *total = merge_values(total, &value))
            .or_insert(value);
    }
    Sums {
        standard: standard_totals,
        others,
    }
}

/// The sum of two values of the same type. If the types differ, the first value is returned: Mesos refuses an agent
/// that has two types under one resource name.
fn merge_values(value: &Value, other: &Value) -> Value {
    match (value, other) {
        (Value::Scalar(a), Value::Scalar(b)) => Value::Scalar(*a + *b),
        (Value::Ranges(a), Value::Ranges(b)) => Value::Ranges(a.union(b)),
        (Value::Set(a), Value::Set(b)) => Value::Set(a.union(b)),
        (first, _) => first.clone(),
    }
}

/// [`Quantities`] as an object of numbers.
#[derive(Debug)]
pub struct Amounts(pub Quantities);

impl Serialize for Amounts {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, amount)| (name, amount.to_f64())))
    }
}

/// The limits of a task by resource: numbers, or `"Infinity"` where there is none, as in messages.
#[derive(Debug)]
pub struct Limits(pub BTreeMap<String, value::Scalar>);

impl Serialize for Limits {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, limit)| {
            let json_value = if limit.value.is_finite() {
                NumberOrText::Number(limit.value)
            } else {
                NumberOrText::Text("Infinity".to_owned())
            };
            (name, json_value)
        }))
    }
}

/// Attributes as one object. Of several under one name the last is shown.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub struct Attributes(BTreeMap<String, NumberOrText>);

/// A value that is written as a JSON number or string.
#[derive(Debug, Serialize)]
#[serde(untagged)]
enum NumberOrText {
    Number(f64),
    Text(String),
}

impl Attributes {
    /// Attributes as an agent gives them.
    #[must_use]
    pub fn new(attributes: Vec<Attribute>) -> Self {
        let entries = attributes.into_iter().map(|attribute| {
            let value = if let Some(scalar) = attribute.scalar {
                NumberOrText::Number(scalar.value)
            } else if let Some(ranges) = attribute.ranges {
                NumberOrText::Text(ranges_text(&ranges))
            } else if let Some(set) = attribute.set {
                NumberOrText::Text(format!("{{{}}}", set.item.join(", ")))
            } else {
                NumberOrText::Text(attribute.text.unwrap_or_default().value)
            };
            (attribute.name, value)
        });
        Self(entries.collect())
    }
}

fn ranges_text(ranges: &value::Ranges) -> String {
    let parts: Vec<String> = ranges
        .range
        .iter()
        .map(|range| format!("{}-{}", range.begin, range.end))
        .collect();
    format!("[{}]", parts.join(", "))
}

/// Decodes a chunk of a file as text, omitting a truncated character at its end: readers continue after the bytes they
/// received.
#[must_use]
pub fn decode_whole_characters(bytes: &[u8]) -> String {
    let end = match std::str::from_utf8(bytes) {
        // No `error_len` means that the bytes end inside a character. A chunk with nothing before that character is
        // kept whole, so that the reader makes progress.
        Err(error) if error.error_len().is_none() && error.valid_up_to() > 0 => error.valid_up_to(),
        _ => bytes.len(),
    };
    String::from_utf8_lossy(&bytes[..end]).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resources(text: &str) -> Resources {
        regency_resources::parse::resources(text, "*").expect("a test's resources parse")
    }

    fn json(value: &impl Serialize) -> String {
        serde_json::to_string(value).expect("it is JSON")
    }

    #[test]
    fn sums_are_numbers_and_the_rest_is_text() {
        let model = ResourceTotals(resources(
            "cpus:1;cpus(eng):1.5;ports:[3-4, 1-1];words:{b,a};fpga:2",
        ));
        assert_eq!(
            json(&model),
            r#"{"disk":0.0,"mem":0.0,"gpus":0.0,"cpus":2.5,"fpga":2.0,"ports":"[1-1, 3-4]","words":"{a, b}"}"#
        );
        assert_eq!(
            json(&ResourceTotals(Resources::default())),
            r#"{"disk":0.0,"mem":0.0,"gpus":0.0,"cpus":0.0}"#
        );
    }

    #[test]
    fn revocable_resources_have_their_own_key() {
        let mut key = regency_resources::ResourceKey::new("cpus");
        key.revocable = true;
        let revocable: Resources = std::iter::once((key, Value::units(3))).collect();
        assert_eq!(
            json(&ResourceTotals(resources("cpus:1") + revocable)),
            r#"{"disk":0.0,"mem":0.0,"gpus":0.0,"cpus":1.0,"cpus_revocable":3.0}"#
        );
    }

    #[test]
    fn a_limit_is_a_number_or_there_is_none() {
        let limits = [("mem", 64.0), ("cpus", f64::INFINITY)];
        let limits = limits.map(|(name, value)| (name.to_owned(), value::Scalar { value }));
        assert_eq!(
            json(&Limits(limits.into())),
            r#"{"cpus":"Infinity","mem":64.0}"#
        );
    }

    #[test]
    fn a_character_that_is_cut_off_is_left_for_the_next_piece() {
        let text = "aä";
        assert_eq!(decode_whole_characters(text.as_bytes()), text);
        assert_eq!(decode_whole_characters(&text.as_bytes()[..2]), "a");
        // What never was text is shown all the same, and does not stop the reader.
        assert_eq!(decode_whole_characters(&[0xc3]), "\u{fffd}");
        assert_eq!(decode_whole_characters(&[b'a', 0xff, b'b']), "a\u{fffd}b");
    }

    #[test]
    fn attributes_are_numbers_or_text() {
        let scalar = Attribute {
            name: "level".into(),
            scalar: Some(value::Scalar { value: 3.0 }),
            ..Attribute::default()
        };
        let ranges = Attribute {
            name: "slots".into(),
            ranges: Some(value::Ranges {
                range: vec![value::Range { begin: 1, end: 2 }],
            }),
            ..Attribute::default()
        };
        let text = Attribute {
            name: "rack".into(),
            text: Some(value::Text { value: "r1".into() }),
            ..Attribute::default()
        };
        assert_eq!(
            json(&Attributes::new(vec![scalar, ranges, text])),
            r#"{"level":3.0,"rack":"r1","slots":"[1-2]"}"#
        );
    }
}
