//! The fields of an app that an update keeps although its request omits them.
//!
//! Regency's apps have fields that Marathon lacks, and responses normally hide them. Before an update is read,
//! `with_non_marathon_fields` copies them from the stored app, since a Marathon client would otherwise remove them
//! without knowing. There are two rules:
//!
//! - A field with `is_kept_if_omitted` is copied whenever the request omits it.
//! - `autoscale` is copied only if the request sends back a response that hid it, so it is not in that list.

use std::borrow::Cow;

use serde_json::{Value, json};

use super::App;

/// Adds to a body the stored app's added fields that it does not mention. Marathon's clients do not know
/// these fields, and would otherwise remove them with each update.
pub(crate) fn with_non_marathon_fields<'a>(
    body: &'a Value,
    stored: Option<&App>,
) -> Cow<'a, Value> {
    let mut body = Cow::Borrowed(body);
    // A user ends autoscaling by omitting `autoscale`. But a Marathon client that reads an app, edits it and sends it
    // back omits the field only because it never saw it. Two fields that exist only in responses reveal that case:
    // `versionInfo` is sent to all clients, and `condition` only to those that also receive Regency's own fields.
    let is_copy_of_response = body.get("versionInfo").is_some();
    let has_seen_regency_fields = body.get("condition").is_some();
    let was_autoscale_hidden = is_copy_of_response && !has_seen_regency_fields;
    let Some(stored) = stored else {
        return body;
    };
    let hidden: Vec<_> = stored
        .added_fields()
        .filter(|it| it.is_kept_if_omitted || was_autoscale_hidden)
        .collect();
    if !hidden.is_empty()
        && let Some(fields) = body.to_mut().as_object_mut()
    {
        let mut stored = json!(stored);
        for field in hidden {
            fields
                .entry(field.name)
                .or_insert(stored[field.name].take());
        }
    }
    body
}
