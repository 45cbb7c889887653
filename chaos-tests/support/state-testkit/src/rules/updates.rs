//! Check of invariant I4: an applied status update stays pending until its framework acknowledges that same update or
//! is removed.

use regency_state::Command;

use super::Step;

pub(super) fn check(step: &Step<'_>) -> Result<(), String> {
    for old in step.before.tasks() {
        let Some(waiting) = &old.unacked else {
            continue;
        };
        let kept = step
            .after
            .task(&old.key)
            .is_some_and(|new| new.generation == old.generation && new.unacked == old.unacked);
        if kept {
            continue;
        }
        let acknowledgements = match &step.proposal.command {
            Command::AcknowledgeUpdate(one) => std::slice::from_ref(one),
            Command::Transaction(all) => &all.acknowledgements,
            _ => &[],
        };
        let acknowledged = acknowledgements
            .iter()
            .any(|ack| ack.uuid == waiting.uuid && ack.task == old.key && ack.agent == old.agent);
        let ended = step.after.framework(&old.key.framework).is_none();
        if !acknowledged && !ended {
            return Err(format!(
                "the update {} of {} is lost",
                waiting.uuid, old.key
            ));
        }
    }
    Ok(())
}
