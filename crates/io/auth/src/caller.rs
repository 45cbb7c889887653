//! The authenticated sender of a request, and all authorization decisions about it.
//!
//! The *policy* is the credentials, tokens, ACLs and peer clusters in force; its *revision* counts their changes. An
//! *issued* token was created by the cluster, and can expire or be revoked while the policy stays the same. Under
//! `--authorization=report` the ACLs are not *enforced*: a refusal is recorded, but the request is carried out.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode, utf8_percent_encode};
use regency_acl::{Acls, Action};

use crate::access::Access;
use crate::credential::Credential;
use crate::denied::AccessDenied;
use crate::metrics::{STREAMS_WITHDRAWN, count_refusal};
use crate::policy_files::Policy;

/// Header with the principal of a request that a master forwards. It counts only together with a master's or a peer's certificate.
const ON_BEHALF_OF: HeaderName = HeaderName::from_static("regency-principal");

pub(crate) fn forwarded_principal(head: &Parts) -> Option<String> {
    let header = head.headers.get(ON_BEHALF_OF)?;
    Some(
        percent_decode(header.as_bytes())
            .decode_utf8()
            .ok()?
            .into_owned(),
    )
}

/// The sender of a request, with the ACLs that were in force when it came. Cheap to clone. The default has no
/// principal and may do everything.
#[derive(Debug, Clone, Default)]
pub struct Caller {
    pub(crate) principal: Option<Arc<str>>,
    /// The token or password that proved the principal; `None` with a certificate.
    pub(crate) credential: Option<Arc<Credential>>,
    pub(crate) is_forwarded: bool,
    pub(crate) peer_cluster: Option<Arc<str>>,
    pub(crate) policy: Arc<Policy>,
    pub(crate) access: Access,
}

impl Caller {
    /// The authenticated principal, if any.
    #[must_use]
    pub fn principal(&self) -> Option<&str> {
        self.principal.as_deref()
    }

    /// The issued token that proved the principal, if one did.
    #[must_use]
    pub fn issued_token(&self) -> Option<&crate::SecretDigest> {
        match self.credential.as_deref()? {
            Credential::Issued(digest) => Some(digest),
            Credential::Token(_) | Credential::Password(_) => None,
        }
    }

    /// Whether the pages have a login.
    #[must_use]
    pub fn can_log_in_on_pages(&self) -> bool {
        self.policy
            .sign_on
            .as_ref()
            .is_some_and(|it| it.pages_url().is_some())
    }

    /// Whether the request came with a master's certificate.
    #[must_use]
    pub const fn is_forwarded(&self) -> bool {
        self.is_forwarded
    }

    /// The peer cluster that has sent the request, if one has.
    #[must_use]
    pub fn peer_cluster(&self) -> Option<&str> {
        self.peer_cluster.as_deref()
    }

    /// As [`Self::authorize`], but enforced under `--authorization=report` too: for actions whose effect would remain
    /// once the ACLs are enforced.
    ///
    /// # Errors
    /// When the ACLs do not allow it.
    pub fn authorize_strictly(
        &self,
        action: Action,
        object: Option<&str>,
    ) -> Result<(), AccessDenied> {
        // This records a refusal, but returns it only if the ACLs are enforced.
        self.authorize(action, object)?;
        if !self.is_allowed(action, object) {
            return Err(self.denial(action, object));
        }
        Ok(())
    }

    /// Decides about a request. A refusal is counted, logged and listed.
    ///
    /// # Errors
    /// When the ACLs do not allow it, and are enforced.
    pub fn authorize(&self, action: Action, object: Option<&str>) -> Result<(), AccessDenied> {
        if self.is_allowed(action, object) {
            return Ok(());
        }
        self.refuse_if_enforced(action, object)
    }

    /// Authorizes a request that concerns every object, or an object that cannot be identified. A refusal is counted,
    /// logged and listed.
    ///
    /// # Errors
    /// When the ACLs exclude any object, and are enforced.
    pub fn authorize_all(&self, action: Action) -> Result<(), AccessDenied> {
        if self.is_allowed_for_all_objects(action) {
            return Ok(());
        }
        self.refuse_if_enforced(action, None)
    }

    /// Refuses a caller to whom the ACLs allow none of these actions, on whatever object.
    ///
    /// # Errors
    /// A refusal of the first action.
    pub fn authorize_any(&self, actions: &[Action]) -> Result<(), AccessDenied> {
        // Without ACLs or without actions there is nothing to refuse.
        let (Some(acls), [first, ..]) = (&self.policy.acls, actions) else {
            return Ok(());
        };
        if actions
            .iter()
            .any(|action| acls.allows_any(self.principal(), *action))
        {
            return Ok(());
        }
        self.refuse_if_enforced(*first, None)
    }

    fn refuse_if_enforced(&self, action: Action, object: Option<&str>) -> Result<(), AccessDenied> {
        let enforced = self.access.is_in_enforce_mode();
        count_refusal(if enforced { "unauthorized" } else { "reported" });
        self.record_refusal(action, object);
        if !enforced {
            return Ok(());
        }
        Err(self.denial(action, object))
    }

    fn denial(&self, action: Action, object: Option<&str>) -> AccessDenied {
        AccessDenied::Unauthorized {
            principal: self.principal().map(str::to_owned),
            action,
            object: object.map(str::to_owned),
        }
    }

