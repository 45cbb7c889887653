//! Collection of a task's output file, which is checkpointed in the same step as the task's end.

use bytes::Bytes;
use regency_agent_core::{Exit, Input, LaunchId, Limitation, LimitationKind};

use super::Driver;
use crate::containerizer::tasks::OutputFileError;
use crate::metrics;
use crate::session::host::Host;
use crate::state::steps::StepKind;
use crate::state::task_status;

/// The output file cannot be read now, so the end of its task must wait.
pub(super) struct OutputUnknown;

impl<H: Host> Driver<H> {
    /// Reads the output of a task that is about to be TASK_FINISHED, and returns the input that records it. If the file
    /// is refused, sets the `limitation` for which the task fails instead.
    pub(super) fn collect_output(
        &self,
        id: &LaunchId,
        exit: Exit,
        limitation: &mut Option<Limitation>,
    ) -> Result<Option<Input>, OutputUnknown> {
        match self.read_output_of_success(id, exit, limitation.is_some()) {
            None => Ok(None),
            Some(Ok(output)) if output.is_empty() => Ok(None),
            Some(Ok(output)) => {
                // `description` holds extra fields for the task's status updates. The output becomes their `data`.
                let description = &self.core.durable().tasks[id].description;
                let status_fields = task_status::with_output(description, output);
                Ok(Some(Input::Described(id.clone(), status_fields)))
            }
            Some(Err(error)) if error.is_of_machine() => Err(OutputUnknown),
            Some(Err(error)) => {
                ::metrics::counter!(metrics::OUTPUT_FILES_REFUSED_TOTAL).increment(1);
                *limitation = Some(Limitation {
                    kind: LimitationKind::Other,
                    message: error.to_string(),
                    resources: Bytes::new(),
                });
                Ok(None)
            }
        }
    }

    /// Puts the end of a task off until the next turn of the event loop.
    pub(super) fn postpone_end(&mut self, id: LaunchId, exit: Exit) {
        let steps = &self.constants.steps;
        let step = self.unread_outputs.entry(id.clone());
        step.or_insert_with(|| steps.begin(StepKind::Read, &id));
        self.postponed_inputs.push(Input::Ended(id, exit, None));
    }

    fn read_output_of_success(
        &self,
        id: &LaunchId,
        exit: Exit,
        has_limitation: bool,
    ) -> Option<Result<Bytes, OutputFileError>> {
        let durable = self.core.durable();
        let task = durable.tasks.get(id)?;
        let has_succeeded = matches!(exit, Exit::Exited(0) | Exit::Container(0));
        let is_being_killed = task.ordered_kill_grace.is_some();
        if !has_succeeded || has_limitation || is_being_killed {
            return None;
        }
        self.host
            .read_output(durable.agent_id.as_ref()?, &task.launch)
    }
}
