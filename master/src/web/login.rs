//! The login of a browser at an OpenID provider, by the code flow.
//!
//! All that the end of a login needs from its beginning is in a cookie, so that any master can finish it. That master
//! gets the ID token, and exchanges it at `/regency/login` as any client would.

use axum::body::Body;
use axum::extract::{Query, Request, State};
use axum::http::header::SET_COOKIE;
use axum::http::{HeaderMap, Method, Response, StatusCode};
use axum::response::{AppendHeaders, IntoResponse as _, Redirect};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use maud::html;
use regency_api::routes;
use regency_api::tokens::CreatedToken;
use regency_auth::AccessDenied;
use regency_auth::sign_on::SignOn;
use regency_oidc::{CodeSecrets, OAuthClient, ProviderError};
use reqwest::Url;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::visitor::{self, ApiFailure, ApiRequest, Visitor};
use super::{WebState, login_pages};
use crate::access::cookies;
use crate::api::is_browser;
use crate::context::MasterContext;
use crate::flags::UiMode;
use crate::query::url::percent_encoded;

pub(super) const PATH: &str = "/ui/login";
pub(super) const START: &str = "/ui/login/start";
pub(super) const CALLBACK: &str = "/ui/login/callback";
pub(super) const STYLE: &str = "/ui/login/style.css";
pub(super) const LOGOUT: &str = "/ui/logout";
/// The page that lets the browser ask for a password. A browser sends that to all paths beside the one that asked.
const WITH_PASSWORD: &str = "/ui?login=password";
/// The time that a person has at the provider.
const ATTEMPT_SECONDS: u64 = 600;
/// Browsers drop a cookie of more than 4,096 bytes.
const NEXT_BYTES_MAX: usize = 1000;

/// Whether anybody may request this path.
pub(crate) fn is_login_step(path: &str) -> bool {
    [PATH, START, CALLBACK, STYLE].contains(&path)
}

/// What a browser without valid credentials gets on the pages, in place of the dialog for a password.
pub(crate) enum LoginPrompt {
    /// The login, which leads back to this page.
    Redirect(String),
    /// For the requests of a script.
    Silent,
}

impl LoginPrompt {
    pub(crate) fn for_request(cx: &MasterContext, request: &Request) -> Option<Self> {
        let uri = request.uri();
        let target = uri.path_and_query()?.as_str();
        let is_page = is_page(uri.path()) && target != WITH_PASSWORD && cx.ui.ui != UiMode::Off;
        if !is_page || cx.access.sign_on()?.pages_url().is_none() {
            return None;
        }
        if is_browser(request.headers()) {
            return Some(Self::Redirect(target.to_owned()));
        }
        request
            .headers()
            .contains_key("sec-fetch-mode")
            .then_some(Self::Silent)
    }

    pub(crate) fn instead_of(self, denial: AccessDenied) -> Response<Body> {
        if !matches!(
            denial,
            AccessDenied::Unauthenticated { .. } | AccessDenied::TokenRejected(_)
        ) {
            return denial.into_response();
        }
        match self {
            Self::Redirect(next) => {
                // A cookie with an ended token would hide the password that the visitor may choose next.
                let removal = [(SET_COOKIE, cookies::set(cookies::TOKEN, "", 0))];
                let login = Redirect::to(&format!("{PATH}?next={}", percent_encoded(&next)));
                (removal, login).into_response()
            }
            Self::Silent => {
                AccessDenied::TokenRejected("is missing or has ended; log in again".to_owned())
                    .into_response()
            }
        }
    }
}

fn is_page(path: &str) -> bool {
    path == "/" || path == "/ui" || path.starts_with("/ui/")
}

/// What a person has chosen so far.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct LoginChoice {
    provider: String,
    principal: Option<String>,
    /// The page to return to.
    next: String,
}

impl LoginChoice {
    /// Only a page of ours, so that a link to the login cannot lead elsewhere.
    fn next(&self) -> &str {
        let next = &self.next;
        let path = next.split('?').next().unwrap_or_default();
        let is_plain = next.len() <= NEXT_BYTES_MAX && next.bytes().all(|it| it.is_ascii_graphic());
        if is_plain
            && is_page(path)
            && !path.contains(['\\', '#'])
            && !path.starts_with(PATH)
            && path != LOGOUT
        {
            next
        } else {
            "/ui"
        }
    }

