//! The checks that a name or a part of a route must pass to be published, and their refusals.
//!
//! A *claim* is an app's use of a name, such as a DNS name, a virtual address (VIP) or the host of a route. The
//! `NameRegistry` holds the claims of all apps. An app gets a name if the name was available when the app was applied,
//! and all apps that claim it may share it. Only apps with the same owner (role and user) may share names.
//!
//! Routes consist of *objects*: the routers, services and middlewares of Traefik. An object also needs the hosts and
//! privileges that its labels require, and all objects that it refers to. Several apps may define the same object, and
//! each distinct definition is a *variant*. The variant with the lowest `rank` is in force: an app that is applied with
//! different settings ranks after the others.

use std::sync::Arc;

use thiserror::Error;

use crate::claim::Claim;
use crate::registry::{NameRegistry, RegisteredApp};
use crate::traefik::key::ObjectKey;
use crate::traefik::object::{Privilege, Requirements};

/// Most references that are followed from one object. Traefik builds a middleware again for each use, so a
/// few nested chains could stall it. The limit also ends cycles.
const MAX_REFERENCES: usize = 64;

#[derive(Debug, Error)]
pub(super) enum Refusal {
    #[error("{0} belonged to {rival} when this app was applied; choose another name, or apply again once it is free", rival = rival(.0))]
    Withheld(Claim),
    #[error("{0} is also claimed by {rival}, so neither gets it; rename or remove one", rival = rival(.0))]
    Conflict(Claim),
    #[error("the apps {0} and {1} define it differently; give them equal labels, or rename one")]
    Disagreement(Arc<str>, Arc<str>),
    #[error("{0} needs the operation `routes` of the ACL `administer_cluster`")]
    Restricted(Privilege),
    #[error("no app of this role and user has a valid {0}; define it")]
    Undefined(ObjectKey),
    #[error("it needs {0}, which is left out")]
    Dependency(ObjectKey),
    #[error("its references form a cycle, or are more than {MAX_REFERENCES}")]
    TooManyReferences,
}

fn rival(claim: &Claim) -> &'static str {
    if claim.is_shareable_within_owner() {
        "another role or user"
    } else {
        "another app"
    }
}

/// A refusal with the label that caused it.
#[derive(Debug, Error)]
#[error("{label}: {refusal}")]
pub(super) struct LabelRefusal<'a> {
    label: &'a str,
    refusal: Refusal,
}

impl NameRegistry {
    /// Checks that an app may use a name. `app.claims` lacks the names that were taken when it was applied.
    pub(super) fn check_claim(&self, app: &RegisteredApp, claim: Claim) -> Result<(), Refusal> {
        if !app.claims.contains_key(&claim) {
            Err(Refusal::Withheld(claim))
        } else if self.is_in_conflict(&claim, &app.owner) {
            Err(Refusal::Conflict(claim))
        } else {
            Ok(())
        }
    }
}

/// The check of one object with all that it refers to.
pub(super) struct ObjectChecker<'a> {
    registry: &'a NameRegistry,
    is_unrestricted: bool,
    n_references_followed: usize,
}

impl<'a> ObjectChecker<'a> {
    pub(super) fn new(registry: &'a NameRegistry, is_unrestricted: bool) -> Self {
        Self {
            registry,
            is_unrestricted,
            n_references_followed: 0,
        }
    }

    /// Checks a valid object of `app`, and returns the app whose settings it has.
    pub(super) fn check_object(
        &mut self,
        app: &'a RegisteredApp,
        key: &ObjectKey,
    ) -> Result<&'a RegisteredApp, LabelRefusal<'a>> {
        let object = &app.routing.objects[key];
        let settings_app = self
            .app_with_effective_settings(app, key)
            .map_err(|refusal| LabelRefusal {
                label: &object.label,
                refusal,
            })?;
        for requirements in &object.requirements {
            self.check_requirements(app, requirements)
                .map_err(|refusal| LabelRefusal {
                    label: &requirements.label,
                    refusal,
                })?;
        }
        Ok(settings_app)
    }

    /// The app whose settings for an object are in force; `app` itself if it has equal ones. Two different
    /// definitions of the lowest rank are refused.
    fn app_with_effective_settings(
        &self,
        app: &'a RegisteredApp,
        key: &ObjectKey,
    ) -> Result<&'a RegisteredApp, Refusal> {
        let claim = Claim::Object(key.clone());
        self.registry.check_claim(app, claim.clone())?;
        let mut definitions = self.registry.variants_with_settings(&claim);
        let first = definitions.next().expect("the app has a valid definition");
        if let Some(second) = definitions
            .next()
            .filter(|second| second.rank == first.rank)
        {
            let id = |variant| Arc::clone(&self.registry.first_app_with(&claim, variant).id);
            return Err(Refusal::Disagreement(id(first), id(second)));
        }
        if first.settings == app.claims[&claim].settings {
            return Ok(app);
        }
        Ok(self.registry.first_app_with(&claim, first))
    }

    pub(super) fn check_requirements(
        &mut self,
        app: &'a RegisteredApp,
        requirements: &Requirements,
    ) -> Result<(), Refusal> {
        if let Some(privilege) = requirements.privilege
            && !self.is_unrestricted
        {
            return Err(Refusal::Restricted(privilege));
        }
        for host in &requirements.hosts {
            self.registry.check_claim(app, Claim::Host(host.clone()))?;
        }
        requirements
            .references
            .iter()
            .try_for_each(|key| self.check_reference(app, key))
    }

    fn check_reference(&mut self, app: &'a RegisteredApp, key: &ObjectKey) -> Result<(), Refusal> {
        self.n_references_followed += 1;
        if self.n_references_followed > MAX_REFERENCES {
            return Err(Refusal::TooManyReferences);
        }
        let definer = self.defining_app(app, key)?;
        let as_dependency = |cause: LabelRefusal<'_>| match cause.refusal {
            Refusal::TooManyReferences | Refusal::Restricted(_) => cause.refusal,
            _ => Refusal::Dependency(key.clone()),
        };
        let settings_app = self.check_object(definer, key).map_err(as_dependency)?;
        // If another app's variant is in force, Traefik will use that one, so its requirements must hold too.
        if settings_app.id != definer.id {
            self.check_object(settings_app, key)
                .map_err(as_dependency)?;
        }
        Ok(())
    }

    /// The app that defines an object: `app` itself if it has labels for it, or else another app of its
    /// owner.
    fn defining_app(
        &self,
        app: &'a RegisteredApp,
        key: &ObjectKey,
    ) -> Result<&'a RegisteredApp, Refusal> {
        match app.routing.objects.get(key) {
            Some(object) if object.is_valid => Ok(app),
            Some(_) => Err(Refusal::Dependency(key.clone())),
            None => {
                let claim = Claim::Object(key.clone());
                self.registry
                    .variants_with_settings(&claim)
                    .find(|variant| variant.owner == app.owner)
                    .map(|variant| self.registry.first_app_with(&claim, variant))
                    .ok_or_else(|| Refusal::Undefined(key.clone()))
            }
        }
    }
}
