//! Invariant I6: ids of agents, frameworks and offers are stable, unique, and never reused.

use std::collections::{BTreeMap, BTreeSet};

use super::Verdict;
use crate::history::{AgentSample, FrameworkEventKind, History, SampleContent, StateSample};

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "I6",
        "ids are stable",
        "Ids of agents, frameworks and offers are stable, unique, and never reused",
    );
    check_listed_ids(history, &mut verdict);
    check_received_ids(history, &mut verdict);
    verdict
}

/// Checks the agents and frameworks that masters listed, in the order of the log.
fn check_listed_ids(history: &History, verdict: &mut Verdict) {
    let mut samples: Vec<&StateSample> = history.state_samples.iter().collect();
    samples.sort_by_key(|sample| sample.index);
    let gone_agents = history.gone_agents.iter();
    let mut ids = ListedIds {
        gone_agents: gone_agents.map(|it| it.agent.as_str()).collect(),
        ..ListedIds::default()
    };
    for sample in samples {
        match &sample.content {
            SampleContent::Agents(agents) => ids.check_agents(sample.to_us, agents, verdict),
            SampleContent::Frameworks { known, ended } => {
                ids.check_frameworks(sample.to_us, known, ended, verdict)
            }
            SampleContent::Quota(_) | SampleContent::Schedule(_) => {}
        }
    }
}

/// The ids in the samples so far, and the agents that the test has marked gone.
#[derive(Default)]
struct ListedIds<'a> {
    address_by_agent: BTreeMap<&'a str, &'a str>,
    agent_by_address: BTreeMap<&'a str, &'a str>,
    removed_frameworks: BTreeSet<&'a str>,
    gone_agents: BTreeSet<&'a str>,
}

impl<'a> ListedIds<'a> {
    fn check_agents(&mut self, at_us: u64, agents: &'a [AgentSample], verdict: &mut Verdict) {
        let mut listed_ids = BTreeSet::new();
        for agent in agents {
            let id = agent.id.as_str();
            let address = agent.address.as_str();
            verdict.count_check();
            let is_duplicate = !listed_ids.insert(id);
            if is_duplicate {
                verdict.add_violation_at(at_us, format!("{id} is listed twice"));
            }
            let first_address = *self.address_by_agent.entry(id).or_insert(address);
            if first_address != address {
                verdict.add_violation_at(
                    at_us,
                    format!("{id} moved from {first_address} to {address}"),
                );
            }
            let earlier_id = *self.agent_by_address.entry(address).or_insert(id);
            if self.gone_agents.contains(earlier_id) {
                // Only an agent that was marked gone may return with a new id.
                self.agent_by_address.insert(address, id);
            } else if earlier_id != id {
                verdict.add_violation_at(
                    at_us,
                    format!("the agent at {address} changed its id from {earlier_id} to {id}"),
                );
            }
        }
    }

    fn check_frameworks(
        &mut self,
        at_us: u64,
        known: &[String],
        removed: &'a [String],
        verdict: &mut Verdict,
    ) {
        self.removed_frameworks
            .extend(removed.iter().map(String::as_str));
        let mut listed_ids = BTreeSet::new();
        for id in known {
            verdict.count_check();
            let is_duplicate = !listed_ids.insert(id);
            if is_duplicate {
                verdict.add_violation_at(at_us, format!("{id} is listed twice"));
            }
            if self.removed_frameworks.contains(id.as_str()) {
                verdict.add_violation_at(at_us, format!("{id} is listed after it was removed"));
            }
        }
    }
}

