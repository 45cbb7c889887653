//! Validation of operations on resources, and the conversion that each one performs (as in Mesos 1.11).
//!
//! A *conversion* replaces some resources (`consumed`) by others (`converted`). RESERVE of 2 CPUs for role `eng`
//! consumes 2 unreserved CPUs, and yields 2 CPUs reserved for `eng`. The reservations of a resource form a *stack*, in
//! which each refines the one below it, as `eng/web` refines `eng`. RESERVE pushes one, and UNRESERVE pops one.

use std::collections::BTreeSet;

use regency_resources::{
    Conversion, DiskSourceKind, Milli, Reservation, ReservationKind, Resource, Resources, Value,
    ValueKind, VolumeMode,
};
use regency_types::validate_id;

use super::OperationError;
use crate::command::ResourceOperation;
use crate::model::Capabilities;

/// The requester of an operation.
#[derive(Debug)]
pub(crate) enum Requester<'a> {
    /// A framework, using resources offered to one of its roles.
    Framework {
        /// That role.
        role: &'a str,
        /// The framework's principal.
        principal: Option<&'a str>,
        /// Its capabilities.
        capabilities: Capabilities,
    },
    /// An operator, using resources that are not offered.
    Operator {
        /// The operator's principal, if it is known.
        principal: Option<&'a str>,
    },
}

impl Requester<'_> {
    fn principal(&self) -> Option<&str> {
        match self {
            Self::Framework { principal, .. } | Self::Operator { principal } => *principal,
        }
    }

    /// Checks that a resource carries the principal of the requester who creates it.
    fn check_principal(
        &self,
        resource: &Resource,
        named: Option<&str>,
    ) -> Result<(), OperationError> {
        match (self.principal(), named) {
            (Some(principal), None) => Err(OperationError(format!(
                "Resource {resource} has no principal, but is asked for by principal '{principal}'"
            ))),
            (Some(principal), Some(named)) if principal != named => Err(OperationError(format!(
                "Resource {resource} has principal '{named}', but is asked for by principal \
                 '{principal}'"
            ))),
            _ => Ok(()),
        }
    }
}

/// Returns the conversion that the operation would perform on an agent that has `total`. Does not check that the
/// consumed resources are available.
///
/// # Errors
/// The reason why the operation is invalid, for the framework or operator.
pub(crate) fn conversion_of(
    operation: &ResourceOperation,
    requester: &Requester<'_>,
    total: &Resources,
) -> Result<Conversion, OperationError> {
    match operation {
        ResourceOperation::Reserve(resources) => reserve(resources, requester),
        ResourceOperation::UpdateReservation { source, resources } => {
            update_reservation(source, resources, requester)
        }
        ResourceOperation::Unreserve(resources) => unreserve(resources),
        ResourceOperation::Create(volumes) => create(volumes, requester, total),
        ResourceOperation::Destroy(volumes) => destroy(volumes, total),
        ResourceOperation::GrowVolume { volume, addition } => grow(volume, addition),
        ResourceOperation::ShrinkVolume { volume, subtract } => shrink(volume, *subtract),
    }
}

fn non_empty_entries(resources: &Resources) -> Result<&[Resource], OperationError> {
    if resources.is_empty() {
        return Err(OperationError(
            "The operation names no resources".to_owned(),
        ));
    }
    Ok(resources.entries())
}

fn reserve(resources: &Resources, requester: &Requester<'_>) -> Result<Conversion, OperationError> {
    for entry in non_empty_entries(resources)? {
        let key = &entry.key;
        let top_reservation = key.reservations.last();
        let Some(top) = top_reservation.filter(|_| key.is_dynamically_reserved()) else {
            return Err(OperationError(format!(
                "Resource {entry} is not dynamically reserved"
            )));
        };
        if key.is_persistent_volume() {
            return Err(OperationError(format!(
                "A persistent volume {entry} must already be reserved"
            )));
        }
        if key.revocable {
            return Err(OperationError(format!(
                "Revocable resource {entry} cannot be reserved"
            )));
        }
        if let Requester::Framework {
            role, capabilities, ..
        } = requester
        {
            if top.role != *role {
                return Err(OperationError(format!(
                    "A reserve operation was attempted for a resource with role '{}', but the \
                     resource was allocated to role '{role}'",
                    top.role
                )));
            }
            if key.reservations.len() > 1 && !capabilities.reservation_refinement {
                return Err(OperationError(format!(
                    "Resource {entry} refines a reservation, which a framework without the \
                     RESERVATION_REFINEMENT capability cannot ask for"
                )));
            }
        }
        requester.check_principal(entry, top.principal.as_deref())?;
    }
    Ok(Conversion {
        consumed: resources.pop_reservation(),
        converted: resources.clone(),
    })
}

