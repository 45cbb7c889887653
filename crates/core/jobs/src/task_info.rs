//! Construction of the Mesos `TaskInfo` for one attempt of a run.
//!
//! An *attempt* is one task for one index of a run. In a *gang* all tasks start together, and the
//! index of each is its *rank*. *Upstreams* are the ports of apps that the task connects to, and
//! *outputs* are variables that earlier runs of its workflow have written.

use prost::Message as _;
use regency_planner::PREEMPTIBLE_LABEL;
use regency_resources::{Resources, role};
use regency_wire::resources::{ResourceFormat, to_wire};
use regency_wire::upstreams::BoundUpstreams;
use regency_wire::v1::{self, ContainerInfo, TaskInfo};
use regency_workload::json::timestamp;
use regency_workload::template::{
    self, ContainerTemplate, Containerizer, Docker, EnvValue, Environment, Labels,
};

use crate::conditions::first_failed_ancestor;
use crate::run::{ActiveAttempt, Run};
use crate::shell::shell_command;
use crate::spec::JobSpec;
use crate::{Catalog, outputs};

/// The variables of the members of a gang. The first four are those of PyTorch's `env://` rendezvous (its
/// `torch/distributed/rendezvous.py`).
pub(crate) const GANG_VARIABLES: [&str; 5] = [
    "RANK",
    "WORLD_SIZE",
    "MASTER_ADDR",
    "MASTER_PORT",
    "REGENCY_GANG_ADDRS",
];

/// The number of a member among those on its agent, and their count, as `torchrun` sets them. A job may set its own.
pub(crate) const LOCAL_GANG_VARIABLES: [&str; 2] = ["LOCAL_RANK", "LOCAL_WORLD_SIZE"];

/// The bytes of an upstream in a task, beside its name and target.
const UPSTREAM_OVERHEAD_BYTES: usize = 384;
/// The bytes of a variable in a task, beside its name and value.
const VARIABLE_OVERHEAD_BYTES: usize = 8;

/// The addresses at which the members of a gang find each other.
#[derive(Debug)]
pub(crate) struct Rendezvous<'a> {
    /// The IP address of each member's agent, by rank.
    pub(crate) addresses: Vec<&'a str>,
    /// The id of each member's agent, by rank.
    pub(crate) agents: Vec<&'a str>,
    /// A port that rank 0 has.
    pub(crate) port: u16,
}

/// All inputs from which the `TaskInfo` of one attempt is built.
#[derive(Debug)]
pub(crate) struct TaskLaunch<'a> {
    pub(crate) job: &'a JobSpec,
    pub(crate) upstreams: &'a BoundUpstreams,
    pub(crate) run: &'a Run,
    pub(crate) attempt: &'a ActiveAttempt,
    pub(crate) agent: &'a str,
    pub(crate) hostname: &'a str,
    pub(crate) role: &'a str,
    pub(crate) resources: &'a Resources,
    pub(crate) gang: Option<&'a Rendezvous<'a>>,
    /// The first run that failed among those that precede `run` in its workflow.
    pub(crate) failed_run: Option<&'a Run>,
    /// The outputs of the runs that precede `run` in its workflow.
    pub(crate) inherited_outputs: &'a Labels,
}

/// A task of the job that is placed nowhere, to see what it needs of an agent.
pub(crate) fn sample(job: &JobSpec) -> TaskInfo {
    let launch = TaskLaunch {
        job,
        upstreams: &BoundUpstreams::new(),
        run: &Run::default(),
        attempt: &ActiveAttempt::default(),
        agent: "",
        hostname: "",
        role: "",
        resources: &Resources::new(),
        gang: None,
        failed_run: None,
        inherited_outputs: &Labels::new(),
    };
    launch.task_info()
}

/// The approximate size of one task of a run, with these variables of its submission.
pub(crate) fn size(job: &JobSpec, env: &Labels) -> usize {
    let upstreams = job.run.upstreams.targets();
    let upstream_bytes: usize = upstreams
        .map(|(name, target)| {
            // The name appears in a label, and in the variables `NAME_HOST` and `NAME_PORT`.
            3 * name.len() + target.app.len() + target.port_name.len() + UPSTREAM_OVERHEAD_BYTES
        })
        .sum();
    let env_bytes: usize = env
        .iter()
        .map(|(name, value)| name.len() + value.len() + VARIABLE_OVERHEAD_BYTES)
        .sum();
    sample(job).encoded_len() + upstream_bytes + env_bytes
}

