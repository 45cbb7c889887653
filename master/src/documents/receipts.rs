//! Receipts, by which a retried request gets its first result instead of being carried out again.
//!
//! A client sends an idempotency key with its request. The last change made with that key is kept in the document
//! `receipts/DIGEST`, where DIGEST is computed from the principal and the key. These documents are a stored format.

use std::cmp::Reverse;
use std::sync::Arc;

use axum::http::HeaderMap;
use axum::http::request::Parts;
use regency_auth::SecretDigest;
use regency_state::model::Document;
use regency_state::{DocumentWrite, FEATURE_LEVEL_FLOOR, State};
use regency_types::{ClusterTime, DurationMs};
use regency_workload::document::{self, DocumentKind};
use regency_workload::store::Store;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub(crate) const KIND: DocumentKind =
    DocumentKind::new::<Receipt>("receipts/", Store::Settings, FEATURE_LEVEL_FLOOR);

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

/// The client's key.
pub(crate) fn idempotency_key(headers: &HeaderMap) -> Option<&str> {
    let key = headers.get("idempotency-key")?.to_str().ok();
    key.filter(|key| !key.is_empty())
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
    pub(crate) fn from_request(
        principal: Option<&str>,
        key: &str,
        head: &Parts,
        body: &[u8],
    ) -> Self {
        let target = head.uri.path_and_query().map_or("", |it| it.as_str());
        Self::new(principal, key, &format!("{} {target}", head.method), body)
    }

    fn new(principal: Option<&str>, key: &str, request_line: &str, body: &[u8]) -> Self {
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
    pub(crate) fn record(
        &self,
        state: &State,
        now: ClusterTime,
        result: Option<Value>,
    ) -> Vec<DocumentWrite> {
        let key = &self.document_key;
        let Some(write) = result.and_then(|value| self.receipt_write(state, now, value)) else {
            return match state.document(key) {
                Some(_) => vec![document::remove(state, key.clone())],
                None => Vec::new(),
            };
        };
        let mut writes = self.evictions(state, now);
        writes.push(write);
        writes
    }

    /// `None` if the receipt is too large even without the result.
    fn receipt_write(
        &self,
        state: &State,
        now: ClusterTime,
        result: Value,
    ) -> Option<DocumentWrite> {
        let put_if_fits = |result| {
            let receipt = Receipt {
                request: self.request.clone(),
                at: now,
                result,
            };
            let key = self.document_key.clone();
            let write = document::put(state, key, &receipt, self.principal.as_deref());
            Some(write).filter(|it| document::size(it) <= RECEIPT_BYTES_MAX)
        };
        put_if_fits(RecordedResult::Whole(result)).or_else(|| put_if_fits(RecordedResult::TooLarge))
    }

    /// The removals of the expired receipts in this key's shard, or of one other receipt if the shard stays full.
    fn evictions(&self, state: &State, now: ClusterTime) -> Vec<DocumentWrite> {
        let key = &self.document_key;
        let shard = state.documents(&key[..KIND.prefix.len() + SHARD_DIGITS]);
        let mut oldest_first: Vec<_> = shard.filter(|other| other.key != *key).collect();
        oldest_first.sort_by_key(|receipt| receipt.version);
        let mut evicted: Vec<_> = oldest_first
            .iter()
            .copied()
            .take_while(|receipt| decode_unexpired(receipt, now).is_none())
            .collect();
        if evicted.is_empty() && oldest_first.len() >= RECEIPTS_PER_SHARD_MAX {
            evicted.extend(oldest_of_busiest_principal(&oldest_first));
        }
        evicted
            .into_iter()
            .map(|receipt| document::remove(state, receipt.key.clone()))
            .collect()
    }
}

/// The oldest receipt of the principal that has the most.
fn oldest_of_busiest_principal<'a>(
    oldest_first: &[&'a Arc<Document>],
) -> Option<&'a Arc<Document>> {
    // Among equal counts, `min_by_key` returns the first receipt; `max_by_key` would return the last.
    oldest_first.iter().copied().min_by_key(|receipt| {
        let of_same_principal = oldest_first
            .iter()
            .filter(|other| other.principal == receipt.principal);
        Reverse(of_same_principal.count())
    })
}

#[cfg(test)]
mod tests {
    use regency_workload::preview::state_after;

    use super::*;
    use crate::query::fixture::Cluster;

    const NOW: ClusterTime = ClusterTime(1);

    fn state_with(requests: impl IntoIterator<Item = RequestIdentity>) -> State {
        let cluster = Cluster::new();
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