/// Returns the stack of reservations that all `resources` have, or an error if they are empty or their stacks differ.
fn common_reservation_stack(resources: &Resources) -> Result<&[Reservation], OperationError> {
    let entries = non_empty_entries(resources)?;
    let stack = entries[0].key.reservations.as_slice();
    if entries.iter().any(|e| e.key.reservations != stack) {
        return Err(OperationError(format!(
            "{resources} are not all reserved in the same way"
        )));
    }
    Ok(stack)
}

/// Replaces one stack of reservations by another. Their common base is kept.
fn update_reservation(
    source: &Resources,
    resources: &Resources,
    requester: &Requester<'_>,
) -> Result<Conversion, OperationError> {
    if matches!(requester, Requester::Framework { .. }) {
        return Err(OperationError(
            "'source' of a RESERVE operation is for operators only".to_owned(),
        ));
    }
    let before = common_reservation_stack(source)?;
    let after = common_reservation_stack(resources)?;
    if after.is_empty() {
        return Err(OperationError(format!("{resources} are not reserved")));
    }
    let common = before.iter().zip(after).take_while(|(a, b)| a == b).count();
    let removed = &before[common..];
    let added = &after[common..];
    for reservation in removed.iter().chain(added) {
        if reservation.kind != ReservationKind::Dynamic {
            return Err(OperationError(format!(
                "The static reservation for role '{}' cannot be made or taken away",
                reservation.role
            )));
        }
    }
    let is_volume_or_revocable = |e: &Resource| e.key.is_persistent_volume() || e.key.revocable;
    if let Some(entry) = source.entries().iter().find(|e| is_volume_or_revocable(e)) {
        return Err(OperationError(format!(
            "Resource {entry} is a persistent volume or revocable, and cannot be reserved anew"
        )));
    }
    if source.to_unreserved() != resources.to_unreserved() {
        return Err(OperationError(format!(
            "'source' {source} and 'resources' {resources} are not of the same amounts"
        )));
    }
    for reservation in added {
        requester.check_principal(&resources.entries()[0], reservation.principal.as_deref())?;
    }
    Ok(Conversion {
        consumed: source.clone(),
        converted: resources.clone(),
    })
}

fn unreserve(resources: &Resources) -> Result<Conversion, OperationError> {
    for entry in non_empty_entries(resources)? {
        if !entry.key.is_dynamically_reserved() {
            return Err(OperationError(format!(
                "Resource {entry} is not dynamically reserved"
            )));
        }
        if entry.key.is_persistent_volume() {
            return Err(OperationError(format!(
                "A dynamically reserved persistent volume {entry} cannot be unreserved directly. \
                 Please destroy the persistent volume first then unreserve the resource"
            )));
        }
    }
    Ok(Conversion {
        consumed: resources.clone(),
        converted: resources.pop_reservation(),
    })
}

/// The reserved role and the persistence id of a volume, which together are unique on an agent. `None` for a resource
/// that is not a persistent volume.
pub(crate) fn volume_identity(entry: &Resource) -> Option<(Option<&str>, &str)> {
    let persistence = entry.key.disk.as_ref()?.persistence.as_ref()?;
    Some((entry.key.reserved_role(), &persistence.id))
}

/// Whether no two volumes have the same identity. Equal volumes are merged into one entry with several `copies`.
pub(crate) fn are_volume_ids_unique(resources: &Resources) -> bool {
    let mut seen = BTreeSet::new();
    for entry in resources.entries() {
        let Some(identity) = volume_identity(entry) else {
            continue;
        };
        let is_new = seen.insert(identity);
        if !is_new || entry.copies != 1 {
            return false;
        }
    }
    true
}

fn create(
    volumes: &Resources,
    requester: &Requester<'_>,
    total: &Resources,
) -> Result<Conversion, OperationError> {
    let mut identities: BTreeSet<(Option<&str>, &str)> =
        total.entries().iter().filter_map(volume_identity).collect();
    for entry in non_empty_entries(volumes)? {
        check_new_volume(entry, requester)?;
        let is_unique = volume_identity(entry).is_some_and(|id| identities.insert(id));
        if !is_unique || entry.copies > 1 {
            return Err(OperationError(format!(
                "Persistence ID of volume {entry} is not unique"
            )));
        }
    }
    Ok(Conversion {
        consumed: without_volumes(volumes),
        converted: volumes.clone(),
    })
}

