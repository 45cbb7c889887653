//! The traits that all generated Mesos messages and enums implement, for both encodings.

use crate::json::JsonObject;
use crate::required::Shape;

/// A message of the Mesos v1 API.
///
/// Implemented by generated code only. Use [`crate::decode`] and [`crate::encode`]; the methods
/// here are what they are made of.
pub trait WireMessage:
    JsonObject + prost::Message + std::fmt::Debug + Clone + PartialEq + Default + 'static
{
    /// Name without package and parents, such as `Call`; part of Mesos' error texts.
    const NAME: &'static str;

    /// Returns the table of required fields, for the check of the binary encoding.
    #[doc(hidden)]
    fn shape() -> &'static Shape;
}

/// An enum of the Mesos v1 API.
pub(crate) trait WireEnum {
    /// The number behind a name; the older API's `SLAVE` counts as `AGENT`.
    fn number_of(name: &str) -> Option<i32>;

    /// The name of a number.
    fn name_of(number: i32) -> Option<&'static str>;

    /// Whether the number belongs to the enum.
    fn is_known(number: i32) -> bool {
        Self::name_of(number).is_some()
    }
}

#[cfg(test)]
mod tests {
    use crate::v1::{NetworkInfo, Offer, Resource, TaskInfo, TaskStatus, offer};

    /// An element of a list takes a few bytes on the wire; what it takes in memory is what a
    /// hostile body is multiplied by. Large fields that are seldom set are boxed (`build.rs`).
    #[test]
    fn elements_of_lists_stay_small() {
        assert!(size_of::<offer::Operation>() <= 256);
        assert!(size_of::<TaskInfo>() <= 1024);
        assert!(size_of::<Resource>() <= 640);
        assert!(size_of::<Offer>() <= 512);
        assert!(size_of::<TaskStatus>() <= 512);
        assert!(size_of::<NetworkInfo>() <= 256);
    }
}