/// Checks that the framework keeps its id, and that the id of an offer always stands for the same
/// resources.
fn check_received_ids(history: &History, verdict: &mut Verdict) {
    let mut first_id = None;
    let mut offers: BTreeMap<&str, &str> = BTreeMap::new();
    for event in &history.framework_events {
        match &event.kind {
            FrameworkEventKind::Subscribed { framework, .. } => {
                verdict.count_check();
                let first = *first_id.get_or_insert(framework);
                if first != framework {
                    verdict.add_violation_at(
                        event.at_us,
                        format!("the framework id changed from {first} to {framework}"),
                    );
                }
            }
            FrameworkEventKind::Offered { offer, content } => {
                verdict.count_check();
                let first = *offers.entry(offer).or_insert(content);
                if first != content {
                    verdict.add_violation_about(
                        history,
                        offer,
                        format!("offer {offer} changed from {first} to {content}"),
                    );
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{AgentRemoval, AgentSample};
    use crate::invariants::fixtures::{framework, sample_at};

    fn agents(all: &[(&str, &str)]) -> SampleContent {
        let agents = all.iter().map(|(id, address)| AgentSample {
            id: (*id).to_owned(),
            address: (*address).to_owned(),
            ..AgentSample::default()
        });
        SampleContent::Agents(agents.collect())
    }

    fn frameworks(known: &[&str], ended: &[&str]) -> SampleContent {
        let owned = |ids: &[&str]| ids.iter().map(|id| (*id).to_owned()).collect();
        SampleContent::Frameworks {
            known: owned(known),
            ended: owned(ended),
        }
    }

    fn n_violations(content: Vec<SampleContent>) -> u64 {
        let samples = content.into_iter().zip(1..);
        let history = History {
            state_samples: samples
                .map(|(content, index)| sample_at(0, index, content))
                .collect(),
            ..History::default()
        };
        check(&history).n_violations
    }

    #[test]
    fn agents_keep_their_ids() {
        let both = agents(&[("S1", "a:1"), ("S2", "a:2")]);
        assert_eq!(n_violations(vec![both.clone(), both.clone()]), 0);
        assert_eq!(
            n_violations(vec![both.clone(), agents(&[("S3", "a:1")])]),
            1
        );
        assert_eq!(n_violations(vec![both, agents(&[("S1", "a:3")])]), 1);
        assert_eq!(
            n_violations(vec![agents(&[("S1", "a:1"), ("S1", "a:1")])]),
            1
        );
    }

    #[test]
    fn an_agent_that_was_marked_gone_is_another_one_afterwards_and_only_once() {
        let of = |ids: &[&str]| {
            let samples = ids.iter().zip(1..);
            let samples = samples.map(|(id, index)| sample_at(0, index, agents(&[(id, "a:1")])));
            let mut history = History {
                state_samples: samples.collect(),
                ..History::default()
            };
            history.gone_agents.push(AgentRemoval {
                agent: "S1".to_owned(),
                address: "a:1".to_owned(),
                gone_since_index: 2,
                task_runs_at_removal: None,
                exit_message: None,
                new_id: "S2".to_owned(),
            });
            check(&history).n_violations
        };
        assert_eq!(of(&["S1", "S2", "S2"]), 0);
        assert_eq!(of(&["S1", "S2", "S3"]), 1);
        assert_eq!(of(&["S1", "S2", "S1"]), 1);
    }

    #[test]
    fn a_removed_framework_is_never_listed_again() {
        let active = frameworks(&["F1"], &[]);
        let completed = frameworks(&[], &["F1"]);
        assert_eq!(n_violations(vec![active.clone(), completed.clone()]), 0);
        assert_eq!(n_violations(vec![completed, active]), 1);
        assert_eq!(n_violations(vec![frameworks(&["F1"], &["F1"])]), 1);
        assert_eq!(n_violations(vec![frameworks(&["F1", "F1"], &[])]), 1);
    }

    #[test]
    fn a_framework_that_subscribes_again_is_the_same() {
        let subscribed = |id: &str| FrameworkEventKind::Subscribed {
            master: "a:1".to_owned(),
            framework: id.to_owned(),
        };
        assert!(check(&framework([subscribed("F1"), subscribed("F1")])).holds());
        let two = framework([subscribed("F1"), subscribed("F2")]);
        assert_eq!(check(&two).n_violations, 1);
    }

    #[test]
    fn an_offer_that_is_made_again_is_the_same() {
        let offered = |offer: &str, of: &str| FrameworkEventKind::Offered {
            offer: offer.to_owned(),
            content: of.to_owned(),
        };
        let same = [
            offered("o1", "S1"),
            offered("o2", "S2"),
            offered("o1", "S1"),
        ];
        assert!(check(&framework(same)).holds());
        let other = framework([offered("o1", "S1"), offered("o1", "S2")]);
        assert_eq!(check(&other).n_violations, 1);
    }
}
