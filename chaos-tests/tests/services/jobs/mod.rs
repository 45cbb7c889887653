//! Tests of jobs with real processes. Those with third-party clients are in `chaos-tests/clients/metronome`.

mod access;
mod cli;
mod groups;
mod limits;
mod outages;
mod pools;

use regency_chaos_tests::cluster::Cluster;
use regency_chaos_tests::operator::{Operator, text};
use regency_testkit::wait::until;
use serde_json::{Value, json};

use crate::services::client::Client;

const ONE_MASTER: &[&str] = &["--masters=1", "--timing=wan", "--agents=1"];

async fn one_master(flags: &[&str]) -> (Cluster, Client) {
    with_client(Cluster::start(&[ONE_MASTER, flags].concat()).await)
}

/// For tests that load their master fully.
async fn one_heavy_master(flags: &[&str]) -> (Cluster, Client) {
    with_client(Cluster::start_heavy(&[ONE_MASTER, flags].concat()).await)
}

fn with_client(cluster: Cluster) -> (Cluster, Client) {
    let client = Client::new(&cluster.masters()[0]);
    (cluster, client)
}

/// Runs a command line, checks its exit status, and returns all its output.
pub(crate) async fn regency(cluster: &Cluster, line: &str, status: i32) -> String {
    let words: Vec<&str> = line.split(' ').collect();
    let output = Operator::for_masters(cluster.masters())
        .regency(words[0], &words[1..])
        .await;
    let all = text(&output.stdout) + &text(&output.stderr);
    assert_eq!(output.status.code(), Some(status), "{line}: {all}");
    all
}

/// A small job with these fields in its `run`.
fn job(id: &str, run: Value) -> Value {
    json!({"id": id, "run": crate::services::client::app(run)})
}

impl Client {
    /// Stores a job, and submits it.
    async fn start(&self, job: Value) {
        let id = job["id"].as_str().unwrap().to_owned();
        self.ok("PUT /regency/jobs", job).await;
        self.ok(&format!("POST /regency/jobs/{id}/runs"), json!({}))
            .await;
    }

    /// The newest run of a job, once it has ended.
    async fn ended_run(&self, job: &str) -> Value {
        let line = format!("GET /regency/jobs/{job}/runs/latest");
        until("the run has ended", || async {
            let run: Value = serde_json::from_str(&self.send(&line, "").await.1).ok()?;
            run["finishedMs"].is_u64().then_some(run)
        })
        .await
    }
}
