//! Admission of HTTP requests: cross-site check, authentication and rate limit; and the reloading of the policy.
//!
//! The *policy* is the credentials, tokens, ACLs and peer clusters in force. A *realm* is a group of routes for which
//! authentication is switched on together. An *issued* token was created by the cluster and is in no policy file. A
//! *peer* is another cluster, whose masters send requests on behalf of their own callers.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use axum::http::request::Parts;
use regency_http::server::PeerAddr;
use regency_runtime::memory::{BUDGET_BYTES, MemoryBudget};
use regency_tls::{Identity, Mode, Transport};
use serde::Serialize;
use tokio::sync::watch;

use crate::caller::{Caller, forwarded_principal};
use crate::credential::Credential;
use crate::cross_site;
use crate::denied::AccessDenied;
use crate::flags::{AccessFlags, Authorization};
use crate::issued::IssuedTokens;
use crate::metrics::{INSECURE, REQUEST_MEMORY, count_refusal};
use crate::peer::{PeerCaller, PeerNames};
use crate::policy_files::{LoadError, Policy, PolicyFiles};
use crate::rate_limit::{RateLimit, RateLimitKey};
use crate::realm::{Realm, ServerKind};
use crate::refusals::{RefusalLog, RefusalRecord};
use crate::sign_on::SignOn;

/// Interval at which the policy files are polled. A change takes effect after two polls.
const RELOAD_INTERVAL: Duration = Duration::from_millis(500);
/// For each address.
const LOGINS_PER_SECOND: NonZeroU32 = NonZeroU32::new(20).unwrap();
const LOGIN_BURST: NonZeroU32 = NonZeroU32::new(200).unwrap();

/// The access control of one process. Cheap to clone. The default allows all requests.
#[derive(Debug, Clone, Default)]
pub struct Access(pub(crate) Arc<Shared>);

#[derive(Debug)]
pub(crate) struct Shared {
    server_kind: ServerKind,
    /// The realms that require a principal.
    authenticated_realms: BTreeSet<Realm>,
    authorization: Authorization,
    policy: watch::Sender<Arc<Policy>>,
    rate_limit: Option<RateLimit>,
    /// For the routes of logins, which anybody may call.
    login_rate_limit: RateLimit,
    /// The protection that is missing for the listen address; see [`AccessStatus::insecure`].
    insecure: Option<String>,
    /// The store of issued tokens, once [`Access::accept_tokens`] has set it.
    pub(crate) issued: OnceLock<Box<dyn IssuedTokens>>,
    pub(crate) refusals: RefusalLog,
    pub(crate) memory: Arc<MemoryBudget>,
}

impl Default for Shared {
    fn default() -> Self {
        Self {
            server_kind: ServerKind::default(),
            authenticated_realms: BTreeSet::new(),
            authorization: Authorization::default(),
            policy: watch::Sender::default(),
            rate_limit: None,
            login_rate_limit: RateLimit::new(LOGINS_PER_SECOND, LOGIN_BURST),
            insecure: None,
            issued: OnceLock::new(),
            refusals: RefusalLog::default(),
            memory: MemoryBudget::new(BUDGET_BYTES, report_memory),
        }
    }
}

fn report_memory(bytes: usize) {
    metrics::gauge!(REQUEST_MEMORY).set(bytes as f64);
}

/// The access control settings of a process, as its status endpoint reports them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct AccessStatus {
    /// The protection that is missing for the listen address, unless `--insecure` acknowledges that.
    pub insecure: Option<String>,
    /// Digest of the ACLs in force.
    pub acls_digest: Option<String>,
    /// `off`, `report` or `enforce`.
    pub authorization: &'static str,
}

impl AccessStatus {
    /// Returns a notice for operators, with the name of its runbook.
    #[must_use]
    pub fn notice(&self) -> Option<(&'static str, String)> {
        let missing_protection = self.insecure.as_ref()?;
        Some((
            "insecure-listener",
            format!("insecure: {missing_protection}"),
        ))
    }
}

/// The reason why an issued token is invalid, for the error message. Other credentials are rejected without a reason.
struct TokenRejection(String);

