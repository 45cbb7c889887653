//! The route at which agents get certificates. It authenticates its callers itself: by a join token, at the leader, or by
//! an agent's certificate, at any master.

use std::sync::Arc;

use axum::Json;
use regency_api::tokens::{CertificateRequest, IssuedCertificate};
use regency_auth::{Action, SecretDigest};
use regency_runtime::spawn_blocking;
use regency_tls::issue::{AgentSigner, SigningRequest};
use regency_tls::{Identity, Transport};
use regency_workload::Error;

use super::workload::{RequestContext, WorkloadError, commit_audit_record};
use crate::leader::Leader;
use crate::tokens::{self, StoredToken};

/// The verified credential of an agent.
enum AgentCredential {
    /// The leader records the use of a token in the audit log.
    JoinToken {
        leader: Arc<Leader>,
        token: StoredToken,
    },
    Certificate {
        name: String,
    },
}

impl AgentCredential {
    fn agent_name(&self) -> Option<String> {
        match self {
            Self::JoinToken { token, .. } => token.principal.clone(),
            Self::Certificate { name } => Some(name.clone()),
        }
    }
}

/// Signs the certificate signing request (CSR) in the body.
pub(super) async fn issue(
    request: RequestContext,
) -> Result<Json<IssuedCertificate>, WorkloadError> {
    let CertificateRequest { csr, token } = request.typed_body()?;
    let cx = &request.cx;
    let credential = authenticate(&request, token).await?;
    let csr = SigningRequest::parse(&csr).map_err(|reason| Error::invalid("/csr", reason))?;
    let name = credential
        .agent_name()
        .unwrap_or_else(|| csr.derived_name());
    let hosts = csr.hosts.join(",");
    // The ACLs are checked for the name in the new certificate, because the agent will register under that name.
    cx.access
        .caller(Some(&name))
        .authorize(Action::RegisterAgents, None)?;
    let dir = cx
        .credentials
        .agent_ca_dir
        .clone()
        .ok_or_else(|| Error::Conflict("this master has no --agent-ca-dir".to_owned()))?;
    if let AgentCredential::JoinToken { leader, token } = credential {
        commit_audit_record(
            &leader,
            Some(&name),
            "join_agent",
            format!("token {} {hosts}", token.id()),
        )
        .await?;
    }
    tracing::info!(name, hosts, "signing certificate of agent");
    let lifetime = cx.credentials.agent_certificate_validity;
    let certificate = spawn_blocking(move || {
        AgentSigner::open(&dir)?.sign(&csr, &name, lifetime, rand::random())
    })
    .await?;
    Ok(Json(IssuedCertificate {
        certificate: certificate.map_err(WorkloadError::unavailable)?,
    }))
}

/// Checks the agent's join token, or else its certificate.
async fn authenticate(
    request: &RequestContext,
    token: Option<String>,
) -> Result<AgentCredential, WorkloadError> {
    let forbidden = |reason: &str| Error::Forbidden(reason.to_owned());
    let transport = request.head.extensions.get::<Transport>();
    match (transport, token) {
        (Some(Transport::Tls(_)), Some(text)) => {
            let leader = request.require_leader().await?;
            let digest = SecretDigest::new(text.as_bytes());
            let token = tokens::verify(&leader.state().state, &digest, request.cx.clock.wall())
                .filter(|token| token.join);
            let token = token.ok_or_else(|| {
                forbidden("the join token is unknown, expired or revoked; see 'regency token list'")
            })?;
            Ok(AgentCredential::JoinToken { leader, token })
        }
        (Some(Transport::Tls(Some(Identity::Agent(name)))), None) => {
            Ok(AgentCredential::Certificate { name: name.clone() })
        }
        _ => {
            Err(forbidden("this needs TLS, and a join token or the certificate of an agent").into())
        }
    }
}
