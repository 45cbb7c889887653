//! The leader's log events about agents and frameworks, derived from the changes of each entry.
//!
//! They come from comparing the states before and after the entry, so an event is logged whatever caused it, and only
//! once it is committed.

use regency_state::model::{Agent, AgentPhase, Framework, FrameworkPhase};
use regency_state::{Difference, State};
use regency_telemetry::ClusterEvent;

/// Logs what one entry changed.
pub(crate) fn log(before: &State, after: &State) {
    for event in events(before, after) {
        event.log();
    }
}

fn events(before: &State, after: &State) -> Vec<ClusterEvent> {
    let mut events = Vec::new();
    for agent in after.agents_since(before) {
        push_agent_events(&agent, &mut events);
    }
    for framework in after.frameworks_since(before) {
        events.extend(framework_event(&framework, after));
    }
    events
}

fn push_agent_events(difference: &Difference<'_, Agent>, events: &mut Vec<ClusterEvent>) {
    match (difference.before, difference.after) {
        (None, Some(new)) => events.push(ClusterEvent::AgentRegistered {
            agent_id: new.id.to_string(),
            hostname: new.spec.hostname.clone(),
            address: new.spec.address.clone(),
        }),
        (Some(old), None) => events.push(ClusterEvent::AgentGone {
            agent_id: old.id.to_string(),
            hostname: old.spec.hostname.clone(),
            tasks: old.tasks.len() as u64,
        }),
        (Some(old), Some(new)) => {
            events.extend(phase_event(old, new));
            events.extend(drain_or_activation_event(old, new));
        }
        (None, None) => {}
    }
}

fn phase_event(old: &Agent, new: &Agent) -> Option<ClusterEvent> {
    use AgentPhase::{Down, Registered, Unreachable};
    let agent_id = || new.id.to_string();
    let hostname = || new.spec.hostname.clone();
    // Counted before the change, because an agent that is lost has no tasks afterwards.
    let tasks = old.tasks.len() as u64;
    match (&old.phase, &new.phase) {
        (Registered, Unreachable { .. }) => Some(ClusterEvent::AgentUnreachable {
            agent_id: agent_id(),
            hostname: hostname(),
            tasks,
        }),
        (Registered | Unreachable { .. }, Down { .. }) => Some(ClusterEvent::AgentDown {
            agent_id: agent_id(),
            hostname: hostname(),
            tasks,
        }),
        (Unreachable { .. } | Down { .. }, Registered) => Some(ClusterEvent::AgentBack {
            agent_id: agent_id(),
            hostname: hostname(),
            tasks: new.tasks.len() as u64,
        }),
        _ => None,
    }
}

fn drain_or_activation_event(old: &Agent, new: &Agent) -> Option<ClusterEvent> {
    let agent_id = new.id.to_string();
    let hostname = new.spec.hostname.clone();
    let progress = |agent: &Agent| agent.drain.as_ref().map(|drain| drain.progress);
    if progress(old) != progress(new) && new.drain.is_some() {
        Some(if new.is_draining() {
            ClusterEvent::AgentDraining {
                agent_id,
                hostname,
                tasks: old.tasks.len() as u64,
            }
        } else {
            ClusterEvent::AgentDrained { agent_id, hostname }
        })
    } else if old.deactivated != new.deactivated {
        Some(if new.deactivated {
            ClusterEvent::AgentDeactivated { agent_id, hostname }
        } else {
            ClusterEvent::AgentReactivated { agent_id, hostname }
        })
    } else {
        None
    }
}

fn framework_event(difference: &Difference<'_, Framework>, after: &State) -> Option<ClusterEvent> {
    let old = difference.before;
    let new = difference.after;
    let framework = new.or(old)?;
    let framework_id = framework.id.to_string();
    let name = framework.spec.name.clone();
    let tasks = old.unwrap_or(framework).tasks.len() as u64;
    let Some(new) = new else {
        let has_timed_out = matches!(framework.phase, FrameworkPhase::Disconnected { deadline, .. }
            if deadline <= after.now());
        return Some(ClusterEvent::FrameworkRemoved {
            framework_id,
            name,
            tasks,
            reason: if has_timed_out {
                "failover_timeout"
            } else {
                "torn_down"
            }
            .to_owned(),
        });
    };
    let old_stream = old.and_then(|old| old.stream());
    match new.phase {
        FrameworkPhase::Subscribed { stream: new_stream } if old_stream != Some(new_stream) => {
            let roles: Vec<&str> = new.spec.roles.iter().map(String::as_str).collect();
            Some(ClusterEvent::FrameworkSubscribed {
                framework_id,
                name,
                roles: roles.join(","),
            })
        }
        FrameworkPhase::Disconnected { .. } if old_stream.is_some() => {
            Some(ClusterEvent::FrameworkDisconnected {
                framework_id,
                name,
                tasks,
                failover_timeout_seconds: new.spec.failover_timeout.0 / 1000,
            })
        }
        FrameworkPhase::Subscribed { .. } | FrameworkPhase::Disconnected { .. } => None,
    }
}

