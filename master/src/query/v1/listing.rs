//! The responses that list all tasks or agents, written piece by piece so that they are never whole in memory.

use std::io::{self, Write};

use prost::Message as _;
use regency_wire::ContentType;
use regency_wire::json::AsJson;
use regency_wire::v1::master::Response;
use regency_wire::v1::master::response::{GetAgents, GetState, GetTasks, Type};
use regency_wire::{WireMessage, encode};

use super::{agents, answer, executors, frameworks, tasks};
use crate::query::View;

/// Maximum number of items of each list in one protobuf message.
const ITEMS_PER_CHUNK: usize = 1_000;

/// Writes the same message as [`answer`] gives.
///
/// # Errors
/// If writing to `out` fails.
pub(crate) fn write_answer(
    view: &View<'_>,
    response_type: Type,
    content: ContentType,
    out: &mut impl Write,
) -> io::Result<()> {
    match (response_type, content) {
        (Type::GetState | Type::GetTasks | Type::GetAgents, ContentType::Json) => {
            write_json(view, response_type, out)
        }
        (Type::GetState | Type::GetTasks | Type::GetAgents, ContentType::Protobuf) => {
            write_protobuf(view, response_type, ITEMS_PER_CHUNK, out)
        }
        _ => out.write_all(&encode(content, &answer(view, response_type))),
    }
}

/// Writes the response as several messages with at most `n_items` per list. Parsers merge concatenated messages and
/// append their lists; see "Last One Wins" in protobuf's encoding guide.
fn write_protobuf(
    view: &View<'_>,
    response_type: Type,
    n_items: usize,
    out: &mut impl Write,
) -> io::Result<()> {
    let mut reachable = tasks::reachable(view).fuse();
    let mut unreachable = tasks::unreachable(view).fuse();
    let mut completed = tasks::completed(view).fuse();
    let mut agents = agents::registered(view).fuse();
    let lists_tasks = response_type != Type::GetAgents;
    let lists_agents = response_type != Type::GetTasks;
    let mut is_first = true;
    loop {
        let get_tasks = lists_tasks.then(|| GetTasks {
            tasks: reachable.by_ref().take(n_items).collect(),
            unreachable_tasks: unreachable.by_ref().take(n_items).collect(),
            completed_tasks: completed.by_ref().take(n_items).collect(),
            ..GetTasks::default()
        });
        let get_agents = lists_agents.then(|| GetAgents {
            agents: agents.by_ref().take(n_items).collect(),
            recovered_agents: Vec::new(),
        });
        let has_tasks = get_tasks
            .as_ref()
            .is_some_and(|it| *it != GetTasks::default());
        let has_agents = get_agents.as_ref().is_some_and(|it| !it.agents.is_empty());
        // The first message is written even if all lists are empty.
        if !(is_first || has_tasks || has_agents) {
            return Ok(());
        }
        let mut chunk = Response {
            r#type: Some(response_type as i32),
            ..Response::default()
        };
        if response_type == Type::GetState {
            chunk.get_state = Some(GetState {
                get_tasks,
                get_executors: is_first.then(|| executors::get(view)),
                get_frameworks: is_first.then(|| frameworks::get(view)),
                get_agents,
            });
        } else {
            chunk.get_tasks = get_tasks;
            chunk.get_agents = get_agents;
        }
        out.write_all(&chunk.encode_to_vec())?;
        is_first = false;
    }
}

fn write_json(view: &View<'_>, response_type: Type, out: &mut impl Write) -> io::Result<()> {
    write!(out, r#"{{"type":"{}","#, response_type.as_str_name())?;
    match response_type {
        Type::GetTasks => write_tasks(view, out)?,
        Type::GetAgents => write_agents(view, out)?,
        _ => {
            out.write_all(br#""get_state":{"#)?;
            write_tasks(view, out)?;
            out.write_all(br#","get_executors":"#)?;
            serde_json::to_writer(&mut *out, &AsJson(&executors::get(view)))?;
            out.write_all(br#","get_frameworks":"#)?;
            serde_json::to_writer(&mut *out, &AsJson(&frameworks::get(view)))?;
            out.write_all(b",")?;
            write_agents(view, out)?;
            out.write_all(b"}")?;
        }
    }
    out.write_all(b"}")
}

fn write_tasks(view: &View<'_>, out: &mut impl Write) -> io::Result<()> {
    write_list(r#""get_tasks":{"tasks":"#, tasks::reachable(view), out)?;
    write_list(r#","unreachable_tasks":"#, tasks::unreachable(view), out)?;
    write_list(r#","completed_tasks":"#, tasks::completed(view), out)?;
    out.write_all(b"}")
}

fn write_agents(view: &View<'_>, out: &mut impl Write) -> io::Result<()> {
    write_list(r#""get_agents":{"agents":"#, agents::registered(view), out)?;
    out.write_all(br#","recovered_agents":[]}"#)
}

fn write_list(
    prefix: &str,
    items: impl Iterator<Item: WireMessage>,
    out: &mut impl Write,
) -> io::Result<()> {
    write!(out, "{prefix}[")?;
    for (n, item) in items.enumerate() {
        if n > 0 {
            out.write_all(b",")?;
        }
        serde_json::to_writer(&mut *out, &AsJson(&item))?;
    }
    out.write_all(b"]")
}

#[cfg(test)]
mod tests {
    use regency_state::model::Capabilities;
    use regency_types::TaskState;
    use serde_json::Value;

    use super::*;
    use crate::query::LocalState;
    use crate::query::fixture::{Cluster, identity};

    #[test]
    fn a_listing_in_pieces_is_the_whole_answer() {
        let mut cluster = Cluster::new();
        let check = |cluster: &Cluster| {
            let local = LocalState::default();
            let identity = identity();
            let view = View {
                state: &cluster.state,
                local: &local,
                identity: &identity,
            };
            for response_type in [Type::GetState, Type::GetTasks, Type::GetAgents] {
                let whole = answer(&view, response_type);
                let mut json = Vec::new();
                write_json(&view, response_type, &mut json).expect("written");
                let parse = |bytes: &[u8]| serde_json::from_slice::<Value>(bytes).expect("JSON");
                assert_eq!(parse(&json), parse(&encode(ContentType::Json, &whole)));
                for n_items in [1, 2, ITEMS_PER_CHUNK] {
                    let mut pieces = Vec::new();
                    write_protobuf(&view, response_type, n_items, &mut pieces).expect("written");
                    assert_eq!(Response::decode(&pieces[..]).expect("protobuf"), whole);
                }
            }
        };
        check(&cluster);
        let aware = Capabilities {
            partition_aware: true,
            ..Capabilities::default()
        };
        let framework = cluster.subscribe("eng", aware);
        for n in 1..=5 {
            let agent = cluster.agent(n, "cpus:2;mem:64");
            let id = format!("t{n}");
            cluster.launch(
                &framework,
                "eng",
                &agent,
                vec![(Cluster::task_info(&id), "cpus:1")],
            );
        }
        cluster.run_through(
            &Cluster::key(&framework, "t1"),
            &[TaskState::Running, TaskState::Finished],
        );
        cluster.lose_agent(&Cluster::key(&framework, "t2"));
        check(&cluster);
    }
}
