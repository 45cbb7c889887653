//! Parsed definitions with the files that they come from.

use std::path::{Path, PathBuf};

use regency_definitions::fields::{FieldWarning, convert};
use regency_definitions::syntax::{self, Node};
use regency_workload::schema::FieldType;
use serde_json::Value;

use super::RequestSource;

/// A document of a file, or a part of one.
#[derive(Debug, PartialEq)]
pub(crate) struct Document {
    pub(crate) file: PathBuf,
    pub(crate) node: Node,
}

impl Document {
    /// The documents that are not empty.
    pub(crate) fn parse_all(file: &Path, text: &str) -> anyhow::Result<Vec<Self>> {
        let nodes = syntax::parse_file(file, text)?.into_iter();
        let nodes = nodes.filter(|it| !matches!(it, Node::Scalar(Value::Null, _)));
        Ok(nodes.map(|node| Self::new(file, node)).collect())
    }

    fn new(file: &Path, node: Node) -> Self {
        Self {
            file: file.to_owned(),
            node,
        }
    }

    /// The elements if it is a list, or else itself.
    pub(crate) fn into_elements(self) -> Vec<Self> {
        match self.node {
            Node::List(nodes) => nodes
                .into_iter()
                .map(|node| Self::new(&self.file, node))
                .collect(),
            _ => vec![self],
        }
    }

    pub(crate) fn has_any_key(&self, keys: &[&str]) -> bool {
        keys.iter().any(|key| self.node.get(key).is_some())
    }

    /// The file and, if it is known, the line of the field at a path of keys and indexes.
    pub(crate) fn location<'a>(&self, path: impl IntoIterator<Item = &'a str>) -> String {
        match self.node.line_of(path.into_iter()) {
            Some(line) => format!("{}:{line}", self.file.display()),
            None => self.file.display().to_string(),
        }
    }
}

/// Definitions of one kind, such as apps. Each is the JSON for the API, with the document that it was converted from.
#[derive(Debug, Default)]
pub(crate) struct DefinitionList(pub(crate) Vec<(Value, Document)>);

impl DefinitionList {
    pub(crate) fn push(
        &mut self,
        document: Document,
        kind: &FieldType,
        warnings: &mut Vec<FieldWarning>,
    ) {
        self.0
            .push((convert(&document.node, kind, "", warnings), document));
    }

    /// The body of one request for all of them.
    pub(crate) fn into_array(self) -> (Value, RequestSource) {
        let (bodies, documents) = self.0.into_iter().unzip();
        (Value::Array(bodies), RequestSource::List(documents))
    }
}
