//! The fields of an app that an update keeps although its request omits them.
//!
//! Regency's apps have fields that Marathon lacks, and responses normally hide them. Before an update is read,
//! `with_non_marathon_fields` copies them from the stored app, since a Marathon client would otherwise remove them
//! without knowing. There are two rules:
//!
//! - A field in `NON_MARATHON_FIELDS` is copied whenever the request omits it.
//! - `autoscale` is copied only if the request sends back a response that hid it, so it is not in that list.

use std::borrow::Cow;

use serde_json::{Value, json};

use super::{App, NON_MARATHON_FIELDS};

/// Adds to a body the stored app's [`NON_MARATHON_FIELDS`] that it does not mention. Marathon's clients do not know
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
    let has_hidden_fields = |app: &&App| {
        sets_non_marathon_field(app) || (was_autoscale_hidden && app.autoscale.is_some())
    };
    let Some(stored) = stored.filter(has_hidden_fields) else {
        return body;
    };
    let mut stored = json!(stored);
    if let Some(fields) = body.to_mut().as_object_mut() {
        for field in NON_MARATHON_FIELDS
            .into_iter()
            .chain(was_autoscale_hidden.then_some("autoscale"))
        {
            fields.entry(field).or_insert(stored[field].take());
        }
    }
    body
}

/// Whether an app sets any of [`NON_MARATHON_FIELDS`].
fn sets_non_marathon_field(app: &App) -> bool {
    // Each of these fields was introduced at one of two feature levels, so the checks for those levels cover the list.
    // The first covers `upstreams` and `shutdownDelaySeconds`, and the second covers all the others.
    app.uses_discovery_fields() || app.first_field_needing_applications_level().is_some()
}
