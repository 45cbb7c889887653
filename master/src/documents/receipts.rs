//! Receipts: the last change that each idempotency key has made, by which its repetition is recognized. Their documents,
//! `receipts/DIGEST`, are a stored format.
//!
//! DIGEST is computed from the principal and the key. A *shard* is the set of receipts whose digests begin alike.

use std::cmp::Reverse;

use regency_auth::SecretDigest;
use regency_state::model::Document;
use regency_state::{DocumentWrite, FEATURE_LEVEL_SHARED_STORE, State};
use regency_types::{ClusterTime, DurationMs};
use regency_workload::document::{self, DocumentKind};
use regency_workload::store::Store;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub(crate) const KIND: DocumentKind =
    DocumentKind::new::<Receipt>("receipts/", Store::Settings, FEATURE_LEVEL_SHARED_STORE);

const LIFETIME: DurationMs = DurationMs::from_secs(10 * 60);
/// Receipts are sharded by this many leading digits. A new one evicts only within its shard, so it reads few others.
const SHARD_DIGITS: usize = 2;
const RECEIPTS_PER_SHARD_MAX: usize = 32;
const RECEIPT_BYTES_MAX: usize = 2048;
const DIGEST_DIGITS: usize = 32;

#[derive(Debug, Serialize, Deserialize)]
struct Receipt {
    /// The digest of method, URL and body.
    request: String,
    at: ClusterTime,
    result: RecordedResult,
}

/// The result of a request, as far as it fits into a receipt.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RecordedResult {
    Whole(Value),
    TooLarge,
}

/// The properties by which a retry of a request is recognized.
#[derive(Debug, Clone)]
pub(crate) struct RequestIdentity {
    principal: Option<String>,
    document_key: String,
    request: String,
}

fn digest(bytes: &[u8]) -> String {
    SecretDigest::new(bytes).to_hex()[..DIGEST_DIGITS].to_owned()
}

fn decode_unexpired(document: &Document, now: ClusterTime) -> Option<Receipt> {
    document::decode::<Receipt>(document)
        .ok()
        .filter(|it| now.since(it.at) < LIFETIME)
}

impl RequestIdentity {
    pub(crate) fn new(principal: Option<&str>, key: &str, request_line: &str, body: &[u8]) -> Self {
        Self {
            principal: principal.map(str::to_owned),
            document_key: KIND.prefix.to_owned()
                + &digest(json!([principal, key]).to_string().as_bytes()),
            request: digest(format!("{request_line} {}", digest(body)).as_bytes()),
        }
    }

    /// The result of this request, if it was the last to make a change with its key.
    pub(crate) fn earlier_result(&self, state: &State, now: ClusterTime) -> Option<RecordedResult> {
        let receipt = decode_unexpired(state.document(&self.document_key)?, now)?;
        (receipt.request == self.request).then_some(receipt.result)
    }

    /// The writes that record a change. Without a result, they only remove the key's last receipt.
    ///
    /// They also remove the shard's expired receipts. If there are none and the shard is full, the principal with the
    /// most receipts loses its oldest.
    pub(crate) fn record(
        &self,
        state: &State,
        now: ClusterTime,
        result: Option<Value>,
    ) -> Vec<DocumentWrite> {
        let key = &self.document_key;
        let put_if_fits = |result| {
            let receipt = Receipt {
                request: self.request.clone(),
                at: now,
                result,
            };
            let write = document::put(state, key.clone(), &receipt, self.principal.as_deref());
            Some(write).filter(|it| document::size(it) <= RECEIPT_BYTES_MAX)
        };
        // Below the feature level that introduced receipts, none is stored.
        let result = result.filter(|_| state.feature_level() >= KIND.feature_level);
        let write = result.and_then(|value| {
            put_if_fits(RecordedResult::Whole(value))
                .or_else(|| put_if_fits(RecordedResult::TooLarge))
        });
        let Some(write) = write else {
            return match state.document(key) {
                Some(_) => vec![document::remove(state, key.clone())],
                None => Vec::new(),
            };
        };
        let shard = state.documents(&key[..KIND.prefix.len() + SHARD_DIGITS]);
        let mut others: Vec<_> = shard.filter(|other| other.key != *key).collect();
        // Oldest first, so the expired ones are at the front.
        others.sort_by_key(|other| other.version);
        let mut obsolete: Vec<_> = others
            .iter()
            .take_while(|other| decode_unexpired(other, now).is_none())
            .collect();
        if obsolete.is_empty() && others.len() >= RECEIPTS_PER_SHARD_MAX {
            let n_of_same_principal = |receipt: &Document| {
                others
                    .iter()
                    .filter(|other| other.principal == receipt.principal)
                    .count()
            };
            // Among equal counts, `min_by_key` returns the first receipt, which is the oldest.
            obsolete.extend(
                others
                    .iter()
                    .min_by_key(|other| Reverse(n_of_same_principal(other))),
            );
        }
        let removals = obsolete
            .into_iter()
            .map(|it| document::remove(state, it.key.clone()));
        removals.chain([write]).collect()
    }
}

#[cfg(test)]
mod tests {
    use regency_state::{Command, RaiseFeatureLevel};
    use regency_workload::preview::state_after;

    use super::*;
    use crate::query::fixture::Cluster;

    const NOW: ClusterTime = ClusterTime(1);

    fn state_with(requests: impl IntoIterator<Item = RequestIdentity>) -> State {
        let mut cluster = Cluster::new();
        cluster.ok(Command::RaiseFeatureLevel(RaiseFeatureLevel {
            level: KIND.feature_level,
        }));
        requests.into_iter().fold(cluster.state, |state, request| {
            state_after(&state, request.record(&state, NOW, Some(json!(7))))
                .expect("they are current")
        })
    }

    #[test]
    fn only_the_last_change_of_a_key_is_recognized_and_only_for_a_while() {
        let request = |principal, body| RequestIdentity::new(Some(principal), "key", "PUT /", body);
        let state = state_with([request("bank", b"1"), request("bank", b"2")]);
        assert_eq!(
            request("bank", b"2").earlier_result(&state, NOW),
            Some(RecordedResult::Whole(json!(7)))
        );
        assert_eq!(request("bank", b"1").earlier_result(&state, NOW), None);
        assert_eq!(request("shop", b"2").earlier_result(&state, NOW), None);
        assert_eq!(
            request("bank", b"2").earlier_result(&state, NOW + LIFETIME),
            None
        );
    }

    #[test]
    fn a_busy_principal_displaces_only_its_own_receipts() {
        let request = |principal, number: usize| RequestIdentity {
            document_key: format!("receipts/00{number}"),
            ..RequestIdentity::new(Some(principal), "", "", b"")
        };
        let state = state_with(
            [request("bank", 0)]
                .into_iter()
                .chain((1..100).map(|it| request("shop", it))),
        );
        assert_eq!(state.n_documents(), RECEIPTS_PER_SHARD_MAX);
        assert!(request("bank", 0).earlier_result(&state, NOW).is_some());
        assert!(request("shop", 98).earlier_result(&state, NOW).is_some());
    }
}