    /// The cookie of the attempt must be set under the name to which the provider returns.
    fn start_url(&self, pages_url: &Url) -> String {
        let mut url = pages_url.clone();
        url.set_path(START);
        let principal = self.principal.as_deref().map(|it| ("principal", it));
        url.query_pairs_mut()
            .extend_pairs([("provider", &*self.provider), ("next", self.next())])
            .extend_pairs(principal);
        url.into()
    }
}

/// The content of the cookie of a login that has begun.
#[derive(Serialize, Deserialize)]
struct Attempt {
    choice: LoginChoice,
    secrets: CodeSecrets,
}

/// The parameters with which a provider sends the browser back (RFC 6749, 4.1.2).
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Callback {
    state: String,
    code: String,
    iss: Option<String>,
    error: Option<String>,
    error_description: String,
}

impl From<ProviderError> for ApiFailure {
    fn from(error: ProviderError) -> Self {
        Self::new(StatusCode::BAD_GATEWAY, error)
    }
}

fn settings(cx: &MasterContext) -> Result<(std::sync::Arc<SignOn>, Url), ApiFailure> {
    let settings = cx
        .access
        .sign_on()
        .and_then(|it| Some((it.pages_url()?, it)));
    let missing = || {
        ApiFailure::new(
            StatusCode::NOT_FOUND,
            "These pages have no login; they need --sign-on with a pages_url.",
        )
    };
    settings
        .map(|(url, sign_on)| (sign_on, url))
        .ok_or_else(missing)
}

/// The client at a provider, and the address of the callback.
async fn client(cx: &MasterContext, name: &str) -> Result<(OAuthClient, Url), ApiFailure> {
    let (sign_on, mut callback) = settings(cx)?;
    callback.set_path(CALLBACK);
    let provider = sign_on.page_providers().find(|it| it.name == name);
    let provider = provider
        .ok_or_else(|| ApiFailure::new(StatusCode::NOT_FOUND, "There is no such provider."))?;
    let id = provider.client_id.as_deref().unwrap_or_default();
    let client = OAuthClient::new(
        &cx.providers,
        &provider.issuer,
        id,
        provider.client_secret(),
        &provider.scopes(),
    )
    .await?;
    Ok((client, callback))
}

fn or_failure_page(result: Result<Response<Body>, ApiFailure>) -> Response<Body> {
    result.unwrap_or_else(|failure| login_pages::failure(failure.code, &failure.message))
}

pub(super) async fn show(
    State(web_state): State<WebState>,
    Query(choice): Query<LoginChoice>,
) -> Response<Body> {
    or_failure_page(settings(&web_state.cx).map(|(sign_on, pages_url)| {
        let links = sign_on.page_providers().map(|it| {
            let choice = LoginChoice {
                provider: it.name.clone(),
                ..choice.clone()
            };
            (
                format!("Log in with {}", it.name),
                choice.start_url(&pages_url),
            )
        });
        let main = html! {
            (login_pages::choices(links))
            p { a href=(WITH_PASSWORD) { "Use a password or a token instead" } }
        };
        login_pages::page(StatusCode::OK, "Log in", &main)
    }))
}

pub(super) async fn start(
    State(web_state): State<WebState>,
    Query(mut choice): Query<LoginChoice>,
) -> Response<Body> {
    choice.next = choice.next().to_owned();
    let redirect = async {
        let (client, callback) = client(&web_state.cx, &choice.provider).await?;
        let (url, secrets) = client.begin_code_flow(&callback)?;
        let name = format!("{}{}", cookies::ATTEMPT_PREFIX, secrets.state);
        let attempt = BASE64_URL_SAFE_NO_PAD.encode(json!(Attempt { choice, secrets }).to_string());
        let cookie = cookies::set(&name, &attempt, ATTEMPT_SECONDS);
        Ok(([(SET_COOKIE, cookie)], Redirect::to(url.as_str())).into_response())
    };
    or_failure_page(redirect.await)
}

