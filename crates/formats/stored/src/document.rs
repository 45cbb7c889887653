//! Stored protobuf form of documents (versioned key-value entries in the replicated state), and of the command that
//! writes them.

use regency_state::model::Document;
use regency_state::{DocumentWrite, WriteDocuments};
use regency_stored_field::{Stored, StoredError, load_all, store_all};

use crate::proto;

impl Stored<proto::Document> for Document {
    fn store(&self) -> proto::Document {
        proto::Document {
            key: self.key.clone(),
            version: self.version,
            value: self.value.clone(),
            principal: self.principal.clone(),
        }
    }

    fn load(message: proto::Document) -> Result<Self, StoredError> {
        Ok(Self {
            key: message.key,
            version: message.version,
            value: message.value,
            principal: message.principal,
        })
    }
}

impl Stored<proto::write_documents::Write> for DocumentWrite {
    fn store(&self) -> proto::write_documents::Write {
        proto::write_documents::Write {
            key: self.key.clone(),
            expected: self.expected_version,
            value: self.value.clone(),
            principal: self.principal.clone(),
        }
    }

    fn load(message: proto::write_documents::Write) -> Result<Self, StoredError> {
        Ok(Self {
            key: message.key,
            expected_version: message.expected,
            value: message.value,
            principal: message.principal,
        })
    }
}

impl Stored<proto::WriteDocuments> for WriteDocuments {
    fn store(&self) -> proto::WriteDocuments {
        proto::WriteDocuments {
            writes: store_all(&self.writes),
        }
    }

    fn load(message: proto::WriteDocuments) -> Result<Self, StoredError> {
        Ok(Self {
            writes: load_all(message.writes)?,
        })
    }
}
