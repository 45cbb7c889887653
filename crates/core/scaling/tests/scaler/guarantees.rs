//! Tests of the machines that hold the unused guarantees of pools.

use regency_jobs::request::pools;

use super::*;

impl Cloud {
    /// Sets a pool, even with a guarantee above the present capacity.
    fn force_pool(&mut self, name: &str, settings: Value) {
        let settings = serde_json::from_value(settings).unwrap();
        let force = true;
        let command = pools::update(self.pools.state(), name, &settings, force);
        self.pools
            .jobs
            .commit(Command::UpdatePool(command.unwrap()));
    }

    /// Time passes, in which no machine may be bought, leave or be given back.
    #[track_caller]
    fn assert_rests_with(&mut self, n_machines: usize) {
        let n_created = self.n_created;
        for _ in 0..40 {
            assert_eq!(self.pass(ROUND_SECONDS), n_machines);
            assert!(self.pools.state().agents().all(|it| it.is_active()));
        }
        assert_eq!(self.n_created, n_created);
    }
}

#[test]
fn a_group_shrinks_only_to_the_sum_of_the_guarantees() {
    for lends in [false, true] {
        let mut cloud = Cloud::new(json!({"min": 3, "idleSeconds": 30}));
        cloud.pass(100);
        cloud.pools.set("a", json!({"guarantee": {"cpus": 3}}));
        cloud
            .pools
            .set("b", json!({"guarantee": {"cpus": 3}, "lend": lends}));
        cloud.set("g", json!({"min": 0}));
        assert_eq!((cloud.pass(100), cloud.n_created), (2, 3));
        cloud.assert_rests_with(2);
        cloud.assert_reports("kept for the guarantee of a pool");
        cloud.pools.set("b", json!({"guarantee": {"cpus": 1}}));
        assert_eq!(cloud.pass(100), 1);
    }
}

#[test]
fn a_group_grows_for_a_guarantee_up_to_its_maximum() {
    for (max, n_machines) in [(20, 3), (2, 2)] {
        let mut cloud = Cloud::new(json!({"max": max, "idleSeconds": 30}));
        cloud.force_pool("a", json!({"guarantee": {"cpus": 9}}));
        cloud.pass(100);
        cloud.assert_rests_with(n_machines);
        assert_eq!(cloud.n_created, n_machines);
    }
}

#[test]
fn a_borrower_needs_no_further_machine_and_does_not_let_the_lent_one_leave() {
    for cpus in [1, 4] {
        let mut cloud = Cloud::new(json!({"idleSeconds": 30}));
        cloud.force_pool("a", json!({"guarantee": {"cpus": 4}, "lend": true}));
        let run = json!({"cpus": cpus, "preemptible": true});
        cloud.pools.submit("borrower", None, run);
        cloud.pass(100);
        cloud.assert_rests_with(1);
        assert_eq!(
            (cloud.n_created, cloud.pools.running()),
            (1, json!({"borrower": 1}))
        );
    }
}

#[test]
fn a_machine_stays_if_its_own_task_or_reservation_uses_the_guarantee() {
    let mut with_task = Cloud::new(json!({"idleSeconds": 30}));
    with_task.force_pool("a", json!({"guarantee": {"cpus": 1}}));
    let run = json!({"cpus": 1, "pools": ["a"]});
    with_task.pools.submit("job", None, run);

    let mut with_reservation = Cloud::new(json!({"idleSeconds": 30}));
    with_reservation.real_resources = Some("cpus:4;cpus(a):1;mem:1000;disk:100;ports:[8000-8099]");
    with_reservation.force_pool("a", json!({"guarantee": {"cpus": 1}}));

    for mut cloud in [with_task, with_reservation] {
        cloud.pass(100);
        cloud.assert_rests_with(1);
        assert_eq!(cloud.n_created, 1);
    }
}

#[test]
fn only_a_guarantee_of_gpus_buys_a_machine_with_gpus() {
    for (guarantee, group) in [
        (json!({"cpus": 8}), "g"),
        (json!({"cpus": 8, "gpus": 1}), "gpu"),
    ] {
        let mut cloud = Cloud::new(json!({"max": 1}));
        let resources = "cpus:8;gpus:1;mem:1000;disk:100";
        cloud.set("gpu", json!({"resources": resources, "max": 5}));
        cloud.force_pool("a", json!({"guarantee": guarantee}));
        assert_eq!(cloud.pass(100), 1);
        let machine = cloud.machines.values().next().unwrap();
        assert_eq!(machine.call.environment["MACHINE_GROUP"], group);
    }
}

#[test]
fn a_machine_with_gpus_does_not_stay_for_a_guarantee_of_cpus() {
    let mut cloud = Cloud::new(json!({"idleSeconds": 30}));
    let resources = "cpus:8;gpus:1;mem:1000;disk:100";
    cloud.set(
        "gpu",
        json!({"resources": resources, "min": 1, "max": 1, "idleSeconds": 30}),
    );
    cloud.pass(100);
    cloud.force_pool("a", json!({"guarantee": {"cpus": 2}}));
    cloud.set("gpu", json!({"min": 0}));
    cloud.pass(200);
    cloud.assert_rests_with(1);
    let machine = cloud.machines.values().next().unwrap();
    assert_eq!(machine.call.environment["MACHINE_GROUP"], "g");
    // So it must not displace the machine that holds the guarantee.
    cloud.set("gpu", json!({"min": 1}));
    cloud.pass(200);
    cloud.assert_rests_with(2);
}

#[test]
fn a_failed_request_is_kept_while_a_guarantee_needs_its_machine() {
    let mut cloud = Cloud::new(json!({}));
    cloud.fault = |call| {
        matches!(call.operation, Operation::Create(_))
            .then(|| Err(ProgramError("sold out".to_owned())))
    };
    cloud.force_pool("a", json!({"guarantee": {"cpus": 4}}));
    cloud.pass(30);
    let requested = cloud.status.groups[0].machines[0].name.clone();
    cloud.pass(120);
    assert_eq!(cloud.status.groups[0].machines[0].name, requested);
}
