//! Maintenance of machines: the v1 calls and the legacy endpoints.
//!
//! | path (each also below `/master`) | what |
//! |---|---|
//! | `/maintenance/schedule` | GET returns the schedule, POST replaces it |
//! | `/maintenance/status` | machines that are down or draining, with the frameworks' responses to inverse offers |
//! | `/machine/down` `/machine/up` | POST of a list of machines |

use std::net::IpAddr;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::http::request::Parts;
use axum::http::{Method, Response, Uri};
use axum::response::IntoResponse;
use regency_state::model::{MachineId, MaintenanceWindow, Unavailability};
use regency_state::{Command, StartMaintenance, StopMaintenance, UpdateMaintenance};
use regency_wire::v1::maintenance::Schedule;
use regency_wire::v1::master::Call;
use regency_wire::v1::master::call::Type;
use regency_wire::{json, v1};

use super::authorized::Operator;
use super::consistency::view_for_caller;
use super::error::OperatorError;
use super::jsonp::{JsonpCallback, to_json};
use super::parameters::parse_query;
use super::reply::{
    bad_request, empty_ok, not_allowed, redirect_unless_leader, with_index_and_age,
};
use super::{OperatorContext, route_with_master_prefix};
use crate::api::responses::only_post;
use crate::query::maintenance;

/// A defect in a `MachineID`.
#[derive(Debug, thiserror::Error)]
enum MachineIdError {
    #[error("'ip' of a machine is no address: '{0}'")]
    Ip(String),
    #[error("Both 'hostname' and 'ip' for a machine are empty")]
    Empty,
}

pub(super) fn routes<C: OperatorContext>(router: Router<C>) -> Router<C> {
    let router = route_with_master_prefix(router, "/maintenance/schedule", schedule::<C>);
    let router = route_with_master_prefix(router, "/maintenance/status", status::<C>);
    let router = route_with_master_prefix(router, "/machine/down", down::<C>);
    route_with_master_prefix(router, "/machine/up", up::<C>)
}

async fn schedule<C: OperatorContext>(
    cx: Operator<C>,
    parts: Parts,
    bytes: Bytes,
) -> Result<Response<Body>, OperatorError> {
    match parts.method {
        Method::GET => read(&cx, &parts, |state| to_json(&maintenance::schedule(state))).await,
        Method::POST => {
            if let Some(redirection) = redirect_unless_leader(&cx, &parts.uri) {
                return Ok(redirection);
            }
            let schedule: Schedule = json::from_slice(&bytes)
                .map_err(|error| OperatorError::Malformed(error.to_string()))?;
            Ok(propose(&cx, &parts.uri, update_schedule_command(&schedule)).await)
        }
        _ => Ok(not_allowed(&parts.method, &["GET", "POST"])),
    }
}

async fn status<C: OperatorContext>(
    cx: Operator<C>,
    parts: Parts,
) -> Result<Response<Body>, OperatorError> {
    match parts.method {
        Method::GET => read(&cx, &parts, |state| to_json(&maintenance::status(state))).await,
        _ => Ok(not_allowed(&parts.method, &["GET"])),
    }
}

async fn down<C: OperatorContext>(cx: Operator<C>, parts: Parts, bytes: Bytes) -> Response<Body> {
    handle_machine_list(&cx, &parts, &bytes, start_maintenance_command).await
}

async fn up<C: OperatorContext>(cx: Operator<C>, parts: Parts, bytes: Bytes) -> Response<Body> {
    handle_machine_list(&cx, &parts, &bytes, stop_maintenance_command).await
}

async fn read<C: OperatorContext>(
    cx: &Operator<C>,
    parts: &Parts,
    answer: impl FnOnce(&regency_state::State) -> Vec<u8>,
) -> Result<Response<Body>, OperatorError> {
    let parameters = parse_query(parts)?;
    let callback = JsonpCallback::from_parameters(&parameters)?;
    let view = view_for_caller(cx, parts, &parameters).await?;
    let response = callback.respond_with_encoded(answer(&view.state));
    Ok(with_index_and_age(response, &view))
}