impl Access {
    /// Reads the files and follows their changes, on the current runtime. Warns if `ip`, where the process listens, is
    /// reachable from other hosts without TLS and authentication.
    ///
    /// # Errors
    /// When a file is invalid, or the flags ask for a check that cannot be made.
    pub fn start(
        flags: &AccessFlags,
        server_kind: ServerKind,
        ip: IpAddr,
        tls: Mode,
    ) -> Result<Self, LoadError> {
        let realm_flags = realm_flags(flags, server_kind);
        let authenticated_realms = authenticated_realms(&realm_flags, flags, tls)?;
        let files = PolicyFiles::open(flags)?;
        let insecure = warn_if_insecure(flags, ip, &missing_protection(&realm_flags, tls));
        let shared = Arc::new(Shared {
            server_kind,
            authenticated_realms,
            authorization: flags.authorization,
            policy: watch::Sender::new(Arc::new(files.policy.clone())),
            rate_limit: NonZeroU32::new(flags.request_rate_max)
                .map(|rate| RateLimit::new(rate, flags.request_burst_max)),
            login_rate_limit: RateLimit::new(LOGINS_PER_SECOND, LOGIN_BURST),
            insecure,
            issued: OnceLock::new(),
            refusals: RefusalLog::default(),
            memory: MemoryBudget::new(flags.request_memory_bytes_max, report_memory),
        });
        if !files.is_empty() || shared.rate_limit.is_some() {
            tokio::spawn(reload_periodically(Arc::downgrade(&shared), files));
        }
        Ok(Self(shared))
    }

    /// Accepts the tokens of this store from now on, beside those in files. Only the first call counts.
    pub fn accept_tokens(&self, store: impl IssuedTokens) {
        self.0.issued.get_or_init(|| Box::new(store));
    }

    /// Accepts the requests of these peer clusters from now on.
    pub fn set_peer_clusters(&self, listed: BTreeSet<String>) {
        self.0.policy.send_if_modified(|policy| {
            let is_changed = policy.peers.listed != listed;
            if is_changed {
                // The ACLs must still know a removed peer, whose callers may have open streams, apps or jobs.
                let ever_listed = &policy.peers.ever_listed | &listed;
                // Only the peers change, so the current policy is also the source of the credentials, tokens and ACLs.
                *policy = Arc::new(policy.next_revision(
                    policy,
                    PeerNames {
                        listed,
                        ever_listed,
                    },
                ));
            }
            is_changed
        });
    }

    /// Authenticates a request. Valid credentials count also where none are required; invalid ones cause no
    /// refusal there, as in Mesos.
    ///
    /// # Errors
    /// When the request is forged by another site, is not authenticated where it must be, or is one too many.
    pub async fn admit(&self, head: &Parts, realm: Realm) -> Result<Caller, AccessDenied> {
        let mut caller = self.caller(None);
        if realm == Realm::Open {
            return Ok(caller);
        }
        caller.principal = certificate_principal(head);
        caller.is_forwarded = matches!(
            head.extensions.get(),
            Some(Transport::Tls(Some(Identity::Master(_))))
        );
        if let Some(peer) = self.identify_peer_cluster(head, &caller.policy)? {
            caller.peer_cluster = Some(peer.cluster.into());
            caller.principal = peer.principal.map(Arc::from);
        }
        let token_rejection = self.apply_credential(head, &mut caller).await;
        if cross_site::is_forged(head, caller.principal.is_some()) {
            count_refusal("cross_site");
            return Err(AccessDenied::CrossSite);
        }
        let address = head.extensions.get().map(|PeerAddr(client)| client.ip());
        if let Some(rate_limit) = &self.0.rate_limit {
            let key = match caller.principal() {
                Some(principal) => RateLimitKey::Principal(principal.to_owned()),
                None => RateLimitKey::Address(address),
            };
            rate_limit.acquire(&key, realm).await?;
        }
        if caller.principal.is_none() && self.requires_authentication(realm) {
            count_refusal("unauthenticated");
            return Err(self.refuse_unauthenticated(head, realm, address, token_rejection));
        }
        Ok(caller)
    }

    /// Sets the caller's principal from the request's token or password, unless its certificate or peer cluster takes
    /// precedence. If the credential decides and is invalid, the caller is anonymous, even with a certificate.
    async fn apply_credential(&self, head: &Parts, caller: &mut Caller) -> Option<TokenRejection> {
        let credential = Credential::from_headers(&head.headers, &caller.policy)?;
        if !self.decides_principal(&credential, caller) {
            return None;
        }
        caller.principal = self.proven_principal(&credential, &caller.policy).await;
        if caller.principal.is_some() {
            caller.credential = Some(Arc::new(credential));
            return None;
        }
        match &credential {
            Credential::Issued(digest) => {
                Some(TokenRejection(self.0.issued.get()?.rejection(digest)))
            }
            _ => None,
        }
    }

    /// The principal that a token or password proves, if it is valid.
    async fn proven_principal(&self, credential: &Credential, policy: &Policy) -> Option<Arc<str>> {
        match credential {
            Credential::Issued(digest) => {
                Box::pin(self.0.issued.get()?.principal_after_replication(digest))
                    .await
                    .map(Arc::from)
            }
            _ => credential.principal(policy).map(Arc::from),
        }
    }

