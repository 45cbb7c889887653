//! The client of Prometheus' instant queries.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use regency_services::autoscaler::{QueryLoad, query_result};
use reqwest::header::AUTHORIZATION;
use reqwest::{Client, StatusCode, Url};

use crate::flags::ScalingFlags;

const TIMEOUT: Duration = Duration::from_secs(5);
/// One series takes a thousandth of it.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct Prometheus {
    client: Client,
    url: Url,
    authorization_file: Option<PathBuf>,
}

impl Prometheus {
    pub(super) fn new(flags: &ScalingFlags) -> anyhow::Result<Option<Self>> {
        let Some(mut url) = flags.prometheus_url.clone() else {
            return Ok(None);
        };
        url.set_path(&format!(
            "{}/api/v1/query",
            url.path().trim_end_matches('/')
        ));
        let authorization_file = flags.prometheus_authorization_file.clone();
        if let Some(path) = &authorization_file {
            std::fs::File::open(path).with_context(|| {
                format!(
                    "cannot read --prometheus-authorization-file {}",
                    path.display()
                )
            })?;
        }
        let client = Client::builder()
            .timeout(TIMEOUT)
            .no_proxy()
            .build()
            .context("cannot make the client of Prometheus")?;
        Ok(Some(Self {
            client,
            url,
            authorization_file,
        }))
    }

    /// The number that a query yields now.
    pub(super) async fn query(&self, query: &str) -> Result<QueryLoad, String> {
        let (status, body) = self
            .fetch(query)
            .await
            .map_err(|error| format!("{error:#}"))?;
        query_result(status.as_u16(), &body)
    }

    async fn fetch(&self, query: &str) -> anyhow::Result<(StatusCode, Vec<u8>)> {
        let mut request = self.client.get(self.url.clone()).query(&[("query", query)]);
        if let Some(path) = &self.authorization_file {
            let value = tokio::fs::read_to_string(path)
                .await
                .context("cannot read --prometheus-authorization-file")?;
            request = request.header(AUTHORIZATION, value.trim_start_matches('\u{feff}').trim());
        }
        let silent = |error: reqwest::Error| {
            anyhow!(
                "Prometheus does not answer: {}",
                anyhow!(error.without_url()).root_cause()
            )
        };
        let (mut response, mut body) = (request.send().await.map_err(silent)?, Vec::new());
        while let Some(chunk) = response.chunk().await.map_err(silent)? {
            body.extend(chunk);
            ensure!(
                body.len() <= RESPONSE_BYTES_MAX,
                "the result of the query has more than {RESPONSE_BYTES_MAX} bytes; put it in sum()"
            );
        }
        Ok((response.status(), body))
    }
}
