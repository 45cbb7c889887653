//! The command that writes documents (versioned key-value records) atomically, with compare-and-swap.

use bytes::Bytes;

/// Writes documents, all or none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WriteDocuments {
    /// Each key at most once.
    pub writes: Vec<DocumentWrite>,
}

/// Makes, replaces or removes one document.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DocumentWrite {
    /// The document's key.
    pub key: String,
    /// The version that the stored document must have; `None` if the key must not exist.
    pub expected_version: Option<u64>,
    /// The new content; `None` removes the document.
    pub value: Option<Bytes>,
    /// Its author.
    pub principal: Option<String>,
}