    /// Whether a token or password decides the principal of a caller whose certificate has been examined.
    fn decides_principal(&self, credential: &Credential, caller: &Caller) -> bool {
        if caller.peer_cluster.is_some() {
            return false;
        }
        if caller.principal.is_none() {
            return true;
        }
        // An issued token overrides a certificate. A client may have a certificate only because the port requires one.
        // And with a master's certificate, the principal is the one that the forwarding follower found. The token is
        // checked again here, since that follower may not know yet that it was revoked.
        self.0.issued.get().is_some() && matches!(credential, Credential::Issued(_))
    }

    /// The peer cluster that sent the request, if any.
    fn identify_peer_cluster(
        &self,
        head: &Parts,
        policy: &Policy,
    ) -> Result<Option<PeerCaller>, AccessDenied> {
        // A cluster without any access control does not ask a peer to prove its name either.
        let needs_certificate = !self.0.authenticated_realms.is_empty() || policy.acls.is_some();
        policy
            .peers
            .identify(head, needs_certificate)
            .map_err(|refusal| {
                count_refusal("unauthorized");
                AccessDenied::Peer(refusal.to_string())
            })
    }

    /// Records that a request lacks a principal, and returns its denial.
    fn refuse_unauthenticated(
        &self,
        head: &Parts,
        realm: Realm,
        address: Option<IpAddr>,
        token_rejection: Option<TokenRejection>,
    ) -> AccessDenied {
        let address = address.map(|ip| ip.to_string()).unwrap_or_default();
        let enforced = true;
        self.0
            .refusals
            .record(None, "authenticate", &address, enforced);
        match token_rejection {
            // A browser prompts again only after the challenge of basic authentication.
            Some(TokenRejection(reason)) if !crate::credential::has_basic_scheme(&head.headers) => {
                AccessDenied::TokenRejected(reason)
            }
            _ => AccessDenied::Unauthenticated {
                realm: realm.name(self.0.server_kind),
            },
        }
    }

    /// The providers and rules in force; `None` without `--sign-on`.
    #[must_use]
    pub fn sign_on(&self) -> Option<Arc<SignOn>> {
        self.0.policy.borrow().sign_on.clone()
    }

    /// Counts a request to a route of logins.
    ///
    /// # Errors
    /// When it is one too many from its address.
    pub async fn admit_login(&self, head: &Parts) -> Result<(), AccessDenied> {
        // Without the file no login costs anything, and nothing would forget the addresses.
        if self.sign_on().is_none() {
            return Ok(());
        }
        let address = head.extensions.get().map(|PeerAddr(client)| client.ip());
        let key = RateLimitKey::Address(address);
        let result = self.0.login_rate_limit.acquire(&key, Realm::Open).await;
        result.map_err(|_| AccessDenied::TooManyLogins)
    }

    /// Counts, logs and lists a login that was refused.
    pub fn record_refused_login(&self, head: &Parts) {
        let address = head
            .extensions
            .get()
            .map(|PeerAddr(client)| client.ip().to_string());
        let enforced = true;
        count_refusal("unauthenticated");
        self.0
            .refusals
            .record(None, "log_in", &address.unwrap_or_default(), enforced);
    }

    /// Whether this realm requires a principal.
    #[must_use]
    pub fn requires_authentication(&self, realm: Realm) -> bool {
        self.0.authenticated_realms.contains(&realm)
    }

    /// A caller whose principal is known by other means than an HTTP request.
    #[must_use]
    pub fn caller(&self, principal: Option<&str>) -> Caller {
        Caller {
            principal: principal.map(Arc::from),
            credential: None,
            is_forwarded: false,
            peer_cluster: None,
            policy: self.current_policy(),
            access: self.clone(),
        }
    }

    /// The current settings, for status endpoints.
    #[must_use]
    pub fn status(&self) -> AccessStatus {
        let digest = self.0.policy.borrow().acls_digest;
        AccessStatus {
            insecure: self.0.insecure.clone(),
            acls_digest: digest.map(|digest| format!("{digest:012x}")),
            authorization: match (digest, self.0.authorization) {
                (None, _) => "off",
                (Some(_), Authorization::Report) => "report",
                (Some(_), Authorization::Enforce) => "enforce",
            },
        }
    }

    /// Returns the refusals of this process since it started.
    #[must_use]
    pub fn refusals(&self) -> Vec<RefusalRecord> {
        self.0.refusals.list()
    }

    /// Whether there are ACLs, and their refusals take effect.
    #[must_use]
    pub fn enforces_acls(&self) -> bool {
        self.is_in_enforce_mode() && self.0.policy.borrow().acls.is_some()
    }

    pub(crate) fn current_policy(&self) -> Arc<Policy> {
        Arc::clone(&self.0.policy.borrow())
    }

    pub(crate) fn is_in_enforce_mode(&self) -> bool {
        self.0.authorization == Authorization::Enforce
    }

