//! The Prometheus server of the monitoring drill, with the configuration and the rules in `grafana/`, and a client of
//! its API.

use std::collections::BTreeMap;
use std::fs::File;
use std::net::TcpListener;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use regency_client::Http;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use tempfile::TempDir;

use super::rules::Speed;
use crate::doc_commands::checkout;
use regency_testkit::wait::within;

const HOST: &str = "127.0.0.1";
const STARTS_WITHIN: Duration = Duration::from_secs(60);
const ANSWERS_WITHIN: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(50);

/// The `host:port` of each scrape target.
#[derive(Debug, Clone)]
pub struct Targets {
    /// Masters.
    pub masters: Vec<String>,
    /// Agents.
    pub agents: Vec<String>,
}

impl Targets {
    /// Returns the number of targets.
    #[must_use]
    pub fn count(&self) -> usize {
        self.masters.len() + self.agents.len()
    }

    /// The addresses in documents and examples, and those that are meant here.
    #[must_use]
    pub fn examples(&self) -> Vec<(String, String)> {
        let named = |letter: char, port: u16, all: &[String]| -> Vec<(String, String)> {
            let all = all.iter().enumerate();
            all.map(|(n, meant)| (format!("{letter}{}.example:{port}", n + 1), meant.clone()))
                .collect()
        };
        let mut examples = named('m', 5050, &self.masters);
        examples.extend(named('a', 5051, &self.agents));
        examples
    }
}

/// An alert that fires.
#[derive(Debug, Clone)]
pub struct Alert {
    /// Its name.
    pub name: String,
    /// `critical` or `warning`.
    pub severity: String,
    /// The location of the alert's runbook.
    pub runbook: String,
    /// All labels.
    pub labels: Map<String, Value>,
}

#[derive(Debug, Deserialize)]
struct ApiResponse<T> {
    data: T,
}

#[derive(Debug, Deserialize)]
struct Alerts {
    alerts: Vec<AlertBody>,
}

#[derive(Debug, Deserialize)]
struct AlertBody {
    labels: Map<String, Value>,
    annotations: BTreeMap<String, String>,
    state: String,
}

#[derive(Debug, Deserialize)]
#[serde(tag = "resultType", content = "result", rename_all = "lowercase")]
enum QueryResult {
    Vector(Vec<Sample>),
    Scalar((f64, String)),
}

#[derive(Debug, Deserialize)]
struct Sample {
    metric: Map<String, Value>,
    value: (f64, String),
}

/// The server. Ends when it is dropped.
#[derive(Debug)]
pub struct Prometheus {
    server: Child,
    address: String,
    http: Http,
    _dir: TempDir,
}

impl Prometheus {
    /// Starts a server that scrapes these.
    ///
    /// # Errors
    /// When there is no program `prometheus`, or it refuses the configuration.
    pub async fn start(targets: &Targets, speed: Speed) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let shipped = checkout().join("grafana");
        for (from, to) in [
            ("prometheus.yml.example", "prometheus.yml"),
            ("alerts.yml", "alerts.yml"),
        ] {
            let mut text = std::fs::read_to_string(shipped.join(from)).context(from)?;
            // The drill's cluster has no TLS; the example says which lines to omit in that case.
            let is_of_tls = |line: &str| line.contains("tls_config:") || line.contains("scheme:");
            text = text
                .split_inclusive('\n')
                .filter(|line| !is_of_tls(line))
                .collect();
            text = text.replace("url: https://", "url: http://");
            for (written, meant) in targets.examples() {
                text = text.replace(&written, &meant);
            }
            std::fs::write(dir.path().join(to), speed.apply(&text))?;
        }
        // The listener is dropped once its port is read, which frees the port.
        let address = TcpListener::bind((HOST, 0))?.local_addr()?.to_string();
        let log = dir.path().join("log");
        let server = Command::new("prometheus")
            .arg(format!("--web.listen-address={address}"))
            .args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"])
            .current_dir(dir.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(File::create(&log)?)
            .spawn()
            .context("cannot run prometheus")?;
        let started = Self {
            server,
            address,
            http: Http::default(),
            _dir: dir,
        };
        let ready = within(STARTS_WITHIN, PAUSE, || async {
            let answer = started
                .http
                .get(&started.address, "/-/ready", ANSWERS_WITHIN)
                .await;
            answer.ok()?.status.is_success().then_some(())
        });
        if ready.await.is_none() {
            let said = std::fs::read_to_string(&log)?;
            anyhow::bail!("prometheus does not start: {said}");
        }
        Ok(started)
    }

    /// Its `host:port`.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        let answer = self.http.get(&self.address, path, ANSWERS_WITHIN).await?;
        ensure!(answer.status.is_success(), "{path}: {}", answer.text());
        let answer: ApiResponse<T> = serde_json::from_slice(&answer.body)?;
        Ok(answer.data)
    }

    async fn samples(&self, query: &str) -> anyhow::Result<Vec<Sample>> {
        let query = utf8_percent_encode(query, NON_ALPHANUMERIC);
        let path = format!("/api/v1/query?query={query}");
        Ok(match self.get(&path).await? {
            QueryResult::Vector(samples) => samples,
            QueryResult::Scalar(value) => vec![Sample {
                metric: Map::new(),
                value,
            }],
        })
    }

    /// The present values of a query, by their labels.
    ///
    /// # Errors
    /// When the query is refused.
    pub async fn query(&self, query: &str) -> anyhow::Result<BTreeMap<String, String>> {
        let samples = self.samples(query).await?.into_iter();
        Ok(samples
            .map(|sample| (Value::from(sample.metric).to_string(), sample.value.1))
            .collect())
    }

    /// Name and severity of the alerts that fired at any moment of the last so long.
    ///
    /// # Errors
    /// When the server does not answer.
    pub async fn fired(&self, last: Duration) -> anyhow::Result<Vec<(String, String)>> {
        let range = last.as_secs().max(1);
        let query = format!(
            "count by (alertname, severity) (last_over_time(ALERTS{{alertstate=\"firing\"}}[{range}s]))"
        );
        let samples = self.samples(&query).await?.into_iter();
        let of = |sample: Sample| {
            let label = |name| text(&sample.metric, name);
            (label("alertname"), label("severity"))
        };
        Ok(samples.map(of).collect())
    }

    /// The alerts that fire now.
    ///
    /// # Errors
    /// When the server does not answer.
    pub async fn firing(&self) -> anyhow::Result<Vec<Alert>> {
        let found: Alerts = self.get("/api/v1/alerts").await?;
        let firing = found.alerts.into_iter().filter(|one| one.state == "firing");
        let firing = firing.map(|mut one| Alert {
            name: text(&one.labels, "alertname"),
            severity: text(&one.labels, "severity"),
            runbook: one.annotations.remove("runbook_url").unwrap_or_default(),
            labels: one.labels,
        });
        Ok(firing.collect())
    }
}

fn text(labels: &Map<String, Value>, name: &str) -> String {
    let label = labels.get(name).and_then(Value::as_str);
    label.unwrap_or_default().to_owned()
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.server.kill();
        let _ = self.server.wait();
    }
}
