//! The document of one version of an app: a definition or a deletion.

use std::collections::BTreeSet;
use std::sync::Arc;

use regency_state::model::Document;
use regency_workload::document::{self, DecodeError};
use serde::{Deserialize, Serialize};

use crate::Definition;

/// The content of the document of one version.
#[derive(Debug, Clone)]
pub(crate) enum Revision {
    Defined(Arc<Definition>),
    /// `None` is a deletion from below feature level 14, which is stored as null. It has no list of volumes, and
    /// destroys all that the app had until then.
    Deleted(Option<Arc<Deletion>>),
    Unreadable,
}

/// The record of an app's deletion.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Deletion {
    /// The instances whose volumes go with it.
    pub(crate) destroys: BTreeSet<String>,
    /// Set if the request was no explicit deletion, such as an update of a group that omits the app. No volume is
    /// destroyed then, and the list of the app's lost volumes is kept for a later app with the same id.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) keeps_data: bool,
}

impl Revision {
    /// Decodes a definition, a null or a `Deletion`. If it is none of these, the error is that of the definition.
    pub(crate) fn decode(stored: &Document) -> Result<Self, DecodeError> {
        match document::decode(stored) {
            Ok(Some(definition)) => Ok(Self::Defined(Arc::new(Definition {
                author: stored.principal.clone(),
                bytes: stored.value.len(),
                ..definition
            }))),
            Ok(None) => Ok(Self::Deleted(None)),
            Err(error) => document::decode(stored).map(Self::Deleted).or(Err(error)),
        }
    }

    pub(crate) fn definition(&self) -> Option<&Arc<Definition>> {
        match self {
            Self::Defined(definition) => Some(definition),
            Self::Deleted(_) | Self::Unreadable => None,
        }
    }
}
