//! The fixture of the container tests: one agent, and a framework whose tasks record their starts in a ledger.

use regency_chaos_tests::cluster::Cluster;
use regency_chaos_tests::ledger::Ledger;
use regency_chaos_tests::scheduler::Scheduler;
use regency_client::v1::{Offer, TaskId, TaskInfo, TaskState, TaskStatus};
use regency_client::{OfferExt as _, is_terminal};
use regency_testkit::wait::until_true;
use tempfile::TempDir;

pub(crate) struct Fixture {
    pub(crate) cluster: Cluster,
    pub(crate) scheduler: Scheduler,
    pub(crate) ledger: Ledger,
    pub(crate) dir: TempDir,
}

impl Fixture {
    /// Starts it with one master, and further flags of `regency local`.
    pub(crate) async fn start(flags: &[&str]) -> Self {
        Self::with_masters("1", flags).await
    }

    /// Starts the fixture with `n_masters` masters.
    pub(crate) async fn with_masters(n_masters: &str, flags: &[&str]) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        // No spurious election must happen on a busy machine.
        let size = ["--agents", "1", "--masters", n_masters, "--timing", "wan"];
        // Tasks fill the memory and the processors of the machine.
        let cluster = Cluster::start_heavy(&[&size, flags].concat()).await;
        Self {
            scheduler: Scheduler::start("containers", &cluster.masters()).await,
            ledger: Ledger::new(dir.path()),
            cluster,
            dir,
        }
    }

    /// Launches tasks, and waits until they run.
    pub(crate) async fn run(&mut self, ids: &[&str], tasks: impl FnOnce(&Offer) -> Vec<TaskInfo>) {
        self.launch(tasks).await;
        self.all_are(TaskState::TaskRunning, ids).await;
        until_true("their starts are in the ledger", || {
            let runs = self.ledger.runs();
            ids.iter().all(|id| runs.contains_key(*id))
        })
        .await;
    }

    /// Waits for an offer of most of the agent: the resources of ended tasks may be offered separately.
    pub(crate) async fn take_offer(&mut self) -> Offer {
        let is_large = |offer: &&Offer| offer.cpus() >= 2.0;
        let large = |s: &Scheduler| s.offers.values().find(is_large).cloned();
        let has_large = |s: &Scheduler| large(s).is_some();
        self.scheduler.until("a large offer", has_large).await;
        let offer = large(&self.scheduler).expect("just seen");
        self.scheduler.offers.remove(&offer.id.value);
        offer
    }

    pub(crate) async fn launch(&mut self, tasks: impl FnOnce(&Offer) -> Vec<TaskInfo>) {
        let offer = self.take_offer().await;
        let tasks = tasks(&offer);
        self.scheduler.launch(offer.id, tasks).await;
    }

    pub(crate) async fn kill(&self, id: &str) {
        let task = TaskId {
            value: id.to_owned(),
        };
        let killed = self.scheduler.framework.kill(task, None);
        killed.await.expect("an answer");
    }

    pub(crate) async fn all_are(&mut self, state: TaskState, ids: &[&str]) {
        self.scheduler.until_all_are(state, ids).await;
    }

    /// Waits until a task has ended, however that was.
    pub(crate) async fn ended(&mut self, id: &str) -> TaskStatus {
        let last = |s: &Scheduler| s.updates.get(id).and_then(|all| all.last().cloned());
        let is_over = |s: &Scheduler| last(s).as_ref().is_some_and(is_terminal);
        self.scheduler
            .until(&format!("the end of {id}"), is_over)
            .await;
        last(&self.scheduler).expect("just seen")
    }

    /// Waits until nothing of a task runs.
    pub(crate) async fn gone(&self, id: &str) {
        until_true(&format!("nothing of {id} runs"), || {
            self.ledger.processes(id).is_empty()
        })
        .await;
    }

    /// Each of these tasks ran once and had one end, which was this one.
    pub(crate) fn assert_ended_once(&self, ids: &[&str], state: TaskState) {
        let runs = self.ledger.runs();
        for id in ids {
            assert_eq!(runs.get(*id), Some(&1), "how often {id} ran");
            let told = &self.scheduler.updates[*id];
            let ends: Vec<_> = told.iter().filter(|status| is_terminal(status)).collect();
            assert_eq!(ends.len(), 1, "{id} ended more than once: {ends:?}");
            assert_eq!(ends[0].state(), state, "{:?}", ends[0]);
        }
    }
}
