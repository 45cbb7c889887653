//! The task instances of `regency run`: their placement on offers, their states and the exit status. No I/O.

use regency_agent_core::Exit;
use regency_client::v1::{Offer, TaskInfo, TaskStatus};
use regency_client::{OfferExt as _, is_terminal};
use regency_types::TaskState;

use super::resources::RemainingResources;
use super::spec::TaskSpec;

/// Exit status of a run whose command never ran, or whose own exit status is unknown.
const FAILED: u8 = 1;
/// The offset that shells add to the number of the signal that terminated a command.
const SIGNAL_STATUS_OFFSET: u8 = 128;

/// The life cycle phase of one instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum InstancePhase {
    /// Waiting for an offer with enough resources.
    Waiting,
    /// Launched, and not running as far as is known.
    Launched,
    Running,
    Ended,
}

#[derive(Debug)]
struct Instance {
    /// Each relaunch gets a new id, with a suffix such as `~2`.
    task_id: String,
    launches: u32,
    phase: InstancePhase,
    /// The machine it was launched on.
    hostname: String,
    host_ports: Vec<u16>,
}

impl Instance {
    fn record_launch(&mut self, hostname: &str, host_ports: Vec<u16>) {
        self.host_ports = host_ports;
        self.launches += 1;
        if self.launches > 1 {
            let original_id = self.task_id.split('~').next().unwrap_or_default();
            self.task_id = format!("{original_id}~{}", self.launches);
        }
        self.phase = InstancePhase::Launched;
        hostname.clone_into(&mut self.hostname);
    }
}

/// The effect of a status update that the caller must act on.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum InstanceEvent {
    /// The task has started on this agent: its output can be read.
    Started { task_id: String, agent_id: String },
    /// The task has ended. `reason` is set unless the command exited on its own.
    Ended {
        task_id: String,
        reason: Option<String>,
    },
    /// A message about a task that has not ended.
    Note(String),
}

/// All instances of a run.
#[derive(Debug)]
pub(super) struct TaskInstances {
    spec: TaskSpec,
    instances: Vec<Instance>,
    /// The exit status of the first instance that failed.
    first_failure_status: Option<u8>,
    shortfalls: OfferShortfalls,
    /// Nothing is launched any more.
    stopped: bool,
}

impl TaskInstances {
    /// `run` distinguishes the task ids of this run from those of other runs.
    pub(super) fn new(spec: TaskSpec, run: &str, n_instances: u32) -> Self {
        let id = |number: u32| match n_instances {
            1 => format!("{}.{run}", spec.name),
            _ => format!("{}.{run}.{number}", spec.name),
        };
        let instances = (0..n_instances).map(|number| Instance {
            task_id: id(number),
            launches: 0,
            phase: InstancePhase::Waiting,
            hostname: String::new(),
            host_ports: Vec::new(),
        });
        Self {
            instances: instances.collect(),
            spec,
            first_failure_status: None,
            shortfalls: OfferShortfalls::default(),
            stopped: false,
        }
    }

    /// The tasks to launch with an offer; none when it is to be declined.
    pub(super) fn tasks_for_offer(&mut self, offer: &Offer) -> Vec<TaskInfo> {
        let mut remaining = RemainingResources::from_offered(offer.resources());
        let mut tasks = Vec::new();
        self.shortfalls.needs_another_host |= !self.may_run_on(&offer.hostname);
        while !self.stopped && self.may_run_on(&offer.hostname) {
            let Some(instance) = self
                .instances
                .iter_mut()
                .find(|it| it.phase == InstancePhase::Waiting)
            else {
                break;
            };
            let Some(resources) = remaining.take(&self.spec.needs()) else {
                if tasks.is_empty() {
                    self.shortfalls.record_too_small(&remaining);
                }
                break;
            };
            let Some(ports) = remaining.take_ports(self.spec.ports.iter().map(|it| it.host)) else {
                self.shortfalls.lacks_ports = true;
                break;
            };
            let (host_ports, port_resources): (Vec<_>, Vec<_>) = ports.into_iter().unzip();
            instance.record_launch(&offer.hostname, host_ports);
            tasks.push(self.spec.task(
                &instance.task_id,
                offer,
                [resources, port_resources].concat(),
                &instance.host_ports,
            ));
        }
        tasks
    }

