//! The leader's duty that removes secret values from completed tasks, so that later snapshots and backups do not hold
//! them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;
use regency_state::model::Task;
use regency_state::{Command, RemoveSecrets, State};
use regency_types::{FrameworkId, Generation};
use regency_wire::v1::TaskInfo;

use super::Leader;

const PERIOD: Duration = Duration::from_secs(1);
const PROPOSALS_IN_FLIGHT_MAX: usize = 32;

/// For each framework, the last of its completed tasks that was checked, identified by the number of its launch.
type LastChecked = BTreeMap<FrameworkId, Generation>;

/// Runs until the term ends.
pub(crate) async fn run(leader: Arc<Leader>) {
    let mut last_checked = LastChecked::new();
    loop {
        tokio::time::sleep(PERIOD).await;
        let (commands, newest) = removals_since(&leader.state().state, &last_checked);
        let proposals = stream::iter(commands).map(|command| leader.propose(command));
        match proposals
            .buffer_unordered(PROPOSALS_IN_FLIGHT_MAX)
            .try_collect::<Vec<_>>()
            .await
        {
            Ok(_) => last_checked = newest,
            Err(error) => {
                tracing::debug!(%error, "cannot remove secrets of completed tasks; retrying")
            }
        }
    }
}

/// Returns the removals for tasks that completed after `last_checked`, and the next value of `last_checked`.
fn removals_since(state: &State, last_checked: &LastChecked) -> (Vec<Command>, LastChecked) {
    let mut commands = Vec::new();
    let mut newest = LastChecked::new();
    let completed = state.completed_frameworks().map(|ended| &ended.framework);
    for framework in state.frameworks().map(AsRef::as_ref).chain(completed) {
        let tasks = &framework.completed_tasks;
        let checked_generation = last_checked.get(&framework.id);
        let new_tasks = tasks
            .iter()
            .rev()
            .take_while(|task| Some(&task.generation) != checked_generation);
        commands.extend(new_tasks.filter_map(|task| secret_removal(task)));
        if let Some(task) = tasks.last() {
            newest.insert(framework.id.clone(), task.generation);
        }
    }
    (commands, newest)
}

/// The command that removes a task's secrets; `None` if it has none.
fn secret_removal(task: &Task) -> Option<Command> {
    let info = TaskInfo::decode(task.info.to_bytes()).ok()?;
    let original_bytes = info.encoded_len();
    let info = info.without_secrets();
    let had_secrets = info.encoded_len() < original_bytes;
    had_secrets.then(|| {
        Command::RemoveSecrets(RemoveSecrets {
            task: task.key.clone(),
            generation: task.generation,
            info: info.encode_to_vec().into(),
        })
    })
}
