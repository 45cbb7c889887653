//! The trial of whether further runs would start now, after those that wait already.
//!
//! A trial places tasks in the planner's model of the cluster, and launches nothing. Each run that
//! fits takes its room in that model, so later ones see what is left. A cluster uses it to decide
//! whether to offer its own runs to a peer cluster, and how many of a peer's runs it could take.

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
        tasks.count = (definition.job.run.slots() as usize).saturating_sub(tasks.count);
        if fits && tasks.count > 0 {
            self.place(&tasks);
        }
        fits
    }

    /// The reason why a run does not fit. It does not reveal the names of other apps or runs.
    pub(super) fn obstacle(&mut self, definition: &'a Definition) -> String {
        let tasks = self.first_tasks(definition);
        let cause = self.trial.preview_and_roll_back(&tasks, &|_rival| false);
        // Unlike `place`, the preview also uses agents that are not attached. If it finds room, that is the difference.
        cause.unwrap_or_else(|| "the agents with room are not attached".to_owned())
    }

    /// The least with which a run can start: one task, or its whole gang.
    fn first_tasks(&self, definition: &'a Definition) -> PendingTasks<'a> {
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
                node.is_in_use && is_attached(&node.agent.id)
            })
            .is_ok()
    }
}