    /// Whether the caller may see an item of a listing. A hidden item is not recorded as a refusal, except under
    /// `--authorization=report`, so that operators learn which items enforcement would hide.
    #[must_use]
    pub fn may(&self, action: Action, object: Option<&str>) -> bool {
        if !self.is_allowed(action, object) {
            if self.access.is_in_enforce_mode() {
                return false;
            }
            self.record_refusal(action, object);
        }
        true
    }

    /// Whether the ACLs allow this for every object, so that there is no need to ask for each.
    #[must_use]
    pub fn is_allowed_for_all_objects(&self, action: Action) -> bool {
        let acls = self.policy.acls.as_ref();
        acls.is_none_or(|acls| acls.allows_all(self.principal(), action))
    }

    /// The ACLs that were in force when the request came, for questions about other principals.
    #[must_use]
    pub fn acls(&self) -> Option<&Acls> {
        self.policy.acls.as_ref()
    }

    /// See [`Access::enforces_acls`].
    #[must_use]
    pub fn is_under_acls(&self) -> bool {
        self.access.enforces_acls()
    }

    /// Callers of one process with equal principals and revisions get the same decisions.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.policy.revision
    }

    /// Completes when the policy has changed since the request came, or when the caller's issued token expires or is
    /// revoked. A stream should end then, so that its client is checked again.
    pub async fn policy_changed(mut self) {
        self.revalidate_after_change().await;
    }

    /// Waits until the policy changes, and adopts the new one. Returns whether the caller is still authenticated. If its
    /// issued token expires or is revoked first, returns `false` at that time.
    async fn revalidate_after_change(&mut self) -> bool {
        let changed = self.access.wait_for_policy_after(self.revision());
        // The store is present only if this process accepts issued tokens (`Access::accept_tokens`).
        let issued_token_store = self.access.0.issued.get();
        if let (Some(digest), Some(store)) = (self.issued_token(), issued_token_store) {
            tokio::select! {
            () = changed => {}
            () = Box::pin(store.wait_until_invalid(digest)) => return false,
            }
        } else {
            changed.await;
        }
        self.policy = self.access.current_policy();
        let is_from_removed_peer = self
            .peer_cluster()
            .is_some_and(|name| !self.policy.peers.listed.contains(name));
        !is_from_removed_peer && self.policy_accepts_credential()
    }

    fn policy_accepts_credential(&self) -> bool {
        match self.credential.as_deref() {
            // Certificates and issued tokens do not depend on the policy files.
            None | Some(Credential::Issued(_)) => true,
            Some(credential) => credential.principal(&self.policy) == self.principal(),
        }
    }

    /// Completes when a change of the policy files invalidates the credential, or makes `is_allowed` return `false`.
    /// `is_allowed` receives this caller with the new ACLs. For streams that cannot simply be reopened.
    pub async fn access_revoked<F: Future<Output = bool>>(
        mut self,
        stream: &str,
        is_allowed: impl Fn(Self) -> F,
    ) {
        let withdrawn = loop {
            let is_credential_valid = self.revalidate_after_change().await;
            if !is_credential_valid {
                break "credential";
            }
            if !is_allowed(self.clone()).await {
                break "right";
            }
        };
        metrics::counter!(STREAMS_WITHDRAWN).increment(1);
        tracing::warn!(
            principal = self.principal(),
            stream,
            "stream closed: its {withdrawn} was withdrawn"
        );
    }

    /// Sets this caller's principal in the headers of a request that a master forwards, replacing the client's value.
    pub fn set_forwarded_principal(&self, headers: &mut HeaderMap) {
        // By naming our headers in `Connection`, a client could have them removed as hop-by-hop headers (RFC 9110,
        // 7.6.1).
        headers.remove(axum::http::header::CONNECTION);
        headers.remove(ON_BEHALF_OF);
        if let Some(principal) = self.principal() {
            let encoded = utf8_percent_encode(principal, NON_ALPHANUMERIC).to_string();
            headers.insert(
                ON_BEHALF_OF,
                HeaderValue::try_from(encoded).expect("letters, digits and % only"),
            );
        }
    }

    /// What the ACLs say, whether or not they are enforced. Nothing is recorded, so a denial must lead to another check.
    #[must_use]
    pub fn is_allowed(&self, action: Action, object: Option<&str>) -> bool {
        let acls = self.policy.acls.as_ref();
        acls.is_none_or(|acls| acls.allows(self.principal(), action, object))
    }

    fn record_refusal(&self, action: Action, object: Option<&str>) {
        let refusals = &self.access.0.refusals;
        let enforced = self.access.is_in_enforce_mode();
        let acl_list_name = action.list();
        refusals.record(
            self.principal(),
            acl_list_name,
            object.unwrap_or_default(),
            enforced,
        );
    }
}

/// From the extensions of the request. A route that is served without [`Access::admit`] fails instead of being open.
impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = (StatusCode, &'static str);

    async fn from_request_parts(head: &mut Parts, _: &S) -> Result<Self, Self::Rejection> {
        let caller = head.extensions.get().cloned();
        caller.ok_or((
            StatusCode::INTERNAL_SERVER_ERROR,
            "the request did not pass authentication",
        ))
    }
}