pub(super) async fn finish(
    State(web_state): State<WebState>,
    visitor: Visitor,
    headers: HeaderMap,
    Query(callback): Query<Callback>,
) -> Response<Body> {
    let name = format!("{}{}", cookies::ATTEMPT_PREFIX, callback.state);
    let bytes = cookies::get(&headers, &name).and_then(|it| BASE64_URL_SAFE_NO_PAD.decode(it).ok());
    let attempt = bytes.and_then(|it| serde_json::from_slice::<Attempt>(&it).ok());
    let Some(attempt) = attempt.filter(|it| it.secrets.state == callback.state) else {
        let message = "This login was not begun in this browser, has ended already, or took more than ten minutes.";
        return login_pages::failure(StatusCode::BAD_REQUEST, message);
    };
    let response = or_failure_page(exchange(&web_state, &visitor, attempt, callback).await);
    (
        AppendHeaders([(SET_COOKIE, cookies::set(&name, "", 0))]),
        response,
    )
        .into_response()
}

async fn exchange(
    web_state: &WebState,
    visitor: &Visitor,
    Attempt { choice, secrets }: Attempt,
    callback: Callback,
) -> Result<Response<Body>, ApiFailure> {
    let cx = &web_state.cx;
    if let Some(error) = callback.error {
        let message = format!(
            "The provider refuses: {error:.100} {:.300}",
            callback.error_description
        );
        return Err(ApiFailure::new(StatusCode::FORBIDDEN, message));
    }
    let (client, address) = client(cx, &choice.provider).await?;
    let jwt = client
        .finish_code_flow(&address, secrets, &callback.code, callback.iss.as_deref())
        .await?;
    let request = ApiRequest::post(
        routes::LOGIN,
        json!({"jwt": jwt, "principal": choice.principal}),
    );
    let response = visitor.send(&web_state.operator_api, request).await?;
    if response.status() == StatusCode::CONFLICT {
        let body = visitor::read_body(response).await?;
        return principal_page(
            cx,
            &choice,
            &serde_json::from_slice(&body).unwrap_or_default(),
        );
    }
    let created: CreatedToken = visitor::read_json(response).await?;
    let seconds = created
        .status
        .expires_ms
        .saturating_sub(cx.clock.wall().0)
        .div_ceil(1000);
    let cookie = cookies::set(cookies::TOKEN, &created.token, seconds);
    Ok(([(SET_COOKIE, cookie)], Redirect::to(choice.next())).into_response())
}

/// A code works once, so each choice begins another login. The provider still knows the person.
fn principal_page(
    cx: &MasterContext,
    choice: &LoginChoice,
    conflict: &Value,
) -> Result<Response<Body>, ApiFailure> {
    let Some(principals) = conflict["principals"].as_array() else {
        return Err(ApiFailure::new(
            StatusCode::CONFLICT,
            conflict["message"].as_str().unwrap_or_default(),
        ));
    };
    let (_, pages_url) = settings(cx)?;
    let links = principals.iter().filter_map(Value::as_str).map(|name| {
        let choice = LoginChoice {
            principal: Some(name.to_owned()),
            ..choice.clone()
        };
        (name.to_owned(), choice.start_url(&pages_url))
    });
    Ok(login_pages::page(
        StatusCode::OK,
        "Log in as",
        &login_pages::choices(links),
    ))
}

/// Revokes the token, so that a copy of the cookie ends too.
pub(super) async fn log_out(State(web_state): State<WebState>, visitor: Visitor) -> Response<Body> {
    let request = ApiRequest {
        method: Method::DELETE,
        target: routes::LOGIN.to_owned(),
        body: Value::Null,
    };
    let response = match visitor.call(&web_state.operator_api, request).await {
        Ok(_) => Redirect::to(PATH).into_response(),
        Err(failure) => {
            let main = html! { p.note.bad { (failure.message) } };
            login_pages::page(failure.code, "The token was not revoked", &main)
        }
    };
    (
        [(SET_COOKIE, cookies::set(cookies::TOKEN, "", 0))],
        response,
    )
        .into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_leads_only_to_a_page_of_ours() {
        let next = |text: &str| {
            LoginChoice {
                next: text.to_owned(),
                ..LoginChoice::default()
            }
            .next()
            .to_owned()
        };
        for page in ["/", "/ui", "/ui/services?application=shop"] {
            assert_eq!(next(page), page);
        }
        for other in [
            "",
            "//other.example",
            "/\\other.example",
            "https://other.example/ui",
            "/ui/\r\nx: y",
            "/teardown",
            "/uix",
            START,
        ] {
            assert_eq!(next(other), "/ui", "{other}");
        }
    }
}
