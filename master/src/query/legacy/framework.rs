//! JSON of `/frameworks`, and of frameworks within other legacy responses.

use std::net::SocketAddrV4;

use prost::Message;
use regency_state::model::{Framework, Task};
use regency_state::{MasterInfo, State};
use regency_types::{TaskState, WallTime};
use regency_wire::json::AsJson;
use regency_wire::legacy::ResourceTotals;
use regency_wire::v1::resource::AllocationInfo;
use regency_wire::v1::scheduler::OfferConstraints;
use regency_wire::v1::{FrameworkInfo, Label};
use regency_workload::framework::is_builtin_id;
use serde::Serialize;

use super::LazyList;
use super::executor::ExecutorJson;
use super::task::TaskJson;
use crate::query::View;
use crate::query::resource::allocation;
use crate::query::usage::{ResourceUsage, total};
use crate::query::v1::offer_constraints;

/// The answer of `/frameworks`: all, or the one with this id.
pub fn frameworks<'a>(view: &'a View<'a>, framework_id: Option<&'a str>) -> impl Serialize + 'a {
    #[derive(Serialize)]
    struct Frameworks<P, C> {
        frameworks: P,
        completed_frameworks: C,
        unregistered_frameworks: [(); 0],
    }
    Frameworks {
        frameworks: registered_frameworks_json(view, framework_id),
        completed_frameworks: completed_frameworks_json(view, framework_id),
        unregistered_frameworks: [],
    }
}

/// The fields of a framework in `/state-summary`; the full form begins with them.
#[derive(Serialize)]
pub(super) struct FrameworkShort<'a> {
    id: &'a str,
    name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pid: Option<String>,
    used_resources: ResourceTotals,
    offered_resources: ResourceTotals,
    capabilities: Vec<&'static str>,
    hostname: String,
    webui_url: String,
    active: bool,
    connected: bool,
    /// Whether a restored cluster knows the framework only from its agents.
    recovered: bool,
    #[serde(skip)]
    info: FrameworkInfo,
}

impl<'a> FrameworkShort<'a> {
    /// Describes a framework that has not ended. A built-in one has the address of the leader, in which it runs.
    pub(super) fn new(view: &View<'_>, framework: &'a Framework) -> Self {
        let mut short = Self::from_record(view, framework);
        if let Some(term) = view.state.term()
            && is_builtin_id(framework.id.as_str())
        {
            short.hostname.clone_from(&term.master.hostname);
            short.pid = scheduler_pid(&term.master);
        }
        short
    }

    fn from_record(view: &View<'_>, framework: &'a Framework) -> Self {
        let info = FrameworkInfo::decode(framework.spec.info.clone()).unwrap_or_default();
        let usage = ResourceUsage::for_framework(view.state, framework);
        let connected = view.is_connected(framework);
        Self {
            id: framework.id.as_str(),
            name: &framework.spec.name,
            pid: None,
            used_resources: ResourceTotals(total(&usage.used)),
            offered_resources: ResourceTotals(total(&usage.offered)),
            capabilities: info
                .capabilities
                .iter()
                .map(|capability| capability.r#type().as_str_name())
                .collect(),
            hostname: info.hostname.clone().unwrap_or_default(),
            webui_url: info.webui_url.clone().unwrap_or_default(),
            active: connected,
            connected,
            recovered: framework.is_recovered(),
            info,
        }
    }

    /// Describes a completed framework in its last state: it uses no resources and is not connected.
    fn ended(view: &View<'_>, framework: &'a Framework) -> Self {
        Self {
            active: false,
            connected: false,
            ..Self::from_record(view, framework)
        }
    }
}

/// The pid of a scheduler in this master, from which Mesos-DNS takes an address and a port. `None` unless the master has
/// an IPv4 address, as pids of Mesos do: a client that cannot parse one may reject the whole response.
fn scheduler_pid(master: &MasterInfo) -> Option<String> {
    let address: SocketAddrV4 = master.http.parse().ok()?;
    Some(format!("scheduler@{address}"))
}

/// A framework in `/frameworks` and `/state`. The type parameters are lists that are built while they are written.
#[derive(Serialize)]
struct FrameworkFull<'a, T, U, C, O, E> {
    #[serde(flatten)]
    short: FrameworkShort<'a>,
    user: &'a str,
    failover_timeout: f64,
    checkpoint: bool,
    registered_time: f64,
    unregistered_time: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    reregistered_time: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    principal: Option<&'a str>,
    /// Used and offered together.
    resources: ResourceTotals,
    /// The role of a framework without the MULTI_ROLE capability.
    #[serde(skip_serializing_if = "Option::is_none")]
    role: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    roles: Option<Vec<&'a str>>,
    tasks: T,
    unreachable_tasks: U,
    completed_tasks: C,
    offers: O,
    executors: E,
    #[serde(skip_serializing_if = "Option::is_none")]
    labels: Option<Vec<Label>>,
    offer_constraints: Constraints,
}

/// In the form of the scheduler API.
struct Constraints(OfferConstraints);

impl Serialize for Constraints {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        AsJson(&self.0).serialize(serializer)
    }
}

#[derive(Serialize)]
struct OfferJson<'a> {
    id: String,
    framework_id: &'a str,
    allocation_info: AllocationInfo,
    slave_id: &'a str,
    resources: ResourceTotals,
}

