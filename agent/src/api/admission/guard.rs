//! Authentication middleware, which every request passes before it is routed.
//!
//! It stores the sender in the request's extensions: a `Caller` for endpoints, a [`Client`] for `/api/v1`,
//! [`AllowedInstances`] for the executor API. A handler that does not find its kind fails, so no route is open by
//! accident.
//!
//! The *claims* of an executor's token name its framework, its id and its container. A *realm* is a group of routes for
//! which authentication is turned on together.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use regency_agent_core::DurableState;
use regency_auth::{Access, AccessDenied, Action, Caller, Realm};
use regency_http::server::{PeerAddr, TLS_REQUIRED};
use regency_tls::{Identity, Mode, Tls, Transport};

use super::local_peer;
use super::realms::RoutePolicy;
use crate::api::error::HttpError;
use crate::containerizer::launcher::{LaunchContext, ShimFolder};
use crate::metrics::counters;
use crate::security::Security;
use crate::security::tokens::{Claims, TokenKey};
use crate::session::executors::{AllowedInstances, CallError};

/// The middleware: admits a request, or responds with the refusal.
pub(crate) async fn check(
    State(guard): State<Arc<Guard>>,
    request: Request,
    next: Next,
) -> Response {
    let (mut head, body) = request.into_parts();
    match guard.admit(&mut head).await {
        Ok(()) => next.run(Request::from_parts(head, body)).await,
        Err(AdmissionError::Denied(denial)) => denial.into_response(),
        Err(AdmissionError::Http(error)) => error.into_response(),
    }
}

/// The authenticated sender of a call of `/api/v1`.
#[derive(Debug, Clone)]
pub(crate) enum Client {
    /// An operator, whom the ACLs authorize.
    Operator(Caller),
    /// An executor, which may use only the containers nested in its own.
    Executor(Claims),
}

/// The credentials and settings that requests are checked against.
#[derive(Debug)]
pub(crate) struct Guard {
    access: Access,
    tls: Tls,
    key: Option<TokenKey>,
    /// The executors that need no token; `None` if tokens are optional.
    exempt: Option<Arc<[Claims]>>,
    /// The agent's IP address as given to executors.
    ip: IpAddr,
}

impl Guard {
    /// `durable` has the executors that ran before this start.
    pub(crate) fn new(
        security: &Security,
        context: &LaunchContext,
        durable: &DurableState,
    ) -> Self {
        let exempt = context
            .requires_tokens
            .then(|| exempt_executors(context, durable));
        Self {
            access: security.access.clone(),
            tls: security.tls.clone(),
            key: context.token_key.clone(),
            exempt,
            ip: context.address.ip(),
        }
    }

    async fn admit(&self, head: &mut Parts) -> Result<(), AdmissionError> {
        let route = RoutePolicy::for_path(head.uri.path());
        let token = self.verify_executor_token(head);
        let is_executor = route == RoutePolicy::ExecutorApi
            || (route == RoutePolicy::AgentApi && token.is_some());
        self.check_transport(head, is_executor)?;
        let caller = match route {
            RoutePolicy::ExecutorApi => {
                let instances = self
                    .allowed_instances(head, token)
                    .map_err(HttpError::from)?;
                head.extensions.insert(instances);
                return Ok(());
            }
            RoutePolicy::AgentApi => {
                let client = match token {
                    Some(claims) => Client::Executor(claims),
                    None => Client::Operator(self.access.admit(head, Realm::ReadWrite).await?),
                };
                head.extensions.insert(client);
                return Ok(());
            }
            RoutePolicy::Endpoint(realm) => self.access.admit(head, realm).await?,
            // The leader reads the statistics to scale apps. A master, identified by its TLS certificate, gets the
            // default `Caller`, which no ACL restricts. That is safe because a master knows all tasks anyway.
            RoutePolicy::EndpointWithAcl(_, "/monitor/statistics") if is_master(head) => {
                Caller::default()
            }
            RoutePolicy::EndpointWithAcl(realm, path) => {
                let caller = self.access.admit(head, realm).await?;
                caller.authorize(Action::GetEndpoints, Some(path))?;
                caller
            }
            // An unknown path needs authentication if either realm does.
            RoutePolicy::Unknown if self.access.requires_authentication(Realm::ReadWrite) => {
                self.access.admit(head, Realm::ReadWrite).await?
            }
            RoutePolicy::Unknown => self.access.admit(head, Realm::ReadOnly).await?,
        };
        head.extensions.insert(caller);
        Ok(())
    }

    /// Enforces `--tls`. Local executors are exempt: most do not support TLS, and their calls do not cross the network.
    fn check_transport(&self, head: &Parts, is_executor: bool) -> Result<(), HttpError> {
        let is_tls = head.extensions.get().is_some_and(Transport::is_tls);
        if is_tls || self.tls.mode() == Mode::Off || (is_executor && self.is_local(head)) {
            return Ok(());
        }
        if self.tls.mode() == Mode::Require {
            counters::count_refused_request("plain");
            return Err(HttpError::bad_request(TLS_REQUIRED));
        }
        if let Some(PeerAddr(peer)) = head.extensions.get() {
            self.tls.note_plain(peer.ip());
        }
        Ok(())
    }

