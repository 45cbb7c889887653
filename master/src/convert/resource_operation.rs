//! Conversion of `Offer.Operation` to the state's `ResourceOperation`, for frameworks and operators.

use regency_resources::{AmountError, Milli, Resources};
use regency_state::ResourceOperation;
use regency_wire::resources::{self, InvalidValue};
use regency_wire::v1;
use regency_wire::v1::offer::Operation;
use regency_wire::v1::offer::operation::Type;

/// The reason why an operation is invalid, as a message for the caller.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OperationError {
    #[error("Expecting '{0}' to be present")]
    Missing(&'static str),
    #[error("The operation is of no type that this version knows")]
    UnknownType,
    #[error("{} is no operation on resources", .0.as_str_name())]
    Launch(Type),
    #[error("'subtract' is invalid: {0}")]
    Subtract(AmountError),
    #[error("Invalid resources: {0}")]
    Resources(Box<InvalidValue>),
    #[error(
        "The operation uses resources allocated to role '{role}', its offer is for '{offer_role}'"
    )]
    OtherRole { role: String, offer_role: String },
    #[error(
        "The operation uses allocated resources, but operators only change what is allocated to nobody"
    )]
    Allocated,
    #[error("'source' is not managed by a resource provider, of which this cluster has none")]
    ProviderOperation,
    #[error("Resource {0} is of a resource provider, of which this cluster has none")]
    ProviderResource(Box<regency_resources::Resource>),
}

/// Converts an operation. `role` is that of the framework's offer; it is `None` for an operator, who may name only
/// unallocated resources.
///
/// # Errors
/// If the operation is invalid.
pub(crate) fn from_wire(
    operation: &Operation,
    role: Option<&str>,
) -> Result<ResourceOperation, OperationError> {
    let resources = |list: &[v1::Resource]| read_resources(list, role);
    let single_resource =
        |resource: &v1::Resource| read_resources(std::slice::from_ref(resource), role);
    match operation.r#type() {
        Type::Reserve => {
            let body = operation
                .reserve
                .as_ref()
                .ok_or(OperationError::Missing("reserve"))?;
            let reserved = resources(&body.resources)?;
            if body.source.is_empty() {
                return Ok(ResourceOperation::Reserve(reserved));
            }
            Ok(ResourceOperation::UpdateReservation {
                source: resources(&body.source)?,
                resources: reserved,
            })
        }
        Type::Unreserve => {
            let body = operation.unreserve.as_ref();
            let body = body.ok_or(OperationError::Missing("unreserve"))?;
            Ok(ResourceOperation::Unreserve(resources(&body.resources)?))
        }
        Type::Create => {
            let body = operation
                .create
                .as_ref()
                .ok_or(OperationError::Missing("create"))?;
            Ok(ResourceOperation::Create(resources(&body.volumes)?))
        }
        Type::Destroy => {
            let body = operation
                .destroy
                .as_ref()
                .ok_or(OperationError::Missing("destroy"))?;
            Ok(ResourceOperation::Destroy(resources(&body.volumes)?))
        }
        Type::GrowVolume => {
            let body = operation.grow_volume.as_ref();
            let body = body.ok_or(OperationError::Missing("grow_volume"))?;
            Ok(ResourceOperation::GrowVolume {
                volume: single_resource(&body.volume)?,
                addition: single_resource(&body.addition)?,
            })
        }
        Type::ShrinkVolume => {
            let body = operation.shrink_volume.as_ref();
            let body = body.ok_or(OperationError::Missing("shrink_volume"))?;
            Ok(ResourceOperation::ShrinkVolume {
                volume: single_resource(&body.volume)?,
                subtract: Milli::amount_from_f64(body.subtract.value)
                    .map_err(OperationError::Subtract)?,
            })
        }
        Type::CreateDisk | Type::DestroyDisk => Err(OperationError::ProviderOperation),
        Type::Unknown => Err(OperationError::UnknownType),
        other @ (Type::Launch | Type::LaunchGroup) => Err(OperationError::Launch(other)),
    }
}

