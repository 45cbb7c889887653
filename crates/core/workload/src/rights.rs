//! The interface through which services and jobs check ACLs.

use crate::Error;

/// The properties of an app or job that ACLs apply to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RunAs {
    /// The user of its tasks.
    pub user: String,
    /// The roles that their resources may have.
    pub roles: Vec<String>,
    /// Whether it reserves disk and creates persistent volumes.
    pub has_volumes: bool,
    /// The name of the stored secret for each use of one.
    pub secrets: Vec<String>,
}

impl RunAs {
    /// The properties to check for stopping or removing it. That needs no right to its secrets.
    #[must_use]
    pub fn for_stopping(self) -> Self {
        Self {
            secrets: Vec::new(),
            ..self
        }
    }

    /// The properties to check for replacing it by another version. `own_versions` are those of the same app or job
    /// that the caller wrote with the right to their secrets.
    ///
    /// Their secrets are left out, so that an author who has lost the right to one can give it up. Other secrets stay:
    /// between teams that share a user and a role, only they protect it from being replaced.
    #[must_use]
    pub fn for_replacing(mut self, own_versions: impl Iterator<Item = Self>) -> Self {
        for own in own_versions {
            self.secrets.retain(|name| !own.secrets.contains(name));
        }
        self
    }
}

/// The reason why a principal may not run, change or stop an app or job: a missing permission or, for a launch, a secret
/// that cannot be read. The master, which has the ACLs and keys, supplies the text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Denial(pub String);

impl From<Denial> for Error {
    fn from(denial: Denial) -> Self {
        Self::Forbidden(denial.0)
    }
}

/// The permissions of one caller. An `app` of `None` means something that belongs to no app or job, such as an empty
/// group, and is for administrators.
pub trait Rights {
    /// The caller's principal.
    fn principal(&self) -> Option<&str>;

    /// Whether the caller may see such an app or job.
    fn may_view(&self, app: Option<&RunAs>) -> bool;

    /// Whether the caller may know of a pool.
    fn may_view_pool(&self, _pool: &str) -> bool {
        true
    }

    /// Whether the caller may know of every outside framework.
    fn may_view_frameworks(&self) -> bool {
        true
    }

    /// Whether ACLs separate the principals.
    fn has_acls(&self) -> bool {
        false
    }

    /// Whether there are ACLs, enforced or not, that let the caller publish routes for other hosts than its own.
    fn may_route_all(&self) -> bool {
        false
    }

    /// Whether the ACLs let some principal manage such an app or job. A denial is not recorded.
    fn is_allowed_to(&self, _principal: Option<&str>, _app: &RunAs) -> bool {
        true
    }

    /// Checks that the caller may run, change or stop such an app or job.
    ///
    /// # Errors
    /// The reason for the denial.
    fn authorize(&self, app: Option<&RunAs>) -> Result<(), Denial>;
}

/// The rights of any caller in a cluster without ACLs.
#[derive(Debug, Clone, Copy)]
pub struct Unrestricted;

impl Rights for Unrestricted {
    fn principal(&self) -> Option<&str> {
        None
    }

    fn may_view(&self, _: Option<&RunAs>) -> bool {
        true
    }

    fn authorize(&self, _: Option<&RunAs>) -> Result<(), Denial> {
        Ok(())
    }
}
