//! The invariants of apps with state: no data is lost (W1), enough instances keep serving (W2), a single-instance app
//! never runs twice (W3), and a restore from a backup starts and stops nothing (`holds`). They are checked on what
//! processes and volumes did, not on what the masters report.
//!
//! The checks replay the *ledger*, a file with the definitions that the operator applied
//! and the *notes* of processes that start, serve or stop. Each task of a database writes its id to
//! its volume, and each note has the id that was on the volume at that moment.

use super::Verdict;
use crate::stateful_history::{
    AppKind, AppState, LedgerEvent, LedgerState, NO_DATA, ProcessNote, StatefulHistory,
};

/// Checks the invariants of apps that keep data.
#[must_use]
pub fn check_stateful(history: &StatefulHistory) -> [Verdict; 4] {
    [
        check_data(history),
        check_availability(history),
        check_single_instance(history),
        check_holds(history),
    ]
}

/// Visits each note, with its app as it was before that note.
fn visit_notes(
    history: &StatefulHistory,
    mut visit: impl FnMut(&LedgerEvent, &ProcessNote, &AppState),
) {
    let mut state = LedgerState::default();
    for event in &history.events {
        if let LedgerEvent::Start(note) | LedgerEvent::Serve(note) | LedgerEvent::Stop(note) = event
            && let Some(app) = state.apps.get(&note.app)
        {
            visit(event, note, app);
        }
        state.advance(event);
    }
}

/// A starting task must find the data of the most recently used idle volume, and later its own id. That
/// volume is well defined because the operator starts and stops one instance at a time.
fn check_data(history: &StatefulHistory) -> Verdict {
    let mut verdict = Verdict::new(
        "W1",
        "no data is lost",
        "No volume is lost, and no instance starts on empty or older data",
    );
    visit_notes(history, |event, note, app| {
        if app.desired.kind != AppKind::Database {
            return;
        }
        let is_start = matches!(event, LedgerEvent::Start(_));
        let expected = if is_start {
            app.idle_volumes.last().map_or(NO_DATA, String::as_str)
        } else {
            note.task.as_str()
        };
        verdict.require(note.data == expected, || {
            format!(
                "{} found the data '{}', not '{expected}'",
                note.task, note.data
            )
        });
        if is_start {
            verdict.require(app.running.len() < app.desired.instances, || {
                format!(
                    "{} started while all instances ran on their data",
                    note.task
                )
            });
        }
    });
    require_final_volumes(history, &mut verdict);
    verdict
}

/// At the end, each volume in use or idle must still be on an agent. A volume is known by the task that last wrote it.
fn require_final_volumes(history: &StatefulHistory, verdict: &mut Verdict) {
    let state = LedgerState::replay(&history.events);
    for app in state
        .apps
        .values()
        .filter(|it| it.desired.kind == AppKind::Database)
    {
        for task in app.serving.iter().chain(&app.idle_volumes) {
            verdict.require(history.volumes.contains(task), || {
                format!("no agent has the volume that {task} wrote")
            });
        }
    }
}

fn check_availability(history: &StatefulHistory) -> Verdict {
    let mut verdict = Verdict::new(
        "W2",
        "serving instances are not stopped",
        "Only outdated or surplus instances are stopped, and never below minimumHealthCapacity",
    );
    visit_notes(history, |event, note, app| {
        if !matches!(event, LedgerEvent::Stop(_)) {
            return;
        }
        let instances = app.desired.instances;
        let is_outdated = note.revision != app.desired.revision;
        verdict.require(is_outdated || app.running.len() > instances, || {
            format!(
                "{} was stopped, though neither outdated nor surplus",
                note.task
            )
        });
        // Web apps have a `minimumHealthCapacity` of 1, so the full number of instances must keep serving.
        if app.desired.kind == AppKind::Web && app.serving.contains(&note.task) {
            let others = app.serving.len() - 1;
            verdict.require(others >= instances, || {
                format!(
                    "{} was stopped with {others} others serving, not {instances}",
                    note.task
                )
            });
        }
    });
    verdict
}

fn check_single_instance(history: &StatefulHistory) -> Verdict {
    let mut verdict = Verdict::new(
        "W3",
        "a single instance runs once across restores",
        "Two processes of a single-instance app never run together, also across partitions and restores",
    );
    visit_notes(history, |event, note, app| {
        if app.desired.kind == AppKind::Single && matches!(event, LedgerEvent::Start(_)) {
            verdict.require(app.running.is_empty(), || {
                format!("{} started beside {:?}", note.task, app.running.keys())
            });
        }
    });
    verdict
}

