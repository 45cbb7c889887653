//! The `snapshot-save` fault: saves and verifies a snapshot from every master while clients are active.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context;

use super::{FaultEffect, FaultInjector};
use crate::driver::Driver;
use crate::schedule::Step;

/// Timeout for the download of a snapshot, and for its verification.
const TIMEOUT: Duration = Duration::from_secs(60);

impl<D: Driver> FaultInjector<'_, D> {
    /// Saves and verifies a snapshot from each master. A damaged one is a finding; a master without a leader
    /// may refuse.
    pub(super) async fn save_snapshots(&mut self, step: &Step) -> anyhow::Result<FaultEffect> {
        let file = self.scratch.join(format!("{}.snapshot", step.at_ms));
        let mut effect = FaultEffect::default();
        let mut evidence = Vec::new();
        for address in self.record.addresses() {
            let consistent = true;
            let path = regency_api::snapshot::path(consistent);
            let answer = match self.http.get(&address, &path, TIMEOUT).await {
                Ok(answer) if answer.status.is_success() => answer.body,
                Ok(answer) => {
                    evidence.push(format!("{address}: {} {}", answer.status, answer.text()));
                    continue;
                }
                Err(error) => {
                    evidence.push(error.to_string());
                    continue;
                }
            };
            std::fs::write(&file, &answer)
                .with_context(|| format!("cannot write {}", file.display()))?;
            effect.n_observed_effects += 1;
            match find_defect(&self.program, &file).await? {
                None => evidence.push(format!("{address}: {} bytes, valid", answer.len())),
                Some(defect) => {
                    let finding = format!("damaged snapshot from {address}: {defect}");
                    self.record.add_finding(finding.clone());
                    evidence.push(finding);
                }
            }
            std::fs::remove_file(&file)
                .with_context(|| format!("cannot access {}", file.display()))?;
            effect.targets.push(address);
        }
        effect.evidence = evidence.join("; ");
        Ok(effect)
    }
}

/// Runs `snapshot verify`; returns the defect that it reports, if any.
async fn find_defect(program: &Path, file: &Path) -> anyhow::Result<Option<String>> {
    let mut verify = tokio::process::Command::new(program);
    verify
        .args(["snapshot", "verify"])
        .arg(file)
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let output = tokio::time::timeout(TIMEOUT, verify.output()).await;
    let output = output.context("'snapshot verify' timed out")??;
    Ok(if output.status.success() {
        None
    } else {
        Some(String::from_utf8_lossy(&output.stderr).trim().to_owned())
    })
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;
    use std::sync::Arc;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::command_driver::CommandDriver;
    use crate::recorder::Recorder;
    use crate::scenario::Nemesis;

    /// Starts a mock master that sends this response to every request; returns its address.
    async fn mock_master(answer: &'static str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("bound").to_string();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let _ = stream.read(&mut [0; 1024]).await;
                let _ = stream.write_all(answer.as_bytes()).await;
            }
        });
        address
    }

    /// The number of saved snapshots, and the findings, with this program as the verifier.
    async fn save_from_mock(program: &str, answer: &'static str) -> (u64, Vec<String>) {
        let dir = tempfile::tempdir().expect("a directory");
        let http = mock_master(answer).await;
        let text = format!("[[master]]\nid = 1\nhttp = \"{http}\"\nkill = \"\"\nstart = \"\"\n");
        let mut driver = CommandDriver::parse(&text).expect("a cluster");
        let record = Arc::new(Recorder::new([(1, http)]));
        let mut injector = FaultInjector::new(
            &mut driver,
            record,
            PathBuf::from(program),
            dir.path().to_owned(),
        );
        let step = Step {
            at_ms: 1,
            nemesis: Nemesis::SnapshotSave,
            lasts_ms: 0,
            random_bits: 0,
            overlaps: false,
        };
        let effect = injector.save_snapshots(&step).await.expect("it is tried");
        let findings = injector.record.history().findings.clone();
        (effect.n_observed_effects, findings)
    }

    #[tokio::test]
    async fn a_damaged_snapshot_is_a_finding_and_a_refusal_has_no_effect() {
        const GIVEN: &str = "HTTP/1.1 200 OK\r\ncontent-length: 3\r\nconnection: close\r\n\r\nabc";
        const REFUSED: &str = "HTTP/1.1 503 No\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
        assert_eq!(save_from_mock("/bin/true", GIVEN).await, (1, Vec::new()));
        let (n_given, findings) = save_from_mock("/bin/false", GIVEN).await;
        assert_eq!((n_given, findings.len()), (1, 1), "{findings:?}");
        assert_eq!(save_from_mock("/bin/false", REFUSED).await, (0, Vec::new()));
    }
}
