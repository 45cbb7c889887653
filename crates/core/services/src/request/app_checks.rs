//! The refusals of a valid app definition that does not suit the cluster, or what already exists under its id.
//!
//! An *orphan* is an instance or a volume whose app has no definition, as after a restore from an older backup.

use regency_state::{FEATURE_LEVEL_CONTAINERS, FEATURE_LEVEL_ORPHANS, FEATURE_LEVEL_SECRETS};

use crate::app::App;
use crate::{Error, Service};

pub(super) fn check_feature_level(app: &App, level: u32) -> Result<(), Error> {
    if !app.secrets.is_empty() || app.secret_uses().next().is_some() {
        Error::require_level("a secret", FEATURE_LEVEL_SECRETS, level)?;
    }
    if app.has_external_volumes() {
        Error::require_level("an external volume", FEATURE_LEVEL_CONTAINERS, level)?;
    }
    if app.has_members_off_host_network() {
        let feature = "an init step or sidecar on a network of Docker";
        Error::require_level(feature, FEATURE_LEVEL_CONTAINERS, level)?;
    }
    for field in app.added_fields() {
        Error::require_level(&format!("'{}'", field.name), field.feature_level, level)?;
    }
    Ok(())
}

pub(super) fn refuse_manual_scaling(app: &App) -> Result<(), Error> {
    if app.every_agent {
        let message = format!(
            "cannot be set with everyAgent: {} has one instance on each agent that matches its constraints",
            app.id
        );
        return Err(Error::invalid("/instances", message));
    }
    let Some(policy) = &app.autoscale else {
        return Ok(());
    };
    let message = format!(
        "{} follows its load, from {} to {} instances; change min and max of its 'autoscale', or remove that",
        app.id, policy.min, policy.max
    );
    Err(Error::invalid("/instances", message))
}

/// Refuses a new app that would harm the orphans of its id.
pub(super) fn check_takeover(
    service: &Service,
    app: &App,
    feature_level: u32,
) -> Result<(), Error> {
    // Volumes that the deletion of an earlier app is about to destroy are no orphans.
    let has_orphaned_volumes = service.definition().is_none()
        && service
            .volumes
            .values()
            .any(|volumes| volumes.has_data() && service.deletion_of(volumes).is_none());
    if has_orphaned_volumes {
        Error::require_level(
            "an app whose id has orphaned volumes",
            FEATURE_LEVEL_ORPHANS,
            feature_level,
        )?;
    }
    let Some(orphan) = service
        .orphans()
        .find(|it| !service.could_take_over(app, it))
    else {
        return Ok(());
    };
    Err(Error::Conflict(format!(
        "{0} runs without a definition, as user '{1}' in role '{2}'; to take it over, give it that user and role and the same persistent volumes, or stop it with 'regency service remove {0}'",
        app.id,
        orphan.run_as().user,
        orphan.task.role
    )))
}

/// Refuses a change of the persistent volumes, or of the role for which they are reserved.
pub(super) fn check_volumes_unchanged(before: &App, after: &App) -> Result<(), Error> {
    if !before.persistent_volumes().eq(after.persistent_volumes()) {
        return Err(Error::invalid(
            "/container/volumes",
            "persistent volumes cannot be changed; create another app",
        ));
    }
    if before.has_persistent_volumes() && before.role != after.role {
        return Err(Error::invalid(
            "/role",
            format!(
                "must stay '{}', for which the volumes are reserved",
                before.role
            ),
        ));
    }
    Ok(())
}
