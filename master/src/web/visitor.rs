//! API requests on behalf of the visitor of a web page, so that the API's ACLs decide what the visitor may see and do.

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::FromRequestParts;
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::http::{Extensions, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use regency_auth::Caller;
use serde::de::DeserializeOwned;
use tower::ServiceExt as _;

use crate::api::agent_file;
use crate::context::MasterContext;

/// The identity and credentials of the client that requested a page.
#[derive(Debug, Clone)]
pub(super) struct Visitor {
    pub(super) caller: Caller,
    extensions: Extensions,
    authorization: Option<HeaderValue>,
}

/// A request with a JSON body.
#[derive(Debug)]
pub(super) struct ApiRequest {
    pub(super) method: Method,
    /// Path and query.
    pub(super) target: String,
    pub(super) body: serde_json::Value,
}

impl ApiRequest {
    pub(super) fn post(target: impl Into<String>, body: serde_json::Value) -> Self {
        Self {
            method: Method::POST,
            target: target.into(),
            body,
        }
    }
}

/// A request that was refused or failed.
#[derive(Debug, Clone)]
pub(super) struct ApiFailure {
    pub(super) code: StatusCode,
    pub(super) message: String,
}

impl ApiFailure {
    pub(super) fn new(code: StatusCode, message: impl ToString) -> Self {
        Self {
            code,
            message: message.to_string(),
        }
    }
}

impl<S: Sync> FromRequestParts<S> for Visitor {
    type Rejection = <Caller as FromRequestParts<S>>::Rejection;

    async fn from_request_parts(head: &mut Parts, state: &S) -> Result<Self, Self::Rejection> {
        let mut authorization = head.headers.get(AUTHORIZATION).cloned();
        if let Some(value) = &mut authorization {
            value.set_sensitive(true);
        }
        Ok(Self {
            caller: Caller::from_request_parts(head, state).await?,
            extensions: head.extensions.clone(),
            authorization,
        })
    }
}

impl Visitor {
    /// Sends JSON to a route for operators, and returns a successful response unread.
    pub(super) async fn call(
        &self,
        operator_api: &Router,
        request: ApiRequest,
    ) -> Result<Response<Body>, ApiFailure> {
        error_for_status(self.send(operator_api, request).await?).await
    }

    /// Like [`Self::call`], but returns any response.
    pub(super) async fn send(
        &self,
        operator_api: &Router,
        request: ApiRequest,
    ) -> Result<Response<Body>, ApiFailure> {
        let mut head = self.authenticated_head(&request.target)?;
        head.method = request.method;
        head.headers
            .insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        let request = Request::from_parts(head, Body::from(request.body.to_string()));
        let Ok(response) = operator_api.clone().oneshot(request).await;
        Ok(response)
    }

    /// Reads JSON from a route for operators.
    pub(super) async fn get<T: DeserializeOwned>(
        &self,
        operator_api: &Router,
        target: &str,
    ) -> Result<T, ApiFailure> {
        let request = Request::from_parts(self.authenticated_head(target)?, Body::empty());
        let Ok(response) = operator_api.clone().oneshot(request).await;
        read_json(response).await
    }

    /// Reads JSON from `/files/<route>` of an agent.
    pub(super) async fn get_from_agent_files<T: DeserializeOwned>(
        &self,
        cx: &MasterContext,
        agent: &str,
        route: &str,
        query: &str,
    ) -> Result<T, ApiFailure> {
        let mut head = self.authenticated_head(&format!("/?{query}"))?;
        read_json(agent_file(cx, agent, route, &mut head).await).await
    }

    fn authenticated_head(&self, target: &str) -> Result<Parts, ApiFailure> {
        let request = Request::get(target).body(());
        let request = request.map_err(|error| ApiFailure::new(StatusCode::BAD_REQUEST, error))?;
        let (mut head, ()) = request.into_parts();
        head.extensions = self.extensions.clone();
        if let Some(value) = &self.authorization {
            head.headers.insert(AUTHORIZATION, value.clone());
        }
        Ok(head)
    }
}

pub(super) async fn read_json<T: DeserializeOwned>(
    response: Response<Body>,
) -> Result<T, ApiFailure> {
    serde_json::from_slice(&read_body(error_for_status(response).await?).await?).map_err(|error| {
        ApiFailure::new(
            StatusCode::BAD_GATEWAY,
            format!("invalid response: {error}"),
        )
    })
}

pub(super) async fn read_body(response: Response<Body>) -> Result<Bytes, ApiFailure> {
    let body = response.into_body().collect().await;
    Ok(body
        .map_err(|error| ApiFailure::new(StatusCode::BAD_GATEWAY, error))?
        .to_bytes())
}

/// Passes a successful response on. Any other response becomes a failure, whose message is the first of these that
/// exists: the error of a field, the `message` of a JSON body, the text of the body, the status.
async fn error_for_status(response: Response<Body>) -> Result<Response<Body>, ApiFailure> {
    let code = response.status();
    if code.is_success() {
        return Ok(response);
    }
    let body = read_body(response).await?;
    let error: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
    let first_detail = &error["details"][0];
    let field_error = first_detail["errors"][0].as_str();
    if let Some(message) = field_error.or(error["message"].as_str()) {
        let field = first_detail["path"].as_str().unwrap_or_default();
        return Err(ApiFailure::new(
            code,
            format!("{field} {message}").trim_start(),
        ));
    }
    Err(match String::from_utf8_lossy(&body).trim() {
        "" => ApiFailure::new(code, code),
        message => ApiFailure::new(code, message),
    })
}
