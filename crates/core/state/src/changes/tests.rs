//! Tests of the change events between two states: agents, frameworks and tasks, and their order.

use regency_types::{FrameworkId, TaskKey};

use super::*;
use crate::command::{
    Command, ExpireFramework, FrameworkDisconnected, TeardownFramework, UpdateFramework,
};
use crate::commands::fixture::TestCluster;

/// The changes that an entry makes.
fn changes(given: &mut TestCluster, entry: impl FnOnce(&mut TestCluster)) -> Vec<Change> {
    let before = given.state.clone();
    entry(given);
    given.state.changes_since(&before)
}

/// One line for each change.
fn summaries(changes: &[Change]) -> Vec<String> {
    changes
        .iter()
        .map(|change| match change {
            Change::AgentAdded(agent) => format!("+ {}", agent.id),
            Change::AgentRemoved(id) => format!("- {id}"),
            Change::FrameworkAdded(framework) => format!("+ {}", framework.id),
            Change::FrameworkUpdated(framework) => {
                format!("~ {} {}", framework.id, framework.is_subscribed())
            }
            Change::FrameworkRemoved(framework) => format!("- {}", framework.id),
            Change::TaskAdded(task) => format!("+ {} {:?}", task.key.task, task.state),
            Change::TaskUpdated { before, after } => {
                format!("~ {} {:?} {:?}", after.key.task, before.state, after.state)
            }
        })
        .collect()
}

fn disconnect(given: &mut TestCluster, framework: &FrameworkId) {
    let stream = given.state.framework(framework).and_then(|f| f.stream());
    given.ok(Command::FrameworkDisconnected(FrameworkDisconnected {
        framework: framework.clone(),
        stream: stream.expect("it is subscribed"),
    }));
}

fn launch(given: &mut TestCluster, framework: &FrameworkId, agent: &AgentId, tasks: &[&str]) {
    let offer = given.offer(framework, agent, "cpus:2;mem:64");
    let tasks = tasks
        .iter()
        .map(|id| TestCluster::task(id, agent, "cpus:1;mem:32"))
        .collect();
    given.ok(TestCluster::accept(framework, &[offer], tasks));
}

#[test]
fn new_agents_frameworks_and_tasks_are_reported_and_offers_are_not() {
    let mut given = TestCluster::new();
    let mut agent = None;
    let mut framework = None;
    let new = changes(&mut given, |given| {
        agent = Some(given.agent(1, "cpus:4;mem:1024"));
    });
    let agent = agent.expect("registered");
    assert_eq!(summaries(&new), [format!("+ {agent}")]);
    let new = changes(&mut given, |given| {
        framework = Some(given.subscribe(None, 1));
    });
    let framework = framework.expect("subscribed");
    assert_eq!(summaries(&new), [format!("+ {framework}")]);
    let new = changes(&mut given, |given| {
        given.offer(&framework, &agent, "cpus:2;mem:64");
    });
    assert_eq!(new, []);
    let new = changes(&mut given, |given| {
        launch(given, &framework, &agent, &["b", "a"]);
    });
    assert_eq!(summaries(&new), ["+ a Staging", "+ b Staging"]);
}

#[test]
fn a_framework_update_is_reported() {
    let mut given = TestCluster::new();
    let framework = given.subscribe(None, 1);
    let new = changes(&mut given, |given| {
        given.ok(Command::UpdateFramework(UpdateFramework {
            framework: framework.clone(),
            spec: TestCluster::framework_spec(),
            suppressed: vec!["*".to_owned()],
            offers_to_keep: Vec::new(),
        }));
    });
    assert_eq!(summaries(&new), [format!("~ {framework} true")]);
}

#[test]
fn task_changes_are_reported_until_its_end_but_acknowledgements_are_not() {
    let (mut given, agent, framework, key) = TestCluster::with_task();
    let new = changes(&mut given, |given| {
        given.report(&agent, &key, 1, TaskState::Running);
    });
    assert_eq!(summaries(&new), ["~ t Staging Running"]);
    let again = changes(&mut given, |given| {
        given.report(&agent, &key, 1, TaskState::Running);
    });
    assert_eq!(again, []);
    let acknowledged = changes(&mut given, |given| {
        given.acknowledge(&agent, &key, 1);
    });
    assert_eq!(acknowledged, []);
    let new = changes(&mut given, |given| {
        given.report(&agent, &key, 2, TaskState::Finished);
    });
    assert_eq!(summaries(&new), ["~ t Running Finished"]);
    let completed = changes(&mut given, |given| {
        given.acknowledge(&agent, &key, 2);
    });
    assert_eq!(completed, [], "its end was told");
    let again = changes(&mut given, |given| {
        launch(given, &framework, &agent, &["t"]);
    });
    assert_eq!(summaries(&again), ["+ t Staging"], "the id is used again");
}