/// The variables that name a run and its cause.
fn run_variables(job: &JobSpec, run: &Run, failed_run: Option<&Run>) -> Labels {
    let mut variables = Labels::new();
    let mut set =
        |name: &str, value: &dyn ToString| variables.insert(name.to_owned(), value.to_string());
    set("REGENCY_JOB", &job.id);
    set("REGENCY_RUN", &run.key.id);
    if let Some(due) = &run.origin.due {
        set("REGENCY_DUE", &timestamp(due.time));
    }
    if let Some(failed) = failed_run {
        set("REGENCY_FAILED_JOB", &failed.key.job);
        set("REGENCY_FAILED_STATUS", &failed.exit_status().unwrap_or(1));
    }
    // Metronome launches a run as an app of Marathon (its `MarathonImplicits.scala`).
    set(
        "MARATHON_APP_ID",
        &format!("/{}/{}", job.id.as_str().replace('.', "/"), run.key.id),
    );
    variables
}

/// Drops the outputs that have the name of one of the job's secret variables. Otherwise an earlier run of the workflow
/// could replace a secret.
fn without_overrides_of_secrets(job: &JobSpec, mut outputs: Labels) -> Labels {
    outputs.retain(|name, _| !matches!(job.run.env.0.get(name), Some(EnvValue::Secret(_))));
    outputs
}

/// The variables that only the cluster to which a run was submitted knows. In a peer cluster that runs it, they
/// override those of the job.
pub(crate) fn variables_for_peer(catalog: &Catalog, job: &JobSpec, run: &Run) -> Labels {
    let mut variables = run_variables(job, run, first_failed_ancestor(catalog, run));
    variables.retain(|name, _| !job.run.env.0.contains_key(name));
    variables.extend(without_overrides_of_secrets(
        job,
        outputs::inherited(catalog, run),
    ));
    // `NAME_HOST` and `NAME_PORT` of an upstream are left to the peer, which binds it itself.
    for (upstream, _) in job.run.upstreams.targets() {
        variables.retain(|name, _| !matches!(name.strip_prefix(upstream), Some("_HOST" | "_PORT")));
    }
    variables.extend(run.origin.env.clone());
    variables
}

