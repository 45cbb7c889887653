//! `GET /regency/explain`: why a role or a framework gets no offers, and where a task is.
//!
//! | parameter | asks about |
//! |---|---|
//! | `role=NAME` | a role |
//! | `framework=ID-or-NAME` | a framework |
//! | `task=ID`, and maybe `framework=ID-or-NAME` | a task |
//!
//! Only the leader knows who is connected and what it remembers, so others forward the question. What is
//! answered includes all writes that were answered before.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{Query, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::uri::InvalidUri;
use axum::http::{HeaderValue, Response, StatusCode, Uri};
use axum::response::IntoResponse as _;
use http_body_util::BodyExt as _;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use regency_access::Caller;

use super::answer::{redirect, text};
use super::cx::{ApiCx, Where};
use super::operator::leisure::answer_at_leisure;
use crate::access::sight::Sight;
use crate::query::explain::{Outlook, Question};

/// How long another master may take to answer.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn explain(State(cx): State<ApiCx>, caller: Caller, uri: Uri) -> Response<Body> {
    // The reason why one waits is often another.
    if let Err(denied) = Sight::of(&caller).require_all() {
        return denied.into_response();
    }
    let question = match question(&uri) {
        Ok(question) => question,
        Err(reason) => return text(StatusCode::BAD_REQUEST, reason),
    };
    let unavailable = |why: String| text(StatusCode::SERVICE_UNAVAILABLE, why);
    let leader = match cx.leader() {
        Where::Here(leader) => leader,
        Where::There(leader) => return redirect(&leader.http, &uri),
        Where::Nowhere => {
            return unavailable(
                "no leader is elected: nothing is offered or launched until there is one; see 'regency status'"
                    .to_owned(),
            );
        }
    };
    if let Err(error) = cx.consensus.read_barrier().await {
        return unavailable(error.to_string());
    }
    let Some(now) = cx.consensus.cluster_time() else {
        return unavailable("this master does not lead any more".to_owned());
    };
    let live = cx.live();
    answer_at_leisure(move || answer(&leader.outlook(live, now), &question)).await
}

/// The answer to a question about a framework as JSON, from wherever the leader is.
///
/// # Errors
/// Why there is none, in words.
pub(crate) async fn why_no_offers(cx: &ApiCx, framework: &str) -> Result<Bytes, String> {
    let framework = utf8_percent_encode(framework, NON_ALPHANUMERIC);
    let path = format!("/regency/explain?framework={framework}");
    let (code, body) = match cx.leader() {
        Where::There(leader) => {
            let answer = cx.http.get(&leader.http, &path, LEADER_TIMEOUT).await;
            let answer = answer.map_err(|error| error.to_string())?;
            (answer.status, answer.body)
        }
        Where::Here(_) | Where::Nowhere => {
            let uri = path
                .parse()
                .map_err(|error: InvalidUri| error.to_string())?;
            let (head, body) = explain(State(cx.clone()), Caller::default(), uri)
                .await
                .into_parts();
            let body = body.collect().await.map_err(|error| error.to_string())?;
            (head.status, body.to_bytes())
        }
    };
    match code {
        StatusCode::OK => Ok(body),
        _ => Err(String::from_utf8_lossy(&body).trim().to_owned()),
    }
}

fn answer(outlook: &Outlook, question: &Question) -> Response<Body> {
    let explanation = match outlook.explain(question) {
        Ok(explanation) => explanation,
        Err(unknown) => return text(StatusCode::BAD_REQUEST, unknown.to_string()),
    };
    match serde_json::to_vec(&explanation) {
        Ok(json) => {
            let mut response = Response::new(Body::from(json));
            let json = HeaderValue::from_static("application/json");
            response.headers_mut().insert(CONTENT_TYPE, json);
            response
        }
        Err(error) => text(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
    }
}

/// Reads what is asked. A parameter that nobody knows is a slip.
fn question(uri: &Uri) -> Result<Question, String> {
    let Query(mut given) =
        Query::<BTreeMap<String, String>>::try_from_uri(uri).map_err(|error| error.body_text())?;
    let (role, task) = (given.remove("role"), given.remove("task"));
    let framework = given.remove("framework");
    if let Some((name, _)) = given.first_key_value() {
        return Err(format!("'{name}' is no parameter of this path"));
    }
    match (role, task, framework) {
        (Some(role), None, None) => Ok(Question::Role(role)),
        (None, Some(id), framework) => Ok(Question::Task { id, framework }),
        (None, None, Some(framework)) => Ok(Question::Framework(framework)),
        (Some(_), _, _) => Err("'role' goes with no other parameter".to_owned()),
        (None, None, None) => Err("one of 'role', 'framework' and 'task' is required".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_thing_is_asked_about() {
        let ask =
            |query: &str| question(&format!("/regency/explain{query}").parse().expect("a path"));
        let task = |framework: Option<&str>| Question::Task {
            id: "a b".to_owned(),
            framework: framework.map(str::to_owned),
        };
        assert_eq!(
            ask("?role=eng%2Fweb"),
            Ok(Question::Role("eng/web".to_owned()))
        );
        assert_eq!(ask("?framework=f"), Ok(Question::Framework("f".to_owned())));
        assert_eq!(ask("?task=a%20b"), Ok(task(None)));
        assert_eq!(ask("?task=a+b&framework=f"), Ok(task(Some("f"))));
        for (query, word) in [
            ("", "required"),
            ("?role=a&task=b", "'role'"),
            ("?rolle=a", "'rolle'"),
        ] {
            let error = ask(query).expect_err("it is refused");
            assert!(error.contains(word), "{error}");
        }
    }
}
