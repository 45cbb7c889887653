//! Scripted tests of apps whose count follows their load.

use regency_services::autoscaler::{Autoscaler, CpuReading, Measurements, QueryError, QueryLoad};

use super::*;

const INTERVAL_MS: u64 = 15_000;

/// The app `web` under an autoscaler.
struct AutoscaledApp {
    cluster: Fixture,
    scaler: Autoscaler,
    cpu_seconds: f64,
}

impl AutoscaledApp {
    fn new(autoscale: Value) -> Self {
        let mut cluster = Fixture::new(&["a", "b"]);
        cluster.put("web", app(json!({"autoscale": autoscale})));
        cluster.settle();
        Self {
            cluster,
            scaler: Autoscaler::default(),
            cpu_seconds: 0.0,
        }
    }

    fn by_query(min: u32) -> Self {
        Self::new(json!({"min": min, "max": 20, "query": "q", "target": 10}))
    }

    fn status(&self) -> regency_api::scaling::AutoscaleStatus {
        self.scaler
            .status(
                self.cluster
                    .catalog
                    .app(&id("web"), &Unrestricted)
                    .unwrap()
                    .0,
            )
            .unwrap()
    }

    fn round(&mut self, measured: &Measurements) -> u32 {
        self.cluster.now += DurationMs(INTERVAL_MS);
        let now = self.cluster.now;
        let writes = self
            .scaler
            .round(&self.cluster.catalog, measured, now, WallTime(now.0));
        self.cluster
            .commit(Command::WriteDocuments(WriteDocuments { writes }));
        self.status().count
    }

    /// The count after some rounds with one result of the query.
    fn query(&mut self, n_rounds: usize, result: Result<f64, &str>) -> u32 {
        let measured = Measurements {
            queries: [(
                "q".to_owned(),
                result
                    .map(QueryLoad::from)
                    .map_err(|reason| QueryError::Request(reason.to_owned())),
            )]
            .into(),
            ..Measurements::default()
        };
        (0..n_rounds).fold(0, |_, _| self.round(&measured))
    }

    /// The count after some rounds in which each task on an attached agent uses this part of its cpus.
    fn busy(&mut self, n_rounds: usize, share: f64) -> u32 {
        (0..n_rounds).fold(0, |_, _| {
            self.cpu_seconds += 0.1 * share * 15.0;
            let reading = CpuReading {
                timestamp: self.cluster.now.0 as f64 / 1000.0,
                used: self.cpu_seconds,
            };
            let tasks = || {
                self.cluster
                    .state
                    .tasks()
                    .map(|it| (it.key.task.to_string(), reading))
                    .collect()
            };
            let agents = self
                .cluster
                .attached
                .iter()
                .map(|it| (it.clone(), Ok(tasks())))
                .collect();
            self.round(&Measurements {
                agents,
                ..Measurements::default()
            })
        })
    }
}

#[test]
fn the_count_rises_in_steps_rests_within_the_tolerance_and_falls_after_the_delay() {
    let mut web = AutoscaledApp::by_query(0);
    assert_eq!([(); 4].map(|()| web.query(1, Ok(150.0))), [5, 10, 15, 15]);
    web.cluster.settle();
    assert_eq!(web.cluster.tasks("web").len(), 15);
    assert_eq!([164.0, 136.0].map(|load| web.query(30, Ok(load))), [15, 15]);
    assert_eq!(web.query(10, Ok(70.0)), 15);
    assert_eq!([9, 1, 10].map(|n| web.query(n, Ok(0.0))), [15, 7, 0]);
    web.cluster.settle();
    assert_eq!(web.query(1, Ok(0.5)), 1);
    assert_eq!(web.query(5, Ok(1e300)), 20);
    assert!(web.status().hold.unwrap().contains("at its maximum"));
    let (service, _) = web.cluster.catalog.app(&id("web"), &Unrestricted).unwrap();
    assert_eq!(
        (service.versions().count(), service.rollback_version()),
        (1, None)
    );
}

#[test]
fn no_deployment_rollback_failover_or_missing_sample_lowers_the_count() {
    let mut web = AutoscaledApp::by_query(1);
    assert_eq!(web.query(2, Ok(80.0)), 8);
    web.cluster.settle();
    let file = app(
        json!({"cmd": "v2", "instances": 1, "autoscale": {"max": 20, "query": "q", "target": 10}}),
    );
    let upgrade = web
        .cluster
        .submit(
            &Request::UpdateApp(id("web"), file, UpdateMode::Replace),
            false,
        )
        .unwrap();
    assert_eq!(web.query(40, Ok(0.0)), 8, "during the deployment");
    web.cluster
        .submit(&Request::RollBack(upgrade.id), false)
        .unwrap();
    web.cluster.settle();
    assert_eq!(web.query(40, Err("it is down")), 8);
    assert!(web.status().hold.unwrap().contains("it is down"));
    assert_eq!(web.query(19, Ok(0.0)), 8);
    (web.scaler, web.cluster.catalog) = (
        Autoscaler::default(),
        Catalog::from_state(&web.cluster.state),
    );
    assert_eq!([20, 1].map(|n| web.query(n, Ok(0.0))), [8, 1]);
    assert_eq!(
        web.status()
            .decisions
            .iter()
            .map(|it| it.to)
            .collect::<Vec<_>>(),
        [5, 8, 1]
    );
}

