//! Invariants S1 to S6: the rules of app deployments, checked on the masters' responses and the instances' ledgers.
//!
//! An app's *ledger* is a file to which its processes append `start`, `healthy` and `stop`. Its *revisions* are
//! numbered from 0, and each has one deployment. The command of a *broken* revision fails on purpose.

use std::collections::{BTreeMap, BTreeSet};

use super::Verdict;
use crate::app_history::{App, AppRead};
use crate::history::History;
use crate::narrative::TimedEvent;

/// Checks all six; returns no verdicts for a run without apps.
pub(super) fn check(history: &History) -> Vec<Verdict> {
    if history.apps.is_empty() {
        return Vec::new();
    }
    vec![
        check_healthy_capacity(history),
        check_instance_limit(history),
        check_revisions_kept(history),
        check_deployments_continue(history),
        check_single_instance(history),
        check_broken_revisions(history),
    ]
}

/// Each response of the masters about the app, with the last revision that they had acknowledged before it.
fn reads(app: &App) -> impl Iterator<Item = (usize, &AppRead)> {
    let all = app.deployments.iter().enumerate();
    all.flat_map(|(revision, deployment)| deployment.reads.iter().map(move |read| (revision, read)))
}

impl Verdict {
    /// As [`Self::require`], for an observation during the deployment of a revision.
    fn require_during(
        &mut self,
        app: &App,
        revision: usize,
        holds: bool,
        description: impl FnOnce() -> String,
    ) {
        self.count_check();
        if !holds {
            self.add_violation_with(description(), || {
                let this_and_next = app.deployments.iter().enumerate().skip(revision).take(2);
                let events = this_and_next.map(|(n, deployment)| {
                    let text = format!("revision {n} of {} is acknowledged", app.id);
                    TimedEvent::new(deployment.from_us, text)
                });
                events.collect()
            });
        }
    }
}

fn check_healthy_capacity(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "S1",
        "deployments keep enough healthy instances",
        "A deployment never takes the healthy instances below minimumHealthCapacity",
    );
    // Nothing is checked if an agent was marked gone, since that may reduce the healthy instances.
    if !history.gone_agents.is_empty() {
        return verdict;
    }
    for app in &history.apps {
        let id = &app.id;
        let min = app.healthy_min;
        // Revision 0 creates the app, so it begins without healthy instances.
        for (revision, read) in reads(app).filter(|(revision, _)| *revision > 0) {
            verdict.require_during(app, revision, read.healthy >= min, || {
                format!(
                    "{id}, revision {revision}: {} healthy, not {min}",
                    read.healthy
                )
            });
        }
        let mut healthy = BTreeSet::new();
        for (event, task) in &app.ledger {
            if event == "healthy" {
                healthy.insert(task);
            } else if event == "stop" {
                let was_healthy = healthy.remove(task);
                if !was_healthy {
                    continue;
                }
                verdict.require(healthy.len() >= min, || {
                    format!(
                        "{task} was stopped with {} others healthy, not {min}",
                        healthy.len()
                    )
                });
            }
        }
    }
    verdict
}

fn check_instance_limit(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "S2",
        "deployments start no extra instances",
        "No instance starts twice, and there are never more than maximumOverCapacity allows",
    );
    for app in &history.apps {
        let id = &app.id;
        let max = app.instances_max;
        for (revision, read) in reads(app) {
            verdict.require_during(app, revision, read.instances <= max, || {
                format!(
                    "{id}, revision {revision}: {} instances, over {max}",
                    read.instances
                )
            });
        }
        let mut started = BTreeSet::new();
        for (_, task) in app.ledger.iter().filter(|(event, _)| event == "start") {
            let is_first_start = started.insert(task);
            verdict.require(is_first_start, || format!("{task} started twice"));
        }
    }
    verdict
}

fn check_revisions_kept(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "S3",
        "no change of an app is forgotten",
        "No app and no acknowledged change of it is forgotten",
    );
    for app in &history.apps {
        for (revision, read) in reads(app) {
            verdict.require_during(app, revision, read.revision == Some(revision), || {
                format!(
                    "{}: revision {:?} was shown after {revision} was acknowledged",
                    app.id, read.revision
                )
            });
        }
    }
    verdict
}

