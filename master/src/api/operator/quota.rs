//! Quota calls of the v1 operator API, and the legacy `/quota` endpoint.
//!
//! Every master serves reads. A write is validated when its entry is applied, so the response refers to the state at
//! that entry. A 200 means that it is committed and that conflicting offers are rescinded.
//!
//! `propose` returns two nested results: the outer error is a failure to commit, the inner one a refusal by the state.

use std::collections::BTreeMap;

use anyhow::{anyhow, bail};
use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::Path;
use axum::http::request::Parts;
use axum::http::{Method, Response, StatusCode, Uri};
use axum::response::IntoResponse;
use regency_resources::{Milli, Quantities};
use regency_state::model::Quota;
use regency_state::{Command, QuotaConfig, Refusal, RemoveQuota, SetQuota, UpdateQuota};
use regency_wire::json::{self, JsonError};
use regency_wire::resources::entries_from_wire;
use regency_wire::v1::master::call;
use regency_wire::v1::quota::QuotaRequest;
use regency_wire::v1::value::Scalar;

use super::authorized::Operator;
use super::consistency::filtered_view;
use super::error::OperatorError;
use super::jsonp::JsonpCallback;
use super::parameters::parse_query;
use super::reply::{
    bad_request, empty_ok, not_allowed, redirect_unless_leader, with_index_and_age,
};
use super::{OperatorContext, route_with_master_prefix};
use crate::access::view_filter::ViewFilter;
use crate::api::responses::text;
use crate::query::v1::quota_status;

const METHODS: &[&str] = &["GET", "POST", "DELETE"];

pub(super) fn routes<C: OperatorContext>(router: Router<C>) -> Router<C> {
    let without_role = |cx: Operator<C>, parts: Parts, bytes: Bytes| async move {
        handle_legacy_endpoint(&cx, &parts, &bytes, None).await
    };
    let with_role = |cx: Operator<C>, Path(role): Path<String>, parts: Parts, bytes: Bytes| async move {
        handle_legacy_endpoint(&cx, &parts, &bytes, Some(role)).await
    };
    let router = route_with_master_prefix(router, "/quota", without_role);
    route_with_master_prefix(router, "/quota/{role}", with_role)
}

async fn handle_legacy_endpoint<C: OperatorContext>(
    cx: &Operator<C>,
    parts: &Parts,
    bytes: &[u8],
    role: Option<String>,
) -> Response<Body> {
    match parts.method {
        Method::GET => match show(cx, parts).await {
            Ok(response) => response,
            Err(error) => error.into_response(),
        },
        Method::POST => set_from_json(cx, &parts.uri, bytes).await,
        Method::DELETE => match role {
            Some(role) => {
                let error_prefix =
                    format!("Failed to remove quota for path '/master/quota/{role}'");
                remove_quota(cx, &parts.uri, role, &error_prefix).await
            }
            None => bad_request("Failed to remove quota: the path '/master/quota' names no role"),
        },
        _ => not_allowed(&parts.method, METHODS),
    }
}

async fn show<C: OperatorContext>(
    cx: &Operator<C>,
    parts: &Parts,
) -> Result<Response<Body>, OperatorError> {
    let parameters = parse_query(parts)?;
    let callback = JsonpCallback::from_parameters(&parameters)?;
    let view = filtered_view(ViewFilter::for_quotas(&cx.caller), cx, parts, &parameters).await?;
    let json = json::to_vec(&quota_status(&view.view()));
    Ok(with_index_and_age(
        callback.respond_with_encoded(json),
        &view,
    ))
}

async fn set_from_json<C: OperatorContext>(
    cx: &Operator<C>,
    uri: &Uri,
    bytes: &[u8],
) -> Response<Body> {
    if let Some(redirection) = redirect_unless_leader(cx, uri) {
        return redirection;
    }
    let body = String::from_utf8_lossy(bytes);
    match json::from_slice::<QuotaRequest>(bytes) {
        Ok(request) => set(cx, uri, &request).await,
        Err(error @ JsonError::Syntax { .. }) => bad_request(format!(
            "Failed to parse set quota request JSON '{body}': {error}"
        )),
        Err(error @ JsonError::Mismatch(_)) => bad_request(format!(
            "Failed to convert set quota request JSON '{body}' to protobuf: {error}"
        )),
    }
}

