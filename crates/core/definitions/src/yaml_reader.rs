//! The reading of YAML into a [`Node`] tree, with the line of each key and the spelling of each number and boolean.

use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use serde_saphyr::Spanned;
use serde_saphyr::options::NonFiniteFloatPolicy;

use crate::syntax::{Member, Node};

/// Returns one node for each document.
pub(crate) fn read_yaml(text: &str) -> Result<Vec<Node>, serde_saphyr::Error> {
    let options = serde_saphyr::options! {
        // Otherwise `no` and `on` in labels and variables would be booleans.
        strict_booleans: true,
        non_finite_float_policy: NonFiniteFloatPolicy::PassThrough,
        // An export has a document for each app. The budget of nodes bounds them.
        budget: serde_saphyr::budget! { max_documents: usize::MAX },
    };
    let documents: Vec<SpannedNode> = serde_saphyr::from_str_multiple_with_options(text, options)?;
    Ok(documents
        .into_iter()
        .map(|it| it.into_node(text, None))
        .collect())
}

/// A node as the YAML parser returns it, with the source spans of its children.
enum SpannedNode {
    Scalar(Value),
    /// A number that JSON does not have, such as `1234e567`. It becomes a string.
    OutOfRange,
    List(Vec<Spanned<SpannedNode>>),
    Object(Vec<(Spanned<String>, Spanned<SpannedNode>)>),
}

impl SpannedNode {
    /// `text` is the whole file, and `spelling` the part of it that this node was read from.
    fn into_node(self, text: &str, spelling: Option<&str>) -> Node {
        let child = |spanned: Spanned<Self>| {
            let span = spanned.defined.span();
            let range = span.byte_offset().zip(span.byte_len());
            let spelling =
                range.and_then(|(offset, len)| text.get(offset as usize..(offset + len) as usize));
            spanned.value.into_node(text, spelling)
        };
        match self {
            Self::Scalar(value) => {
                let spelling = spelling.filter(|_| value.is_number() || value.is_boolean());
                Node::Scalar(value, spelling.map(str::to_owned))
            }
            Self::OutOfRange => Node::Scalar(spelling.unwrap_or_default().into(), None),
            Self::List(items) => Node::List(items.into_iter().map(child).collect()),
            Self::Object(members) => {
                let members = members.into_iter().map(|(key, value)| Member {
                    line: key.defined.line(),
                    key: key.value,
                    value: child(value),
                });
                Node::Object(members.collect())
            }
        }
    }
}

impl<'de> Deserialize<'de> for SpannedNode {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(SpannedNodeVisitor)
    }
}

struct SpannedNodeVisitor;

impl<'de> Visitor<'de> for SpannedNodeVisitor {
    type Value = SpannedNode;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<SpannedNode, E> {
        Ok(SpannedNode::Scalar(Value::Null))
    }

    fn visit_none<E>(self) -> Result<SpannedNode, E> {
        Ok(SpannedNode::Scalar(Value::Null))
    }

    fn visit_bool<E>(self, value: bool) -> Result<SpannedNode, E> {
        Ok(SpannedNode::Scalar(value.into()))
    }

    fn visit_i64<E>(self, value: i64) -> Result<SpannedNode, E> {
        Ok(SpannedNode::Scalar(value.into()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<SpannedNode, E> {
        Ok(SpannedNode::Scalar(value.into()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<SpannedNode, E> {
        Ok(if value.is_finite() {
            SpannedNode::Scalar(value.into())
        } else {
            SpannedNode::OutOfRange
        })
    }

    fn visit_i128<E>(self, _: i128) -> Result<SpannedNode, E> {
        Ok(SpannedNode::OutOfRange)
    }

    fn visit_u128<E>(self, _: u128) -> Result<SpannedNode, E> {
        Ok(SpannedNode::OutOfRange)
    }

    fn visit_str<E>(self, value: &str) -> Result<SpannedNode, E> {
        Ok(SpannedNode::Scalar(value.into()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<SpannedNode, A::Error> {
        let all = std::iter::from_fn(|| items.next_element().transpose());
        Ok(SpannedNode::List(all.collect::<Result<_, _>>()?))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<SpannedNode, A::Error> {
        let all = std::iter::from_fn(|| members.next_entry().transpose());
        Ok(SpannedNode::Object(all.collect::<Result<_, _>>()?))
    }
}