#[test]
fn the_tasks_of_a_removed_agent_are_reported_before_its_removal() {
    let (mut given, agent, ..) = TestCluster::with_task();
    let before = given.state.clone();
    given.mark_unreachable(&agent);
    let gone = given.state.changes_since(&before);
    let expected = ["~ t Staging Unreachable".to_owned(), format!("- {agent}")];
    assert_eq!(summaries(&gone), expected);
    let back = changes(&mut given, |given| {
        given.reregister(&agent, "cpus:4;mem:1024");
    });
    assert_eq!(summaries(&back)[0], format!("+ {agent}"));
    let same = changes(&mut given, |given| {
        given.reregister(&agent, "cpus:4;mem:1024");
    });
    assert_eq!(same, [], "it attached again as it was");
    let other = changes(&mut given, |given| {
        given.reregister(&agent, "cpus:8;mem:1024");
    });
    assert_eq!(summaries(&other), [format!("+ {agent}")]);
}

#[test]
fn a_framework_goes_comes_back_and_ends_with_its_tasks() {
    let (mut given, _, framework, key) = TestCluster::with_task();
    let gone = changes(&mut given, |given| disconnect(given, &framework));
    assert_eq!(summaries(&gone), [format!("~ {framework} false")]);
    let back = changes(&mut given, |given| {
        given.subscribe(Some(framework.clone()), 2);
    });
    assert_eq!(summaries(&back), [format!("~ {framework} true")]);
    let ended = changes(&mut given, |given| {
        given.ok(Command::TeardownFramework(TeardownFramework {
            framework: framework.clone(),
        }));
    });
    let expected = ["~ t Staging Killed".to_owned(), format!("- {framework}")];
    assert_eq!(summaries(&ended), expected);
    assert!(given.state.task(&key).is_none());
}

#[test]
fn every_task_of_a_large_framework_is_reported_as_killed() {
    let mut given = TestCluster::new();
    let agent = given.agent(1, "cpus:4000;mem:1024");
    let framework = given.subscribe(None, 1);
    let n = crate::bounds::COMPLETED_TASKS_PER_FRAMEWORK_MAX + 3;
    let offer = given.offer(&framework, &agent, "cpus:4000");
    let tasks = (0..n)
        .map(|i| TestCluster::task(&format!("t{i}"), &agent, "cpus:1"))
        .collect();
    given.ok(TestCluster::accept(&framework, &[offer], tasks));
    disconnect(&mut given, &framework);
    given.advance_time(3_600_000);
    let ended = changes(&mut given, |given| {
        given.ok(Command::ExpireFramework(ExpireFramework {
            framework: framework.clone(),
        }));
    });
    let killed = ended.iter().filter(|change| {
        matches!(change, Change::TaskUpdated { after, .. } if after.state == TaskState::Killed)
    });
    assert_eq!(killed.count(), n);
    assert_eq!(summaries(&ended[n..]), [format!("- {framework}")]);
}

/// Applying the changes to the earlier state gives the current state.
#[test]
fn a_state_and_its_changes_give_the_next_state() {
    let (mut given, agent, framework, _) = TestCluster::with_task();
    let first = given.state.clone();
    let known = |state: &State| -> Vec<(TaskKey, TaskState)> {
        state.tasks().map(|t| (t.key.clone(), t.state)).collect()
    };
    let mut book = known(&first);
    let mut last = first;
    let mut follow = |given: &TestCluster| {
        for change in given.state.changes_since(&last) {
            match change {
                Change::TaskAdded(task) => book.push((task.key.clone(), task.state)),
                Change::TaskUpdated { after, .. } => {
                    let mut entries = book.iter_mut();
                    let entry = entries.find(|(key, _)| *key == after.key);
                    entry.expect("it was added").1 = after.state;
                }
                _ => {}
            }
        }
        last = given.state.clone();
        book.sort();
        assert_eq!(book, known(&given.state));
    };
    launch(&mut given, &framework, &agent, &["u", "v"]);
    follow(&given);
    for (seq, id, state) in [
        (1, "v", TaskState::Starting),
        (2, "t", TaskState::Running),
        (3, "u", TaskState::Failed),
    ] {
        let key = TestCluster::key(&framework, id);
        given.report(&agent, &key, seq, state);
        follow(&given);
    }
    given.mark_unreachable(&agent);
    follow(&given);
}