/// Checks that no process starts or stops between a restore and the next definition. Each restore counts as one check.
fn check_holds(history: &StatefulHistory) -> Verdict {
    let mut verdict = Verdict::new(
        "holds",
        "a restore starts and stops nothing",
        "A restored cluster starts and stops no instance until the operator applies the definitions again",
    );
    let mut state = LedgerState::default();
    for event in &history.events {
        match event {
            LedgerEvent::Restore => verdict.count_check(),
            LedgerEvent::Start(note) if state.is_after_restore => {
                verdict.add_violation(format!("a restore started {}", note.task));
            }
            LedgerEvent::Stop(note) if state.is_after_restore => {
                verdict.add_violation(format!("a restore stopped {}", note.task));
            }
            _ => {}
        }
        state.advance(event);
    }
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONE: [&str; 0] = [];
    const DATABASE: &str = "apply db database 0 1, start db a 0 -, serve db a 0 a";
    const WEB: &str = "apply web web 0 1, start web a 0 -, serve web a 0 -";

    fn violated(ledger: &[&str], volumes: &[&str]) -> Vec<String> {
        let lines = ledger.iter().flat_map(|part| part.split(", "));
        let history = StatefulHistory {
            events: lines
                .map(|line| LedgerEvent::parse(line).expect(line))
                .collect(),
            volumes: volumes.iter().map(|it| (*it).to_owned()).collect(),
        };
        let verdicts = check_stateful(&history).into_iter();
        verdicts
            .filter(|it| it.n_violations > 0)
            .map(|it| it.id)
            .collect()
    }

    #[test]
    fn a_suspended_database_must_resume_on_its_newest_data() {
        let suspended = "apply db database 0 2, start db b 0 -, apply db database 0 1, stop db b 0 b, \
                         apply db database 0 0, stop db a 0 a, apply db database 0 1";
        let resumed = |start| violated(&[DATABASE, suspended, start], &["a", "b"]);
        assert_eq!(resumed("start db c 0 a"), NONE);
        assert_eq!(resumed("start db c 0 b"), ["W1"]);
        assert_eq!(resumed("start db c 0 -"), ["W1"]);
    }

    #[test]
    fn volumes_must_stay_whether_used_or_idle() {
        let suspend = "apply db database 0 0";
        assert_eq!(violated(&[DATABASE], &["a"]), NONE);
        assert_eq!(violated(&[DATABASE], &[]), ["W1"]);
        assert_eq!(violated(&[DATABASE, suspend, "stop db a 0 a"], &[]), ["W1"]);
        assert_eq!(
            violated(&[DATABASE, suspend, "stop db a 0 -"], &["a"]),
            ["W1"]
        );
    }

    #[test]
    fn a_database_that_runs_is_neither_replaced_nor_stopped() {
        assert_eq!(violated(&[DATABASE, "start db b 0 -"], &["a"]), ["W1"]);
        assert_eq!(violated(&[DATABASE, "stop db a 0 a"], &["a"]), ["W2"]);
    }

    #[test]
    fn an_instance_that_returns_goes_only_once_its_replacement_serves() {
        let healed = |lines| violated(&[WEB, "start web b 0 -", lines], &[]);
        assert_eq!(healed("serve web b 0 -, stop web a 0 -"), NONE);
        assert_eq!(healed("stop web b 0 -"), NONE);
        assert_eq!(healed("stop web a 0 -, serve web b 0 -"), ["W2"]);
    }

    #[test]
    fn a_single_instance_must_end_before_its_successor_starts() {
        let upgrade = "apply one single 0 1, start one a 0 -, apply one single 1 1";
        assert_eq!(
            violated(&[upgrade, "stop one a 0 -, start one b 1 -"], &[]),
            NONE
        );
        assert_eq!(
            violated(&[upgrade, "start one b 1 -, stop one a 0 -"], &[]),
            ["W3"]
        );
    }

    #[test]
    fn a_restore_must_wait_for_the_operator() {
        let start = "start web b 1 -";
        assert_eq!(
            violated(&[WEB, "restore, apply web web 1 1", start], &[]),
            NONE
        );
        assert_eq!(violated(&[WEB, "restore", start], &[]), ["holds"]);
        assert_eq!(
            violated(&[WEB, "restore, stop web a 0 -"], &[]),
            ["W2", "holds"]
        );
    }
}
