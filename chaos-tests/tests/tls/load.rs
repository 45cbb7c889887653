//! Background load for the TLS tests: the clients and invariant checks of `regency chaos`, while a test changes the
//! cluster.

use std::sync::Arc;

use regency_chaos::history::OperationOutcome;
use regency_chaos::invariants::check_all;
use regency_chaos::recorder::Recorder;
use regency_chaos::scenario::Workload;
use regency_chaos::workload::Clients;
use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::ledger::Ledger;
use regency_testkit::wait::{until, until_true};
use tempfile::TempDir;

use crate::tls::common::get;

/// The default of `--framework-grace`.
const FRAMEWORK_GRACE_MS: u64 = 75_000;
/// Invariants that a run must exercise: launches, lost tasks, acknowledged writes, event streams.
const TESTED: [&str; 4] = ["I1", "I9", "I10", "I12"];

pub(crate) struct Load {
    record: Arc<Recorder>,
    clients: Clients,
    ledger: TempDir,
}

impl Load {
    pub(crate) async fn start(cluster: &Cluster) -> Self {
        let record =
            Arc::new(Recorder::new((1..).zip(cluster.masters())).with_http(cluster.http()));
        record.history().framework_grace_ms = FRAMEWORK_GRACE_MS;
        let ledger = tempfile::tempdir().expect("a directory");
        let dir = Some(ledger.path().to_owned());
        let clients = Clients::start(&record, &Workload::default(), 20, cluster.masters(), dir);
        let load = Self {
            record,
            clients,
            ledger,
        };
        load.progresses().await;
        load
    }

    /// Waits until another write is committed and another task has run.
    pub(crate) async fn progresses(&self) {
        let tasks = || Ledger::new(self.ledger.path()).runs().len();
        let since_us = self.record.now_us();
        let before = tasks();
        until_true("another write", || {
            let history = self.record.history();
            history
                .operations
                .iter()
                .rev()
                .any(|it| it.outcome == OperationOutcome::Written && it.from_us > since_us)
        })
        .await;
        until_true("another task", || tasks() > before).await;
    }

    /// Stops a member, starts it with `flags` in place of those of the same names, and waits for the cluster.
    pub(crate) async fn restart(&self, cluster: &mut Cluster, member: Member, flags: &[String]) {
        if cluster.runs(member) {
            cluster.terminate(member).await;
        }
        if let Member::Master(id) = member {
            self.record.count_restart(id);
        }
        cluster.restart_with(member, |argv| {
            argv.retain(|old| {
                flags
                    .iter()
                    .all(|new| new.split('=').next() != old.split('=').next())
            });
            argv.extend_from_slice(flags);
        });
        until("the member is back", || get(cluster, member, "/health")).await;
        cluster.agreed_leader().await;
        self.progresses().await;
    }

    /// Lets all tasks end, and checks every invariant.
    pub(crate) async fn verify(self) {
        self.progresses().await;
        let since_us = self.record.now_us();
        self.clients.wind_down_tasks();
        until_true("all tasks end", || {
            self.clients.unfinished_tasks.borrow().is_empty()
        })
        .await;
        assert!(!self.clients.framework_ended(), "the framework was removed");
        let errors = self.clients.end().await;
        assert!(errors.is_empty(), "{errors:#?}");
        let mut history = self.record.history();
        history.healed_after_ms = Some((self.record.now_us() - since_us) / 1000);
        history.ledger = Some(Ledger::new(self.ledger.path()).runs());
        for verdict in check_all(&history) {
            assert!(
                verdict.n_violations == 0 && verdict.undecided.is_none(),
                "{verdict:#?}"
            );
            assert!(
                verdict.checked > 0 || !TESTED.contains(&verdict.id.as_str()),
                "{verdict:#?}"
            );
        }
    }
}
