//! The output of the instances of an app or group: their selection, and following them through upgrades.
//!
//! An *instance* is a task of an app. A *member* is an init step or sidecar of a task. If one made the task fail, its
//! output is shown by default.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::ensure;
use regency_api::{names, short_id};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::api::{MarathonClient, is_within};
use super::app::App;
use crate::commands::execute::print_to_stderr;
use crate::commands::tasks::logs::{self, OutputFlags};
use crate::commands::tasks::prefixed_output::PrefixedOutput;
use crate::commands::tasks::sandbox::{CopyError, already_ended};
use crate::commands::tasks::{Task, all_tasks};

/// Interval between searches for new and ended instances.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The most instances that following begins with. Each costs the masters about four requests a second.
const FOLLOWED_MAX: usize = 100;

/// Runs `regency service logs`.
pub(super) async fn show(
    id: &str,
    instance: Option<&str>,
    flags: &OutputFlags,
) -> anyhow::Result<()> {
    let Some(instance) = instance else {
        return show_all(id, flags).await;
    };
    let api = MarathonClient::connect(&flags.masters).await?;
    let app = api.app(id).await?;
    let task = &app.task(instance)?.id;
    let mut flags = flags.clone();
    flags.member = flags.member.or(app.failed_member(task).map(str::to_owned));
    logs::show_by_id(&api.0, task, &flags).await
}

/// The number of apps at or below an id.
pub(crate) async fn count_apps(id: &str, flags: &OutputFlags) -> anyhow::Result<usize> {
    let api = MarathonClient::connect(&flags.masters).await?;
    Ok(api.apps_within(id).await?.len())
}

/// Prints the output of all instances at or below an id, and of a failing app also that of its last failure.
pub(crate) async fn show_all(id: &str, flags: &OutputFlags) -> anyhow::Result<()> {
    let api = MarathonClient::connect(&flags.masters).await?;
    let apps = api.apps_within(id).await?;
    ensure!(
        !apps.is_empty(),
        "no app is at or below '{id}'; see 'regency service list'"
    );
    let logs = InstanceLogs {
        api,
        id,
        apps,
        flags,
    };
    let result = if flags.follow {
        logs.follow().await
    } else {
        logs.print().await
    };
    match result {
        // The reader closed the pipe.
        Err(error) if matches!(error.downcast_ref(), Some(CopyError::Closed(_))) => Ok(()),
        result => result,
    }
}

struct InstanceLogs<'a> {
    /// The client for apps. It wraps the general operator client, `api.0`, which reads tasks and sandboxes.
    api: MarathonClient,
    /// The id of an app or group.
    id: &'a str,
    /// Its apps when the command began.
    apps: Vec<App>,
    flags: &'a OutputFlags,
}

