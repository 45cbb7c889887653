//! The lookup of a label's field in the schema, and its place in the settings.
//!
//! The *field* is the end of a key: `tls.domains[0].main` in `traefik.http.routers.web.tls.domains[0].main`.
//! The *schema* is the tree of the fields that Traefik knows. The *settings* are the JSON of the router,
//! service or middleware, in which this field has the *path* `tls`, `domains`, 0, `main`.

use std::iter::Peekable;
use std::str::Split;

use serde_json::{Value, json};

use super::key::MAX_NAME_BYTES;
use super::object::Privilege;
use super::schema::{Fields, Scalar, Shape};
use crate::dns::is_word;
use crate::error::LabelError;

/// A step of a path in the settings.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PathSegment {
    Key(String),
    /// A position in a list. It only orders the items: `[0]` and `[5]` make a list of two.
    Index(u16),
}

#[derive(Clone, Copy)]
pub(super) enum FieldType {
    One(Scalar),
    List(Scalar),
    /// A group of fields that is itself turned on or off, as in `tls=true`.
    Switch,
}

pub(super) struct Field {
    /// In Traefik's spelling.
    pub(super) path: Vec<PathSegment>,
    pub(super) field_type: FieldType,
    /// The privilege that an app needs to set this field.
    pub(super) privilege: Option<Privilege>,
}

impl Field {
    /// Looks up a text such as `tls.domains[0].main`, ignoring case.
    pub(super) fn find(fields: Fields, text: &str) -> Result<Self, LabelError> {
        let mut lookup = FieldLookup {
            parts: text.split('.').peekable(),
            path: Vec::new(),
            privilege: None,
        };
        let field_type = lookup.descend(fields)?;
        Ok(Self {
            path: lookup.path,
            field_type,
            privilege: lookup.privilege,
        })
    }
}

/// A walk down the schema, one level for each part of a field's text.
struct FieldLookup<'a> {
    /// The parts that are not read yet.
    parts: Peekable<Split<'a, char>>,
    path: Vec<PathSegment>,
    privilege: Option<Privilege>,
}

impl FieldLookup<'_> {
    /// Reads all remaining parts, of which the first must name one of `fields`.
    fn descend(&mut self, fields: Fields) -> Result<FieldType, LabelError> {
        let (written_name, index) = split_index(self.parts.next().unwrap_or_default())?;
        let (name, mut shape) = find_name(fields, written_name)?;
        if let Shape::Restricted(needed, inner) = shape {
            self.privilege = Some(needed);
            shape = *inner;
        }
        self.path.push(PathSegment::Key(name.to_owned()));
        self.path.extend(index.map(PathSegment::Index));
        let field_type = match (shape, index) {
            // `tls`, as the last part.
            (Shape::Switch(_), None) if self.parts.peek().is_none() => FieldType::Switch,
            // `tls.` or `domains[0].`: the next part is one of the inner fields.
            (Shape::Group(inner) | Shape::Switch(inner), None)
            | (Shape::Groups(inner), Some(_)) => {
                return self.descend(inner);
            }
            // `main`, or one item of a list: `sans[0]`.
            (Shape::One(scalar), None) | (Shape::List(scalar), Some(_)) => FieldType::One(scalar),
            (Shape::List(scalar), None) => FieldType::List(scalar),
            (Shape::Map(scalar), None) => {
                self.read_map_key()?;
                FieldType::One(scalar)
            }
            (Shape::Groups(_), None) => {
                return Err(LabelError::Expected("an index such as [0] in the key"));
            }
            (Shape::Plugin, _) => return Err(LabelError::Plugin),
            _ => return Err(LabelError::UnknownPart(name)),
        };
        if self.parts.next().is_some() {
            return Err(LabelError::UnknownPart(name));
        }
        Ok(field_type)
    }

    /// Reads a key of the user's choice, such as the name of a header.
    fn read_map_key(&mut self) -> Result<(), LabelError> {
        let key = self
            .parts
            .next()
            .filter(|key| is_word(key) && key.len() <= MAX_NAME_BYTES);
        let key = key.ok_or(LabelError::InvalidName(MAX_NAME_BYTES))?;
        self.path.push(PathSegment::Key(key.to_owned()));
        Ok(())
    }
}

/// Splits `domains[0]` into its name and its index.
fn split_index(part: &str) -> Result<(&str, Option<u16>), LabelError> {
    let Some((name, rest)) = part.split_once('[') else {
        return Ok((part, None));
    };
    let index = rest
        .strip_suffix(']')
        .and_then(|digits| digits.parse().ok());
    let index = index.ok_or(LabelError::Expected(
        "an index from [0] to [65535] in the key",
    ))?;
    Ok((name, Some(index)))
}

/// Finds a field, and returns its name in Traefik's spelling. One entry of `fields` lists all names of the same shape,
/// separated by spaces.
fn find_name(fields: Fields, written_name: &str) -> Result<(&'static str, Shape), LabelError> {
    let all = fields
        .iter()
        .flat_map(|(names, shape)| names.split(' ').map(|name| (name, *shape)));
    all.clone()
        .find(|(name, _)| name.eq_ignore_ascii_case(written_name))
        .ok_or_else(|| {
            let names: Vec<&str> = all.map(|(name, _)| name).collect();
            LabelError::UnknownField(names.join(", "))
        })
}

/// The path of a field in Traefik's spelling, without indexes.
pub(super) fn path(text: &str) -> Vec<PathSegment> {
    text.split('.')
        .map(|key| PathSegment::Key(key.to_owned()))
        .collect()
}

/// Builds JSON from pairs of a path and a value: `a.b = 1` and `a.c = 2` become `{"a": {"b": 1, "c": 2}}`.
/// The pairs must be sorted by path, and agree in the first `depth` segments.
pub(super) fn nest(values: &[(&[PathSegment], &Value)], depth: usize) -> Value {
    let mut nested = json!({});
    for group in values.chunk_by(|(left, _), (right, _)| left.get(depth) == right.get(depth)) {
        let (path, value) = group[0];
        match path.get(depth) {
            // The path ends here. Longer paths may follow and add to the value: `tls = {}`, then `tls.options`.
            None => nested = value.clone(),
            Some(PathSegment::Key(key)) => nested[key] = nest(group, depth + 1),
            Some(PathSegment::Index(_)) => match &mut nested {
                Value::Array(items) => items.push(nest(group, depth + 1)),
                _ => nested = Value::Array(vec![nest(group, depth + 1)]),
            },
        }
    }
    nested
}