impl TaskLaunch<'_> {
    pub(crate) fn task_info(&self) -> TaskInfo {
        let spec = &self.job.run;
        let has_grace =
            spec.task_kill_grace_period_seconds.is_some() || spec.timeout_seconds.is_some();
        let mut labels = self.job.labels.clone();
        labels.extend(template::upstream_label(self.upstreams));
        if spec.preemptible {
            labels.insert(PREEMPTIBLE_LABEL.to_owned(), "true".to_owned());
        }
        TaskInfo {
            name: self.job.id.to_string(),
            task_id: v1::TaskId {
                value: self.run.task_id(self.attempt),
            },
            agent_id: v1::AgentId {
                value: self.agent.to_owned(),
            },
            resources: to_wire(
                self.resources,
                ResourceFormat::PostReservationRefinement,
                Some(self.role),
            ),
            command: Some(self.command()),
            container: self.container(),
            kill_policy: has_grace.then(|| template::kill_policy(spec.grace_seconds())),
            // The leader sends SIGTERM at the timeout. Without a leader the agent sends SIGKILL at this time.
            max_completion_time: spec
                .timeout_seconds
                .map(|it| template::duration(it + spec.grace_seconds())),
            labels: template::labels(&labels),
            regency: (!spec.files.is_empty() || spec.expand)
                .then(|| template::file_extension(&spec.files, self.expanded_variables()).into()),
            ..TaskInfo::default()
        }
    }

    /// With `expand`, the variables that the job defines as templates. A value that a run or an output gives stays text.
    fn expanded_variables(&self) -> Option<Vec<String>> {
        let spec = &self.job.run;
        spec.expand.then(|| {
            let all = self.environment();
            let own = spec.env.templates().map(|(name, _)| name);
            own.filter(|name| all.0.get(*name) == spec.env.0.get(*name))
                .cloned()
                .collect()
        })
    }

    fn command(&self) -> v1::CommandInfo {
        let spec = &self.job.run;
        let mut command = spec.command().command_info(self.environment());
        if let Some(cmd) = &spec.cmd {
            command.value = Some(shell_command(cmd, spec.docker.is_some()));
        }
        command
    }

    fn container(&self) -> Option<ContainerInfo> {
        let spec = &self.job.run;
        // `ucr` is Metronome's field for an image that the Mesos containerizer runs.
        let ucr = spec.ucr.as_ref().map(|it| Docker {
            image: it.image.id.clone(),
            force_pull_image: it.image.force_pull,
            pull_config: it.image.pull_config.clone(),
            ..Docker::default()
        });
        let docker = spec.docker.as_ref().map(|it| (it, Containerizer::Docker));
        let template = ContainerTemplate {
            image: docker.or(ucr.as_ref().map(|it| (it, Containerizer::Mesos))),
            volumes: self.volumes(),
            secrets: &spec.secrets,
            networks: &spec.networks,
            port_mappings: Vec::new(),
        };
        template.container_info()
    }

    fn volumes(&self) -> Vec<v1::Volume> {
        let spec = &self.job.run;
        let mut mounts = Vec::new();
        for volume in &spec.volumes {
            if let Some(key) = &volume.secret {
                mounts.push(spec.secrets.mount(key, &volume.container_path));
            } else if let Some(host_path) = &volume.host_path {
                mounts.push(volume.mode.mount(host_path, &volume.container_path));
            }
        }
        mounts
    }

    /// The variables that describe the attempt, and that its job may override.
    fn built_in_variables(&self) -> Labels {
        let job = self.job;
        let run = self.run;
        let mut variables = run_variables(job, run, self.failed_run);
        let mut set =
            |name: &str, value: &dyn ToString| variables.insert(name.to_owned(), value.to_string());
        set("HOST", &self.hostname);
        set("MESOS_TASK_ID", &run.task_id(self.attempt));
        set("REGENCY_INDEX", &self.attempt.index);
        set("REGENCY_COUNT", &run.count);
        set("REGENCY_ATTEMPT", &self.attempt.number());
        set("REGENCY_POOL", &role::top(self.role));
        if let Some(gang) = self.gang {
            let n_on_this_agent =
                |agents: &[&str]| agents.iter().filter(|it| **it == self.agent).count();
            let agents_of_lower_ranks = &gang.agents[..self.attempt.index as usize];
            let [local_rank, local_size] = LOCAL_GANG_VARIABLES;
            set(local_rank, &n_on_this_agent(agents_of_lower_ranks));
            set(local_size, &n_on_this_agent(&gang.agents));
        }
        // `{:?}` writes a whole number as `1.0`.
        set("MARATHON_APP_RESOURCE_CPUS", &format!("{:?}", job.run.cpus));
        set("MARATHON_APP_RESOURCE_MEM", &format!("{:?}", job.run.mem));
        set("MARATHON_APP_RESOURCE_DISK", &format!("{:?}", job.run.disk));
        set("MARATHON_APP_RESOURCE_GPUS", &job.run.gpus);
        variables
    }

    /// The variables of the task. Later ones override earlier ones: the built-in ones, the job's,
    /// inherited outputs, upstreams, the submission's, the limit of outputs, and the gang's
    /// rendezvous.
    fn environment(&self) -> Environment {
        let job = self.job;
        let run = self.run;
        let mut variables = Environment::from(self.built_in_variables());
        variables.0.extend(job.run.env.0.clone());
        variables.set_all(without_overrides_of_secrets(
            job,
            self.inherited_outputs.clone(),
        ));
        variables.set_all(template::upstream_variables(self.upstreams));
        variables.set_all(run.origin.env.clone());
        if run.limits.output_bytes > 0 {
            // The agent then sets `REGENCY_OUTPUT`.
            variables.set_all([(
                "REGENCY_OUTPUT_BYTES_MAX".to_owned(),
                run.limits.output_bytes.to_string(),
            )]);
        }
        if let Some(Rendezvous {
            addresses, port, ..
        }) = self.gang
        {
            let [rank, world_size, master_address, master_port, all_addresses] =
                GANG_VARIABLES.map(str::to_owned);
            variables.set_all([
                (rank, self.attempt.index.to_string()),
                (world_size, addresses.len().to_string()),
                (master_address, addresses[0].to_owned()),
                (master_port, port.to_string()),
                (all_addresses, addresses.join(",")),
            ]);
        }
        variables
    }
}
