//! Collection of a task's output file, which is checkpointed in the same step as the task's end.

use bytes::Bytes;
use regency_agent_core::{Exit, Input, LaunchId, Limitation, LimitationKind};

use super::Driver;
use crate::metrics;
use crate::session::host::Host;
use crate::state::task_status;

impl<H: Host> Driver<H> {
    /// Reads the output of a task that is about to be TASK_FINISHED, and returns the input that records it. If the file
    /// is refused, sets the `limitation` for which the task fails instead.
    pub(super) fn collect_output(
        &self,
        id: &LaunchId,
        exit: Exit,
        limitation: &mut Option<Limitation>,
    ) -> Option<Input> {
        let durable = self.core.durable();
        let task = durable.tasks.get(id)?;
        let has_succeeded = matches!(exit, Exit::Exited(0) | Exit::Container(0));
        let is_being_killed = task.ordered_kill_grace.is_some();
        if !has_succeeded || limitation.is_some() || is_being_killed {
            return None;
        }
        match self
            .host
            .read_output(durable.agent_id.as_ref()?, &task.launch)?
        {
            Ok(output) if output.is_empty() => None,
            Ok(output) => {
                // `description` holds extra fields for the task's status updates. The output becomes their `data`.
                let status_fields = task_status::with_output(&task.description, output);
                Some(Input::Described(id.clone(), status_fields))
            }
            Err(error) => {
                ::metrics::counter!(metrics::OUTPUT_FILES_REFUSED_TOTAL).increment(1);
                *limitation = Some(Limitation {
                    kind: LimitationKind::Other,
                    message: error.to_string(),
                    resources: Bytes::new(),
                });
                None
            }
        }
    }
}
