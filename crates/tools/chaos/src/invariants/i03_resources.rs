//! Invariant I3: used and offered resources of an agent never exceed its total.

use super::Verdict;
use crate::history::{AgentSample, History, SampleContent};

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "I3",
        "no agent is overcommitted",
        "Used and offered resources of an agent never exceed its total",
    );
    for sample in &history.state_samples {
        let SampleContent::Agents(agents) = &sample.content else {
            continue;
        };
        for agent in agents {
            // An agent without used or offered resources proves nothing.
            let mut amounts = agent.used.values().chain(agent.offered.values());
            if amounts.any(|amount| *amount > 0) {
                verdict.count_check();
            }
            for (resource, excess) in overcommitted(agent) {
                verdict.add_violation_at(
                    sample.to_us,
                    format!(
                        "{} thousandths of {resource} too many on {} at index {} of master {}",
                        excess, agent.id, sample.index, sample.master
                    ),
                );
            }
        }
    }
    verdict
}

/// The resources whose used and offered amounts exceed the total, each with the excess.
fn overcommitted(agent: &AgentSample) -> Vec<(&str, i64)> {
    let names = agent.used.keys().chain(agent.offered.keys());
    let mut names: Vec<&str> = names.map(String::as_str).collect();
    names.sort_unstable();
    names.dedup();
    let excess = names.into_iter().map(|name| {
        let amount = |amounts: &std::collections::BTreeMap<String, i64>| {
            amounts.get(name).copied().unwrap_or_default()
        };
        (
            name,
            amount(&agent.used) + amount(&agent.offered) - amount(&agent.total),
        )
    });
    excess.filter(|(_, excess)| *excess > 0).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::sample_at;

    fn history(used: i64, offered: i64) -> History {
        let cpus = |n| [("cpus".to_owned(), n)].into();
        let agent = AgentSample {
            id: "S1".to_owned(),
            total: cpus(4_000),
            used: cpus(used),
            offered: cpus(offered),
            ..AgentSample::default()
        };
        History {
            state_samples: vec![sample_at(0, 1, SampleContent::Agents(vec![agent]))],
            ..History::default()
        }
    }

    #[test]
    fn an_agent_may_be_fully_allocated_but_not_overcommitted() {
        assert!(check(&history(1_500, 2_500)).holds());
        let verdict = check(&history(1_500, 2_501));
        assert_eq!(verdict.n_violations, 1);
        assert!(verdict.violations[0].starts_with("1 thousandths of cpus"));
        assert_eq!(check(&history(0, 4_001)).n_violations, 1);
    }
}