    /// Whether a constraint allows another instance there.
    fn may_run_on(&self, hostname: &str) -> bool {
        let is_on_host =
            |it: &Instance| it.phase != InstancePhase::Waiting && it.hostname == hostname;
        !self.spec.one_per_host || !self.instances.iter().any(is_on_host)
    }

    /// Applies a status update.
    pub(super) fn apply_update(&mut self, status: &TaskStatus) -> Vec<InstanceEvent> {
        let task_id = status.task_id.value.clone();
        let message = status.message.clone().unwrap_or_default();
        // Further lines hold statistics about an exceeded limit.
        let message = message.lines().next().unwrap_or_default().to_owned();
        let instance = self.instances.iter_mut().find(|it| it.task_id == task_id);
        let (Some(state), Some(instance)) = (TaskState::from_number(status.state), instance) else {
            return Vec::new();
        };
        if instance.phase == InstancePhase::Ended {
            return Vec::new();
        }
        let mut events = Vec::new();
        let exit = Exit::from_message(&message);
        // An exit status proves that the command ran, even if no TASK_RUNNING was received.
        let has_started = state == TaskState::Running || exit.is_some();
        if has_started {
            if instance.phase != InstancePhase::Running
                && let Some(agent_id) = &status.agent_id
            {
                events.push(InstanceEvent::Started {
                    task_id: task_id.clone(),
                    agent_id: agent_id.value.clone(),
                });
            }
            instance.phase = InstancePhase::Running;
        }
        match state {
            // The task never started, because its offer or agent was gone. It waits for another offer.
            TaskState::Dropped if !self.stopped => {
                instance.phase = InstancePhase::Waiting;
                let note = format!("{task_id} was not started ({message}); trying again");
                events.push(InstanceEvent::Note(note));
            }
            TaskState::Unreachable => {
                let note = format!("the agent of {task_id} is unreachable; waiting for it");
                events.push(InstanceEvent::Note(note));
            }
            _ if is_terminal(status) => {
                instance.phase = InstancePhase::Ended;
                let code = exit_status(state, exit);
                if code != 0 {
                    self.first_failure_status.get_or_insert(code);
                }
                let exited_on_its_own =
                    code == 0 || matches!(exit, Some(Exit::Exited(_) | Exit::Container(_)));
                let reason = (!exited_on_its_own)
                    .then(|| format!("{task_id} {}: {message}", end_phrase(state)));
                events.push(InstanceEvent::Ended { task_id, reason });
            }
            _ => {}
        }
        events
    }

    /// Stops launching, and ends the instances that wait for an offer. Returns the tasks to kill.
    pub(super) fn stop(&mut self) -> Vec<String> {
        self.stopped = true;
        for instance in &mut self.instances {
            if instance.phase == InstancePhase::Waiting {
                instance.phase = InstancePhase::Ended;
            }
        }
        let alive = self
            .instances
            .iter()
            .filter(|it| it.phase != InstancePhase::Ended);
        alive.map(|it| it.task_id.clone()).collect()
    }

    /// Waits for no task any more.
    pub(super) fn mark_all_ended(&mut self) {
        for instance in &mut self.instances {
            instance.phase = InstancePhase::Ended;
        }
    }

    /// Whether an offer could be used.
    pub(super) fn wants_offers(&self) -> bool {
        self.instances
            .iter()
            .any(|it| it.phase == InstancePhase::Waiting)
    }

    pub(super) fn have_all_started(&self) -> bool {
        let started =
            |it: &Instance| matches!(it.phase, InstancePhase::Running | InstancePhase::Ended);
        self.instances.iter().all(started)
    }