/// Handles a POST of a list of machines, and proposes what `command` makes of it.
async fn handle_machine_list<C: OperatorContext>(
    cx: &Operator<C>,
    parts: &Parts,
    bytes: &[u8],
    command: fn(&[v1::MachineId]) -> Result<Command, MachineIdError>,
) -> Response<Body> {
    if let Some(redirection) = redirect_unless_leader(cx, &parts.uri) {
        return redirection;
    }
    if parts.method != Method::POST {
        return only_post(&parts.method);
    }
    match serde_json::from_slice::<Vec<v1::MachineId>>(bytes) {
        Ok(machines) => propose(cx, &parts.uri, command(&machines)).await,
        Err(error) => bad_request(format!("Expecting a list of machines: {error}")),
    }
}

/// Carries out a v1 call about maintenance, at the leader.
pub(super) async fn carry_out<C: OperatorContext>(
    cx: &Operator<C>,
    uri: &Uri,
    call: &Call,
    call_type: Type,
) -> Response<Body> {
    if let Some(redirection) = redirect_unless_leader(cx, uri) {
        return redirection;
    }
    let command = match call_type {
        Type::UpdateMaintenanceSchedule => {
            let part = call.update_maintenance_schedule.as_ref();
            part.map(|part| update_schedule_command(&part.schedule))
        }
        Type::StartMaintenance => {
            let part = call.start_maintenance.as_ref();
            part.map(|part| start_maintenance_command(&part.machines))
        }
        Type::StopMaintenance => {
            let part = call.stop_maintenance.as_ref();
            part.map(|part| stop_maintenance_command(&part.machines))
        }
        _ => None,
    };
    match command {
        Some(command) => propose(cx, uri, command).await,
        None => OperatorError::NotImplemented(call_type.as_str_name().to_owned()).into_response(),
    }
}

/// Commits a command. An invalid machine id and a refusal by the state are both answered with 400.
async fn propose<C: OperatorContext>(
    cx: &Operator<C>,
    uri: &Uri,
    command: Result<Command, MachineIdError>,
) -> Response<Body> {
    let command = match command {
        Ok(command) => command,
        Err(error) => return bad_request(error.to_string()),
    };
    let name = command.name();
    match cx.propose(command).await {
        Ok(Ok(_)) => {
            tracing::info!(command = name, "maintenance changed by operator");
            empty_ok()
        }
        Ok(Err(refusal)) => bad_request(refusal.to_string()),
        Err(error) => error.into_response_for(uri),
    }
}

fn update_schedule_command(schedule: &Schedule) -> Result<Command, MachineIdError> {
    let windows = schedule.windows.iter().map(|window| {
        let unavailability = &window.unavailability;
        Ok(MaintenanceWindow {
            machines: machine_ids(&window.machine_ids)?,
            unavailability: Unavailability {
                start_ns: unavailability.start.nanoseconds,
                duration_ns: unavailability.duration.as_ref().map(|d| d.nanoseconds),
            },
        })
    });
    let windows = windows.collect::<Result<_, MachineIdError>>()?;
    Ok(Command::UpdateMaintenance(UpdateMaintenance { windows }))
}

fn start_maintenance_command(machines: &[v1::MachineId]) -> Result<Command, MachineIdError> {
    let machines = machine_ids(machines)?;
    Ok(Command::StartMaintenance(StartMaintenance { machines }))
}

fn stop_maintenance_command(machines: &[v1::MachineId]) -> Result<Command, MachineIdError> {
    let machines = machine_ids(machines)?;
    Ok(Command::StopMaintenance(StopMaintenance { machines }))
}

fn machine_ids(machines: &[v1::MachineId]) -> Result<Vec<MachineId>, MachineIdError> {
    machines.iter().map(normalize_machine_id).collect()
}

/// Normalizes a machine id: the host name in lower case, the IP address in its canonical form.
fn normalize_machine_id(machine: &v1::MachineId) -> Result<MachineId, MachineIdError> {
    let non_empty = |part: &Option<String>| part.clone().filter(|text| !text.is_empty());
    let ip = non_empty(&machine.ip).map(|text| {
        let ip = text.parse::<IpAddr>();
        ip.map_err(|_| MachineIdError::Ip(text))
    });
    let id = MachineId {
        hostname: non_empty(&machine.hostname).map(|name| name.to_lowercase()),
        ip: ip.transpose()?.map(|ip| ip.to_string()),
    };
    if id == MachineId::default() {
        return Err(MachineIdError::Empty);
    }
    Ok(id)
}
