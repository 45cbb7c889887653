//! The client of Prometheus' instant queries.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use regency_runtime::text;
use regency_services::autoscaler::{QueryError, QueryLoad, query_result};
use regency_tls::foreign::{self, ServerRefusal};
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderName, HeaderValue};
use reqwest::{Client, StatusCode, Url};

use crate::flags::ScalingFlags;

const TIMEOUT: Duration = Duration::from_secs(5);
/// About a thousand times the size of the expected result, which is one series.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct Prometheus {
    client: Client,
    url: Url,
    authorization_file: Option<PathBuf>,
    headers_file: Option<PathBuf>,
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
        // Both files are read for each query. They are checked here, so that a mistake shows at the start.
        let authorization_file = flags.prometheus_authorization_file.clone();
        if let Some(path) = &authorization_file {
            std::fs::File::open(path).with_context(|| {
                format!(
                    "cannot read --prometheus-authorization-file {}",
                    path.display()
                )
            })?;
        }
        let headers_file = flags.prometheus_headers_file.clone();
        if let Some(path) = &headers_file {
            let flag = || format!("--prometheus-headers-file {}", path.display());
            let text = text::read_file(path).with_context(flag)?;
            let headers = parse_headers(&text).with_context(flag)?;
            ensure!(
                authorization_file.is_none() || !headers.contains_key(AUTHORIZATION),
                "{} and --prometheus-authorization-file both set Authorization; remove one",
                flag()
            );
        }
        let client = Client::builder()
            .use_preconfigured_tls(foreign::client_config())
            .timeout(TIMEOUT)
            .no_proxy()
            .build()
            .context("cannot make the client of Prometheus")?;
        Ok(Some(Self {
            client,
            url,
            authorization_file,
            headers_file,
        }))
    }

    /// The number that a query yields now.
    pub(super) async fn query(&self, query: &str) -> Result<QueryLoad, QueryError> {
        let (status, body) = self
            .fetch(query)
            .await
            .map_err(|error| QueryError::Request(format!("{error:#}")))?;
        query_result(status.as_u16(), &body)
    }

    async fn fetch(&self, query: &str) -> anyhow::Result<(StatusCode, Vec<u8>)> {
        let mut request = self.client.get(self.url.clone()).query(&[("query", query)]);
        if let Some(path) = &self.authorization_file {
            let value = read_text(path)
                .await
                .context("cannot read --prometheus-authorization-file")?;
            request = request.header(AUTHORIZATION, value.trim());
        }
        if let Some(path) = &self.headers_file {
            let flag = "--prometheus-headers-file";
            let text = read_text(path).await.context(flag)?;
            request = request.headers(parse_headers(&text).context(flag)?);
        }
        let no_response = |error: reqwest::Error| {
            if let Some(refusal) = ServerRefusal::find(&error) {
                return anyhow!("Prometheus is not trusted: {refusal}");
            }
            anyhow!(
                "Prometheus does not answer: {}",
                anyhow!(error.without_url()).root_cause()
            )
        };
        let mut response = request.send().await.map_err(no_response)?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(no_response)? {
            body.extend(chunk);
            ensure!(
                body.len() <= RESPONSE_BYTES_MAX,
                "the result of the query has more than {RESPONSE_BYTES_MAX} bytes; put it in sum()"
            );
        }
        Ok((response.status(), body))
    }
}

async fn read_text(path: &Path) -> std::io::Result<String> {
    text::decode_text(&tokio::fs::read(path).await?)
}

/// Errors name the line and not its text, because that may be a secret and the owners of apps see them.
fn parse_headers(text: &str) -> anyhow::Result<HeaderMap> {
    let lines = text.lines().map(str::trim);
    (1..)
        .zip(lines)
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
        .map(|(number, line)| {
            parse_header(line)
                .with_context(|| format!("line {number} is not a header of the form 'Name: value'"))
        })
        .collect()
}

fn parse_header(line: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = line.split_once(':')?;
    Some((name.trim().parse().ok()?, value.trim().parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_read_as_editors_save_them_and_errors_hide_their_values() {
        let headers =
            parse_headers("# Mimir\r\nX-Scope-OrgID: a:b \r\n\r\nX-Key:c").expect("headers");
        assert_eq!(headers.len(), 2);
        assert_eq!(headers["x-scope-orgid"], "a:b");
        assert_eq!(headers["x-key"], "c");
        for text in ["\nX-Key=hunter2", "\nX Key: hunter2", "\nX-Key: hunter2\0"] {
            let error = format!("{:#}", parse_headers(text).expect_err("no header"));
            assert!(
                error.contains("line 2") && !error.contains("hunter2"),
                "{error}"
            );
        }
    }
}