/// `unregistered` is the time at which the framework ended, if it has.
fn full_framework_json<'a>(
    view: &View<'a>,
    framework: &'a Framework,
    unregistered: Option<WallTime>,
) -> impl Serialize + 'a {
    let state = view.state;
    let mut short = match unregistered {
        None => FrameworkShort::new(view, framework),
        Some(_) => FrameworkShort::ended(view, framework),
    };
    let info = std::mem::take(&mut short.info);
    let spec = &framework.spec;
    let capabilities = &spec.capabilities;
    let mut roles: Vec<&str> = spec.roles.iter().map(String::as_str).collect();
    let single_role = if capabilities.multi_role {
        None
    } else {
        roles.pop()
    };
    let task_json = move |task: &'a Task| TaskJson::new(task, capabilities);
    FrameworkFull {
        resources: ResourceTotals(&short.used_resources.0 + &short.offered_resources.0),
        short,
        user: &spec.user,
        // From the info, which keeps a negative value as the framework sent it.
        failover_timeout: info.failover_timeout(),
        checkpoint: spec.checkpoint,
        registered_time: framework.registered.as_secs_f64(),
        unregistered_time: unregistered.map_or(0.0, WallTime::as_secs_f64),
        reregistered_time: framework.reregistered.map(WallTime::as_secs_f64),
        principal: spec.principal.as_deref(),
        role: single_role,
        roles: capabilities.multi_role.then_some(roles),
        tasks: LazyList(move || {
            uncompleted_tasks(state, framework, |task_state| {
                task_state != TaskState::Unreachable
            })
            .map(task_json)
        }),
        unreachable_tasks: LazyList(move || {
            uncompleted_tasks(state, framework, |task_state| {
                task_state == TaskState::Unreachable
            })
            .map(task_json)
        }),
        completed_tasks: LazyList(move || {
            framework
                .completed_tasks
                .iter()
                .map(move |task| task_json(task))
        }),
        offers: LazyList(move || offers(state, framework)),
        executors: LazyList(move || {
            let executors = state.executors_of(&framework.id);
            executors.map(|(agent, executor)| ExecutorJson::new(agent, executor))
        }),
        labels: info.labels.map(|labels| labels.labels),
        offer_constraints: Constraints(offer_constraints(framework)),
    }
}

/// The tasks that are not completed, and whose state is selected.
fn uncompleted_tasks<'a>(
    state: &'a State,
    framework: &'a Framework,
    is_selected: fn(TaskState) -> bool,
) -> impl Iterator<Item = &'a Task> {
    state
        .tasks_of(framework)
        .map(AsRef::as_ref)
        .filter(move |task| is_selected(task.state))
}

fn offers<'a>(state: &'a State, framework: &'a Framework) -> impl Iterator<Item = OfferJson<'a>> {
    framework.offers.iter().filter_map(move |id| {
        let offer = state.offer(*id)?;
        Some(OfferJson {
            id: state.cluster()?.offer_id(*id),
            framework_id: offer.framework.as_str(),
            allocation_info: allocation(&offer.role),
            slave_id: offer.agent.as_str(),
            resources: ResourceTotals(offer.resources.clone()),
        })
    })
}

/// Frameworks that have not ended, all or the one with this id.
pub(super) fn registered_frameworks_json<'a>(
    view: &'a View<'a>,
    id: Option<&'a str>,
) -> impl Serialize + 'a {
    LazyList(move || {
        view.state
            .frameworks()
            .filter(move |framework| id.is_none_or(|id| framework.id.as_str() == id))
            .map(move |framework| full_framework_json(view, framework, None))
    })
}

/// Frameworks that ended, all or the one with this id.
pub(super) fn completed_frameworks_json<'a>(
    view: &'a View<'a>,
    id: Option<&'a str>,
) -> impl Serialize + 'a {
    LazyList(move || {
        view.state
            .completed_frameworks()
            .filter(move |ended| id.is_none_or(|id| ended.framework.id.as_str() == id))
            .map(move |ended| full_framework_json(view, &ended.framework, Some(ended.unregistered)))
    })
}

#[cfg(test)]
mod tests {
    use regency_state::model::Capabilities;
    use regency_state::{BeginTerm, Command};
    use regency_types::{ClusterId, Term};
    use regency_workload::framework::{JOBS, SERVICES};
    use serde_json::json;

    use super::*;
    use crate::query::LocalState;
    use crate::query::fixture::{Cluster, identity};

    #[test]
    fn built_in_frameworks_have_the_address_of_the_current_leader() {
        let mut cluster = Cluster::new();
        let outside = cluster.subscribe("eng", Capabilities::default());
        let builtin = [SERVICES, JOBS].map(|it| {
            let id = it.id(&cluster.state);
            cluster.subscribe_as(Some(id), "eng", Capabilities::default())
        });
        for (term, hostname, http, pid) in [
            (
                2,
                "m2.example",
                "10.0.0.2:5050",
                Some("scheduler@10.0.0.2:5050"),
            ),
            (3, "m3.example", "[fd00::3]:5050", None),
        ] {
            let master = MasterInfo {
                hostname: hostname.into(),
                http: http.into(),
                ..cluster.state.term().expect("a term").master.clone()
            };
            cluster.ok(Command::BeginTerm(BeginTerm {
                cluster: ClusterId(7),
                term: Term(term),
                master,
            }));
            let view = View {
                state: &cluster.state,
                local: &LocalState::default(),
                identity: &identity(),
            };
            let address = |id: &str| {
                let response = json!(frameworks(&view, Some(id)));
                let framework = &response["frameworks"][0];
                json!([framework["hostname"], framework["pid"]])
            };
            for id in &builtin {
                assert_eq!(address(id.as_str()), json!([hostname, pid]));
            }
            assert_eq!(address(outside.as_str()), json!(["client.example", null]));
        }
    }
}
