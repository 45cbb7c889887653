//! [`FrameworkBuilder`]: the configuration of a framework, and the start of its subscription.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use regency_runtime::address;
use regency_wire::ContentType;
use regency_wire::v1::scheduler::OfferConstraints;
use regency_wire::v1::{FrameworkId, FrameworkInfo, TaskStatus, framework_info};
use tokio::sync::{Semaphore, mpsc};

use crate::calls::Framework;
use crate::event::{Event, Events};
use crate::leader::LeaderFinder;
use crate::session::{Description, Session};
use crate::subscription::Subscription;
use regency_http::{Credentials, Http};
use regency_tls::Tls;

/// Limit of unread events; beyond it the event stream is not read.
const EVENTS_WAITING_MAX: usize = 1024;
/// Limit of pending acknowledgements.
const ACKNOWLEDGEMENTS_WAITING_MAX: usize = 16 * 1024;
/// Limit of acknowledgements in flight.
const ACKNOWLEDGEMENTS_SENT_MAX: usize = 32;
/// Default timeout of a call.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The mode in which status updates are acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Acknowledge {
    /// The framework acknowledges with [`Framework::acknowledge`], after it has stored the update.
    Manual,
    /// This crate acknowledges an update when the framework reads the next event.
    #[default]
    Automatic,
}

/// An invalid configuration, detected before anything is sent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BuildError {
    /// No masters were given.
    #[error("no masters given: expected at least one host:port")]
    NoMasters,
    /// An address is not a host and a port, or its scheme contradicts [`FrameworkBuilder::tls`].
    #[error(
        "invalid master address '{0}': expected host:port, https://host:port with TLS, or http://host:port without"
    )]
    BadAddress(String),
}

/// Builds a framework. See the example in the crate documentation.
#[derive(Debug, Clone)]
#[must_use]
pub struct FrameworkBuilder {
    framework_info: FrameworkInfo,
    offer_constraints: Option<OfferConstraints>,
    masters: Vec<String>,
    acknowledge: Acknowledge,
    content_type: ContentType,
    call_timeout: Duration,
    tls: Tls,
    credentials: Option<Credentials>,
}

impl FrameworkBuilder {
    pub(crate) fn new(name: impl Into<String>) -> Self {
        Self {
            framework_info: FrameworkInfo {
                name: name.into(),
                user: "root".to_owned(),
                capabilities: vec![capability(framework_info::capability::Type::MultiRole)],
                ..FrameworkInfo::default()
            },
            offer_constraints: None,
            masters: Vec::new(),
            acknowledge: Acknowledge::default(),
            content_type: ContentType::Protobuf,
            call_timeout: CALL_TIMEOUT,
            tls: Tls::default(),
            credentials: None,
        }
    }

    /// The masters, as `host:port` or as URLs. Some are enough; a leader that is not among them is found
    /// through the others.
    pub fn masters<A: Into<String>>(mut self, addresses: impl IntoIterator<Item = A>) -> Self {
        self.masters.extend(addresses.into_iter().map(Into::into));
        self
    }

    /// Connects with TLS, and authenticates with the client certificate if there is one. The files are read
    /// again when they change.
    ///
    /// ```no_run
    /// use regency_client::tls::{Files, Mode, Tls};
    /// use regency_client::{Credentials, Framework};
    ///
    /// # fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let tls = Tls::client(Mode::Require, Files { ca: "ca.pem".into(), own: None })?;
    /// let (framework, events) = Framework::builder("hello")
    ///     .masters(["https://m1.example:5050"])
    ///     .tls(&tls)
    ///     .credentials(Credentials::bearer(std::fs::read_to_string("token")?.trim())?)
    ///     .connect()?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// If TLS fails with every master before the first subscription, the framework gets [`Event::Refused`].
    /// Later it keeps trying, because it has tasks to lose.
    pub fn tls(mut self, tls: &Tls) -> Self {
        self.tls = tls.clone();
        self
    }

    /// Authenticates with a bearer token, or with principal and secret.
    pub fn credentials(mut self, credentials: Credentials) -> Self {
        self.credentials = Some(credentials);
        self
    }

    /// Takes both TLS and credentials from a client.
    pub fn http(mut self, http: Http) -> Self {
        self.credentials = http.credentials().cloned();
        self.tls(http.tls())
    }

    /// Sets `FrameworkInfo.principal`, which must be who authenticates. It can never be changed: leave it out
    /// for a framework that first subscribed without.
    pub fn principal(mut self, principal: impl Into<String>) -> Self {
        self.framework_info.principal = Some(principal.into());
        self
    }

    /// The user that tasks run as; `root` by default.
    pub fn user(mut self, user: impl Into<String>) -> Self {
        self.framework_info.user = user.into();
        self
    }

    /// Adds a role to get offers for. Without any there are none.
    pub fn role(mut self, role: impl Into<String>) -> Self {
        self.framework_info.roles.push(role.into());
        self
    }

    /// Adds a framework capability. `MULTI_ROLE` is always set.
    pub fn capability(mut self, kind: framework_info::capability::Type) -> Self {
        let added = capability(kind);
        if !self.framework_info.capabilities.contains(&added) {
            self.framework_info.capabilities.push(added);
        }
        self
    }

