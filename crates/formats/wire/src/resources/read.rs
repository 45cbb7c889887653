//! Validation and conversion of Mesos' `Resource` messages to `Resources`.
//!
//! A reservation has two forms. The *older* one is the fields `role` and `reservation`. The *newer* one is the stack
//! `reservations`, in which each role lies below the one before it.

use regency_resources::{
    AmountError, DiskInfo, DiskSource, DiskSourceKind, Milli, Persistence, Ranges, Reservation,
    ReservationKind, ResourceKey, Resources, Set, Value, Volume, VolumeMode, role,
};

use super::{InvalidValue, ValueFault};
use crate::v1::resource::disk_info::source::Type as SourceType;
use crate::v1::resource::reservation_info::Type as ReservationType;
use crate::v1::resource::{self, ReservationInfo};
use crate::v1::value::Type as ValueType;
use crate::v1::volume::Mode;
use crate::v1::{self, Labels};

/// The only resource name that may have a `DiskInfo`.
const DISK: &str = "disk";

/// Resources and the role they are allocated to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AllocatedResources {
    /// The resources.
    pub resources: Resources,
    /// The role, if any of them names one.
    pub role: Option<String>,
}

/// Reads a list of resources in either format.
///
/// # Errors
/// At the first invalid resource: negative or not a number, without the value that its type requires, with invalid
/// reservations, or allocated to a different role than the preceding ones.
pub fn from_wire(list: &[v1::Resource]) -> Result<AllocatedResources, InvalidValue> {
    let mut total = AllocatedResources::default();
    for resource in list {
        add_resource(&mut total, resource).map_err(|fault| InvalidValue {
            what: "Resource",
            text: name_and_value_text(resource),
            fault,
        })?;
    }
    Ok(total)
}

/// Reads a list of resources without their allocation role, one entry each, including amounts of zero.
///
/// # Errors
/// As [`from_wire`].
pub fn entries_from_wire(list: &[v1::Resource]) -> Result<Vec<(ResourceKey, Value)>, InvalidValue> {
    let entry = |resource: &v1::Resource| Ok((read_key(resource)?, read_value(resource)?));
    let entries = list.iter().map(|resource| {
        entry(resource).map_err(|fault| InvalidValue {
            what: "Resource",
            text: name_and_value_text(resource),
            fault,
        })
    });
    entries.collect()
}

fn add_resource(total: &mut AllocatedResources, resource: &v1::Resource) -> Result<(), ValueFault> {
    let allocated = resource
        .allocation_info
        .as_ref()
        .and_then(|info| info.role.as_ref());
    match (allocated, &total.role) {
        (Some(role), Some(other)) if role != other => {
            return Err(ValueFault::MixedAllocation {
                role: role.clone(),
                other: other.clone(),
            });
        }
        (Some(role), None) => total.role = Some(role.clone()),
        _ => {}
    }
    let key = read_key(resource)?;
    let value = read_value(resource)?;
    total.resources.insert(key, value);
    Ok(())
}

fn name_and_value_text(resource: &v1::Resource) -> String {
    let value = match (&resource.scalar, &resource.ranges, &resource.set) {
        (Some(scalar), _, _) => scalar.value.to_string(),
        (None, Some(ranges), _) => {
            let ranges: Vec<String> = ranges
                .range
                .iter()
                .map(|r| format!("{}-{}", r.begin, r.end))
                .collect();
            format!("[{}]", ranges.join(", "))
        }
        (None, None, Some(set)) => format!("{{{}}}", set.item.join(", ")),
        (None, None, None) => String::new(),
    };
    format!("{}:{value}", resource.name)
}

