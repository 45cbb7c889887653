//! Tests of tasks in Docker containers, and their fixture with a private Docker engine.

mod commands;
mod crashes;
mod images;
mod mesos_images;
mod refusals;
mod registry;
mod status_accuracy;
mod tasks;
mod volumes;

use regency_chaos_tests::docker::{Engine, IMAGE};
use regency_client::TaskBuilder;
use regency_client::v1::{ContainerInfo, Offer, TaskInfo};
use regency_testkit::wait::until;
use serde_json::{Value, json};

use crate::containers::fixture::Fixture;

/// An agent with the Docker containerizer, and its engine.
struct DockerFixture {
    world: Fixture,
    engine: Engine,
}

impl DockerFixture {
    async fn start() -> Self {
        Self::with("1", &[]).await
    }

    /// Starts both with a number of masters, and further flags of `dockerd`.
    async fn with(n_masters: &str, flags: &[&str]) -> Self {
        Self::on(Engine::start(flags), n_masters, &[]).await
    }

    /// Ends the cluster.
    fn into_engine(self) -> Engine {
        self.engine
    }

    /// Starts a cluster on an engine, with `more` flags of `regency local`.
    async fn on(engine: Engine, n_masters: &str, more: &[&str]) -> Self {
        let flags = engine.local_flags();
        let flags: Vec<&str> = flags
            .iter()
            .map(String::as_str)
            .chain(more.iter().copied())
            .collect();
        Self {
            world: Fixture::with_masters(n_masters, &flags).await,
            engine,
        }
    }

    /// A container that has the ledger where it is on the machine, with further members of `DockerInfo`.
    fn container(&self, more: &Value) -> ContainerInfo {
        let ledger = self.world.dir.path();
        let volume = json!({"host_path": ledger, "container_path": ledger, "mode": "RW"});
        let mut docker = json!({"image": IMAGE});
        for (name, value) in more.as_object().into_iter().flatten() {
            docker[name] = value.clone();
        }
        let container = json!({"type": "DOCKER", "docker": docker, "volumes": [volume]});
        serde_json::from_value(container).expect("a message")
    }

    /// Waits until a task has written a whole file into the directory of the ledger.
    async fn written(&self, name: &str) -> String {
        let path = self.world.dir.path().join(name);
        until(&format!("the file {name}"), || async {
            std::fs::read_to_string(&path)
                .ok()
                .filter(|text| text.ends_with('\n'))
        })
        .await
    }

    /// Returns the number of running containers.
    fn n_running(&self) -> usize {
        self.engine.stdout_of(&["ps", "--quiet"]).lines().count()
    }
}

fn message<T: serde::de::DeserializeOwned>(json: Value) -> T {
    serde_json::from_value(json).expect("a message")
}

fn in_container(container: &ContainerInfo, task: TaskBuilder, offer: &Offer) -> TaskInfo {
    let mut task = task.on(offer);
    task.container = Some(container.clone());
    task
}
