//! Tests of ACCEPT: launches, retried calls, invalid offers, and the statuses of refused tasks.

use regency_types::{AgentId, DurationMs, OfferId, StreamId, TaskState, WallTime};

use crate::bounds;
use crate::command::{
    AcceptOffers, Command, LaunchSpec, Operation, Proposal, RaiseFeatureLevel, RescindOffers,
    SubscribeFramework,
};
use crate::commands::fixture::{TestCluster, resources, statuses};
use crate::effect::Effect;
use crate::model::{AgentCommand, StatusReason};
use crate::outcome::{Outcome, Refusal};

fn accepted(n_launched: u64, n_refused: u64) -> Outcome {
    Outcome::Accepted {
        n_launched,
        n_refused,
    }
}

#[test]
fn an_accept_launches_on_the_offered_resources() {
    let (mut given, agent, framework) = TestCluster::with_framework();
    let offer = given.offer(&framework, &agent, "cpus:4;mem:1024");
    let tasks = vec![
        TestCluster::task("a", &agent, "cpus:1"),
        TestCluster::task("b", &agent, "cpus:3;mem:1"),
    ];
    let (outcome, effects) = given.ok(TestCluster::accept(&framework, &[offer], tasks));
    assert_eq!(outcome, accepted(2, 0));
    let sync = Effect::SyncAgent {
        agent: agent.clone(),
    };
    let reoffer = Effect::ReofferAgent {
        agent: agent.clone(),
    };
    assert_eq!(effects, [sync, reoffer], "some mem is left");
    let keys = ["a", "b"].map(|id| TestCluster::key(&framework, id));
    let launched = keys.clone().map(|key| {
        let task = given.state.task(&key).expect("it was launched");
        assert_eq!(task.state, TaskState::Staging);
        (task.generation.0, task.launch_seq)
    });
    assert_eq!(launched, [(1, 1), (2, 2)]);
    let commands = given.outbox(&agent);
    for (key, command) in keys.iter().zip(&commands) {
        assert!(matches!(command, AgentCommand::Launch { task, .. } if task == key));
    }
    let record = given.state.agent(&agent).expect("it is there");
    assert_eq!(record.allocated, resources("cpus:4;mem:1"));
    assert_eq!(record.available(), resources("mem:1023"));
}

#[test]
fn a_repeated_accept_gets_the_first_verdict_and_does_nothing() {
    let (mut given, agent, framework) = TestCluster::with_framework();
    let offer = given.offer(&framework, &agent, "cpus:4");
    let call = TestCluster::accept(
        &framework,
        &[offer],
        vec![TestCluster::task("t", &agent, "cpus:1")],
    );
    let (first, _) = given.ok(call.clone());
    given.report(
        &agent,
        &TestCluster::key(&framework, "t"),
        1,
        TaskState::Finished,
    );
    given
        .acknowledge(&agent, &TestCluster::key(&framework, "t"), 1)
        .verdict
        .expect("the update waits");
    // The id is free again, and still the call is the one that was applied.
    let (again, effects) = given.ok(call);
    assert_eq!(again, first);
    assert_eq!(effects, Vec::new());
    assert_eq!(given.state.tasks().count(), 0);
}

#[test]
fn a_used_offer_cannot_be_used_by_another_call() {
    let (mut given, agent, framework) = TestCluster::with_framework();
    let offer = given.offer(&framework, &agent, "cpus:4");
    let mut call = AcceptOffers {
        framework: framework.clone(),
        offers: vec![Some(offer)],
        operations: Vec::new(),
        refuse_for: DurationMs(0),
        content_digest: 1,
    };
    given.ok(Command::AcceptOffers(call.clone()));
    call.content_digest = 2;
    call.operations = vec![Operation::Launch(vec![TestCluster::task(
        "t", &agent, "cpus:1",
    )])];
    let (reason, effects) = given.invalid(Command::AcceptOffers(call));
    assert_eq!(reason, "an offer is no longer valid");
    assert_eq!(statuses(&effects), [("t", TaskState::Dropped)]);
}

