//! The labels of tasks and ports.

use std::collections::BTreeMap;

use crate::v1::Labels;

/// The beginning of the labels in which an instance of an app carries its id, as `app`, and its version.
pub const INSTANCE_LABEL_PREFIX: &str = "regency.service.";

/// After that prefix, the label with the names of an instance's external volumes.
pub const EXTERNAL_VOLUMES_LABEL: &str = "external";

/// By their keys. Of two with one key the last counts, and a missing value is empty.
#[must_use]
pub fn label_map(labels: Option<&Labels>) -> BTreeMap<String, String> {
    let labels = labels.into_iter().flat_map(|list| &list.labels);
    labels
        .map(|label| (label.key.clone(), label.value().to_owned()))
        .collect()
}
