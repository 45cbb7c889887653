//! State of the subscription, for calls: connected, disconnected, or ended.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Mutex, PoisonError};

use regency_wire::v1::scheduler::OfferConstraints;
use regency_wire::v1::{FrameworkId, FrameworkInfo};
use tokio::sync::watch;

/// The reason why an event stream ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Break {
    /// The connection was closed or lost.
    Closed,
    /// No data for several heartbeat intervals.
    Silent,
    /// Another master leads now.
    Deposed {
        /// Its `host:port`.
        leader: String,
    },
    /// The stream carried something that is no event.
    Garbled(String),
}

impl fmt::Display for Break {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Closed => f.write_str("connection lost"),
            Self::Silent => f.write_str("no heartbeat"),
            Self::Deposed { leader } => write!(f, "{leader} is the new leader"),
            Self::Garbled(reason) => f.write_str(reason),
        }
    }
}

/// An established subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ActiveSubscription {
    /// Counts the subscriptions of this framework.
    pub(crate) generation: u64,
    /// The leader's `host:port`.
    pub(crate) leader: String,
    /// The value that calls must send in `Mesos-Stream-Id`.
    pub(crate) stream_id: String,
    pub(crate) framework_id: FrameworkId,
}

/// State of the subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SessionState {
    /// Searching for a leader.
    Disconnected,
    Connected(ActiveSubscription),
    /// Removed, refused, or the events are no longer read. Final.
    Ended(String),
}

/// The settings that a framework sends in SUBSCRIBE and UPDATE_FRAMEWORK.
#[derive(Debug, Clone, Default)]
pub struct Description {
    /// Name, roles, capabilities and more.
    pub framework_info: FrameworkInfo,
    /// Its offer constraints.
    pub offer_constraints: Option<OfferConstraints>,
    /// Suppressed roles.
    pub suppressed_roles: BTreeSet<String>,
}

/// State shared by the subscription and the calls of a framework.
#[derive(Debug)]
pub(crate) struct Session {
    state: watch::Sender<SessionState>,
    description: Mutex<Description>,
    /// Held by a call that changes the description, until it is answered.
    update_lock: tokio::sync::Mutex<()>,
}

impl Session {
    pub(crate) fn new(description: Description) -> Self {
        Self {
            state: watch::Sender::new(SessionState::Disconnected),
            description: Mutex::new(description),
            update_lock: tokio::sync::Mutex::new(()),
        }
    }

    pub(crate) fn watch(&self) -> watch::Receiver<SessionState> {
        self.state.subscribe()
    }

    pub(crate) fn set_connected(&self, subscription: ActiveSubscription) {
        self.set_unless_ended(SessionState::Connected(subscription));
    }

    pub(crate) fn set_disconnected(&self) {
        self.set_unless_ended(SessionState::Disconnected);
    }

    pub(crate) fn end(&self, reason: impl Into<String>) {
        self.set_unless_ended(SessionState::Ended(reason.into()));
    }

    /// The end is final, whatever a subscription in progress reports.
    fn set_unless_ended(&self, next: SessionState) {
        self.state.send_if_modified(|state| {
            if matches!(state, SessionState::Ended(_)) {
                return false;
            }
            *state = next;
            true
        });
    }

    /// Waits for the end.
    pub(crate) async fn wait_for_end(&self) {
        let mut state = self.watch();
        // The sender is part of `self`, so that waiting cannot fail.
        let _ended = state
            .wait_for(|state| matches!(state, SessionState::Ended(_)))
            .await;
    }

    pub(crate) fn framework_id(&self) -> Option<FrameworkId> {
        match &*self.state.borrow() {
            SessionState::Connected(subscription) => Some(subscription.framework_id.clone()),
            SessionState::Disconnected | SessionState::Ended(_) => None,
        }
    }

    /// Waits until no other call changes the description.
    pub(crate) async fn lock_for_update(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.update_lock.lock().await
    }

    pub(crate) fn description(&self) -> Description {
        let description = self.description.lock();
        description.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Sets the description for later subscriptions.
    pub(crate) fn set_description(&self, description: Description) {
        let mut current = self
            .description
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        *current = description;
    }

    /// A SUPPRESS of these roles was answered.
    pub(crate) fn suppress(&self, roles: &[String]) {
        self.change_suppressed(roles, |suppressed| suppressed.extend(roles.iter().cloned()));
    }

    /// A REVIVE of these roles was answered.
    pub(crate) fn revive(&self, roles: &[String]) {
        self.change_suppressed(roles, |suppressed| {
            suppressed.retain(|role| !roles.contains(role));
        });
    }

    /// Does the same as the master: nothing if one of the roles does not belong to the framework.
    fn change_suppressed(
        &self,
        named_roles: &[String],
        change: impl FnOnce(&mut BTreeSet<String>),
    ) {
        let description = self.description.lock();
        let mut description = description.unwrap_or_else(PoisonError::into_inner);
        let roles = &description.framework_info.roles;
        if named_roles.iter().all(|role| roles.contains(role)) {
            change(&mut description.suppressed_roles);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_end_is_final() {
        let session = Session::new(Description::default());
        session.end("torn down");
        session.set_disconnected();
        session.wait_for_end().await;
        assert_eq!(
            *session.watch().borrow(),
            SessionState::Ended("torn down".into())
        );
    }

    #[test]
    fn suppressed_roles_are_remembered_until_revived() {
        let roles = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let session = Session::new(Description {
            framework_info: FrameworkInfo {
                roles: roles(&["a", "b", "c"]),
                ..FrameworkInfo::default()
            },
            ..Description::default()
        });
        let suppressed = || Vec::from_iter(session.description().suppressed_roles);
        session.suppress(&["a".into(), "b".into()]);
        session.revive(&["a".into(), "c".into()]);
        assert_eq!(suppressed(), ["b"]);
        // Masters ignore a call with a role that the framework does not have.
        session.suppress(&["a".into(), "stranger".into()]);
        session.revive(&["b".into(), "stranger".into()]);
        assert_eq!(suppressed(), ["b"]);
    }
}