/// UPDATE_QUOTA.
pub(super) async fn update<C: OperatorContext>(
    cx: &Operator<C>,
    uri: &Uri,
    arguments: call::UpdateQuota,
) -> Response<Body> {
    if let Some(redirection) = redirect_unless_leader(cx, uri) {
        return redirection;
    }
    let invalid = |reason: String| bad_request(format!("Invalid QuotaConfig: {reason}"));
    let force = arguments.force.unwrap_or(false);
    let mut configs = Vec::new();
    for config in arguments.quota_configs {
        let quota = match (
            parse_amounts("guarantees", &config.role, &config.guarantees),
            parse_amounts("limits", &config.role, &config.limits),
        ) {
            (Ok(guarantees), Ok(limits)) => Quota {
                guarantees: guarantees.into(),
                limits,
            },
            (Err(error), _) | (_, Err(error)) => return invalid(error.to_string()),
        };
        configs.push(QuotaConfig {
            role: config.role,
            quota,
        });
    }
    let roles: Vec<String> = configs.iter().map(|config| config.role.clone()).collect();
    match cx
        .propose(Command::UpdateQuota(UpdateQuota { configs, force }))
        .await
    {
        Ok(Ok(_)) => {
            tracing::info!(?roles, force, "quotas updated by operator");
            empty_ok()
        }
        Ok(Err(refusal)) => invalid(refusal.to_string()),
        Err(error) => error.into_response_for(uri),
    }
}

fn parse_amounts(
    field: &str,
    role: &str,
    scalars: &BTreeMap<String, Scalar>,
) -> anyhow::Result<BTreeMap<String, Milli>> {
    let convert = |(name, scalar): (&String, &Scalar)| {
        let amount = Milli::amount_from_f64(scalar.value)
            .map_err(|error| anyhow!("'{field}' of role '{role}': '{name}': {error}"))?;
        Ok((name.clone(), amount))
    };
    scalars.iter().map(convert).collect()
}

/// SET_QUOTA and `POST /quota`. A guarantee above the cluster's capacity is a 409, as in Mesos.
pub(super) async fn set<C: OperatorContext>(
    cx: &Operator<C>,
    uri: &Uri,
    request: &QuotaRequest,
) -> Response<Body> {
    if let Some(redirection) = redirect_unless_leader(cx, uri) {
        return redirection;
    }
    let invalid =
        |reason: String| bad_request(format!("Failed to validate set quota request: {reason}"));
    let Some(role) = request.role.clone() else {
        return invalid("'role' is not set".to_owned());
    };
    let guarantee = match parse_guarantee(request) {
        Ok(guarantee) => guarantee,
        Err(error) => return invalid(error.to_string()),
    };
    let command = SetQuota {
        role: role.clone(),
        guarantee,
        force: request.force.unwrap_or(false),
    };
    match cx.propose(Command::SetQuota(command)).await {
        Ok(Ok(_)) => {
            tracing::info!(role, "quota set by operator");
            empty_ok()
        }
        Ok(Err(refusal @ Refusal::QuotaOvercommitted(_))) => {
            let reason = format!("Failed to set quota: {refusal}");
            text(StatusCode::CONFLICT, reason)
        }
        Ok(Err(refusal)) => invalid(refusal.to_string()),
        Err(error) => error.into_response_for(uri),
    }
}

/// The guarantee of a request: plain scalars, each name once.
fn parse_guarantee(request: &QuotaRequest) -> anyhow::Result<Quantities> {
    let entries = entries_from_wire(&request.guarantee)
        .map_err(|error| anyhow!("'guarantee' is invalid: {error}"))?;
    let mut sum = Quantities::new();
    for (key, value) in entries {
        let is_plain = key.reservations.is_empty()
            && key.disk.is_none()
            && key.provider_id.is_none()
            && !key.revocable
            && !key.shared;
        let Some(amount) = value.as_scalar().filter(|_| is_plain) else {
            bail!(
                "'guarantee' has '{}', which is not a plain scalar",
                key.name
            );
        };
        if sum.has(&key.name) {
            bail!("'guarantee' has '{}' twice", key.name);
        }
        sum.add(&key.name, amount);
    }
    Ok(sum)
}

/// REMOVE_QUOTA.
pub(super) async fn remove<C: OperatorContext>(
    cx: &Operator<C>,
    uri: &Uri,
    role: String,
) -> Response<Body> {
    remove_quota(cx, uri, role, "Failed to remove quota").await
}

/// Removes the quota of a role. The message of a refusal begins with `error_prefix`.
async fn remove_quota<C: OperatorContext>(
    cx: &Operator<C>,
    uri: &Uri,
    role: String,
    error_prefix: &str,
) -> Response<Body> {
    if let Some(redirection) = redirect_unless_leader(cx, uri) {
        return redirection;
    }
    let command = Command::RemoveQuota(RemoveQuota { role: role.clone() });
    match cx.propose(command).await {
        Ok(Ok(_)) => {
            tracing::info!(role, "quota removed by operator");
            empty_ok()
        }
        Ok(Err(refusal)) => bad_request(format!("{error_prefix}: {refusal}")),
        Err(error) => error.into_response_for(uri),
    }
}