#[test]
fn instances_without_room_leave_the_count_so_that_a_deployment_can_end() {
    let mut web = AutoscaledApp::by_query(1);
    assert_eq!(web.query(1, Ok(50.0)), 5);
    web.cluster.put(
        "web",
        json!({"cmd": "v2", "constraints": [["hostname", "UNIQUE"]], "upgradeStrategy": {"minimumHealthCapacity": 0}}),
    );
    web.cluster.settle();
    assert_eq!(web.cluster.tasks("web").len(), 2);
    assert_eq!([19, 1, 40].map(|n| web.query(n, Ok(10.0))), [5, 2, 2]);
    web.cluster.settle();
    assert_eq!(web.query(1, Ok(10.0)), 1);
}

#[test]
fn a_partial_result_raises_the_count_and_never_lowers_it() {
    let mut web = AutoscaledApp::by_query(1);
    for total in std::iter::once(40.0).chain([0.0; 40]) {
        let warning = Some("a store is down".to_owned());
        let measured = Measurements {
            queries: [("q".to_owned(), Ok(QueryLoad { total, warning }))].into(),
            ..Measurements::default()
        };
        assert_eq!(web.round(&measured), 4);
    }
    assert!(web.status().hold.unwrap().contains("a store is down"));
}

#[test]
fn cpu_is_measured_within_a_minute_and_extra_instances_of_an_update_raise_nothing() {
    let mut web = AutoscaledApp::new(json!({"min": 2, "max": 20, "cpuPercent": 50}));
    assert_eq!(web.busy(3, 1.0), 4);
    web.cluster.settle();
    web.cluster.put("web", json!({"cmd": "v2"}));
    web.cluster.run();
    for task in web.cluster.tasks("web") {
        web.cluster.report(&task, TaskState::Running, Some(true));
    }
    assert_eq!(web.cluster.tasks("web").len(), 8);
    assert_eq!(web.busy(10, 0.45), 4);
    web.cluster.settle();
    let silent = web.cluster.attached.pop_first().unwrap();
    assert_eq!(web.busy(40, 0.0), 4);
    web.cluster.attached.insert(silent);
    assert_eq!(web.busy(22, 0.0), 2);
}

#[test]
fn instances_that_fail_their_checks_under_load_raise_the_count_and_never_lower_it() {
    let mut web = AutoscaledApp::new(json!({"min": 2, "max": 20, "cpuPercent": 50}));
    web.cluster.put(
        "web",
        json!({"healthChecks": [{"protocol": "COMMAND", "command": {"value": "true"}}]}),
    );
    web.cluster.settle();
    assert_eq!(web.busy(3, 0.5), 2);
    for task in web.cluster.tasks("web") {
        web.cluster.report(&task, TaskState::Running, Some(false));
    }
    assert_eq!([web.busy(1, 1.0), web.busy(40, 0.0)], [4, 4]);
}

#[test]
fn a_change_of_the_policy_restarts_nothing_and_its_removal_keeps_the_count() {
    let mut web = AutoscaledApp::by_query(1);
    web.query(1, Ok(30.0));
    web.cluster.settle();
    let before = web.cluster.tasks("web");
    for policy in [json!({"max": 5, "cpuPercent": 60}), Value::Null] {
        web.cluster.put("web", json!({"autoscale": policy}));
        web.cluster.settle();
        assert_eq!(web.cluster.tasks("web"), before);
    }
    web.cluster.put("web", json!({"instances": 1}));
    web.cluster.settle();
    assert_eq!(web.cluster.tasks("web").len(), 1);
}

#[test]
fn a_policy_that_cannot_work_and_a_count_that_would_be_ignored_are_refused() {
    let mut web = AutoscaledApp::by_query(1);
    for (body, words) in [
        (json!({"instances": 7}), "follows its load"),
        (
            json!({"autoscale": {"min": 3, "max": 2, "cpuPercent": 60}}),
            "got 2, expected at least min",
        ),
        (
            json!({"autoscale": {"min": 0, "max": 2, "cpuPercent": 60}}),
            "only a query can scale to zero",
        ),
        (
            json!({"autoscale": {"max": 2, "cpuPercent": 0.6}}),
            "got 0.6",
        ),
        (
            json!({"autoscale": {"max": 2, "query": "q"}}),
            "query and target",
        ),
        (
            json!({"autoscale": {"max": 2, "query": "q", "target": 0}}),
            "/autoscale/target",
        ),
        (
            json!({"autoscale": {"max": 2, "memPercent": 60}}),
            "memPercent",
        ),
    ] {
        let error = web
            .cluster
            .submit(
                &Request::UpdateApp(id("web"), body, UpdateMode::Merge),
                true,
            )
            .unwrap_err();
        assert!(error.body().to_string().contains(words), "{error:?}");
    }
}
