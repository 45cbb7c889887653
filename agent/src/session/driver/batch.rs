//! The batch of inputs that the state machine handles in one step.

use regency_agent_core::Input;
use tokio::sync::oneshot;

/// Most inputs handled in one step; it bounds what one write can hold.
const INPUTS_PER_STEP_MAX: usize = 512;
/// Most bytes of inputs handled in one step; the last input may exceed it.
const STEP_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Inputs that are handled in one step.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) inputs: Vec<Input>,
    /// About how many bytes of them will be written.
    pub(super) bytes: usize,
    /// Responses to executor calls, sent once the step is carried out.
    pub(super) answers: Vec<Box<dyn FnOnce() + Send>>,
}

impl Batch {
    pub(super) fn is_full(&self) -> bool {
        self.inputs.len() >= INPUTS_PER_STEP_MAX || self.bytes >= STEP_BYTES_MAX
    }

    pub(super) fn answer_after_step<T: Send + 'static>(
        &mut self,
        sender: oneshot::Sender<T>,
        answer: T,
    ) {
        self.answers.push(Box::new(move || {
            // The caller may have stopped waiting.
            let _ = sender.send(answer);
        }));
    }
}
