//! Weights of roles: UPDATE_WEIGHTS and `/weights`.

use axum::Router;
use axum::body::{Body, Bytes};
use axum::http::request::Parts;
use axum::http::{Method, Response, Uri};
use axum::response::IntoResponse;
use regency_resources::{Milli, role};
use regency_state::model::{WEIGHT_MAX, WEIGHT_MIN};
use regency_state::{Command, UpdateWeights};
use regency_wire::v1::WeightInfo;
use serde::Serialize;

use super::authorized::Operator;
use super::consistency::view_for_caller;
use super::error::OperatorError;
use super::jsonp::JsonpCallback;
use super::parameters::parse_query;
use super::reply::{
    bad_request, empty_ok, not_allowed, redirect_unless_leader, with_index_and_age,
};
use super::{OperatorContext, OwnedView, route_with_master_prefix};

/// Prefix of the error message for invalid weights.
const ERROR_PREFIX: &str = "Failed to validate update weights request JSON";

pub(super) fn routes<C: OperatorContext>(router: Router<C>) -> Router<C> {
    route_with_master_prefix(router, "/weights", handle_legacy_endpoint::<C>)
}

async fn handle_legacy_endpoint<C: OperatorContext>(
    cx: Operator<C>,
    parts: Parts,
    bytes: Bytes,
) -> Response<Body> {
    match parts.method {
        Method::GET => match show(&cx, &parts).await {
            Ok(response) => response,
            Err(error) => error.into_response(),
        },
        Method::PUT => {
            if let Some(redirection) = redirect_unless_leader(&cx, &parts.uri) {
                return redirection;
            }
            match serde_json::from_slice::<Vec<WeightInfo>>(&bytes) {
                Ok(weights) => update(&cx, &parts.uri, weights).await,
                Err(error) => bad_request(format!(
                    "Failed to parse update weights request JSON '{}': {error}",
                    String::from_utf8_lossy(&bytes)
                )),
            }
        }
        _ => not_allowed(&parts.method, &["GET", "PUT"]),
    }
}

async fn show<C: OperatorContext>(
    cx: &Operator<C>,
    parts: &Parts,
) -> Result<Response<Body>, OperatorError> {
    let parameters = parse_query(parts)?;
    let callback = JsonpCallback::from_parameters(&parameters)?;
    let view = view_for_caller(cx, parts, &parameters).await?;
    Ok(with_index_and_age(
        callback.respond_with_encoded(weights_json(&view)),
        &view,
    ))
}

fn weights_json(view: &OwnedView) -> Vec<u8> {
    #[derive(Serialize)]
    struct Weight<'a> {
        role: &'a str,
        weight: f64,
    }
    let configs = view.state.role_configs();
    let weights: Vec<Weight<'_>> = configs
        .filter_map(|config| {
            Some(Weight {
                role: &config.role,
                weight: config.weight?.to_f64(),
            })
        })
        .collect();
    serde_json::to_vec(&weights).expect("writing to memory and string keys cannot fail")
}

/// Gives roles weights, at the leader.
pub(super) async fn update<C: OperatorContext>(
    cx: &Operator<C>,
    uri: &Uri,
    weight_infos: Vec<WeightInfo>,
) -> Response<Body> {
    if let Some(redirection) = redirect_unless_leader(cx, uri) {
        return redirection;
    }
    let mut weights = Vec::new();
    for info in weight_infos {
        // Mesos trims the role too.
        let name = info.role.as_deref().unwrap_or("").trim().to_owned();
        if let Err(error) = role::validate(&name) {
            return bad_request(format!("{ERROR_PREFIX}: Invalid role '{name}': {error}"));
        }
        match parse_weight(info.weight) {
            Ok(weight) => weights.push((name, weight)),
            Err(error) => {
                return bad_request(format!(
                    "{ERROR_PREFIX} for role '{name}': Invalid weight {error}"
                ));
            }
        }
    }
    let roles: Vec<String> = weights.iter().map(|(role, _)| role.clone()).collect();
    let command = UpdateWeights {
        weights,
        only_if_none_set: false,
    };
    match cx.propose(Command::UpdateWeights(command)).await {
        Ok(Ok(_)) => {
            tracing::info!(?roles, "weights updated by operator");
            empty_ok()
        }
        Ok(Err(refusal)) => bad_request(format!("{ERROR_PREFIX}: {refusal}")),
        Err(error) => error.into_response_for(uri),
    }
}

/// A weight that a role cannot have.
#[derive(Debug, thiserror::Error)]
enum WeightError {
    #[error("'{0}': Weights must be positive")]
    NotPositive(f64),
    #[error("'{0}': Weights must be within {WEIGHT_MIN} and {WEIGHT_MAX}")]
    OutOfRange(f64),
}

/// Validates a weight, and converts it to thousandths, the stored precision.
fn parse_weight(value: f64) -> Result<Milli, WeightError> {
    if value.is_nan() || value <= 0.0 {
        return Err(WeightError::NotPositive(value));
    }
    match Milli::from_f64(value) {
        Ok(weight) if (WEIGHT_MIN..=WEIGHT_MAX).contains(&weight) => Ok(weight),
        _ => Err(WeightError::OutOfRange(value)),
    }
}
