//! Accessors of [`State`] for documents: by key, by prefix, and by change.
//!
//! A document is a versioned key-value record that the state stores for services and jobs, and never interprets.

use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

use crate::changes::{Difference, differences};
use crate::model::Document;
use crate::state::State;

impl State {
    /// One document.
    #[must_use]
    pub fn document(&self, key: &str) -> Option<&Arc<Document>> {
        self.documents.get(key)
    }

    /// Returns the documents whose keys begin with `prefix`, in key order.
    pub fn documents<'a>(
        &'a self,
        prefix: &str,
    ) -> impl Iterator<Item = &'a Arc<Document>> + use<'a> {
        let prefix = prefix.to_owned();
        let from = self.documents.range((Included(prefix.clone()), Unbounded));
        from.map(|(_, document)| document)
            .take_while(move |document| document.key.starts_with(&prefix))
    }

    /// Returns the documents that differ from an earlier state. The cost is proportional to the changes.
    pub fn documents_since<'a>(
        &'a self,
        before: &'a Self,
    ) -> impl Iterator<Item = Difference<'a, Document>> {
        differences(&before.documents, &self.documents)
    }

    /// Returns the number of log entries that wrote documents.
    #[must_use]
    pub fn documents_version(&self) -> u64 {
        self.documents_version
    }

    /// The sum of [`Document::bytes`].
    #[must_use]
    pub fn documents_bytes(&self) -> usize {
        self.documents_bytes
    }

    /// Returns the number of documents.
    #[must_use]
    pub fn n_documents(&self) -> usize {
        self.documents.len()
    }
}
