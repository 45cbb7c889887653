//! The job that runs the `beforeDeploy` of a definition.
//!
//! `beforeDeploy` is a command, such as a migration, that must succeed before a new version of an app starts. It runs
//! as a job with the app's image, user, environment and secrets.

use regency_resources::Resources;
use regency_workload::before_deploy::{APP_LABEL, JOB_PREFIX};
use regency_workload::fit::TaskDemand;
use regency_workload::template::EnvValue;
use serde_json::{Value, json};
use xxhash_rust::xxh3::xxh3_64;

use crate::app::{App, BeforeDeploy, Containerizer};
use crate::task_info::InstanceLaunch;
use crate::{AcceptedRoles, Catalog, Definition, PathId, shape};

/// Longest part of an app's id in the id of its job.
const NAME_BYTES_MAX: usize = 120;
/// The job stays for so long after its last run, for its logs.
const LIFETIME_SECONDS: u32 = 24 * 3600;
/// The highest priority that a job can have, since a deployment waits for this one.
const PRIORITY: u8 = 100;
/// The least processors and memory that the job inherits, since an app may have none.
const CPUS_MIN: f64 = 0.01;
const MEM_MIB_MIN: f64 = 1.0;

/// The id of the job of an app. Its digest tells `/a/b` from `/a.b`.
#[must_use]
pub fn job_id(app: &PathId) -> String {
    let name = format!("{:.NAME_BYTES_MAX$}", app.as_str().replace('/', "."));
    let digest = xxh3_64(app.as_str().as_bytes()) as u32;
    format!("{JOB_PREFIX}{}.{digest:08x}", name.trim_matches(['.', '-']))
}

/// The JSON that defines the job, as a client would send it. `None` if the app has no `beforeDeploy`.
pub(super) fn body(definition: &Definition) -> Option<Value> {
    let app = &definition.app;
    let before_deploy = app.before_deploy.as_ref()?;
    let [cpus, mem, disk, _gpus] = amounts(app, before_deploy);
    let mut run = json!({
        "cmd": before_deploy.cmd,
        "args": before_deploy.args,
        "cpus": cpus,
        "mem": mem,
        "disk": disk,
        "user": app.user,
        "role": app.role,
        "env": environment(definition),
        "secrets": app.secrets,
        "artifacts": app.fetch,
        "volumes": volumes(app),
        "placement": {"constraints": constraints(definition)},
        "priority": PRIORITY,
        "bid": before_deploy.bid,
        "timeoutSeconds": before_deploy.timeout_seconds,
        "taskKillGracePeriodSeconds": app.task_kill_grace_period_seconds,
        "removeAfterSeconds": LIFETIME_SECONDS,
    });
    let mut fields = json!(app);
    for field in app.added_fields().filter(|it| it.is_inherited) {
        run[field.name] = fields[field.name].take();
    }
    if let Some(container) = &app.container
        && let Some(docker) = &container.docker
    {
        run["networks"] = json!(app.networks);
        match container.r#type {
            Containerizer::Docker => run["docker"] = json!(docker),
            // `ucr` is Metronome's name for the Mesos containerizer (Universal Container Runtime).
            Containerizer::Mesos => {
                run["ucr"] = json!({"image": {"id": docker.image, "forcePull": docker.force_pull_image, "pullConfig": docker.pull_config}});
            }
        }
    }
    run.as_object_mut()?
        .retain(|_, value| !value.is_null() && *value != json!([]));
    Some(json!({
        "id": job_id(&app.id),
        "description": format!("beforeDeploy of app {}", app.id),
        "labels": {APP_LABEL: app.id},
        "run": run,
    }))
}

/// What the job's task needs of an agent, for a plan. `None` if the app has no `beforeDeploy`.
pub(crate) fn task_demand<'a>(
    catalog: &'a Catalog,
    definition: &'a Definition,
    default_roles: AcceptedRoles,
) -> Option<TaskDemand<'a>> {
    let app = &definition.app;
    let before_deploy = app.before_deploy.as_ref()?;
    let mut demand = shape::ignoring_other_instances(catalog, definition, default_roles)
        .needs
        .demand;
    demand.amounts = amounts(app, before_deploy);
    demand.constraints = definition.selector_constraints();
    // A job has no `acceptedResourceRoles`.
    demand.accepted_roles = &[];
    Some(demand)
}