#[test]
fn a_rescinded_offer_drops_the_tasks_and_gives_the_other_offers_up() {
    let (mut given, agent, framework) = TestCluster::with_framework();
    let taken = given.offer(&framework, &agent, "cpus:1");
    let good = given.offer(&framework, &agent, "cpus:1");
    let (outcome, effects) = given.ok(Command::RescindOffers(RescindOffers {
        offers: vec![taken, OfferId(99)],
    }));
    assert_eq!(outcome, Outcome::Affected { n: 1 });
    let rescind = Effect::SendRescind {
        framework: framework.clone(),
        offer: taken,
    };
    let reoffer = Effect::ReofferAgent {
        agent: agent.clone(),
    };
    assert_eq!(effects, [rescind, reoffer]);
    let given_up = given.state.offer(good).expect("outstanding").clone();
    let call = Command::AcceptOffers(AcceptOffers {
        framework: framework.clone(),
        offers: vec![Some(taken), Some(good)],
        operations: vec![Operation::Launch(vec![
            TestCluster::task("t", &agent, "cpus:1"),
            LaunchSpec::Invalid {
                task_id: "x/y".into(),
                agent: None,
                message: "bad".into(),
            },
        ])],
        refuse_for: DurationMs(60_000),
        content_digest: 1,
    });
    let (_, effects) = given.invalid(call);
    assert_eq!(
        statuses(&effects),
        [("t", TaskState::Dropped), ("x/y", TaskState::Dropped)]
    );
    let reoffer = Effect::ReofferDeclined {
        offers: vec![given_up],
    };
    assert!(effects.contains(&reoffer));
    assert!(given.state.offer(good).is_none());
    let framework = given.state.framework(&framework).expect("it is there");
    assert!(framework.filters.is_empty());
    assert_eq!(
        framework.statuses_to_resend.len(),
        2,
        "told again at a subscription"
    );
    let reason = &framework.statuses_to_resend[0].1.reason;
    assert_eq!(*reason, StatusReason::InvalidOffers);
}

#[test]
fn offers_that_do_not_belong_together_are_refused() {
    let (mut given, agent, framework) = TestCluster::with_framework();
    let other_agent = given.agent(2, "cpus:4");
    let other_framework = given.subscribe(None, 2);
    let foreign = given.offer(&other_framework, &agent, "cpus:1");
    for (case, reason) in [
        ("a foreign id", "an offer is no longer valid"),
        ("another framework's", "an offer is no longer valid"),
        ("twice", "an offer is named twice"),
        ("another agent", "the offers are of different agents"),
        ("none", "no offer is named"),
    ] {
        let first = given.offer(&framework, &agent, "cpus:1");
        let offers = match case {
            "a foreign id" => vec![Some(first), None],
            "another framework's" => vec![Some(first), Some(foreign)],
            "twice" => vec![Some(first), Some(first)],
            "another agent" => {
                let there = given.offer(&framework, &other_agent, "cpus:1");
                vec![Some(first), Some(there)]
            }
            _ => Vec::new(),
        };
        let call = Command::AcceptOffers(AcceptOffers {
            framework: framework.clone(),
            offers,
            operations: vec![Operation::Launch(vec![TestCluster::task(
                "t", &agent, "cpus:1",
            )])],
            refuse_for: DurationMs(0),
            content_digest: 1,
        });
        let (message, effects) = given.invalid(call);
        assert_eq!(message, reason, "{case}");
        assert_eq!(statuses(&effects), [("t", TaskState::Dropped)], "{case}");
        let expected = u64::from(case == "none");
        assert_eq!(
            u64::from(given.state.offer(first).is_some()),
            expected,
            "{case}: only named offers are given up"
        );
        given.ok(Command::RescindOffers(RescindOffers {
            offers: vec![first],
        }));
    }
    assert!(
        given.state.offer(foreign).is_some(),
        "another framework's offer is not touched"
    );
}

