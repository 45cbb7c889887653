//! The handler of `WriteDocuments`: checks expected versions and size limits, and never reads the values.
//!
//! A *document* is an opaque value under a key, such as the definition of an app. Each write names the version that it
//! expects to replace, or none for a new key. A write without a value deletes the document.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::applied::ApplyResult;
use crate::bounds::DocumentLimits;
use crate::command::{DocumentWrite, WriteDocuments};
use crate::model::Document;
use crate::outcome::Refusal;
use crate::state::State;

pub(crate) fn write(state: &mut State, command: &WriteDocuments) -> ApplyResult {
    match write_all(state, &command.writes) {
        Ok(()) => ApplyResult::done(Vec::new()),
        Err(refusal) => refusal.into(),
    }
}

/// Applies all writes or none. The written documents all get the same new version.
pub(super) fn write_all(state: &mut State, writes: &[DocumentWrite]) -> Result<(), Refusal> {
    let limits = DocumentLimits::at(state.feature_level());
    check_limit("writes in one entry", writes.len(), limits.writes)?;
    let mut documents = state.documents.clone();
    let version = state.documents_version.saturating_add(1);
    let mut added_bytes = 0;
    let mut removed_bytes = 0;
    let mut keys = BTreeSet::new();
    for write in writes {
        let old = documents.remove(&write.key);
        // A key that is written twice is refused like one whose version has changed.
        if !keys.insert(&write.key) || old.as_ref().map(|old| old.version) != write.expected_version
        {
            return Err(Refusal::DocumentChanged(write.key.clone()));
        }
        removed_bytes += old.map_or(0, |old| old.bytes());
        let Some(value) = &write.value else { continue };
        let document = Document {
            key: write.key.clone(),
            version,
            value: value.clone(),
            principal: write.principal.clone(),
        };
        check_limit(
            &format!("bytes in document '{}'", write.key),
            document.bytes(),
            limits.document_bytes,
        )?;
        added_bytes += document.bytes();
        documents.insert(write.key.clone(), Arc::new(document));
    }
    let bytes = state.documents_bytes + added_bytes - removed_bytes;
    check_limit(
        "bytes of documents in one entry",
        added_bytes,
        limits.entry_bytes,
    )?;
    check_limit("bytes in all documents", bytes, limits.total_bytes)?;
    check_limit("documents", documents.len(), limits.total_documents)?;
    state.documents = documents;
    state.documents_version = version;
    state.documents_bytes = bytes;
    Ok(())
}

fn check_limit(unit: &str, n: usize, max: usize) -> Result<(), Refusal> {
    if n > max {
        return Err(Refusal::DocumentLimit(format!(
            "{n} {unit} exceed the limit of {max}"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Command, DocumentWrite};
    use crate::commands::fixture::TestCluster;

    /// Builds a command from tuples of key, expected version and value size.
    fn writes<K: ToString>(
        all: impl IntoIterator<Item = (K, Option<u64>, Option<usize>)>,
    ) -> Command {
        let writes = all
            .into_iter()
            .map(|(key, expected_version, size)| DocumentWrite {
                key: key.to_string(),
                expected_version,
                value: size.map(|size| vec![0; size].into()),
                principal: None,
            });
        Command::WriteDocuments(WriteDocuments {
            writes: writes.collect(),
        })
    }

    #[test]
    fn all_are_written_or_none_and_no_version_comes_back() {
        let mut given = TestCluster::new();
        given.ok(writes([("a/1", None, Some(1)), ("b", None, Some(1))]));
        let stale = given.refused(writes([("a/1", Some(1), None), ("b", None, Some(2))]));
        assert_eq!(stale, Refusal::DocumentChanged("b".into()));
        given.refused(writes([("b", Some(1), None), ("b", None, Some(2))]));
        given.ok(writes([("a/1", Some(1), None)]));
        given.ok(writes([("a/1", None, Some(5))]));
        let versions: Vec<u64> = given
            .state
            .documents("a/")
            .map(|document| document.version)
            .collect();
        assert_eq!((versions, given.state.documents_bytes()), (vec![3], 10));
    }

    #[test]
    fn an_atomic_batch_is_applied_in_order_or_not_at_all() {
        let batch = |expected_version| {
            let commands = vec![
                writes([("a", None, Some(1))]),
                writes([("a", expected_version, Some(2))]),
            ];
            Command::AtomicBatch(crate::AtomicBatch { commands })
        };
        let mut given = TestCluster::new();
        assert_eq!(
            given.refused(batch(None)),
            Refusal::DocumentChanged("a".into())
        );
        given.ok(batch(Some(1)));
        assert_eq!(given.state.documents_bytes(), 3);
    }

    #[test]
    fn a_write_past_a_bound_is_refused_with_it() {
        let new =
            |keys: std::ops::Range<usize>, size| writes(keys.map(|key| (key, None, Some(size))));
        let refused = |given: &mut TestCluster, command, bound: usize| {
            let refusal = given.refused(command).to_string();
            assert!(refusal.ends_with(&format!(" {bound}")), "{refusal}");
        };
        for (level, n_max, document_max, entry_max) in
            [(6, 100, 256 << 10, 1 << 20), (7, 5_003, 3 << 20, 16 << 20)]
        {
            let mut given = TestCluster::at_level(level);
            refused(&mut given, new(0..n_max + 1, 0), n_max);
            refused(&mut given, new(0..1, document_max), document_max);
            refused(&mut given, new(0..6, document_max - 3), entry_max);
            given.ok(new(0..n_max, 0));
        }
        let mut given = TestCluster::at_level(6);
        let large = (256 << 10) - 3;
        for key in 0..256 {
            given.ok(new(key..key + 1, large));
        }
        refused(
            &mut given,
            new(256..257, large),
            DocumentLimits::FIRST.total_bytes,
        );
        given.ok(writes([(256, None, Some(large)), (0, Some(1), None)]));
    }
}
