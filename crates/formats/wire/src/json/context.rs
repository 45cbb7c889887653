//! State of the JSON reader during one message: current field path, required fields seen, errors found.

/// Maximum nesting depth of messages. It is below the binary decoder's limit of a hundred, so that a message read in
/// one encoding can be written and read in the other.
pub(crate) const NESTING_MAX: usize = 64;

/// Maximum number of missing fields that an error lists. A message that lacks more is not read to its end, so that a
/// small request cannot cause a long response.
pub(crate) const MISSING_REPORTED_MAX: usize = 16;

/// The path of fields from the root message to the reader's position.
#[derive(Debug, Default)]
pub(crate) struct FieldPath {
    /// The name of each field, with the index of the element if the field is a list.
    steps: Vec<(&'static str, Option<usize>)>,
}

impl FieldPath {
    /// Goes into a field, or into one element of it.
    pub(crate) fn enter(&mut self, field: &'static str, element: Option<usize>) {
        self.steps.push((field, element));
    }

    /// Whether going into another field would be too deep.
    pub(crate) fn is_at_nesting_limit(&self) -> bool {
        self.steps.len() >= NESTING_MAX
    }

    /// Leaves the field entered last.
    pub(crate) fn leave(&mut self) {
        self.steps.pop();
    }

    /// The path to `field` of the message that the reader is in.
    pub(crate) fn text_ending_in(&self, field: &str) -> String {
        let mut text = String::new();
        for (name, element) in &self.steps {
            text.push_str(name);
            if let Some(element) = element {
                text.push_str(&format!("[{element}]"));
            }
            text.push('.');
        }
        text + field
    }
}

/// The required fields of a message that were there, one bit each.
#[derive(Debug, Default, Clone, Copy)]
pub struct SeenFields(u64);

impl SeenFields {
    /// Whether the field with this bit was there.
    #[must_use]
    pub fn contains(self, bit: u32) -> bool {
        self.0 & (1 << bit) != 0
    }

    pub(crate) fn set(&mut self, bit: u32, is_present: bool) {
        let other_bits = self.0 & !(1 << bit);
        self.0 = other_bits | (u64::from(is_present) << bit);
    }

    /// The paths of the `required` fields that were not seen in the message at `path`. A field's bit is its index.
    pub(crate) fn missing_paths(self, required: &[&str], path: &FieldPath) -> Vec<String> {
        let mut paths = Vec::new();
        for (bit, field) in (0..).zip(required) {
            if !self.contains(bit) {
                paths.push(path.text_ending_in(field));
            }
        }
        paths
    }
}

/// The state of reading one JSON text: the current path and the errors found.
///
/// The errors are kept here and not in serde's errors, because serde's carry a position in
/// the text that Mesos does not report, and because missing fields are reported together.
#[derive(Debug, Default)]
pub(super) struct ReadContext {
    pub(super) path: FieldPath,
    mismatch: Option<String>,
    pub(super) missing: Vec<String>,
}

impl ReadContext {
    /// Records a mismatched value and returns the error that aborts parsing.
    pub(super) fn record_mismatch<E: serde::de::Error>(&mut self, text: String) -> E {
        let error = E::custom(&text);
        self.mismatch.get_or_insert(text);
        error
    }

    /// The text of the first mismatch, or else of the missing required fields; `None` if the message is valid.
    pub(super) fn into_error_text(self) -> Option<String> {
        match self.mismatch {
            Some(text) => Some(text),
            None if self.missing.is_empty() => None,
            None => Some(missing_fields_text(&self.missing)),
        }
    }
}

/// The text for missing required fields.
pub(crate) fn missing_fields_text(paths: &[String]) -> String {
    let more = if paths.len() < MISSING_REPORTED_MAX {
        ""
    } else {
        ", ..."
    };
    format!("Missing required fields: {}{more}", paths.join(", "))
}
