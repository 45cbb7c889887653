//! The agent's certificate from the masters: joining with a token, and renewal.
//!
//! To *join*, the agent sends a signing request with the token of `--join-token-file`. To *renew*, it sends one over a
//! connection that its current certificate authenticates.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, anyhow, bail, ensure};
use regency_api::routes::AGENT_CERTIFICATES;
use regency_api::tokens::{CertificateRequest, IssuedCertificate};
use regency_http::Http;
use regency_runtime::{Backoff, text};
use regency_tls::issue::RenewalReason;
use regency_tls::{Files, KeyFiles, Mode, RenewalStatus, Tls};
use tokio::time::Instant;

use crate::flags::AgentFlags;
use crate::store::work_dir::WorkDirectory;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_FIRST: Duration = Duration::from_secs(1);
const JOIN_RETRY_MAX: Duration = Duration::from_secs(10);
const RENEWAL_RETRY_MAX: Duration = Duration::from_mins(10);
/// The pause between checks whether a renewal is due. It is short, so that during a rotation of the CAs a failing
/// renewal is reported before the operator takes the next step.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The port on which a master is assumed to serve HTTP if `--master-http` is not given.
const DEFAULT_HTTP_PORT: u16 = 5050;

/// A response that repeating the request would not change.
#[derive(Debug, thiserror::Error)]
#[error("master {master} refuses a certificate: {message}")]
struct CertificateRefused {
    master: String,
    message: String,
}

/// The files and addresses that the agent needs to request certificates from the masters.
#[derive(Debug)]
pub(crate) struct Enrollment {
    key_files: KeyFiles,
    ca: PathBuf,
    token_file: Option<PathBuf>,
    masters: Vec<String>,
    /// The host name and IP address of the agent, which its certificate must list. Empty if the operator supplied the
    /// first certificate, because renewals then keep the hosts that the operator chose.
    hosts: Vec<String>,
    /// Whether `--tls-cert` was omitted, so that the agent keeps the certificate in its work directory. Such a
    /// certificate lists no hosts that the operator added, so a renewal may drop outdated hosts from it.
    uses_default_cert_file: bool,
}

impl Enrollment {
    /// Obtains a certificate at startup if the agent has no valid one. If `--tls-cert` or `--tls-key` was omitted, this
    /// sets it in `flags` to a file in the work directory.
    ///
    /// Returns `None` if neither joining nor renewal is enabled.
    pub(crate) async fn start(flags: &mut AgentFlags) -> anyhow::Result<Option<Self>> {
        let security = &flags.security;
        if security.join_token_file.is_none() && !security.renew_certificate {
            return Ok(None);
        }
        let directory = WorkDirectory::open(&flags.work_dir)?;
        let default_cert_file = directory.certificate_file();
        let uses_default_cert_file = security.tls.tls_cert.is_none();
        // An agent without a token cannot join, so the file at `--tls-cert` must have come from the operator.
        let operator_supplied_certificate =
            !uses_default_cert_file && security.join_token_file.is_none();
        let hosts = if operator_supplied_certificate {
            Vec::new()
        } else {
            own_hosts(flags)
        };
        let masters = master_http_addresses(flags);
        let security = &mut flags.security;
        let default_key_file = default_cert_file.with_extension("key");
        let key = security.tls.tls_key.get_or_insert(default_key_file);
        let cert = security.tls.tls_cert.get_or_insert(default_cert_file);
        let enrollment = Self {
            hosts,
            uses_default_cert_file,
            key_files: KeyFiles {
                key: key.clone(),
                cert: cert.clone(),
            },
            ca: security.tls.tls_ca.clone().context(
                "an agent must verify the masters that sign its certificate; add --tls-ca",
            )?,
            token_file: security.join_token_file.clone(),
            masters,
        };
        enrollment.obtain_certificate_if_needed().await?;
        Ok(Some(enrollment))
    }