impl InstanceLogs<'_> {
    /// The instances by task id. Ended ones are included, so that none is missed between two polls.
    async fn instances(&self) -> anyhow::Result<BTreeMap<String, Task>> {
        let mut tasks = all_tasks(&self.api.0).await?;
        tasks
            .retain(|task| task.is_instance() && is_within(&names::task_owner(task.id()), self.id));
        Ok(tasks
            .into_iter()
            .map(|task| (task.id().to_owned(), task))
            .collect())
    }

    /// Whether an instance that existed before this command is printed: it has not ended, or it is the one that its app
    /// shows by default, such as the last failure of a failing app.
    fn is_printed_at_start(&self, task: &Task) -> bool {
        !task.has_ended()
            || self
                .apps
                .iter()
                .any(|app| app.default_task_for_logs() == Some(task.id()))
    }

    fn output(&self, task: &Task, tail: Option<usize>) -> PrefixedOutput {
        let failed_member = self
            .apps
            .iter()
            .find_map(|app| app.failed_member(task.id()));
        let member = self.flags.member.as_deref().or(failed_member);
        PrefixedOutput {
            client: self.api.0.clone(),
            sandbox: task.sandbox().with_member(member),
            name: short_id::task(task.id()),
            tail,
        }
    }

    /// Prints one instance after the other.
    async fn print(&self) -> anyhow::Result<()> {
        let mut instances = self.instances().await?;
        instances.retain(|_, task| self.is_printed_at_start(task) && !task.is_staging());
        ensure!(
            !instances.is_empty(),
            "{} has no instance; 'regency service list' says why",
            self.id
        );
        let mut n_unreadable = 0;
        for task in instances.values() {
            let is_complete = self
                .output(task, self.flags.tail)
                .copy(already_ended())
                .await?;
            n_unreadable += usize::from(!is_complete);
            if !is_complete
                && self.flags.member.is_none()
                && let Some(hint) = logs::init_step_hint(task)
            {
                print_to_stderr(format!("--- {hint}"))?;
            }
        }
        ensure_all_readable(n_unreadable)
    }

    /// Prints lines as they are written, until the apps are removed.
    async fn follow(&self) -> anyhow::Result<()> {
        let mut instances = self.instances().await?;
        let mut copies = self.start_copies(&instances)?;
        while !self.is_removed(&instances).await? {
            tokio::time::sleep(POLL_INTERVAL).await;
            instances = self.instances().await?;
            for (id, task) in &instances {
                if !copies.end_signals.contains_key(id) {
                    print_to_stderr(format!("--- {} was launched", short_id::task(id)))?;
                    let has_ended = copies.add_end_signal(id, false);
                    copies
                        .running
                        .spawn(self.output(task, None).copy(has_ended));
                }
            }
            copies.signal_ends(&instances)?;
            copies.collect_finished()?;
            // If all copies have ended while instances still run, none can be read, for example because access is
            // denied. The command then fails instead of waiting without output.
            if copies.running.is_empty() && instances.values().any(|it| !it.has_ended()) {
                ensure_all_readable(copies.n_unreadable)?;
            }
        }
        copies.finish_all().await?;
        print_to_stderr(format!("--- {} was removed", self.id))?;
        ensure_all_readable(copies.n_unreadable)
    }

    /// Begins to follow the instances that existed before this command.
    fn start_copies(&self, instances: &BTreeMap<String, Task>) -> anyhow::Result<OutputCopies> {
        let n_current = instances
            .values()
            .filter(|it| self.is_printed_at_start(it))
            .count();
        ensure!(
            n_current <= FOLLOWED_MAX,
            "{} has {n_current} instances, and --follow takes {FOLLOWED_MAX}; name one, as 'regency ps {0}' lists them",
            self.id
        );
        if n_current == 0 {
            print_to_stderr(format!("--- waiting for an instance of {}", self.id))?;
        }
        let mut copies = OutputCopies::default();
        for (id, task) in instances {
            let has_ended = copies.add_end_signal(id, task.has_ended());
            if self.is_printed_at_start(task) {
                // All output of a task that is still staging is new, so `--tail` must not cut it.
                let tail = self.flags.tail.filter(|_| !task.is_staging());
                copies
                    .running
                    .spawn(self.output(task, tail).copy(has_ended));
            }
        }
        Ok(copies)
    }

    async fn is_removed(&self, instances: &BTreeMap<String, Task>) -> anyhow::Result<bool> {
        let has_stopped = instances
            .values()
            .all(|it| it.has_ended() || it.state == "TASK_UNREACHABLE");
        Ok(has_stopped && self.api.apps_within(self.id).await?.is_empty())
    }
}

/// The async tasks of `--follow`, each of which prints the output of one instance.
#[derive(Default)]
struct OutputCopies {
    /// By task id: true once the instance has ended. Instances that are not printed have one too; otherwise the next
    /// poll would take them for new ones.
    end_signals: BTreeMap<String, watch::Sender<bool>>,
    /// Each returns whether it could read all of its output.
    running: JoinSet<anyhow::Result<bool>>,
    n_unreadable: usize,
}

impl OutputCopies {
    fn add_end_signal(&mut self, id: &str, has_ended: bool) -> watch::Receiver<bool> {
        let (sender, receiver) = watch::channel(has_ended);
        self.end_signals.insert(id.to_owned(), sender);
        receiver
    }

    /// Signals and reports the tasks that have just ended, and drops those that the masters no longer list.
    fn signal_ends(&mut self, instances: &BTreeMap<String, Task>) -> std::io::Result<()> {
        for (id, end_signal) in &self.end_signals {
            let task = instances.get(id);
            if task.is_some_and(|task| !task.has_ended()) {
                continue;
            }
            let was_signaled = end_signal.send_replace(true);
            if !was_signaled {
                let state = task.map_or_else(|| "unknown".to_owned(), Task::state_name);
                print_to_stderr(format!("--- {} has ended ({state})", short_id::task(id)))?;
            }
        }
        self.end_signals.retain(|id, _| instances.contains_key(id));
        Ok(())
    }

    fn collect_finished(&mut self) -> anyhow::Result<()> {
        while let Some(joined_copy) = self.running.try_join_next() {
            let is_complete = joined_copy??;
            self.n_unreadable += usize::from(!is_complete);
        }
        Ok(())
    }

    /// Lets each copy print what is left, and waits for it.
    async fn finish_all(&mut self) -> anyhow::Result<()> {
        for end_signal in self.end_signals.values() {
            end_signal.send_replace(true);
        }
        while let Some(joined_copy) = self.running.join_next().await {
            let is_complete = joined_copy??;
            self.n_unreadable += usize::from(!is_complete);
        }
        Ok(())
    }
}

fn ensure_all_readable(n_unreadable: usize) -> anyhow::Result<()> {
    ensure!(
        n_unreadable == 0,
        "the output of {n_unreadable} instance(s) is missing or incomplete"
    );
    Ok(())
}