fn check_new_volume(entry: &Resource, requester: &Requester<'_>) -> Result<(), OperationError> {
    let key = &entry.key;
    let Some(disk) = key.disk.as_ref() else {
        return Err(OperationError(format!(
            "Resource {entry} does not have DiskInfo"
        )));
    };
    let Some(persistence) = &disk.persistence else {
        return Err(OperationError(format!(
            "Resource {entry} does not have 'disk.persistence'"
        )));
    };
    let Some(volume) = &disk.volume else {
        return Err(OperationError(format!(
            "Expecting 'disk.volume' to be set for persistent volume {entry}"
        )));
    };
    validate_id(&persistence.id).map_err(|error| {
        OperationError(format!(
            "Persistence ID of volume {entry} is invalid: {error}"
        ))
    })?;
    if key.reservations.is_empty() {
        return Err(OperationError(format!(
            "Persistent volume {entry} cannot be created from unreserved resources"
        )));
    }
    if key.revocable {
        return Err(OperationError(format!(
            "Persistent volume {entry} cannot be created from revocable resources"
        )));
    }
    if let Requester::Framework { capabilities, .. } = requester
        && key.shared
        && !capabilities.shared_resources
    {
        return Err(OperationError(format!(
            "Shared persistent volume {entry} cannot be created by a framework without the \
             SHARED_RESOURCES capability"
        )));
    }
    if volume.mode != VolumeMode::ReadWrite {
        return Err(OperationError(format!(
            "Persistent volume {entry} must be read-write ('RW')"
        )));
    }
    if volume.host_path.is_some() {
        return Err(OperationError(format!(
            "Expecting 'host_path' to be unset for persistent volume {entry}"
        )));
    }
    let path = volume.container_path.as_str();
    if path.is_empty() || path.split('/').any(|part| part == "..") {
        return Err(OperationError(format!(
            "'container_path' of persistent volume {entry} is empty or contains '..'"
        )));
    }
    if let Some(source) = &disk.source
        && !matches!(source.kind, DiskSourceKind::Path | DiskSourceKind::Mount)
    {
        return Err(OperationError(format!(
            "Persistent volume {entry} can only be created from disks of type PATH or MOUNT"
        )));
    }
    if entry.value.kind() != ValueKind::Scalar {
        return Err(OperationError(format!(
            "Persistent volume {entry} is no amount of disk"
        )));
    }
    requester.check_principal(entry, persistence.principal.as_deref())
}

fn destroy(volumes: &Resources, total: &Resources) -> Result<Conversion, OperationError> {
    for entry in non_empty_entries(volumes)? {
        if !entry.key.is_persistent_volume() {
            return Err(OperationError(format!(
                "Resource {entry} is not a persistent volume"
            )));
        }
        if !total.contains(&Resources::from(vec![entry.clone()])) {
            return Err(OperationError(format!(
                "Persistent volume {entry} is not there"
            )));
        }
    }
    Ok(Conversion {
        consumed: volumes.clone(),
        converted: without_volumes(volumes),
    })
}

/// The plain disk resources that `volumes` are made of.
fn without_volumes(volumes: &Resources) -> Resources {
    volumes
        .iter()
        .map(|(key, value)| (key.without_volume(), value.clone()))
        .collect()
}

/// A single volume that can change its size, and that size.
fn resizable_volume(volume: &Resources) -> Result<(&Resource, Milli), OperationError> {
    let entry = volume
        .single()
        .filter(|entry| entry.key.is_persistent_volume())
        .ok_or_else(|| OperationError(format!("{volume} is not a single persistent volume")))?;
    if entry.key.shared {
        return Err(OperationError(format!(
            "Shared persistent volume {entry} cannot change its size"
        )));
    }
    let source = entry.key.disk.as_ref().and_then(|d| d.source.as_ref());
    if source.is_some_and(|s| s.kind != DiskSourceKind::Path) {
        return Err(OperationError(format!(
            "Persistent volume {entry} cannot change its size: its disk is indivisible"
        )));
    }
    match entry.value.as_scalar() {
        Some(size) => Ok((entry, size)),
        None => Err(OperationError(format!(
            "Persistent volume {entry} is no amount of disk"
        ))),
    }
}

fn grow(volume: &Resources, addition: &Resources) -> Result<Conversion, OperationError> {
    let (entry, size) = resizable_volume(volume)?;
    let added = addition
        .single()
        .filter(|added| added.key == entry.key.without_volume())
        .and_then(|added| added.value.as_scalar())
        .ok_or_else(|| {
            OperationError(format!(
                "{addition} is not of the disk that volume {entry} is made of"
            ))
        })?;
    let sum = size
        .0
        .checked_add(added.0)
        .ok_or_else(|| OperationError(format!("Persistent volume {entry} would be too large")))?;
    Ok(Conversion {
        consumed: volume + addition,
        converted: with_size(entry, Milli(sum)),
    })
}

fn shrink(volume: &Resources, subtract: Milli) -> Result<Conversion, OperationError> {
    let (entry, size) = resizable_volume(volume)?;
    if subtract.0 <= 0 || subtract.0 >= size.0 {
        return Err(OperationError(format!(
            "{subtract} cannot be taken from persistent volume {entry}: it is not between 0 and \
             its size"
        )));
    }
    let mut converted = with_size(entry, Milli(size.0 - subtract.0));
    converted.insert(entry.key.without_volume(), Value::Scalar(subtract));
    Ok(Conversion {
        consumed: volume.clone(),
        converted,
    })
}

fn with_size(volume: &Resource, size: Milli) -> Resources {
    std::iter::once((volume.key.clone().into(), Value::Scalar(size))).collect()
}