/// The cpus, mem, disk and gpus of the job's task.
fn amounts(app: &App, before_deploy: &BeforeDeploy) -> [f64; 4] {
    let cpus = before_deploy.cpus.unwrap_or(app.cpus.max(CPUS_MIN));
    let mem = before_deploy.mem.unwrap_or(app.mem.max(MEM_MIB_MIN));
    [cpus, mem, app.disk, 0.0]
}

/// The environment that an instance of the app would get, since the app's files may use those variables. Host ports
/// are 0. Variables that a job sets itself are left out, unless the app defines them.
fn environment(definition: &Definition) -> Value {
    let launch = InstanceLaunch {
        definition,
        task: "",
        agent: "",
        hostname: "",
        resources: &Resources::new(),
        host_ports: &vec![Some(0); definition.app.ports().len()],
    };
    let mut environment = launch.environment();
    let upstream_variables: Vec<_> =
        regency_workload::template::upstream_variables(&definition.upstreams)
            .map(|(name, _)| name)
            .collect();
    environment.0.retain(|name, _| {
        let is_set_by_job =
            matches!(name.as_str(), "HOST" | "MESOS_TASK_ID") || upstream_variables.contains(name);
        !is_set_by_job || definition.app.env.0.contains_key(name)
    });
    // To the job all of them are its own, and so would be expanded.
    for (name, value) in &mut environment.0 {
        if let EnvValue::Text(text) = value
            && definition.app.expand
            && !definition.app.env.0.contains_key(name)
        {
            *text = regency_wire::expansion::escape(text);
        }
    }
    json!(environment)
}

/// Its secret files and host paths. Persistent volumes stay with their instances.
fn volumes(app: &App) -> Value {
    // A host path that begins with the name of a persistent volume, such as `data/db`, points into that volume.
    let is_persistent = |path: &String| {
        app.persistent_volumes()
            .any(|(name, _)| path.split('/').next() == Some(name))
    };
    let all = app.container.iter().flat_map(|it| &it.volumes);
    let shared = all.filter(|volume| {
        let host_path = volume.host_path.as_ref();
        volume.secret.is_some() || host_path.is_some_and(|path| !is_persistent(path))
    });
    shared.map(|volume| json!(volume)).collect()
}

/// The app's constraints that select agents regardless of other tasks, converted from `[field, operator, value]` to the
/// form of jobs. CLUSTER with a value means the same as IS.
fn constraints(definition: &Definition) -> Value {
    // Pairs each compiled constraint with the words from which it was compiled. Both lists have the same order.
    let all = definition
        .constraints()
        .unwrap_or_default()
        .iter()
        .zip(&definition.app.constraints);
    all.filter(|(constraint, _)| constraint.is_selector())
        .map(|(_, words)| json!({"attribute": words[0], "operator": words[1].replace("CLUSTER", "IS"), "value": words[2]}))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_has_the_amounts_and_constraints_of_the_job() {
        let app = json!({
            "id": "/web",
            "cmd": "true",
            "cpus": 0,
            "mem": 0,
            "constraints": [["rack", "UNIQUE"], ["kind", "IS", "fast"]],
            "beforeDeploy": {"cmd": "true"},
        });
        let definition = Definition {
            app: serde_json::from_value(app).expect("an app"),
            ..Definition::default()
        };
        let catalog = Catalog::default();
        let demand = task_demand(&catalog, &definition, AcceptedRoles::Any).expect("a step");
        let job = body(&definition).expect("a step");
        assert_eq!(job["run"]["cpus"], demand.amounts[0]);
        assert_eq!(job["run"]["mem"], demand.amounts[1]);
        let fields: Vec<&str> = demand
            .constraints
            .iter()
            .map(|it| it.field.as_str())
            .collect();
        assert_eq!(fields, ["kind"]);
        assert_eq!(
            job["run"]["placement"]["constraints"],
            json!([{"attribute": "kind", "operator": "IS", "value": "fast"}])
        );
    }
}