/// One check for each new leader that found a deployment in progress.
fn check_deployments_continue(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "S4",
        "deployments survive failovers",
        "A new leader finishes the deployments of the one before",
    );
    // In reverse, so that the map keeps the earliest observation of each term.
    let leaderships = history
        .leaders
        .iter()
        .rev()
        .filter(|leader| leader.master.is_some());
    let term_starts: BTreeMap<_, _> = leaderships
        .map(|leader| (leader.term, leader.at_us))
        .collect();
    // The first leader has no predecessor.
    for (term, at_us) in term_starts.into_iter().skip(1) {
        let all = history.apps.iter().flat_map(|app| &app.deployments);
        let mut in_progress = all
            .filter(|deployment| {
                (deployment.from_us..deployment.last_in_progress_us).contains(&at_us)
            })
            .peekable();
        if in_progress.peek().is_some() {
            // An unfinished deployment is a violation only if the run waited in vain for the cluster to recover;
            // an aborted run does not wait.
            let holds = history.unrecovered_parts.is_empty()
                || in_progress.all(|deployment| deployment.has_expected_outcome);
            verdict.require_at(at_us, holds, || {
                format!("a deployment from before term {term} never finished")
            });
        }
    }
    verdict
}

fn check_single_instance(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "S5",
        "a single instance runs once",
        "Two processes of a single-instance app never run together",
    );
    // The process on a lost agent may never write its `stop` line.
    if !history.gone_agents.is_empty() {
        return verdict;
    }
    for app in history.apps.iter().filter(|app| app.is_single) {
        let mut running = None;
        for (event, task) in &app.ledger {
            if event == "start" {
                let other = running.replace(task);
                verdict.require(other.is_none(), || {
                    format!("{task} started beside {other:?}")
                });
            } else if event == "stop" && running == Some(task) {
                running = None;
            }
        }
    }
    verdict
}

fn check_broken_revisions(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "S6",
        "a failing version is not deployed",
        "A version whose instances fail is never reported as deployed",
    );
    for app in &history.apps {
        for (revision, deployment) in app
            .deployments
            .iter()
            .enumerate()
            .filter(|(_, deployment)| deployment.is_broken)
        {
            verdict.require_during(app, revision, !deployment.has_ended, || {
                format!("{}: the deployment of revision {revision} ended", app.id)
            });
        }
    }
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::app_history::Deployment;
    use crate::history::LeaderObservation;

    /// The rules that are violated after a change to a sound upgrade of one instance.
    fn broken_by(change: impl FnOnce(&mut App)) -> Vec<String> {
        let deployment = |revision, healthy| Deployment {
            from_us: 0,
            last_in_progress_us: 9,
            has_expected_outcome: true,
            is_broken: false,
            has_ended: true,
            reads: vec![AppRead {
                revision: Some(revision),
                instances: 2,
                healthy,
            }],
        };
        let ledger = [
            ("start", "a"),
            ("healthy", "a"),
            ("start", "b"),
            ("healthy", "b"),
            ("stop", "a"),
        ];
        let mut app = App {
            id: "app".to_owned(),
            healthy_min: 1,
            instances_max: 2,
            is_single: false,
            deployments: vec![deployment(0, 0), deployment(1, 1)],
            ledger: ledger
                .map(|(what, task)| (what.to_owned(), task.to_owned()))
                .into(),
        };
        change(&mut app);
        let history = History {
            apps: vec![app],
            leaders: [1, 2]
                .map(|term| LeaderObservation {
                    at_us: term,
                    master: Some(term),
                    term,
                    old: false,
                })
                .into(),
            unrecovered_parts: vec!["something".to_owned()],
            ..History::default()
        };
        check(&history)
            .into_iter()
            .filter(|it| it.n_violations > 0)
            .map(|it| it.id)
            .collect()
    }

    #[test]
    fn each_rule_finds_its_violation() {
        assert!(broken_by(|_| ()).is_empty());
        assert_eq!(
            broken_by(|app| app.deployments[1].reads[0].healthy = 0),
            ["S1"]
        );
        assert_eq!(broken_by(|app| app.ledger.swap(3, 4)), ["S1"]);
        assert_eq!(
            broken_by(|app| app.deployments[1].reads[0].instances = 3),
            ["S2"]
        );
        assert_eq!(
            broken_by(|app| app.ledger.push(app.ledger[0].clone())),
            ["S2"]
        );
        assert_eq!(
            broken_by(|app| app.deployments[1].reads[0].revision = Some(0)),
            ["S3"]
        );
        assert_eq!(
            broken_by(|app| app.deployments[0].reads[0].revision = None),
            ["S3"]
        );
        assert_eq!(
            broken_by(|app| app.deployments[1].has_expected_outcome = false),
            ["S4"]
        );
        assert_eq!(broken_by(|app| app.is_single = true), ["S5"]);
        assert_eq!(broken_by(|app| app.deployments[1].is_broken = true), ["S6"]);
    }
}
