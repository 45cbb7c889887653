//! Parser of ACL files. Input that Mesos rejects is an error; input that it silently ignores is ignored here too, with
//! a warning.
//!
//! A file has a *list* for each action. Each *entry* of a list has two *entities*, the principals
//! and the objects that they act on:
//!
//! ```json
//! {"run_tasks": [{"principals": {"values": ["ops"]}, "users": {"type": "ANY"}}]}
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use regency_types::secret_name;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::Value;

use crate::action::{Action, ObjectKind};
use crate::hint::hint;
use crate::rule::{Acls, Entity, Entry};

pub(crate) const PERMISSIVE: &str = "permissive";
const ENTITY_FORMS: &str = r#"{"values": ["name"]}, {"type": "ANY"} or {"type": "NONE"}"#;

/// An error or warning about an ACL file, in one line.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{at}: {what}")]
pub struct Problem {
    /// The location in the file, such as `run_tasks[2].users`.
    at: String,
    what: String,
}

fn problem(at: &str, what: impl Into<String>) -> Problem {
    Problem {
        at: at.escape_debug().to_string(),
        what: what.into(),
    }
}

impl Acls {
    /// The lists in this JSON text, and warnings about parts of it that have no effect.
    ///
    /// # Errors
    /// The first part that is invalid.
    pub fn parse(text: &str) -> Result<(Self, Vec<Problem>), Problem> {
        let JsonMembers(members) = serde_json::from_str(text)
            .map_err(|error| problem("invalid JSON", format!("{error}; correct the text there")))?;
        let mut acls = Self {
            permissive: true,
            peer_clusters: BTreeSet::new(),
            lists: BTreeMap::new(),
        };
        let mut reader = ListReader::default();
        let mut seen = BTreeSet::new();
        for (name, value) in members.iter().filter(|(_, value)| !value.is_null()) {
            if !seen.insert(name) {
                reader.warn(
                    name,
                    "is given twice and only the last one applies; merge them",
                );
            }
            match Action::ALL.iter().find(|action| action.list() == name) {
                Some(action) => {
                    acls.lists
                        .insert(*action, reader.read_list(*action, value)?);
                }
                None if name == PERMISSIVE => acls.permissive = permissive(value)?,
                None => reader.warn(
                    name,
                    format!("unknown, so it never applies; {}", hint(name)),
                ),
            }
        }
        Ok((acls, reader.warnings))
    }
}

/// Mesos takes a boolean in quotes, too (`Parser` in stout's `protobuf.hpp`).
fn permissive(value: &Value) -> Result<bool, Problem> {
    let given = value.as_bool().or_else(|| value.as_str()?.parse().ok());
    given.ok_or_else(|| problem(PERMISSIVE, format!("is {value}; write true or false")))
}

/// The positions of a list's entries by each principal that they name, which saves comparing every pair of entries.
/// The key `None` has the entries of the types `ANY` and `NONE`, which match everybody.
#[derive(Default)]
struct PrincipalIndex(BTreeMap<Option<String>, Vec<usize>>);

impl PrincipalIndex {
    fn keys_of(entry: &Entry) -> Vec<Option<String>> {
        match &entry.principals {
            Entity::Some { names, .. } => names.iter().cloned().map(Some).collect(),
            Entity::Any | Entity::None => vec![None],
        }
    }

    fn insert(&mut self, principals: Vec<Option<String>>, position: usize) {
        for principal in principals {
            self.0.entry(principal).or_default().push(position);
        }
    }

    /// The entries that may match all of `principals`: those that name the first, and those that match everybody.
    fn candidates_to_cover(&self, principals: &[Option<String>]) -> impl Iterator<Item = usize> {
        let naming_first = principals.first().and_then(|first| self.0.get(first));
        let matching_everybody = self.0.get(&None::<String>);
        naming_first
            .into_iter()
            .chain(matching_everybody)
            .flatten()
            .copied()
    }
}

