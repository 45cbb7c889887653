//! The refusals of a valid app definition that does not suit the cluster, or what already exists under its id.
//!
//! An *orphan* is an instance or a volume whose app has no definition, as after a restore from an older backup.

use crate::app::App;
use crate::{Error, Service};

/// Refuses a field that some master of a cluster at this level could not read.
pub(super) fn check_feature_level(app: &App, level: u32) -> Result<(), Error> {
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
pub(super) fn check_takeover(service: &Service, app: &App) -> Result<(), Error> {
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

#[cfg(test)]
mod tests {
    use regency_state::FEATURE_LEVEL;

    use super::*;

    #[test]
    fn a_field_is_refused_below_its_feature_level() {
        let app = App {
            every_agent: true,
            ..App::default()
        };
        let needed = app.added_fields().next().expect("it has one").feature_level;
        assert!(check_feature_level(&app, needed).is_ok() && needed <= FEATURE_LEVEL);
        assert!(check_feature_level(&App::default(), needed - 1).is_ok());
        let refusal = check_feature_level(&app, needed - 1).expect_err("it is too low");
        let expected = format!("'everyAgent' needs feature level {needed},");
        assert!(refusal.to_string().contains(&expected), "{refusal}");
    }
}
