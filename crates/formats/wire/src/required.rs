//! Check of a binary protobuf message for missing `required` fields.
//!
//! prost silently fills a missing required field with its zero value, whereas Mesos refuses the message. So the raw
//! bytes are scanned, looking only at fields that are required or contain required ones. The scan runs before decoding,
//! because an element of two bytes can take a kilobyte once decoded: a message refused here costs no memory.

mod raw_field;

use self::raw_field::{RawValue, take_field};
use crate::json::{FieldPath, MISSING_REPORTED_MAX, SeenFields};

/// The required fields of a message, and the fields that lead to nested ones.
#[derive(Debug)]
pub struct Shape {
    /// Names of the required fields; a field's bit is its index.
    pub required: &'static [&'static str],
    /// Required fields and fields that contain some, by ascending number.
    pub fields: &'static [FieldShape],
}

impl Shape {
    fn field(&self, number: u32) -> Option<&FieldShape> {
        let index = self.fields.binary_search_by_key(&number, |it| it.number);
        self.fields.get(index.ok()?)
    }
}

/// A field that is required or contains required fields.
#[derive(Debug)]
pub struct FieldShape {
    /// Its number in the binary encoding.
    pub number: u32,
    /// Its name.
    pub name: &'static str,
    /// The field's cardinality.
    pub occurs: Occurs,
    /// The shape of the nested message.
    pub nested: Option<&'static Shape>,
    /// For a required enum: whether a number belongs to it. A number that does not counts as
    /// missing, as in Mesos.
    pub is_known: Option<fn(i32) -> bool>,
}

impl FieldShape {
    fn counts_as_present(&self, value: &RawValue<'_>) -> bool {
        match (self.is_known, value) {
            (Some(is_known), RawValue::Number(number)) => is_known(*number as i32),
            _ => true,
        }
    }
}

/// The cardinality of a field.
#[derive(Debug, Clone, Copy)]
pub enum Occurs {
    /// Exactly once; holds the bit that marks the field as seen.
    Required(u32),
    /// At most once.
    Optional,
    /// Any number of times.
    List,
    /// As entries of a map.
    Map,
}

/// Number of the value within an entry of a map.
const MAP_VALUE_FIELD_NUMBER: u32 = 2;

/// The reason why a binary message fails the check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RequiredFieldsError {
    /// These required fields are missing; paths, of which only the first few are reported.
    Missing(Vec<String>),
    /// The bytes are no message, or one that nests too deeply.
    Malformed,
}

/// Checks that `bytes`, a message of this shape, has its required fields.
///
/// Only the paths to required fields are inspected; the decoder checks that the rest is well formed.
///
/// # Errors
/// When required fields are missing, or the bytes are not a message.
pub(crate) fn check(shape: &'static Shape, bytes: &[u8]) -> Result<(), RequiredFieldsError> {
    let mut missing = Vec::new();
    match walk(shape, bytes, &mut FieldPath::default(), &mut missing) {
        Err(WalkStop::Malformed) => Err(RequiredFieldsError::Malformed),
        _ if missing.is_empty() => Ok(()),
        Ok(()) | Err(WalkStop::ReportLimitReached) => Err(RequiredFieldsError::Missing(missing)),
    }
}

/// The reason why a scan ends early.
enum WalkStop {
    /// As many missing fields were found as are reported.
    ReportLimitReached,
    /// This is no message.
    Malformed,
}

/// The last list element that a scan has seen, for the paths in errors. One position suffices for all lists of a
/// message, because the elements of a list are adjacent.
#[derive(Default)]
struct ListPosition {
    field_number: u32,
    index: usize,
}

impl ListPosition {
    /// Moves to the next element of this field, and returns its index.
    fn advance(&mut self, field_number: u32) -> usize {
        let is_same_list = self.field_number == field_number;
        self.index = if is_same_list { self.index + 1 } else { 0 };
        self.field_number = field_number;
        self.index
    }
}

/// Adds the paths of the required fields that a message lacks to `missing`: its own before those of nested messages.
fn walk(
    shape: &'static Shape,
    mut bytes: &[u8],
    path: &mut FieldPath,
    missing: &mut Vec<String>,
) -> Result<(), WalkStop> {
    let mut seen = SeenFields::default();
    let insert_at = missing.len();
    let mut list_position = ListPosition::default();
    while !bytes.is_empty() {
        let (number, value) = take_field(&mut bytes).ok_or(WalkStop::Malformed)?;
        let Some(field) = shape.field(number) else {
            continue;
        };
        if let Occurs::Required(bit) = field.occurs {
            // A field that comes twice has the later value.
            seen.set(bit, field.counts_as_present(&value));
        }
        let (Some(nested), RawValue::Bytes(inner)) = (field.nested, value) else {
            continue;
        };
        if path.is_at_nesting_limit() {
            return Err(WalkStop::Malformed);
        }
        match field.occurs {
            Occurs::Required(_) | Occurs::Optional => {
                path.enter(field.name, None);
                walk(nested, inner, path, missing)?;
            }
            Occurs::List => {
                path.enter(field.name, Some(list_position.advance(number)));
                walk(nested, inner, path, missing)?;
            }
            Occurs::Map => {
                path.enter(field.name, None);
                walk_map_entry(nested, inner, path, missing)?;
            }
        }
        path.leave();
    }
    let own_missing = seen.missing_paths(shape.required, path);
    missing.splice(insert_at..insert_at, own_missing);
    if missing.len() < MISSING_REPORTED_MAX {
        Ok(())
    } else {
        Err(WalkStop::ReportLimitReached)
    }
}

