//! Authorization of apps and jobs: their author needs the permissions that a framework would need to run the same tasks.

use regency_auth::{AccessDenied, Action, Caller, operation};
use regency_state::State;
use regency_workload::{Denial, Rights, RunAs};

use crate::secrets::{KeyFile, delivery};

/// A caller's permissions on apps and jobs. A `RunAs` has the roles, user and secrets of one app or job. `None` in its
/// place stands for something that belongs to neither, such as an empty group.
#[derive(Debug, Clone)]
pub(crate) struct WorkloadRights(pub(crate) Caller);

/// The ACL actions that running an app or job requires, each with its object: a role, a user or a secret.
fn required_actions(run_as: &RunAs) -> impl Iterator<Item = (Action, &str)> {
    let for_each_role = |action| run_as.roles.iter().map(move |role| (action, &**role));
    let for_volumes =
        for_each_role(Action::ReserveResources).chain(for_each_role(Action::CreateVolumes));
    for_each_role(Action::RegisterFrameworks)
        .chain([(Action::RunTasks, &*run_as.user)])
        .chain(for_volumes.filter(|_| run_as.has_volumes))
        .chain(
            run_as
                .secrets
                .iter()
                .map(|name| (Action::UseSecrets, &**name)),
        )
}

impl WorkloadRights {
    /// Whether the caller may view all frameworks and all roles. Lists of cluster problems are filtered by this.
    pub(crate) fn sees_frameworks_and_roles(&self) -> bool {
        self.may_view_frameworks() && self.0.is_allowed_for_all_objects(Action::ViewRoles)
    }

    /// Checks that the author of an app or job may still run it, and that its secrets can be read. This is repeated
    /// in every scheduling round, so it uses `Caller::may`: `authorize` would record the same denial each time.
    pub(crate) fn check_launch(
        &self,
        run_as: &RunAs,
        state: &State,
        keys: &KeyFile,
    ) -> Result<(), Denial> {
        let first_denied =
            required_actions(run_as).find(|(action, object)| !self.0.may(*action, Some(object)));
        if let Some((action, object)) = first_denied {
            let principal = self.principal().map(str::to_owned);
            let denied = AccessDenied::Unauthorized {
                principal,
                action,
                object: Some(object.to_owned()),
            };
            return Err(Denial(denied.to_string()));
        }
        delivery::values(state, &keys.keyring(), &run_as.secrets)
            .map(drop)
            .map_err(|error| Denial(error.to_string()))
    }
}

impl Rights for WorkloadRights {
    fn principal(&self) -> Option<&str> {
        self.0.principal()
    }

    fn may_view(&self, run_as: Option<&RunAs>) -> bool {
        match run_as {
            Some(run_as) => self.0.may(Action::ViewTasks, Some(&run_as.user)),
            None => self.0.is_allowed_for_all_objects(Action::ViewTasks),
        }
    }

    fn may_view_pool(&self, pool: &str) -> bool {
        [Action::ViewRoles, Action::GetQuotas]
            .into_iter()
            .all(|action| self.0.may(action, Some(pool)))
    }

    fn may_view_frameworks(&self) -> bool {
        self.0.is_allowed_for_all_objects(Action::ViewFrameworks)
    }

    fn has_acls(&self) -> bool {
        self.0.is_under_acls()
    }

    /// Whether an ACL lets the caller publish proxy routes for hosts other than its own.
    fn may_route_all(&self) -> bool {
        self.0.acls().is_some_and(|acls| {
            acls.allows(
                self.principal(),
                Action::AdministerCluster,
                Some(operation::ROUTES),
            )
        })
    }

    /// Whether the ACLs let `principal`, who need not be the caller, manage such an app or job. A denial is not
    /// recorded.
    fn is_allowed_to(&self, principal: Option<&str>, run_as: &RunAs) -> bool {
        self.0.acls().is_none_or(|acls| {
            required_actions(run_as)
                .all(|(action, object)| acls.allows(principal, action, Some(object)))
        })
    }

    fn authorize(&self, run_as: Option<&RunAs>) -> Result<(), Denial> {
        let verdict = match run_as {
            Some(run_as) => required_actions(run_as)
                .try_for_each(|(action, object)| self.0.authorize(action, Some(object))),
            None => self.0.authorize_all(Action::AdministerCluster),
        };
        verdict.map_err(|denied| Denial(denied.to_string()))
    }
}