    /// Joins if there is no certificate, and tries once to replace one that is untrusted or expired.
    async fn obtain_certificate_if_needed(&self) -> anyhow::Result<()> {
        let cert = &self.key_files.cert;
        if !cert
            .try_exists()
            .with_context(|| format!("cannot read {}", cert.display()))?
        {
            return self.join_when_reachable().await;
        }
        if let Some(reason) = self.renewal_reason()?
            && reason.is_untrusted_or_expired()
            && let Err(error) = self.renew(&reason).await
        {
            // Start anyway: masters accept an expired certificate for 30 more days, and the tasks need their agent.
            tracing::warn!(%reason, error = format!("{error:#}"), "cannot replace certificate");
        }
        Ok(())
    }

    async fn join_when_reachable(&self) -> anyhow::Result<()> {
        let mut backoff = Backoff::new(RETRY_FIRST, JOIN_RETRY_MAX);
        let http = self.client(None)?;
        let request = CertificateRequest {
            token: Some(self.read_join_token()?),
            csr: self.key_files.signing_request(&self.hosts)?,
        };
        loop {
            match self.request_and_store_certificate(&http, &request).await {
                Err(error) if !error.is::<CertificateRefused>() => {
                    tracing::warn!(error = format!("{error:#}"), "cannot join; retrying")
                }
                result => return result,
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    /// Renews the certificate whenever that is due. A failure becomes a notice of `tls`, which the masters list as a
    /// problem.
    pub(crate) async fn keep_renewed(self, tls: Tls) {
        let mut backoff = Backoff::new(RETRY_FIRST, RENEWAL_RETRY_MAX);
        let mut failed_reason = None;
        let mut retry_at = Instant::now();
        loop {
            match self.renewal_reason() {
                Ok(None) => {
                    failed_reason = None;
                    backoff.reset();
                    tls.set_renewal(RenewalStatus::Automatic);
                }
                // A renewal for this reason has failed, and its retry is not due yet.
                Ok(reason) if reason == failed_reason && Instant::now() < retry_at => {}
                Ok(Some(reason)) => {
                    if let Err(error) = self.renew(&reason).await {
                        tracing::warn!(%reason, error = format!("{error:#}"), "cannot renew certificate; retrying");
                        tls.set_renewal(RenewalStatus::Overdue(format!(
                            "certificate {reason}, and its renewal fails: {error:#}"
                        )));
                        failed_reason = Some(reason);
                        retry_at = Instant::now() + backoff.next_delay();
                    }
                }
                Err(error) => tls.set_renewal(RenewalStatus::Overdue(format!(
                    "certificate cannot be renewed: {error:#}"
                ))),
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    fn renewal_reason(&self) -> anyhow::Result<Option<RenewalReason>> {
        let certificate = self.key_files.read_certificate(&self.ca)?;
        Ok(certificate.renewal_reason(&self.hosts, SystemTime::now()))
    }

    /// Replaces the certificate. The join token is a fallback only if the certificate is untrusted or expired.
    /// Otherwise an agent whose certificate was revoked would simply join again.
    async fn renew(&self, reason: &RenewalReason) -> anyhow::Result<()> {
        let mut request = CertificateRequest {
            csr: self.key_files.signing_request(&self.next_hosts()?)?,
            token: None,
        };
        let by_certificate = async {
            self.request_and_store_certificate(
                &self.client(Some(self.key_files.clone()))?,
                &request,
            )
            .await
        };
        match by_certificate.await {
            Err(error) if reason.is_untrusted_or_expired() => {
                request.token = Some(self.read_join_token().context(error)?);
                self.request_and_store_certificate(&self.client(None)?, &request)
                    .await?;
            }
            result => result?,
        }
        match self.renewal_reason()? {
            None => Ok(()),
            Some(RenewalReason::NewerCa(_)) => bail!(
                "the masters sign with an older CA; put the new one into their --agent-ca-dir"
            ),
            Some(reason) => bail!("the new certificate {reason}; check the clocks"),
        }
    }

    /// The hosts of the next certificate: the current ones, and those that are missing.
    fn next_hosts(&self) -> anyhow::Result<Vec<String>> {
        let mut certificate = self.key_files.read_certificate(&self.ca)?;
        // If the agent's name or address has changed, its old hosts are dropped. The first stays, because masters
        // build the certificate's name from its first host when an agent joins with a token.
        if self.uses_default_cert_file && !certificate.missing_hosts(&self.hosts).is_empty() {
            certificate.hosts.truncate(1);
        }
        let missing = certificate.missing_hosts(&self.hosts);
        Ok([certificate.hosts, missing].concat())
    }

    fn read_join_token(&self) -> anyhow::Result<String> {
        let path = self.token_file.as_ref().with_context(|| {
            format!(
                "{} is missing or no longer valid; add --join-token-file",
                self.key_files.cert.display()
            )
        })?;
        let token = text::read_file(path)
            .with_context(|| format!("cannot read --join-token-file {}", path.display()))?;
        ensure!(
            token.trim().starts_with(regency_auth::ISSUED_TOKEN_PREFIX),
            "--join-token-file {} has no token from 'regency token create --join'",
            path.display()
        );
        Ok(token.trim().to_owned())
    }

    /// An HTTP client that requires TLS whatever `--tls` says, so that a token reaches only a verified master.
    fn client(&self, key_files: Option<KeyFiles>) -> anyhow::Result<Http> {
        Ok(Http::new(&Tls::client(
            Mode::Require,
            Files {
                ca: self.ca.clone(),
                own: key_files,
            },
        )?))
    }

    /// Asks the masters in turn, and stores the first certificate that one issues. A 403 or 422 is final.
    async fn request_and_store_certificate(
        &self,
        http: &Http,
        request: &CertificateRequest,
    ) -> anyhow::Result<()> {
        let mut failures = Vec::new();
        for master in &self.masters {
            match http
                .post(
                    master,
                    AGENT_CERTIFICATES,
                    &[("content-type", "application/json")],
                    serde_json::to_vec(request)?.into(),
                    REQUEST_TIMEOUT,
                )
                .await
            {
                Ok(response) if response.status.is_success() => {
                    self.key_files.write_certificate(
                        &serde_json::from_slice::<IssuedCertificate>(&response.body)?.certificate,
                        &self.ca,
                    )?;
                    tracing::info!(master, file = %self.key_files.cert.display(), "received certificate");
                    return Ok(());
                }
                Ok(response) if matches!(response.status.as_u16(), 403 | 422) => {
                    bail!(CertificateRefused {
                        master: master.clone(),
                        message: response.text()
                    })
                }
                Ok(response) => {
                    failures.push(format!("{master}: {} {}", response.status, response.text()))
                }
                Err(error) => failures.push(format!("{:#}", anyhow!(error))),
            }
        }
        bail!(
            "no master of --master-http issues a certificate: {}",
            failures.join("; ")
        )
    }
}

/// The agent's host name and IP address, as far as they are known.
fn own_hosts(flags: &AgentFlags) -> Vec<String> {
    let name = text::non_blank(flags.hostname.as_deref()).map(str::to_owned);
    let mut hosts = Vec::from_iter(name.or_else(|| sysinfo::System::host_name().ok()));
    let ip = flags.advertise_ip.unwrap_or(flags.ip);
    if !ip.is_unspecified() {
        hosts.push(ip.to_string());
    }
    hosts
}

fn master_http_addresses(flags: &AgentFlags) -> Vec<String> {
    if !flags.security.master_http.is_empty() {
        return flags.security.master_http.clone();
    }
    flags
        .master
        .iter()
        .map(|master| with_default_http_port(master))
        .collect()
}

/// Guesses a master's HTTP address from its address for agents.
fn with_default_http_port(master: &str) -> String {
    let host = master.rsplit_once(':').map_or(master, |(host, _)| host);
    format!("{host}:{DEFAULT_HTTP_PORT}")
}