#[cfg(test)]
mod tests {
    use regency_state::model::Capabilities;
    use regency_state::{
        Command, DeactivateAgent, DrainAgent, FrameworkDisconnected, MarkAgentGone,
        MarkAgentUnreachable, ReactivateAgent, SuspectAgents, TeardownFramework,
    };
    use regency_types::ClusterTime;

    use super::*;
    use crate::query::fixture::Cluster;

    /// The names of the events that an action brings about.
    fn names(cluster: &mut Cluster, act: impl FnOnce(&mut Cluster)) -> Vec<String> {
        let before = cluster.state.clone();
        act(cluster);
        let events = events(&before, &cluster.state);
        let name = |event: &ClusterEvent| {
            let text = format!("{event:?}");
            text.split(' ').next().unwrap_or_default().to_owned()
        };
        events.iter().map(name).collect()
    }

    #[test]
    fn agents_come_and_go_with_an_event_each() {
        let mut cluster = Cluster::new();
        let registered = names(&mut cluster, |cluster| {
            cluster.agent(1, "cpus:2");
        });
        assert_eq!(registered, ["AgentRegistered"]);
        let agent = cluster.state.agents().next().expect("one").id.clone();
        let id = || agent.clone();
        let suspect = vec![(id(), ClusterTime(cluster.at))];
        for (command, expect) in [
            (
                Command::DeactivateAgent(DeactivateAgent { agent: id() }),
                &["AgentDeactivated"][..],
            ),
            (
                Command::ReactivateAgent(ReactivateAgent { agent: id() }),
                &["AgentReactivated"],
            ),
            (
                Command::DrainAgent(DrainAgent {
                    agent: id(),
                    max_grace: None,
                    mark_gone: false,
                }),
                &["AgentDraining"],
            ),
            (
                Command::SuspectAgents(SuspectAgents { agents: suspect }),
                &[],
            ),
            (
                Command::MarkAgentUnreachable(MarkAgentUnreachable { agent: id() }),
                &["AgentUnreachable"],
            ),
            (
                Command::MarkAgentGone(MarkAgentGone { agent: id() }),
                &["AgentGone"],
            ),
        ] {
            let name = command.name();
            let seen = names(&mut cluster, |cluster| {
                cluster.ok(command);
            });
            assert_eq!(seen, expect, "{name}");
        }
    }

    #[test]
    fn frameworks_come_and_go_with_an_event_each() {
        let mut cluster = Cluster::new();
        let seen = names(&mut cluster, |cluster| {
            cluster.subscribe("eng", Capabilities::default());
        });
        assert_eq!(seen, ["FrameworkSubscribed"]);
        let id = cluster.state.frameworks().next().expect("one").id.clone();
        let again = names(&mut cluster, |cluster| {
            cluster.subscribe_as(Some(id.clone()), "eng", Capabilities::default());
        });
        assert_eq!(again, ["FrameworkSubscribed"]);
        let framework = cluster.state.framework(&id).expect("it came again");
        let stream = framework.stream().expect("open");
        let left = names(&mut cluster, |cluster| {
            cluster.ok(Command::FrameworkDisconnected(FrameworkDisconnected {
                framework: id.clone(),
                stream,
            }));
        });
        assert_eq!(left, ["FrameworkDisconnected"]);
        let before = cluster.state.clone();
        cluster.ok(Command::TeardownFramework(TeardownFramework {
            framework: id,
        }));
        let [ClusterEvent::FrameworkRemoved { reason, .. }] = &events(&before, &cluster.state)[..]
        else {
            panic!("it was removed");
        };
        assert_eq!(reason, "torn_down");
    }
}