#[test]
fn offers_for_different_roles_are_refused() {
    let mut given = TestCluster::new();
    let agent = given.agent(1, "cpus:4");
    let mut spec = TestCluster::framework_spec();
    spec.roles = ["a".to_owned(), "b".to_owned()].into();
    let (outcome, _) = given.ok(Command::SubscribeFramework(SubscribeFramework {
        framework: None,
        spec,
        suppressed: Vec::new(),
        stream: StreamId(1),
        offers_to_keep: None,
    }));
    let Outcome::Subscribed { framework } = outcome else {
        panic!("{outcome:?}");
    };
    let offers = ["a", "b"].map(|role| given.offer_for(role, &framework, &agent, "cpus:1"));
    let call = TestCluster::accept(&framework, &offers, Vec::new());
    let (reason, _) = given.invalid(call);
    assert_eq!(reason, "the offers are for different roles");
}

#[test]
fn a_refused_launch_of_a_live_task_is_answered_with_its_state_from_level_3_on() {
    let mut given = TestCluster::at_level(2);
    let agent = given.agent(1, "cpus:4");
    let framework = given.subscribe(None, 1);
    let key = TestCluster::key(&framework, "t");
    let task = || vec![TestCluster::task("t", &agent, "cpus:1")];
    let offer = given.offer(&framework, &agent, "cpus:1");
    given.ok(TestCluster::accept(&framework, &[offer], task()));
    let offer = given.offer(&framework, &agent, "cpus:1");
    let unused = |given: &TestCluster, offer| Effect::ReofferDeclined {
        offers: vec![given.state.offer(offer).expect("outstanding").clone()],
    };
    let expected = vec![unused(&given, offer)];
    let (outcome, effects) = given.ok(TestCluster::accept(&framework, &[offer], task()));
    assert_eq!((outcome, effects), (accepted(0, 1), expected));
    let (_, effects) = given.invalid(TestCluster::accept(&framework, &[OfferId(77)], task()));
    assert_eq!(effects, []);
    given.ok(Command::RaiseFeatureLevel(RaiseFeatureLevel { level: 3 }));
    let offer = given.offer(&framework, &agent, "cpus:1");
    let unused = unused(&given, offer);
    let (outcome, effects) = given.ok(TestCluster::accept(&framework, &[offer], task()));
    let answer = |message: &str| Effect::SendTaskState {
        task: key.clone(),
        message: message.to_owned(),
    };
    let expected = vec![answer("Task has duplicate ID: t"), unused];
    assert_eq!((outcome, effects), (accepted(0, 1), expected));
    let (_, effects) = given.invalid(TestCluster::accept(&framework, &[OfferId(77)], task()));
    let message = "Task launched with invalid offers: an offer is no longer valid";
    assert_eq!(effects, [answer(message)]);
    assert_eq!(given.task_state(&key), Some(TaskState::Staging));
    // The answer is not retained: resent after this task ends, it would seem to refer to a later one.
    let record = given.state.framework(&framework).expect("it is there");
    assert!(record.statuses_to_resend.is_empty());
}

#[test]
fn a_refusal_is_not_sent_once_a_task_of_that_id_is_live() {
    let (mut given, agent, framework) = TestCluster::with_framework();
    // The refusal of an earlier call would be resent at a subscription.
    let (_, effects) = given.invalid(TestCluster::accept(
        &framework,
        &[OfferId(77)],
        vec![TestCluster::task("t", &agent, "cpus:1")],
    ));
    assert_eq!(statuses(&effects), [("t", TaskState::Dropped)]);
    // Refused and launched within one call.
    let offer = given.offer(&framework, &agent, "cpus:4");
    let tasks = vec![
        TestCluster::task("t", &agent, "cpus:5"),
        TestCluster::task("t", &agent, "cpus:1"),
    ];
    let (outcome, effects) = given.ok(TestCluster::accept(&framework, &[offer], tasks));
    assert_eq!(outcome, accepted(1, 1));
    assert_eq!(statuses(&effects), []);
    let framework = given.state.framework(&framework).expect("it is there");
    assert!(framework.statuses_to_resend.is_empty());
}

