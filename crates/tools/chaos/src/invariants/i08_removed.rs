//! Invariant I8: an agent that was marked gone never returns, and none of its tasks runs again.

use super::Verdict;
use crate::history::{AgentRemoval, FrameworkEventKind, History, SampleContent};
use crate::narrative::index_events;

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "I8",
        "a gone agent stays gone",
        "An agent that was marked gone is refused and returns only under a new id, and none of its \
         tasks starts any more",
    );
    for removal in &history.gone_agents {
        verdict.count_check();
        let agent = &removal.agent;
        let removal_events = || index_events(history, removal.gone_since_index);
        if removal.exit_message.is_none() {
            verdict.add_violation_with(
                format!("{agent} returned after it was marked gone, and kept running"),
                removal_events,
            );
        }
        if removal.new_id == *agent {
            verdict.add_violation_with(
                format!("{agent} registered under its old id with an empty work directory"),
                removal_events,
            );
        }
        check_not_listed(history, removal, &mut verdict);
        check_no_task_started(history, removal, &mut verdict);
    }
    verdict
}

/// No master that has applied the removal lists the agent.
fn check_not_listed(history: &History, removal: &AgentRemoval, verdict: &mut Verdict) {
    for sample in &history.state_samples {
        let SampleContent::Agents(agents) = &sample.content else {
            continue;
        };
        if sample.index < removal.gone_since_index {
            continue;
        }
        verdict.count_check();
        if agents.iter().any(|agent| agent.id == removal.agent) {
            verdict.add_violation_at(
                sample.to_us,
                format!(
                    "master {} lists {} at index {}, but it was marked gone before index {}",
                    sample.master, removal.agent, sample.index, removal.gone_since_index
                ),
            );
        }
    }
}

/// Each task appends its id to the ledger when it starts. For the agent's tasks, the final ledger must have
/// no more entries than the copy that was taken at the removal.
fn check_no_task_started(history: &History, removal: &AgentRemoval, verdict: &mut Verdict) {
    let (Some(ledger_at_removal), Some(final_ledger)) =
        (&removal.task_runs_at_removal, &history.ledger)
    else {
        return;
    };
    for event in &history.framework_events {
        let FrameworkEventKind::Launching { task, agent, .. } = &event.kind else {
            continue;
        };
        if *agent != removal.agent {
            continue;
        }
        verdict.count_check();
        let n_runs = |ledger: &std::collections::BTreeMap<String, u64>| {
            ledger.get(task).copied().unwrap_or_default()
        };
        if n_runs(final_ledger) > n_runs(ledger_at_removal) {
            verdict.add_violation_about(
                history,
                task,
                format!("{task} started after {agent} was marked gone"),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::AgentSample;
    use crate::invariants::fixtures::{framework, sample_at};

    /// Agent S1 was marked gone before entry 10; task t1 was launched there.
    fn violations_after(change: impl FnOnce(&mut History)) -> u64 {
        let mut history = framework([FrameworkEventKind::Launching {
            task: "t1".to_owned(),
            offer: "o".to_owned(),
            agent: "S1".to_owned(),
            reuses_offer: false,
        }]);
        history.ledger = Some([("t1".to_owned(), 1), ("t2".to_owned(), 1)].into());
        history.gone_agents.push(AgentRemoval {
            agent: "S1".to_owned(),
            address: "a:1".to_owned(),
            gone_since_index: 10,
            task_runs_at_removal: Some([("t1".to_owned(), 1)].into()),
            exit_message: Some("removed".to_owned()),
            new_id: "S2".to_owned(),
        });
        history.state_samples = vec![sample_with_agent(9, "S1"), sample_with_agent(10, "S2")];
        change(&mut history);
        check(&history).n_violations
    }

    fn sample_with_agent(index: u64, id: &str) -> crate::history::StateSample {
        let agent = AgentSample {
            id: id.to_owned(),
            ..AgentSample::default()
        };
        sample_at(0, index, SampleContent::Agents(vec![agent]))
    }

    #[test]
    fn a_gone_agent_that_returns_is_a_violation() {
        assert_eq!(violations_after(|_| {}), 0);
        assert_eq!(
            violations_after(|history| history.gone_agents[0].exit_message = None),
            1
        );
        let same = |history: &mut History| history.gone_agents[0].new_id = "S1".to_owned();
        assert_eq!(violations_after(same), 1);
        assert_eq!(
            violations_after(|history| history.state_samples.push(sample_with_agent(10, "S1"))),
            1
        );
    }

    #[test]
    fn a_task_that_starts_on_a_gone_agent_is_a_violation() {
        let late =
            |history: &mut History| history.gone_agents[0].task_runs_at_removal = Some([].into());
        assert_eq!(violations_after(late), 1);
    }
}
