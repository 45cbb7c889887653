//! The task ledger: a file to which each test task appends its id when it starts, as independent proof of how often it
//! ran.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use regency_client::TaskBuilder;
use regency_testkit::wait::until_true;

/// The ledger file, and builders of tasks that write to it.
#[derive(Debug, Clone)]
pub struct Ledger {
    dir: PathBuf,
}

impl Ledger {
    /// A ledger in a directory that exists.
    #[must_use]
    pub fn new(dir: &Path) -> Self {
        Self {
            dir: dir.to_owned(),
        }
    }

    /// A task that records its start and exits.
    pub fn short_task(&self, id: &str) -> TaskBuilder {
        self.task(id, "true")
    }

    /// A task that records its start, and runs until [`Self::release`].
    pub fn waiting_task(&self, id: &str) -> TaskBuilder {
        self.task(
            id,
            "while ! [ -e \"$DIR/release-$TASK\" ]; do sleep 0.05; done",
        )
    }

    /// A task that records its start, and then runs a shell script.
    pub fn task(&self, id: &str, then: &str) -> TaskBuilder {
        TaskBuilder::shell(id, format!("echo \"$TASK\" >> \"$DIR/ledger\"; {then}"))
            .env("TASK", id)
            .env("DIR", self.dir.to_string_lossy())
            .cpus(0.1)
            .mem_mb(32.0)
    }

    /// Lets a waiting task end.
    ///
    /// # Panics
    /// When the directory cannot be written.
    pub fn release(&self, id: &str) {
        std::fs::write(self.dir.join(format!("release-{id}")), "").expect("a writable directory");
    }

    /// All processes of a task, wherever they are now.
    #[must_use]
    pub fn processes(&self, id: &str) -> Vec<i32> {
        let marks = [format!("TASK={id}"), format!("DIR={}", self.dir.display())];
        let is_marked = |pid: i32| {
            // Empty for one that has ended and was not collected yet.
            let environment = std::fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
            let mut marks = marks.iter().map(String::as_bytes);
            marks.all(|mark| environment.split(|byte| *byte == 0).any(|one| one == mark))
        };
        let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
        let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        pids.filter(|pid| is_marked(*pid)).collect()
    }

    /// Whether the shell of a task runs.
    #[must_use]
    pub fn is_running(&self, id: &str) -> bool {
        self.processes(id).into_iter().any(|pid| {
            let name = std::fs::read_to_string(format!("/proc/{pid}/comm"));
            name.is_ok_and(|name| name.trim() == "sh")
        })
    }

    /// Waits until these tasks have recorded their start, which may be after `TASK_RUNNING`.
    ///
    /// # Panics
    /// When one does not.
    pub async fn until_started(&self, ids: &[&str]) {
        until_true(&format!("{ids:?} are in the ledger"), || {
            let runs = self.runs();
            ids.iter().all(|id| runs.contains_key(*id))
        })
        .await;
    }

    /// Returns how often each task ran.
    #[must_use]
    pub fn runs(&self) -> BTreeMap<String, u64> {
        let mut runs = BTreeMap::new();
        let text = std::fs::read_to_string(self.dir.join("ledger")).unwrap_or_default();
        for id in text.lines() {
            *runs.entry(id.to_owned()).or_default() += 1;
        }
        runs
    }

    /// Asserts that exactly these tasks ran, each once.
    ///
    /// # Panics
    /// When that is not so.
    pub fn assert_ran_once<'a>(&self, ids: impl IntoIterator<Item = &'a str>) {
        let expected: BTreeMap<String, u64> =
            ids.into_iter().map(|id| (id.to_owned(), 1)).collect();
        assert_eq!(self.runs(), expected, "how often each task ran");
    }
}