fn read_resources(list: &[v1::Resource], role: Option<&str>) -> Result<Resources, OperationError> {
    let allocated =
        resources::from_wire(list).map_err(|error| OperationError::Resources(Box::new(error)))?;
    match (&allocated.role, role) {
        (Some(other), Some(role)) if other != role => {
            return Err(OperationError::OtherRole {
                role: other.clone(),
                offer_role: role.to_owned(),
            });
        }
        (Some(_), None) => {
            return Err(OperationError::Allocated);
        }
        _ => {}
    }
    if let Some(entry) = allocated
        .resources
        .entries()
        .iter()
        .find(|entry| entry.key.provider_id.is_some())
    {
        return Err(OperationError::ProviderResource(Box::new(entry.clone())));
    }
    Ok(allocated.resources)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn operation(json: &str) -> Operation {
        serde_json::from_str(json).expect("an operation in JSON")
    }

    const RESERVED: &str = r#"{"name":"cpus","type":"SCALAR","scalar":{"value":1},
        "reservations":[{"type":"DYNAMIC","role":"eng","principal":"p"}],
        "allocation_info":{"role":"eng"}}"#;

    #[test]
    fn both_formats_of_a_reservation_are_the_same() {
        let newer = format!(r#"{{"type":"RESERVE","reserve":{{"resources":[{RESERVED}]}}}}"#);
        let older = r#"{"type":"RESERVE","reserve":{"resources":[{"name":"cpus","type":"SCALAR",
            "scalar":{"value":1},"role":"eng","reservation":{"principal":"p"}}]}}"#;
        let newer = from_wire(&operation(&newer), Some("eng")).expect("valid");
        assert_eq!(
            from_wire(&operation(older), Some("eng")).expect("valid"),
            newer
        );
        assert!(matches!(newer, ResourceOperation::Reserve(_)));
    }

    #[test]
    fn disks_are_made_and_unmade_by_resource_providers_only() {
        for kind in ["CREATE_DISK", "DESTROY_DISK"] {
            let error = from_wire(&operation(&format!(r#"{{"type":"{kind}"}}"#)), Some("eng"));
            let error = error.expect_err(kind).to_string();
            assert!(error.contains("resource provider"), "{error}");
        }
    }

    #[test]
    fn a_reservation_with_a_source_changes_the_source() {
        let json = format!(
            r#"{{"type":"RESERVE","reserve":{{
                "source":[{{"name":"cpus","type":"SCALAR","scalar":{{"value":1}}}}],
                "resources":[{}]}}}}"#,
            RESERVED.replace(r#""allocation_info":{"role":"eng"}"#, r#""x":1"#)
        );
        let read = from_wire(&operation(&json), None).expect("valid");
        let ResourceOperation::UpdateReservation { source, resources } = read else {
            panic!("{read:?}")
        };
        assert_eq!(source, resources.to_unreserved());
    }

    #[test]
    fn errors_name_the_invalid_part() {
        let reserve = format!(r#"{{"type":"RESERVE","reserve":{{"resources":[{RESERVED}]}}}}"#);
        for (json, role, part) in [
            (r#"{"type":"CREATE"}"#, Some("eng"), "'create'"),
            (&*reserve, Some("ads"), "for 'ads'"),
            (&*reserve, None, "allocated to nobody"),
            (r#"{"type":"LAUNCH"}"#, None, "LAUNCH"),
            (
                r#"{"type":"RESERVE","reserve":{"resources":[{"name":"cpus","type":"SCALAR",
                "scalar":{"value":-1}}]}}"#,
                None,
                "cpus:-1",
            ),
        ] {
            let error = from_wire(&operation(json), role)
                .expect_err(json)
                .to_string();
            assert!(error.contains(part), "{part}: {error}");
        }
    }
}
