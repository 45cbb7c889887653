//! The compact form of a completed task: what routes, ACLs and engines read of it, without its payload.
//!
//! Fields are selected by their numbers in Mesos' `mesos.proto`, without decoding: the result is part of the replicated
//! state, and must not depend on the fields that a release knows.

use std::sync::Arc;

use bytes::Bytes;
use imbl::Vector;
use prost::DecodeError;
use prost::encoding::{self, DecodeContext, WireType};

use crate::State;
use crate::bounds::{COMPLETED_TASKS_BYTES_MAX, COMPLETED_TASKS_PER_FRAMEWORK_MAX};
use crate::model::{Framework, Task};

/// The treatment of one field of a message.
enum FieldRule {
    Keep,
    Drop,
    Compact(MessageRule),
}

/// The treatment of each field of one message type, by field number.
type MessageRule = fn(u32) -> FieldRule;

fn task_info(field: u32) -> FieldRule {
    match field {
        5 => FieldRule::Compact(executor_info),
        7 => FieldRule::Compact(command_info),
        // Name and ids; health_check, container, labels, discovery and kill_policy; limits.
        1..=3 | 8..=12 | 15 => FieldRule::Keep,
        _ => FieldRule::Drop,
    }
}

fn executor_info(field: u32) -> FieldRule {
    match field {
        // executor_id and type.
        1 | 15 => FieldRule::Keep,
        7 => FieldRule::Compact(command_info),
        _ => FieldRule::Drop,
    }
}

fn command_info(field: u32) -> FieldRule {
    match field {
        // value, user, shell and arguments.
        3 | 5..=7 => FieldRule::Keep,
        _ => FieldRule::Drop,
    }
}

fn task_status(field: u32) -> FieldRule {
    match field {
        // data.
        3 => FieldRule::Drop,
        _ => FieldRule::Keep,
    }
}

/// Copies the fields of an encoded message that `rule` keeps, and compacts nested messages by their own rules.
fn select_fields(mut message: &[u8], rule: MessageRule) -> Result<Vec<u8>, DecodeError> {
    let mut selected = Vec::new();
    while !message.is_empty() {
        // Decoding advances `message` to the next field. `start` stays at this field's key, and `value` after it.
        let start = message;
        let (number, wire_type) = encoding::decode_key(&mut message)?;
        let mut value = message;
        encoding::skip_field(wire_type, number, &mut message, DecodeContext::default())?;
        match rule(number) {
            FieldRule::Keep => selected.extend(&start[..start.len() - message.len()]),
            FieldRule::Compact(rule) if wire_type == WireType::LengthDelimited => {
                let length = prost::decode_length_delimiter(&mut value)?;
                let nested = select_fields(&value[..length], rule)?;
                encoding::bytes::encode(number, &nested, &mut selected);
            }
            FieldRule::Compact(_) | FieldRule::Drop => {}
        }
    }
    Ok(selected)
}

/// Bytes that are no protobuf message stay as they are.
fn compact(message: &Bytes, rule: MessageRule) -> Bytes {
    match select_fields(message, rule) {
        Ok(selected) => Bytes::copy_from_slice(&selected),
        Err(_) => message.clone(),
    }
}

pub(crate) fn compact_status(status: &Bytes) -> Bytes {
    compact(status, task_status)
}

fn size_bytes(task: &Arc<Task>) -> usize {
    task.name.len() + task.info.len() + task.status.len()
}

/// Appends a task to a framework's history, and removes the oldest ones beyond the bound in bytes.
pub(crate) fn push_compacted(history: &mut Vector<Arc<Task>>, mut task: Arc<Task>) {
    let record = Arc::make_mut(&mut task);
    record.info = compact(&record.info.to_bytes(), task_info).into();
    record.status = compact_status(&record.status);
    // Summing the history for every task would be slow, so only a large task does it, and trims the history to half of
    // the bound. The small tasks that follow fit into the other half, because the number of tasks is limited too.
    let half = COMPLETED_TASKS_BYTES_MAX / 2;
    let small_task_bytes_max = half / COMPLETED_TASKS_PER_FRAMEWORK_MAX;
    if size_bytes(&task) > small_task_bytes_max {
        let mut bytes: usize = history.iter().chain([&task]).map(size_bytes).sum();
        while bytes > half
            && let Some(oldest) = history.pop_front()
        {
            bytes -= size_bytes(&oldest);
        }
    }
    history.push_back(task);
}

/// Compacts the tasks that completed before the cluster reached the feature level that enables compaction.
pub(crate) fn compact_all(state: &mut State) {
    let convert = |framework: &mut Framework| {
        for task in std::mem::take(&mut framework.completed_tasks) {
            push_compacted(&mut framework.completed_tasks, task);
        }
    };
    for id in state.frameworks.clone().keys() {
        convert(state.framework_mut(id).expect("it is listed"));
    }
    for ended in state.completed_frameworks.iter_mut() {
        convert(&mut Arc::make_mut(ended).framework);
    }
}