    pub(crate) async fn wait_for_policy_after(&self, revision: u64) {
        let mut policy = self.0.policy.subscribe();
        let changed = policy.wait_for(|policy| policy.revision != revision).await;
        changed.expect("`self` holds the sender");
    }
}

/// Warns if other hosts can reach `ip` while protecting flags are missing, and returns the reason.
fn warn_if_insecure(flags: &AccessFlags, ip: IpAddr, missing_flags: &[&str]) -> Option<String> {
    if ip.to_canonical().is_loopback() || missing_flags.is_empty() || flags.insecure {
        return None;
    }
    let reason = format!("listening on {ip} without {}", missing_flags.join(", "));
    tracing::warn!(
        "insecure: {reason}; see docs/security/security.md, or acknowledge this with --insecure"
    );
    metrics::gauge!(INSECURE).set(1);
    Some(reason)
}

/// The flag that switches on authentication for a realm.
struct RealmFlag {
    realm: Realm,
    flag: &'static str,
    is_set: bool,
}

fn realm_flags(flags: &AccessFlags, server_kind: ServerKind) -> Vec<RealmFlag> {
    let mut realms = vec![
        RealmFlag {
            realm: Realm::Metrics,
            flag: "--authenticate-http-metrics",
            is_set: flags.authenticate_http_metrics,
        },
        RealmFlag {
            realm: Realm::ReadOnly,
            flag: "--authenticate-http-readonly",
            is_set: flags.authenticate_http_readonly,
        },
        RealmFlag {
            realm: Realm::ReadWrite,
            flag: "--authenticate-http-readwrite",
            is_set: flags.authenticate_http_readwrite,
        },
    ];
    if let ServerKind::Master {
        authenticate_frameworks,
    } = server_kind
    {
        realms.push(RealmFlag {
            realm: Realm::Scheduler,
            flag: "--authenticate-http-frameworks",
            is_set: authenticate_frameworks,
        });
    }
    realms
}

/// The realms whose flags are set, or an error if callers would have no means to authenticate there.
fn authenticated_realms(
    realm_flags: &[RealmFlag],
    flags: &AccessFlags,
    tls: Mode,
) -> Result<BTreeSet<Realm>, LoadError> {
    let can_authenticate = flags.credentials.is_some()
        || flags.tokens.is_some()
        || flags.sign_on_file.is_some()
        || tls != Mode::Off;
    let set_flags = || realm_flags.iter().filter(|it| it.is_set);
    if !can_authenticate && let Some(RealmFlag { flag, .. }) = set_flags().next() {
        return Err(LoadError(format!(
            "{flag} is set, but nobody could authenticate; add --credentials, --tokens or --tls"
        )));
    }
    Ok(set_flags().map(|it| it.realm).collect())
}

/// The flags that the process lacks to be safely reachable from other hosts.
fn missing_protection(realm_flags: &[RealmFlag], tls: Mode) -> Vec<&'static str> {
    let mut missing = Vec::new();
    if tls != Mode::Require {
        missing.push("--tls=require");
    }
    let unprotected = realm_flags
        .iter()
        .filter(|it| !it.is_set && it.realm != Realm::Metrics);
    missing.extend(unprotected.map(|it| it.flag));
    missing
}

fn certificate_principal(head: &Parts) -> Option<Arc<str>> {
    match head.extensions.get()? {
        Transport::Tls(Some(Identity::Client(principal))) => Some(principal.as_str().into()),
        Transport::Tls(Some(Identity::Master(_))) => forwarded_principal(head).map(Arc::from),
        // An agent's certificate grants no principal, so a compromised agent yields none.
        Transport::Tls(Some(Identity::Agent(_)) | None) | Transport::Plain => None,
    }
}

/// Reloads changed policy files and forgets idle clients of the rate limit, as long as the [`Access`] is in use.
async fn reload_periodically(shared: Weak<Shared>, mut files: PolicyFiles) {
    loop {
        tokio::time::sleep(RELOAD_INTERVAL).await;
        let Some(shared) = shared.upgrade() else {
            return;
        };
        let reload = tokio::task::spawn_blocking(move || {
            let has_changed = files.reload();
            if has_changed {
                shared.policy.send_modify(|policy| {
                    *policy = Arc::new(policy.next_revision(&files.policy, policy.peers.clone()))
                });
            }
            if let Some(rate_limit) = &shared.rate_limit {
                rate_limit.forget_idle();
            }
            shared.login_rate_limit.forget_idle();
            files
        });
        files = match reload.await {
            Ok(files) => files,
            Err(error) if error.is_cancelled() => return,
            Err(error) => {
                return tracing::error!(%error, "credentials and ACLs are no longer reloaded");
            }
        };
    }
}
