//! The `ExecutorInfo` of an executor as the operator API returns it.

use prost::Message;
use regency_state::model::Executor;
use regency_wire::v1::{ExecutorId, ExecutorInfo};

use super::resource::{allocation, encode};

/// The framework's `ExecutorInfo` without secrets, with the actual ids and with resources in the endpoint format.
pub(crate) fn executor_info_without_secrets(executor: &Executor) -> ExecutorInfo {
    // The info was validated at launch. If it still cannot be decoded, only ids and resources are returned.
    let stored_info = ExecutorInfo::decode(executor.info.clone()).unwrap_or_default();
    let mut resources = encode(&executor.resources);
    for resource in &mut resources {
        resource.allocation_info = Some(allocation(&executor.role));
    }
    ExecutorInfo {
        executor_id: ExecutorId {
            value: executor.key.executor.to_string(),
        },
        framework_id: Some((&executor.key.framework).into()),
        resources,
        ..stored_info.without_secrets()
    }
}

#[cfg(test)]
mod tests {
    use regency_state::model::Capabilities;
    use regency_wire::v1::HealthCheck;
    use regency_wire::v1::master::response::Type;

    use crate::query::fixture::{Cluster, identity, resources};
    use crate::query::usage::{ResourceUsage, total};
    use crate::query::{LocalState, View, legacy, offer, v1};

    #[test]
    fn no_answer_shows_a_secret() {
        let mut cluster = Cluster::new();
        let agent = cluster.agent(1, "cpus:4;mem:64");
        let framework = cluster.subscribe("eng", Capabilities::default());
        let mut task = Cluster::task_info("t");
        task.health_check = Some(Box::new(HealthCheck {
            command: Some(Cluster::secret_command()),
            ..HealthCheck::default()
        }));
        cluster.launch(&framework, "eng", &agent, vec![(task, "cpus:1")]);
        cluster.launch_in_executor(&framework, &agent, "u", "cpus:1", "e");
        let local = LocalState::default();
        let identity = identity();
        let view = View {
            state: &cluster.state,
            local: &local,
            identity: &identity,
        };
        for output in [
            serde_json::to_string(&v1::answer(&view, Type::GetState)),
            serde_json::to_string(&legacy::state(&view)),
            serde_json::to_string(&legacy::frameworks(&view, None)),
        ] {
            let output = output.expect("JSON");
            let n_variables = output.matches("TOKEN").count();
            assert_eq!(n_variables, 2, "of the task and the executor: {output}");
            assert!(!output.contains("aHVudGVyMg=="), "{output}");
        }
    }

    #[test]
    fn an_executor_appears_with_its_agent_in_offers_and_in_used_resources() {
        let mut cluster = Cluster::new();
        let agent = cluster.agent(1, "cpus:4;mem:64");
        let framework = cluster.subscribe("eng", Capabilities::default());
        cluster.launch_in_executor(&framework, &agent, "t", "cpus:1", "e");
        let offered = cluster.offer(&framework, "eng", &agent, "cpus:1");
        let other = cluster.subscribe("eng", Capabilities::default());
        let others = cluster.offer(&other, "eng", &agent, "cpus:1");

        let executors = |id| {
            let offer = cluster.state.offer(id).expect("it was made");
            let offer = offer::encode(&cluster.state, offer).expect("it can be encoded");
            offer.executor_ids
        };
        assert_eq!(executors(offered)[0].value, "e");
        assert_eq!(executors(others), []);

        let record = cluster.state.framework(&framework).expect("there");
        let used = total(&ResourceUsage::for_framework(&cluster.state, record).used);
        assert_eq!(used, resources("cpus:1.5"));

        let local = LocalState::default();
        let identity = identity();
        let view = View {
            state: &cluster.state,
            local: &local,
            identity: &identity,
        };
        let output = v1::answer(&view, Type::GetExecutors).get_executors;
        let output = output.expect("its part").executors.remove(0);
        assert_eq!(output.agent_id.value, agent.as_str());
        assert_eq!(output.executor_info.name.as_deref(), Some("the runner"));
        let json = serde_json::to_value(legacy::frameworks(&view, None)).expect("JSON");
        let output = &json["frameworks"][0]["executors"][0];
        assert_eq!(
            (&output["executor_id"], &output["slave_id"]),
            (&"e".into(), &agent.as_str().into())
        );
    }
}