    pub(super) fn have_all_ended(&self) -> bool {
        self.instances
            .iter()
            .all(|it| it.phase == InstancePhase::Ended)
    }

    /// The addresses of a task's published ports.
    pub(super) fn addresses(&self, task_id: &str) -> Vec<String> {
        let instance = self.instances.iter().filter(|it| it.task_id == task_id);
        instance
            .flat_map(|it| {
                it.host_ports
                    .iter()
                    .map(|port| format!("{}:{port}", it.hostname))
            })
            .collect()
    }

    pub(super) fn task_ids(&self) -> impl Iterator<Item = &str> {
        self.instances.iter().map(|it| it.task_id.as_str())
    }

    /// The exit status of the first instance that failed, or 0.
    pub(super) fn exit_status(&self) -> u8 {
        self.first_failure_status.unwrap_or(0)
    }

    /// Returns the reason why no offer has been used so far; `None` if none was received.
    pub(super) fn decline_reason(&self) -> Option<String> {
        self.shortfalls.describe(&self.spec)
    }
}

/// The ways in which the offers so far fell short.
#[derive(Debug, Default)]
struct OfferShortfalls {
    /// Processors and memory of the largest offer that was not enough.
    largest_declined_offer: Option<(f64, f64)>,
    /// An offer was not used because an instance is on that machine.
    needs_another_host: bool,
    /// An offer was large enough, but without the ports.
    lacks_ports: bool,
}

impl OfferShortfalls {
    /// Keeps the largest such offer, by cpus first and then by memory.
    fn record_too_small(&mut self, offer: &RemainingResources) {
        let offered = (offer.amount("cpus"), offer.amount("mem"));
        if self
            .largest_declined_offer
            .is_none_or(|largest| largest < offered)
        {
            self.largest_declined_offer = Some(offered);
        }
    }

    fn describe(&self, spec: &TaskSpec) -> Option<String> {
        if self.needs_another_host {
            let reason =
                "hostname:UNIQUE needs another machine; those offered so far have an instance";
            return Some(reason.to_owned());
        }
        if self.lacks_ports {
            return Some("no offer has the ports of --publish; agents offer 31000 to 32000 unless their --resources say otherwise".to_owned());
        }
        let (cpus, mem) = self.largest_declined_offer?;
        Some(format!(
            "{} are needed; the largest offer has {cpus} cpus and {mem} MB (a quota of the role may limit it)",
            spec.needs_text()
        ))
    }
}

/// The exit status that a shell would give.
fn exit_status(state: TaskState, exit: Option<Exit>) -> u8 {
    match (state, exit) {
        (TaskState::Finished, _) => 0,
        (_, Some(Exit::Exited(status) | Exit::Container(status))) => {
            // The task did not finish, so even a status of 0 is reported as a failure.
            u8::try_from(status).unwrap_or(FAILED).max(FAILED)
        }
        (_, Some(Exit::Signaled(signal))) => u8::try_from(signal)
            .map_or(FAILED, |signal| SIGNAL_STATUS_OFFSET.saturating_add(signal)),
        _ => FAILED,
    }
}

fn end_phrase(state: TaskState) -> &'static str {
    match state {
        TaskState::Killed => "was killed",
        TaskState::Lost | TaskState::Gone | TaskState::GoneByOperator => "was lost",
        _ => "failed",
    }
}

#[cfg(test)]
mod tests {
    use regency_client::scalar;
    use regency_client::v1::{AgentId, OfferId, TaskId};

    use super::*;

    fn launches(n_instances: u32, one_per_host: bool) -> TaskInstances {
        let spec = TaskSpec {
            name: "n".into(),
            container: None,
            command: vec!["true".into()],
            env: Vec::new(),
            uris: Vec::new(),
            cpus: 1.0,
            mem_mb: 32.0,
            disk_mb: 0.0,
            ports: Vec::new(),
            maps_ports: false,
            one_per_host,
        };
        TaskInstances::new(spec, "r", n_instances)
    }