/// The reader of lists, which collects the warnings.
#[derive(Default)]
struct ListReader {
    warnings: Vec<Problem>,
}

impl ListReader {
    fn warn(&mut self, at: &str, what: impl Into<String>) {
        self.warnings.push(problem(at, what));
    }

    fn read_list(&mut self, action: Action, value: &Value) -> Result<Vec<Entry>, Problem> {
        let given = match value {
            Value::Array(entries) => entries,
            // A single entry is accepted as a list, just as a single value is.
            Value::Object(_) => std::slice::from_ref(value),
            _ => {
                return Err(problem(
                    action.list(),
                    format!("is {value}; write a list of entries, in [ ]"),
                ));
            }
        };
        let mut entries: Vec<Entry> = Vec::with_capacity(given.len());
        let mut index = PrincipalIndex::default();
        for (position, value) in given.iter().enumerate() {
            let at = format!("{action}[{position}]");
            let n_warnings = self.warnings.len();
            let entry = self.read_entry(&at, action, value)?;
            let principals = PrincipalIndex::keys_of(&entry);
            let covering_position = index
                .candidates_to_cover(&principals)
                .find(|earlier| entries[*earlier].covers(&entry));
            // Only the first matching entry applies, so a covered one is dead. One warning for an entry is enough.
            let has_other_warning = self.warnings.len() > n_warnings;
            if !has_other_warning && let Some(first) = covering_position {
                self.warn(&at, format!("never applies, because {action}[{first}] matches first; move it before that entry or remove it"));
            }
            index.insert(principals, position);
            entries.push(entry);
        }
        Ok(entries)
    }

    fn read_entry(&mut self, at: &str, action: Action, value: &Value) -> Result<Entry, Problem> {
        let keys = ["principals", action.object_key()];
        let mut given = value
            .as_object()
            .into_iter()
            .flat_map(|members| members.keys());
        if let Some(unknown) = given.find(|key| !keys.contains(&key.as_str())) {
            // Beside a missing key, the unknown one is probably its misspelling.
            match keys.iter().find(|key| value[key].is_null()) {
                Some(missing) => {
                    let what = format!("is missing; did you mean it by {unknown:?}?");
                    return Err(problem(&format!("{at}.{missing}"), what));
                }
                None => self.warn(
                    at,
                    format!("{unknown:?} is ignored; an entry of this list has only {keys:?}"),
                ),
            }
        }
        let mut read_side =
            |key, object_kind| self.read_entity(&format!("{at}.{key}"), object_kind, &value[key]);
        Ok(Entry {
            principals: read_side("principals", ObjectKind::Names)?,
            objects: read_side(action.object_key(), action.objects())?,
        })
    }

    fn read_entity(
        &mut self,
        at: &str,
        object_kind: ObjectKind,
        value: &Value,
    ) -> Result<Entity, Problem> {
        match value {
            Value::Object(_) => {}
            Value::Null => return Err(problem(at, format!("is missing; write {ENTITY_FORMS}"))),
            other => return Err(problem(at, format!("is {other}; write {ENTITY_FORMS}"))),
        }
        let kind = &value["type"];
        let values = values(at, &value["values"])?;
        let type_name = match kind {
            Value::Null => "SOME",
            Value::String(name) => name.as_str(),
            _ => return Err(problem(at, format!("type is {kind}; write {ENTITY_FORMS}"))),
        };
        match type_name {
            all @ ("ANY" | "NONE") => {
                if !values.is_empty() {
                    self.warn(at, format!("type {all} matches everything and its values are ignored; remove the type or the values"));
                }
                return Ok(if all == "ANY" {
                    Entity::Any
                } else {
                    Entity::None
                });
            }
            "SOME" if values.is_empty() => self.warn(
                at,
                format!("has no values, so the entry never applies; write {ENTITY_FORMS}"),
            ),
            "SOME" => {}
            unknown => self.warn_of_unknown_type(at, unknown),
        }
        self.warn_of_mistyped_values(at, object_kind, &values);
        if object_kind == ObjectKind::Secrets {
            let patterns = values.into_iter().map(|it| self.secret_pattern(at, it));
            return entity_with_values(at, object_kind, patterns.collect());
        }
        entity_with_values(at, object_kind, values)
    }