fn read_value(resource: &v1::Resource) -> Result<Value, ValueFault> {
    let v1::Resource {
        scalar,
        ranges,
        set,
        ..
    } = resource;
    let unsupported = |value: String| ValueFault::Unsupported {
        field: "type",
        value,
    };
    let (value, value_field) = match ValueType::try_from(resource.r#type) {
        Ok(ValueType::Scalar) => {
            let wire = scalar.as_ref().ok_or(ValueFault::Missing("scalar"))?;
            (Value::Scalar(read_amount(wire.value, "scalar")?), "scalar")
        }
        Ok(ValueType::Ranges) => {
            let wire = ranges.as_ref().ok_or(ValueFault::Missing("ranges"))?;
            (Value::Ranges(read_ranges(wire)?), "ranges")
        }
        Ok(ValueType::Set) => {
            let wire = set.as_ref().ok_or(ValueFault::Missing("set"))?;
            (Value::Set(Set(wire.item.iter().cloned().collect())), "set")
        }
        Ok(ValueType::Text) => return Err(unsupported("TEXT".to_owned())),
        Err(_) => return Err(unsupported(resource.r#type.to_string())),
    };
    for (field, is_set) in [
        ("scalar", scalar.is_some()),
        ("ranges", ranges.is_some()),
        ("set", set.is_some()),
    ] {
        if is_set && field != value_field {
            return Err(ValueFault::Misplaced {
                field,
                reason: "a value of another type",
            });
        }
    }
    Ok(value)
}

/// Reads an amount of something, which cannot be negative.
pub(super) fn read_amount(number: f64, field: &'static str) -> Result<Milli, ValueFault> {
    Milli::amount_from_f64(number).map_err(|error| match error {
        AmountError::Negative(_) => ValueFault::Negative,
        error => ValueFault::Amount { field, error },
    })
}

/// Reads ranges in any order, also overlapping ones.
pub(super) fn read_ranges(wire: &v1::value::Ranges) -> Result<Ranges, ValueFault> {
    Ok(Ranges::from_pairs(
        wire.range.iter().map(|range| (range.begin, range.end)),
    )?)
}

fn read_key(resource: &v1::Resource) -> Result<ResourceKey, ValueFault> {
    if resource.name.is_empty() {
        return Err(ValueFault::Missing("name"));
    }
    let disk = match &resource.disk {
        Some(_) if resource.name != DISK => {
            return Err(ValueFault::Misplaced {
                field: "disk",
                reason: "what is no disk",
            });
        }
        Some(disk) => read_disk(disk)?,
        None => None,
    };
    Ok(ResourceKey {
        name: resource.name.clone(),
        reservations: read_reservations(resource)?,
        disk: disk.map(Box::new),
        provider_id: resource.provider_id.as_ref().map(|id| id.value.clone()),
        revocable: resource.revocable.is_some(),
        shared: resource.shared.is_some(),
    })
}

fn read_reservations(resource: &v1::Resource) -> Result<Vec<Reservation>, ValueFault> {
    let older = read_older_reservation(resource)?;
    if resource.reservations.is_empty() {
        return Ok(older.into_iter().collect());
    }
    let stack = read_reservation_stack(&resource.reservations)?;
    // Masters' own answers carry both forms, and tools send back what they read.
    let has_older_form = resource.role.is_some() || resource.reservation.is_some();
    if has_older_form && older.as_ref() != stack.last() {
        return Err(ValueFault::Contradiction);
    }
    Ok(stack)
}

/// The reservation in the older form: `role` alone is a static ("fixed") one, and with `reservation` a dynamic one.
fn read_older_reservation(resource: &v1::Resource) -> Result<Option<Reservation>, ValueFault> {
    let role = resource.role.as_deref().unwrap_or(role::DEFAULT);
    check_role(role, "role")?;
    match (&resource.reservation, role) {
        (None, role::DEFAULT) => Ok(None),
        (None, role) => Ok(Some(Reservation::fixed(role))),
        (Some(_), role::DEFAULT) => Err(ValueFault::ReservedForAll),
        (Some(info), role) => {
            let has_other_role = info.role.as_deref().is_some_and(|other| other != role);
            let has_other_type = info
                .r#type
                .is_some_and(|kind| kind != ReservationType::Dynamic as i32);
            if has_other_role || has_other_type {
                return Err(ValueFault::Contradiction);
            }
            Ok(Some(Reservation {
                kind: ReservationKind::Dynamic,
                role: role.to_owned(),
                principal: info.principal.clone(),
                labels: read_labels(info.labels.as_ref()),
            }))
        }
    }
}

/// The reservations in the newer form, from the outer role to the inner.
fn read_reservation_stack(infos: &[ReservationInfo]) -> Result<Vec<Reservation>, ValueFault> {
    let mut stack: Vec<Reservation> = Vec::with_capacity(infos.len());
    for info in infos {
        let role = info
            .role
            .as_deref()
            .ok_or(ValueFault::Missing("reservations.role"))?;
        check_role(role, "reservations.role")?;
        if role == role::DEFAULT {
            return Err(ValueFault::ReservedForAll);
        }
        let number = info
            .r#type
            .ok_or(ValueFault::Missing("reservations.type"))?;
        let kind = match ReservationType::try_from(number) {
            Ok(ReservationType::Static) if stack.is_empty() => ReservationKind::Static,
            Ok(ReservationType::Static) => {
                return Err(ValueFault::Misplaced {
                    field: "reservations.type",
                    reason: "STATIC upon another reservation",
                });
            }
            Ok(ReservationType::Dynamic) => ReservationKind::Dynamic,
            Ok(ReservationType::Unknown) | Err(_) => {
                let value = number.to_string();
                return Err(ValueFault::Unsupported {
                    field: "reservations.type",
                    value,
                });
            }
        };
        if let Some(outer) = stack.last()
            && !role::is_below(role, &outer.role)
        {
            return Err(ValueFault::NotRefined {
                role: role.to_owned(),
                outer: outer.role.clone(),
            });
        }
        stack.push(Reservation {
            kind,
            role: role.to_owned(),
            principal: info.principal.clone(),
            labels: read_labels(info.labels.as_ref()),
        });
    }
    Ok(stack)
}

fn check_role(role: &str, field: &'static str) -> Result<(), ValueFault> {
    role::validate(role).map_err(|error| ValueFault::Role { field, error })
}

fn read_labels(labels: Option<&Labels>) -> Vec<(String, Option<String>)> {
    let labels = labels.map_or(&[][..], |labels| &labels.labels);
    labels
        .iter()
        .map(|label| (label.key.clone(), label.value.clone()))
        .collect()
}

/// `None` for a message in which nothing is set, which means plain disk.
fn read_disk(disk: &resource::DiskInfo) -> Result<Option<DiskInfo>, ValueFault> {
    let persistence = disk.persistence.as_ref().map(|persistence| Persistence {
        id: persistence.id.clone(),
        principal: persistence.principal.clone(),
    });
    let volume = disk.volume.as_ref().map(read_volume).transpose()?;
    let source = disk.source.as_ref().map(read_source).transpose()?;
    if persistence.is_none() && volume.is_none() && source.is_none() {
        return Ok(None);
    }
    Ok(Some(DiskInfo {
        persistence,
        volume,
        source,
    }))
}

fn read_volume(volume: &v1::Volume) -> Result<Volume, ValueFault> {
    let misplaced = |field| {
        Err(ValueFault::Misplaced {
            field,
            reason: "a disk",
        })
    };
    if volume.image.is_some() {
        return misplaced("disk.volume.image");
    }
    if volume.source.is_some() {
        return misplaced("disk.volume.source");
    }
    let mode = match Mode::try_from(volume.mode) {
        Ok(Mode::Rw) => VolumeMode::ReadWrite,
        Ok(Mode::Ro) => VolumeMode::ReadOnly,
        Err(_) => {
            let value = volume.mode.to_string();
            return Err(ValueFault::Unsupported {
                field: "disk.volume.mode",
                value,
            });
        }
    };
    Ok(Volume {
        container_path: volume.container_path.clone(),
        host_path: volume.host_path.clone(),
        mode,
    })
}

fn read_source(source: &resource::disk_info::Source) -> Result<DiskSource, ValueFault> {
    let (kind, root) = match SourceType::try_from(source.r#type) {
        Ok(SourceType::Path) => (
            DiskSourceKind::Path,
            source.path.as_ref().and_then(|path| path.root.clone()),
        ),
        Ok(SourceType::Mount) => (
            DiskSourceKind::Mount,
            source.mount.as_ref().and_then(|mount| mount.root.clone()),
        ),
        Ok(SourceType::Block) => (DiskSourceKind::Block, None),
        Ok(SourceType::Raw) => (DiskSourceKind::Raw, None),
        Ok(SourceType::Unknown) | Err(_) => {
            let value = source.r#type.to_string();
            return Err(ValueFault::Unsupported {
                field: "disk.source.type",
                value,
            });
        }
    };
    Ok(DiskSource {
        kind,
        root,
        id: source.id.clone(),
        profile: source.profile.clone(),
        vendor: source.vendor.clone(),
        metadata: read_labels(source.metadata.as_ref()),
    })
}