    /// Sets how long the framework and its tasks survive without a subscription. With zero, the default, they are
    /// removed immediately.
    pub fn failover_timeout(mut self, timeout: Duration) -> Self {
        self.framework_info.failover_timeout = Some(timeout.as_secs_f64());
        self
    }

    /// The framework id of an earlier process, to take over its tasks, offers and updates.
    pub fn framework_id(mut self, id: FrameworkId) -> Self {
        self.framework_info.id = Some(id);
        self
    }

    /// Changes any other field. The id belongs into [`Self::framework_id`].
    pub fn framework_info(mut self, change: impl FnOnce(&mut FrameworkInfo)) -> Self {
        change(&mut self.framework_info);
        self
    }

    /// Restricts the agents whose resources are offered, by role. By default there is no restriction.
    pub fn offer_constraints(mut self, constraints: OfferConstraints) -> Self {
        self.offer_constraints = Some(constraints);
        self
    }

    /// Sets how status updates are acknowledged; automatically by default.
    pub fn acknowledge(mut self, acknowledge: Acknowledge) -> Self {
        self.acknowledge = acknowledge;
        self
    }

    /// The encoding of calls and events; protobuf by default.
    pub fn content_type(mut self, content_type: ContentType) -> Self {
        self.content_type = content_type;
        self
    }

    /// Timeout after which a call fails as unanswered; one minute by default.
    pub fn call_timeout(mut self, timeout: Duration) -> Self {
        self.call_timeout = timeout;
        self
    }

    /// Starts to subscribe. The first event reports the result; until then calls wait.
    ///
    /// # Errors
    /// When there is no usable address of a master.
    ///
    /// # Panics
    /// When called outside of a tokio runtime.
    pub fn connect(self) -> Result<(Framework, Events), BuildError> {
        if self.masters.is_empty() {
            return Err(BuildError::NoMasters);
        }
        let mut http = Http::new(&self.tls);
        if let Some(credentials) = &self.credentials {
            http = http.with_credentials(credentials);
        }
        let masters = self.masters.into_iter().map(|address| {
            address::for_client(&address, http.uses_tls())
                .map_err(|_| BuildError::BadAddress(address))
        });
        let masters = masters.collect::<Result<Vec<_>, _>>()?;
        let framework_id = self.framework_info.id.clone();
        let session = Arc::new(Session::new(Description {
            framework_info: self.framework_info,
            offer_constraints: self.offer_constraints,
            suppressed_roles: BTreeSet::new(),
        }));
        let framework = Framework {
            session: Arc::clone(&session),
            http: http.clone(),
            content_type: self.content_type,
            call_timeout: self.call_timeout,
        };
        let (event_sender, event_receiver) = mpsc::channel::<Event>(EVENTS_WAITING_MAX);
        let subscription = Subscription {
            framework_id,
            content_type: self.content_type,
            leader_finder: LeaderFinder::new(&masters, http.clone()),
            http,
            session,
            events: event_sender,
            generation: 0,
        };
        tokio::spawn(subscription.run());
        let acknowledge = match self.acknowledge {
            Acknowledge::Manual => None,
            Acknowledge::Automatic => Some(spawn_acknowledger(framework.clone())),
        };
        Ok((framework, Events::new(event_receiver, acknowledge)))
    }
}

fn capability(kind: framework_info::capability::Type) -> framework_info::Capability {
    framework_info::Capability {
        r#type: Some(kind as i32),
    }
}

/// Sends acknowledgements until the sender is dropped. Updates of one task stay in order, because the next is
/// delivered only after the previous one is acknowledged.
fn spawn_acknowledger(framework: Framework) -> mpsc::Sender<TaskStatus> {
    let (sender, mut statuses) = mpsc::channel::<TaskStatus>(ACKNOWLEDGEMENTS_WAITING_MAX);
    tokio::spawn(async move {
        let permits = Arc::new(Semaphore::new(ACKNOWLEDGEMENTS_SENT_MAX));
        while let Some(status) = statuses.recv().await {
            let Ok(permit) = Arc::clone(&permits).acquire_owned().await else {
                break;
            };
            let framework = framework.clone();
            tokio::spawn(async move {
                if let Err(error) = framework.acknowledge(&status).await {
                    // The master repeats the update, and it is acknowledged then.
                    tracing::debug!(task_id = %status.task_id.value, %error, "cannot acknowledge status update");
                }
                drop(permit);
            });
        }
    });
    sender
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn addresses_are_checked_before_anything_is_sent() {
        let connect = |masters: &[&str]| {
            Framework::builder("f")
                .masters(masters.iter().copied())
                .connect()
                .err()
        };
        assert_eq!(connect(&[]), Some(BuildError::NoMasters));
        for bad in ["localhost", ":5050", "host:", "host:99999"] {
            let error = connect(&["127.0.0.1:1", bad]);
            assert_eq!(error, Some(BuildError::BadAddress(bad.to_owned())));
        }
    }
}