    /// Returns the executor instances that a call of the executor API may act for.
    fn allowed_instances(
        &self,
        head: &Parts,
        token: Option<Claims>,
    ) -> Result<AllowedInstances, CallError> {
        if let Some(claims) = token {
            return Ok(AllowedInstances::Token(claims));
        }
        let Some(exempt_executors) = &self.exempt else {
            // Tokens are optional. A remote caller is admitted only while operators need no authentication either.
            if self.access.requires_authentication(Realm::ReadWrite) && !self.is_local(head) {
                return Err(CallError::NoToken);
            }
            return Ok(AllowedInstances::Any);
        };
        if exempt_executors.is_empty() || !self.is_local(head) {
            return Err(CallError::NoToken);
        }
        Ok(AllowedInstances::Exempt(Arc::clone(exempt_executors)))
    }

    /// Returns the claims of a valid executor token. Any other bearer token may be an operator's.
    fn verify_executor_token(&self, head: &Parts) -> Option<Claims> {
        let header = head.headers.get(AUTHORIZATION)?.to_str().ok()?;
        let (scheme, token) = header.split_once(' ')?;
        if !scheme.eq_ignore_ascii_case("bearer") {
            return None;
        }
        let key = self.key.as_ref()?;
        key.verify(token.trim())
    }

    fn is_local(&self, head: &Parts) -> bool {
        let peer = head.extensions.get();
        peer.is_some_and(|PeerAddr(peer)| local_peer::is_local(peer.ip(), self.ip))
    }
}

/// Returns the executors that were started before tokens were required.
fn exempt_executors(context: &LaunchContext, durable: &DurableState) -> Arc<[Claims]> {
    let mut exempt = Vec::new();
    for (id, executor) in &durable.executors {
        if executor.is_started()
            && !ShimFolder::for_task(context, executor.container).requires_token()
        {
            tracing::info!(executor = %id, "executor was started without authentication; it needs no token");
            exempt.push(Claims::new(id, executor.container));
        }
    }
    exempt.into()
}

fn is_master(head: &Parts) -> bool {
    matches!(
        head.extensions.get(),
        Some(Transport::Tls(Some(Identity::Master(_))))
    )
}

/// The reason that a request is rejected before routing.
#[derive(Debug)]
enum AdmissionError {
    /// An operator failed authentication or an ACL.
    Denied(AccessDenied),
    /// The request lacks TLS or an executor token.
    Http(HttpError),
}

impl From<AccessDenied> for AdmissionError {
    fn from(denial: AccessDenied) -> Self {
        Self::Denied(denial)
    }
}

impl From<HttpError> for AdmissionError {
    fn from(error: HttpError) -> Self {
        Self::Http(error)
    }
}

#[cfg(test)]
mod tests {
    use regency_tls::issue::{Authority, Validity};
    use regency_tls::{Identity, TlsFlags};

    use super::*;

    /// The requests are made up: tests with sockets have no other machine.
    #[tokio::test]
    async fn another_machine_needs_tls_and_a_token_to_speak_for_an_executor() {
        let folder = tempfile::tempdir().expect("a folder");
        let key = TokenKey::read_or_create(&folder.path().join("key")).expect("a key");
        let claims = Claims {
            framework: "f".to_owned(),
            executor: "e".to_owned(),
            container: "c".to_owned(),
        };
        let token = format!("Bearer {}", key.issue(&claims));
        let authority = Authority::create(folder.path(), "test", Validity::days(30)).expect("CAs");
        let files = authority
            .issue(&Identity::Agent("a1".to_owned()), &[], Validity::days(30))
            .expect("a certificate");
        let guard = Guard {
            access: Access::default(),
            tls: TlsFlags::new(Mode::Require, files)
                .for_agent()
                .expect("good files"),
            key: Some(key),
            exempt: Some([claims].into()),
            ip: [127, 0, 0, 1].into(),
        };
        let here = [127, 0, 0, 1];
        let elsewhere = [203, 0, 113, 77];
        for (path, peer, transport, authorization, expected) in [
            ("/api/v1/executor", here, Transport::Plain, "", 200),
            ("/api/v1/executor", elsewhere, Transport::Plain, &token, 400),
            ("/api/v1/executor", elsewhere, Transport::Tls(None), "", 401),
            (
                "/api/v1/executor",
                elsewhere,
                Transport::Tls(None),
                &token,
                200,
            ),
            ("/api/v1", here, Transport::Plain, &token, 200),
            ("/api/v1", elsewhere, Transport::Plain, &token, 400),
        ] {
            let request = Request::post(path).header(AUTHORIZATION, authorization);
            let request = request
                .extension(PeerAddr((peer, 1).into()))
                .extension(transport);
            let (mut head, ()) = request.body(()).expect("a request").into_parts();
            let code = match guard.admit(&mut head).await {
                Ok(()) => 200,
                Err(AdmissionError::Http(error)) => error.code.as_u16(),
                Err(other) => panic!("{other:?}"),
            };
            assert_eq!(code, expected, "{head:?} from {peer:?}");
        }
    }
}