#[test]
fn tasks_that_cannot_be_launched_get_an_error_and_the_others_run() {
    let (mut given, agent, framework) = TestCluster::with_framework();
    let elsewhere = AgentId::new("elsewhere").expect("a valid id");
    let offer = given.offer(&framework, &agent, "cpus:2;mem:64");
    let tasks = vec![
        TestCluster::task("good", &agent, "cpus:1"),
        TestCluster::task("much", &agent, "cpus:1.5"),
        TestCluster::task("none", &agent, ""),
        TestCluster::task("there", &elsewhere, "cpus:1"),
        LaunchSpec::Invalid {
            task_id: "x/y".into(),
            agent: Some(agent.clone()),
            message: "contains invalid characters".into(),
        },
        TestCluster::task("also", &agent, "cpus:1"),
    ];
    let (outcome, effects) = given.ok(TestCluster::accept(&framework, &[offer], tasks));
    assert_eq!(outcome, accepted(2, 4));
    let error = TaskState::Error;
    assert_eq!(
        statuses(&effects),
        [
            ("much", error),
            ("none", error),
            ("there", error),
            ("x/y", error)
        ]
    );
    let messages: Vec<String> = given
        .state
        .framework(&framework)
        .expect("it is there")
        .statuses_to_resend
        .iter()
        .map(|(_, s)| s.message.clone())
        .collect();
    assert!(messages[0].contains("more resources cpus:1.5 than available cpus:1; mem:64"));
    assert!(messages[1].contains("no resources"));
    assert!(messages[2].contains("elsewhere"));
    assert_eq!(messages[3], "contains invalid characters");
}

#[test]
fn a_framework_that_does_not_acknowledge_gets_no_more_launches() {
    let (mut given, agent, framework) = TestCluster::with_framework();
    let offer = given.offer(&framework, &agent, "cpus:1");
    let record = given.state.framework_mut(&framework).expect("it is there");
    record.n_unacked = bounds::UNACKED_UPDATES_MIN + 1;
    let applied = given.state.apply(&Proposal {
        proposed_at: given.at,
        wall: WallTime(0),
        command: TestCluster::accept(
            &framework,
            &[offer],
            vec![TestCluster::task("t", &agent, "cpus:1")],
        ),
    });
    let Err(Refusal::OffersInvalid(reason)) = applied.verdict else {
        panic!("{:?}", applied.verdict);
    };
    assert!(reason.contains("10001 unacknowledged"), "{reason}");
    assert_eq!(statuses(&applied.effects), [("t", TaskState::Dropped)]);
}

#[test]
fn retained_refusals_are_bounded_in_number_and_age() {
    let (mut given, agent, framework) = TestCluster::with_framework();
    let refuse = |given: &mut TestCluster, id: String| {
        let task = TestCluster::task(&id, &agent, "cpus:1");
        given.invalid(TestCluster::accept(&framework, &[OfferId(99)], vec![task]));
    };
    let n_to_resend = |given: &TestCluster| {
        let framework = given.state.framework(&framework).expect("it is there");
        framework.statuses_to_resend.len()
    };
    for n in 0..bounds::RETAINED_STATUSES_MAX + 3 {
        refuse(&mut given, format!("t{n}"));
    }
    assert_eq!(n_to_resend(&given), bounds::RETAINED_STATUSES_MAX);
    given.advance_time(bounds::RETAINED_STATUS_AGE_MAX.0 + 1);
    refuse(&mut given, "late".to_owned());
    assert_eq!(n_to_resend(&given), 1);
}
