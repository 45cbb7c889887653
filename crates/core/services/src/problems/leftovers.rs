//! The messages that operators see in the cluster's list of problems when an app has left instances or volumes behind,
//! or has lost a volume. Each function returns `None` if the app does not have its problem.
//!
//! An *orphan* is an instance or a volume that no defined app owns. `wiped` names the instances whose volumes a running
//! request destroys.
//!
//! The persistent volumes of one instance form a *volume set*, which the messages simply call a volume. An app's
//! *ledger* is the stored list of the volumes that its instances return to, and of those that were lost.

use regency_api::short_id;
use regency_wire::app_volumes::MISSING_DATA_TEXT;

use crate::volume::{Ownership, WipedInstances};
use crate::{Catalog, Rights, Service};

/// The orphans of an app that the reader may see, and what to do about them.
pub(crate) fn orphan_message(
    service: &Service,
    wiped: &WipedInstances<'_>,
    rights: &dyn Rights,
) -> Option<String> {
    let id = &service.id;
    let n_instances = service
        .orphans()
        .filter(|it| rights.may_view(Some(&it.run_as())))
        .count();
    if n_instances > 0 {
        return Some(format!(
            "app {id} runs {n_instances} instance(s) without a definition; apply its file to take them over, or stop them with 'regency service remove {id}'"
        ));
    }
    let ended = service.ended_guard();
    if ended.is_some_and(|it| rights.may_view(Some(&it.run_as()))) {
        return Some(format!(
            "app {id} has no definition and no instance left, but its paths are kept protected; apply its file, or give them up with 'regency service remove {id}'"
        ));
    }
    let mut orphans = service.volume_ownership(wiped);
    orphans.retain(|(volume_set, ownership)| {
        *ownership == Ownership::Orphan
            && rights.may_view(service.volume_run_as(volume_set).as_ref())
    });
    let (first, _) = orphans.first()?;
    let remedy = match service.definition() {
        None => "apply its file to take them over",
        // The volume would suit the app's role, user and layout, but the app uses others in its place.
        Some(it) if service.could_adopt(&it.app, first) => {
            "the app has other volumes now; keep them"
        }
        Some(_) => "the app has another role, user or volume size now; keep them",
    };
    Some(format!(
        "app {id} has left {} orphaned volume(s), such as {}; {remedy}, or use 'regency volume destroy'",
        orphans.len(),
        first.describe()
    ))
}

/// A volume that should be destroyed, on an agent that is out of use or unfit. Destroying needs an offer, which such an
/// agent does not make.
pub(super) fn undestroyed_message(
    catalog: &Catalog,
    service: &Service,
    wiped: &WipedInstances<'_>,
    rights: &dyn Rights,
) -> Option<String> {
    let (volume_set, obstacle) = service.idle_volumes().find_map(|volume_set| {
        let agent = catalog.state.agent(&volume_set.agent)?;
        let obstacle = if !agent.is_active() {
            "out of use; bring that back or reactivate it"
        } else if !agent.spec.is_fit() {
            "unfit; repair that"
        } else {
            return None;
        };
        let is_listed = service.ownership(volume_set, wiped) == Ownership::ToBeDestroyed
            && rights.may_view(service.volume_run_as(volume_set).as_ref());
        is_listed.then_some((volume_set, obstacle))
    })?;
    Some(format!(
        "the volume {} of app {} is not destroyed yet, because its agent is {obstacle}, or run 'regency agents gone {}'",
        volume_set.describe(),
        service.id,
        volume_set.hostname
    ))
}

/// The message about the first lost volume of an app or, if it has none, about another reason why it may run on
/// outdated data.
pub(super) fn lost_volume_message(service: &Service) -> Option<String> {
    let id = &service.id;
    let attempts = service
        .failures()
        .into_iter()
        .flat_map(|it| it.attempts.front());
    if let Some(cause) = attempts
        .map(|it| it.cause_of_end())
        .find(|it| it.contains(MISSING_DATA_TEXT))
    {
        return Some(format!(
            "app {id} does not start on an empty volume: {cause:.400}; mount its disk, or give the data up with 'regency service wipe'"
        ));
    }
    let Some(lost) = service.ledger.lost.first() else {
        if let Some(newer) = service.ledger.newer_orphans.first() {
            return Some(format!(
                "app {id} may run on outdated data: the volume {} on {} is that of a later app with this id; check both, and destroy the spare ones of 'regency volume list'",
                short_id::task(&newer.instance),
                newer.hostname
            ));
        }
        return service.ledger.is_order_guessed.then(|| format!(
            "app {id} has more volumes than instances, and the record of the one that it used last was lost; check its data, and destroy the spare ones of 'regency volume list'"
        ));
    };
    let name = short_id::task(&lost.instance);
    let host = &lost.hostname;
    let mut volume_sets = service.volumes.values();
    let is_back = volume_sets.any(|it| it.instance == lost.instance && it.has_data());
    Some(if is_back {
        format!(
            "the lost volume {name} of app {id} is back on {host}, and not in use; copy its data, or wipe the instance that replaced it"
        )
    } else {
        format!(
            "app {id} has lost its volume {name} on {host}, so it may run on an empty or older one; check or restore its data, then run 'regency volume destroy {name}'"
        )
    })
}