    fn offer(hostname: &str, cpus: f64) -> Offer {
        Offer {
            id: OfferId { value: "o".into() },
            hostname: hostname.into(),
            resources: vec![scalar("cpus", cpus), scalar("mem", 1024.0)],
            ..Offer::default()
        }
    }

    fn status(task: &str, state: TaskState, message: &str) -> TaskStatus {
        TaskStatus {
            task_id: TaskId { value: task.into() },
            state: state.number(),
            message: Some(message.into()),
            agent_id: Some(AgentId { value: "a".into() }),
            ..TaskStatus::default()
        }
    }

    fn ids(tasks: &[TaskInfo]) -> Vec<&str> {
        tasks
            .iter()
            .map(|task| task.task_id.value.as_str())
            .collect()
    }

    #[test]
    fn an_offer_takes_as_many_instances_as_fit() {
        let mut run = launches(3, false);
        assert_eq!(ids(&run.tasks_for_offer(&offer("h", 0.5))), [""; 0]);
        let reason = run.decline_reason().expect("it is too small");
        assert!(
            reason.contains("1 cpus") && reason.contains("0.5 cpus"),
            "{reason}"
        );
        assert_eq!(
            ids(&run.tasks_for_offer(&offer("h", 2.5))),
            ["n.r.0", "n.r.1"]
        );
        assert_eq!(ids(&run.tasks_for_offer(&offer("h", 9.0))), ["n.r.2"]);
        assert!(run.tasks_for_offer(&offer("h", 9.0)).is_empty());
        let mut apart = launches(2, true);
        assert_eq!(apart.tasks_for_offer(&offer("h", 9.0)).len(), 1);
        assert_eq!(apart.tasks_for_offer(&offer("h", 9.0)).len(), 0);
        assert_eq!(apart.tasks_for_offer(&offer("i", 9.0)).len(), 1);
    }

    #[test]
    fn the_first_failure_is_the_exit_status() {
        let mut run = launches(3, false);
        assert_eq!(run.tasks_for_offer(&offer("h", 9.0)).len(), 3);
        for (task, state, message) in [
            ("n.r.1", TaskState::Finished, "Command exited with status 0"),
            ("n.r.2", TaskState::Failed, "Command exited with status 7"),
            (
                "n.r.0",
                TaskState::Failed,
                "Command terminated with signal Killed",
            ),
        ] {
            assert!(!run.have_all_ended());
            run.apply_update(&status(task, state, message));
        }
        assert!(run.have_all_ended());
        assert_eq!(run.exit_status(), 7);
        assert_eq!(exit_status(TaskState::Killed, Some(Exit::Signaled(9))), 137);
        assert_eq!(exit_status(TaskState::Failed, None), FAILED);
    }

    #[test]
    fn a_dropped_task_is_launched_again_under_another_id() {
        let mut run = launches(1, false);
        assert_eq!(ids(&run.tasks_for_offer(&offer("h", 1.0))), ["n.r"]);
        let events = run.apply_update(&status("n.r", TaskState::Dropped, "the offer is gone"));
        assert!(matches!(events[..], [InstanceEvent::Note(_)]), "{events:?}");
        assert_eq!(ids(&run.tasks_for_offer(&offer("h", 1.0))), ["n.r~2"]);
        assert_eq!(run.apply_update(&status("n.r", TaskState::Running, "")), []);
        let started = InstanceEvent::Started {
            task_id: "n.r~2".into(),
            agent_id: "a".into(),
        };
        assert_eq!(
            run.apply_update(&status("n.r~2", TaskState::Running, "")),
            [started]
        );
        assert_eq!(run.stop(), ["n.r~2"]);
        run.apply_update(&status(
            "n.r~2",
            TaskState::Killed,
            "Command terminated with signal Terminated",
        ));
        assert!(run.have_all_ended());
        assert_eq!(run.exit_status(), 143);
    }
}
