//! A client of the leader's JSON routes and metrics.

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use regency_client::Http;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::cluster::Cluster;

const TIMEOUT: Duration = Duration::from_secs(300);

pub(crate) struct Leader {
    http: Http,
    pub(crate) address: String,
    pub(crate) pid: i32,
}

impl Leader {
    pub(crate) async fn find(cluster: &Cluster) -> anyhow::Result<Self> {
        let (id, _) = cluster.whole().await?;
        let master = cluster.masters.iter().find(|master| master.id == id);
        Ok(Self {
            http: Http::default(),
            address: master
                .context("the leader is not one of them")?
                .http
                .clone(),
            pid: cluster.pid(id)?,
        })
    }

    /// The value of a series without labels.
    pub(crate) async fn metric(&self, name: &str) -> anyhow::Result<f64> {
        let answer = self.http.get(&self.address, "/metrics", TIMEOUT).await?;
        let text = answer.text();
        let value = text
            .lines()
            .find_map(|it| it.strip_prefix(name)?.strip_prefix(' '));
        Ok(value
            .with_context(|| format!("/metrics has no {name}"))?
            .parse()?)
    }

    pub(crate) async fn wait_for_deployments(&self, pause: Duration) -> anyhow::Result<()> {
        self.wait("/v2/deployments", pause, |running| *running == json!([]))
            .await
    }

    pub(crate) async fn wait(
        &self,
        path: &str,
        pause: Duration,
        is_done: impl Fn(&Value) -> bool,
    ) -> anyhow::Result<()> {
        let begun = Instant::now();
        loop {
            match self.get(path).await? {
                answer if is_done(&answer) => return Ok(()),
                answer if begun.elapsed() > TIMEOUT => bail!("{path} still answers {answer}"),
                _ => sleep(pause).await,
            }
        }
    }

    pub(crate) async fn get(&self, path: &str) -> anyhow::Result<Value> {
        parsed(path, &self.http.get(&self.address, path, TIMEOUT).await?)
    }

    pub(crate) async fn post(&self, path: &str, body: &Value) -> anyhow::Result<Value> {
        // Without one, a restart right after another counts as its repetition.
        let key = rand::random::<u64>().to_string();
        let headers = [
            ("Content-Type", "application/json"),
            ("Idempotency-Key", key.as_str()),
        ];
        parsed(
            path,
            &self
                .http
                .post(
                    &self.address,
                    path,
                    &headers,
                    body.to_string().into(),
                    TIMEOUT,
                )
                .await?,
        )
    }
}

fn parsed(path: &str, answer: &regency_client::Answer) -> anyhow::Result<Value> {
    ensure!(
        answer.status.is_success(),
        "{path} answers {}: {}",
        answer.status,
        answer.text()
    );
    Ok(serde_json::from_slice(&answer.body)?)
}