/// Walks the value of one entry of a map.
fn walk_map_entry(
    value_shape: &'static Shape,
    mut entry: &[u8],
    path: &mut FieldPath,
    missing: &mut Vec<String>,
) -> Result<(), WalkStop> {
    while !entry.is_empty() {
        let (number, value) = take_field(&mut entry).ok_or(WalkStop::Malformed)?;
        if let (MAP_VALUE_FIELD_NUMBER, RawValue::Bytes(value)) = (number, value) {
            walk(value_shape, value, path, missing)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::{RequiredFieldsError, Shape, check};
    use crate::message::WireMessage;
    use crate::v1::scheduler::{Call, call};
    use crate::v1::{FrameworkInfo, Offer, TaskInfo, offer};

    fn missing(shape: &'static Shape, bytes: &[u8]) -> Vec<String> {
        match check(shape, bytes) {
            Ok(()) => Vec::new(),
            Err(RequiredFieldsError::Missing(paths)) => paths,
            Err(RequiredFieldsError::Malformed) => panic!("malformed"),
        }
    }

    #[test]
    fn a_complete_message_lacks_nothing() {
        let call = Call {
            subscribe: Some(call::Subscribe {
                framework_info: FrameworkInfo {
                    user: "u".into(),
                    name: "n".into(),
                    ..Default::default()
                },
                ..Default::default()
            }),
            ..Default::default()
        };
        assert_eq!(
            missing(Call::shape(), &call.encode_to_vec()),
            Vec::<String>::new()
        );
    }

    #[test]
    fn missing_fields_are_named_with_their_path() {
        // subscribe { framework_info { name: "n" } }
        let bytes = [0x1a, 5, 0x0a, 3, 0x12, 1, b'n'];
        assert!(Call::decode(&bytes[..]).is_ok());
        assert_eq!(
            missing(Call::shape(), &bytes),
            ["subscribe.framework_info.user"]
        );
    }

    #[test]
    fn elements_of_lists_are_counted_and_unknown_fields_skipped() {
        let task = TaskInfo {
            name: "t".into(),
            ..Default::default()
        }
        .encode_to_vec();
        // A task whose resources hold an empty message, behind an unknown varint field.
        let mut bytes = vec![0xf8, 0x3f, 1];
        bytes.extend(&task);
        bytes.extend([0x22, 0]);
        assert_eq!(
            missing(TaskInfo::shape(), &bytes),
            ["resources[0].name", "resources[0].type"]
        );
    }

    #[test]
    fn an_unknown_number_for_a_required_enum_counts_as_missing() {
        let known = TaskStatusBytes::with_state(1);
        assert_eq!(
            missing(crate::v1::TaskStatus::shape(), &known),
            Vec::<String>::new()
        );
        let unknown = TaskStatusBytes::with_state(99);
        assert_eq!(missing(crate::v1::TaskStatus::shape(), &unknown), ["state"]);
        let replaced = [known, unknown].concat();
        assert_eq!(
            missing(crate::v1::TaskStatus::shape(), &replaced),
            ["state"]
        );
    }

    struct TaskStatusBytes;

    impl TaskStatusBytes {
        fn with_state(state: i32) -> Vec<u8> {
            crate::v1::TaskStatus {
                state,
                ..Default::default()
            }
            .encode_to_vec()
        }
    }

    #[test]
    fn an_offer_operation_without_parts_needs_nothing() {
        let bytes = offer::Operation::default().encode_to_vec();
        assert_eq!(
            missing(offer::Operation::shape(), &bytes),
            Vec::<String>::new()
        );
        assert_eq!(
            missing(Offer::shape(), &[]),
            ["id", "framework_id", "agent_id", "hostname"]
        );
    }

    #[test]
    fn only_the_first_missing_fields_are_reported() {
        let bytes = b"\x22\x00".repeat(1000);
        assert_eq!(
            missing(TaskInfo::shape(), &bytes).len(),
            super::MISSING_REPORTED_MAX
        );
    }

    #[test]
    fn groups_are_skipped_up_to_a_nesting_limit() {
        // Field 100 as a group that holds another and a number.
        let group = b"\xa3\x06\x0b\x08\x01\x0c\xa4\x06";
        assert_eq!(check(offer::Operation::shape(), group), Ok(()));
        assert!(offer::Operation::decode(&group[..]).is_ok());
        for malformed in [
            &[0x0b; 1000][..],
            &group[..6],
            b"\x0f",
            b"\x12\x05a",
            b"\x08",
        ] {
            assert_eq!(
                check(offer::Operation::shape(), malformed),
                Err(RequiredFieldsError::Malformed),
                "{malformed:?}"
            );
        }
    }
}