    /// Mesos ignores an unknown name of an enum, and its own documentation has `"type": "admin"`.
    fn warn_of_unknown_type(&mut self, at: &str, name: &str) {
        let quoted = Value::from(name);
        let upper = name.to_uppercase();
        let meant = match upper.as_str() {
            "ANY" | "NONE" | "SOME" => format!("type: \"{upper}\""),
            _ => format!("values: [{quoted}]"),
        };
        self.warn(
            at,
            format!("unknown type {quoted} matches only the listed values; did you mean {meant}?"),
        );
    }

    /// Warns of blanks around a value, and of `/*` for `/%`, which means all roles below a role.
    fn warn_of_mistyped_values(&mut self, at: &str, object_kind: ObjectKind, values: &[&str]) {
        for padded in values.iter().filter(|value| value.trim() != **value) {
            self.warn(
                at,
                format!("{padded:?} matches only a name with the same blanks; remove them"),
            );
        }
        for starred in values {
            if let (ObjectKind::Roles, Some(parent)) = (object_kind, starred.strip_suffix("/*")) {
                let meant = format!("{parent}/%");
                self.warn(
                    at,
                    format!("{starred:?} matches no role; did you mean {meant:?}?"),
                );
            }
        }
    }

    /// A secret's name or `NAME/%`, without leading slashes, which stored names lack.
    fn secret_pattern<'a>(&mut self, at: &str, value: &'a str) -> &'a str {
        let given = value.strip_suffix("/%").unwrap_or(value);
        match secret_name(given) {
            Ok(name) => {
                let n_leading_slashes = given.len() - name.len();
                &value[n_leading_slashes..]
            }
            Err(_) => {
                self.warn(at, format!(r#"{value:?} matches no secret; write a name, "NAME/%" for all below it, or the type ANY"#));
                value
            }
        }
    }
}

fn values<'a>(at: &str, value: &'a Value) -> Result<Vec<&'a str>, Problem> {
    let values = match value {
        Value::Null => Some(Vec::new()),
        // Mesos also takes a single value as a list of one.
        Value::String(one) => Some(vec![one.as_str()]),
        Value::Array(values) => values.iter().map(Value::as_str).collect(),
        _ => None,
    };
    values.ok_or_else(|| {
        problem(
            at,
            format!("values is {value}; write a list of names in quotes"),
        )
    })
}

/// Builds an entity of the type SOME. A role or secret `a/%` stands for all below `a`, and is stored as the parent `a/`.
fn entity_with_values(
    at: &str,
    object_kind: ObjectKind,
    values: Vec<&str>,
) -> Result<Entity, Problem> {
    if object_kind == ObjectKind::Unnamed {
        return Err(problem(
            at,
            format!("type must be either NONE or ANY; remove the values {values:?}"),
        ));
    }
    let mut names = BTreeSet::new();
    let mut parents = BTreeSet::new();
    for value in values {
        match object_kind {
            ObjectKind::OneOf(known) if !known.contains(&value) => {
                return Err(problem(
                    at,
                    format!(
                        "{value:?} cannot be authorized; choose from {}",
                        known.join(", ")
                    ),
                ));
            }
            ObjectKind::Roles | ObjectKind::Secrets if value.ends_with("/%") => {
                parents.insert(value.trim_end_matches('%').to_owned())
            }
            _ => names.insert(value.to_owned()),
        };
    }
    Ok(Entity::Some { names, parents })
}

/// The members of a JSON object, also those whose name is repeated.
struct JsonMembers(Vec<(String, Value)>);

impl<'de> Deserialize<'de> for JsonMembers {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for JsonMembers {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with lists such as \"run_tasks\"")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}
