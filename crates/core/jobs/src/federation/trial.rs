//! A simulation that finds out whether further runs could start now, after those that are already waiting.
//!
//! A cluster uses such a *trial* to decide whether to offer its own runs to a peer cluster, and how many of a peer's
//! runs it could take. A trial places tasks in the planner's model of the cluster, and launches nothing. Each run that
//! fits takes its *room* (resources on agents) in that model, so later runs see only what is left.
//!
//! A *gang* is a run whose tasks must all start together. An agent is *attached* if it is connected to the leading
//! master.

use regency_planner::{Node, PendingTasks, Trial};

use crate::Definition;
use crate::run::Run;
use crate::view::View;

pub(super) struct RoomTrial<'v, 'a> {
    view: &'v View<'a>,
    trial: Trial<'a>,
}

impl<'v, 'a> RoomTrial<'v, 'a> {
    /// Begins a trial by placing the waiting runs that `comes_first` selects.
    pub(super) fn new(view: &'v View<'a>, comes_first: &dyn Fn(&Run) -> bool) -> Self {
        let mut room_trial = Self {
            view,
            trial: Trial::new(view.cluster_model()),
        };
        for tasks in view.pending_tasks_of(comes_first) {
            room_trial.place(&tasks);
        }
        room_trial
    }

    /// Takes the room of one run, if at least its first task or its gang fits.
    pub(super) fn try_take_room(&mut self, definition: &'a Definition) -> bool {
        let mut tasks = self.first_tasks(definition);
        let fits = self.place(&tasks);
        // The other tasks that the run may have at a time take room too, but need not fit.
        let n_concurrent_tasks = definition.job.run.slots() as usize;
        let n_other_tasks = n_concurrent_tasks.saturating_sub(tasks.count);
        tasks.count = n_other_tasks;
        if fits && tasks.count > 0 {
            self.place(&tasks);
        }
        fits
    }

    /// Explains to a peer why `try_take_room` has found no room for a run.
    pub(super) fn obstacle(&mut self, definition: &'a Definition) -> String {
        let tasks = self.first_tasks(definition);
        // The preview returns why the tasks do not fit. Its callback decides which competing apps and runs (rivals) the
        // text may name, and a peer may see none of them.
        let cause = self.trial.preview_and_roll_back(&tasks, &|_rival| false);
        // Unlike `place`, the preview also uses agents that are not attached. So if the preview finds room where
        // `place` found none, that room must be on such agents.
        cause.unwrap_or_else(|| "the agents with room are not attached".to_owned())
    }

    /// The least with which a run can start: one task, or its whole gang.
    fn first_tasks(&self, definition: &'a Definition) -> PendingTasks<'a> {
        // This describes what the job's tasks need, with a count of 0. Its `gang_size` is 1 for a job without a gang.
        let tasks = self.view.empty_pending_tasks(definition);
        PendingTasks {
            count: tasks.gang_size,
            ..tasks
        }
    }

    /// Places as many as fit, and returns whether all do.
    fn place(&mut self, tasks: &PendingTasks<'a>) -> bool {
        let is_attached = self.view.reader.conditions.is_attached;
        self.trial
            .place(tasks, |node: &Node<'_>| {
                let accepts_tasks = node.is_in_use;
                accepts_tasks && is_attached(&node.agent.id)
            })
            .is_ok()
    }
}
