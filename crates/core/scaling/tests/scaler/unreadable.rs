//! Tests of groups and machines whose documents cannot be read.

use regency_workload::document;

use super::*;

impl Cloud {
    /// Makes the first document with this prefix unreadable, and returns its key.
    fn corrupt(&mut self, prefix: &str) -> String {
        let state = self.pools.state();
        let key = state.documents(prefix).next().unwrap().key.clone();
        self.write(document::put(state, key.clone(), &"invalid", None));
        key
    }

    fn remove(&self, group: &str) -> Option<DocumentWrite> {
        request::remove(self.pools.state(), group).ok()
    }

    /// Another group grows, shrinks and is removed, and more than the boot timeout passes.
    fn assert_another_group_scales(&mut self) {
        let n_machines = self.machines.len();
        self.set(
            "other",
            json!({"resources": "cpus:1;mem:100", "min": 2, "max": 3}),
        );
        assert_eq!(self.pass(100), n_machines + 2);
        self.set("other", json!({"min": 0}));
        assert_eq!(self.pass(1000), n_machines);
        self.write(self.remove("other").unwrap());
        assert!(self.status.strays.is_empty());
        assert!(self.pools.state().agents().all(|it| it.is_active()));
    }
}

#[test]
fn an_unreadable_group_keeps_its_machines_until_it_is_set_again() {
    let mut cloud = Cloud::new(json!({"min": 1}));
    cloud.pass(100);
    cloud.set("g", json!({"min": 2}));
    // The second is still booting.
    assert_eq!(cloud.pass(20), 2);
    cloud.set("g", json!({"min": 0}));
    cloud.corrupt("scaling/group/g");
    cloud.assert_another_group_scales();
    assert!(cloud.remove("g").is_none());
    cloud.set(
        "g",
        json!({"resources": "cpus:4;mem:1000", "min": 1, "max": 2}),
    );
    assert_eq!(cloud.pass(800), 1);
    assert_eq!(cloud.n_created, 4);
    assert!(cloud.status.groups[0].machines[0].outdated);
}

#[test]
fn the_machines_of_an_unreadable_group_count_against_the_maximum_of_the_cluster() {
    let mut cloud = Cloud::new(json!({"min": 2}));
    cloud.pass(20);
    cloud.corrupt("scaling/group/g");
    let settings =
        serde_json::from_value(json!({"resources": "cpus:1;mem:100", "max": 3})).unwrap();
    let is_accepted = |group, max| request::set(cloud.pools.state(), group, &settings, max).is_ok();
    assert!(!is_accepted("other", 4));
    assert!(is_accepted("other", 5));
    assert!(is_accepted("g", 3));
}

#[test]
fn a_machine_with_an_unreadable_record_is_neither_drained_nor_adopted() {
    let mut cloud = Cloud::new(json!({"min": 2}));
    cloud.pass(100);
    cloud.corrupt("scaling/machine/");
    cloud.elect();
    cloud.set("g", json!({"min": 0, "max": 0}));
    assert_eq!(cloud.pass(100), 1);
    cloud.assert_another_group_scales();
    assert!(cloud.remove("g").is_none());
}

#[test]
fn a_machine_with_an_unreadable_record_counts_against_the_group_of_its_agent() {
    let mut cloud = Cloud::new(json!({"min": 2, "max": 2}));
    cloud.pass(100);
    let key = cloud.corrupt("scaling/machine/");
    cloud.set(
        "other",
        json!({"resources": "cpus:1;mem:100", "min": 1, "max": 1}),
    );
    assert_eq!(cloud.pass(100), 3);
    cloud.write(document::remove(cloud.pools.state(), key));
    cloud.pass(100);
    assert_eq!(cloud.n_created, 3);
    assert_eq!(cloud.status.groups[0].machines.len(), 2);
}

#[test]
fn a_machine_with_an_unreadable_record_and_no_agent_is_neither_a_stray_nor_replaced() {
    let mut cloud = Cloud::new(json!({"min": 1, "max": 1}));
    assert_eq!(cloud.pass(20), 1);
    // It never boots.
    cloud.machines.values_mut().next().unwrap().created = ClusterTime(u64::MAX);
    cloud.corrupt("scaling/machine/");
    cloud.assert_another_group_scales();
    assert_eq!(cloud.n_created, 3);
}
