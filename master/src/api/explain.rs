//! `GET /regency/explain`: why a role or a framework gets no offers, and where a task is.
//!
//! | parameter | subject |
//! |---|---|
//! | `role=NAME` | a role |
//! | `framework=ID-or-NAME` | a framework |
//! | `task=ID`, optionally with `framework=ID-or-NAME` | a task |
//!
//! Only the leader knows the connections and its in-memory state, so other masters forward the request. The response
//! reflects all writes that were acknowledged before.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::{Query, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderValue, Response, StatusCode, Uri};
use axum::response::IntoResponse as _;
use regency_api::explain::ExplainQuery;
use regency_auth::Caller;

use super::read_pool::respond_on_read_pool;
use super::responses::{not_applied, redirect, text};
use crate::access::view_filter::ViewFilter;
use crate::context::{CurrentLeader, MasterContext};
use crate::query::explain::ExplainInput;

pub(super) async fn explain(
    State(cx): State<MasterContext>,
    caller: Caller,
    uri: Uri,
) -> Response<Body> {
    let query = match parse_query(&uri) {
        Ok(query) => query,
        Err(error) => return text(StatusCode::BAD_REQUEST, error.to_string()),
    };
    let filter = ViewFilter::for_caller(&caller);
    let is_about_task = matches!(query, ExplainQuery::Task { .. });
    // An explanation of offers often names other frameworks and roles.
    if !is_about_task && let Err(denied) = filter.authorize_unfiltered_view() {
        return denied.into_response();
    }
    let unavailable = |reason: String| text(StatusCode::SERVICE_UNAVAILABLE, reason);
    let leader = match cx.leader() {
        CurrentLeader::Here(leader) => leader,
        CurrentLeader::There(leader) => return redirect(&leader.http, &uri),
        CurrentLeader::Nowhere => {
            return not_applied(unavailable(
                "no leader is elected: nothing is offered or launched until there is one; see 'regency status'"
                    .to_owned(),
            ));
        }
    };
    if let Err(error) = cx.consensus.read_barrier().await {
        return unavailable(error.to_string());
    }
    let Some(now) = cx.consensus.cluster_time() else {
        return not_applied(unavailable("this master does not lead any more".to_owned()));
    };
    let local = cx.local_state();
    respond_on_read_pool(move || {
        let mut input = leader.explain_input(local, now);
        if is_about_task {
            filter.filter_tasks(&mut input);
        }
        explanation_response(&input, &query)
    })
    .await
}

fn explanation_response(input: &ExplainInput, query: &ExplainQuery) -> Response<Body> {
    let explanation = match input.explain(query) {
        Ok(explanation) => explanation,
        Err(error) => return text(StatusCode::BAD_REQUEST, error.to_string()),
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

/// Parses the query. An unknown parameter is an error, because it is probably a typo.
fn parse_query(uri: &Uri) -> anyhow::Result<ExplainQuery> {
    let Query(parameters) = Query::<BTreeMap<String, String>>::try_from_uri(uri)
        .map_err(|error| anyhow::anyhow!(error.body_text()))?;
    Ok(ExplainQuery::from_parameters(parameters)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_names_exactly_one_subject() {
        let parse = |query: &str| {
            parse_query(&format!("/regency/explain{query}").parse().expect("a path"))
                .map_err(|error| error.to_string())
        };
        let task = |framework: Option<&str>| ExplainQuery::Task {
            id: "a b".to_owned(),
            framework: framework.map(str::to_owned),
        };
        assert_eq!(
            parse("?role=eng%2Fweb"),
            Ok(ExplainQuery::Role("eng/web".to_owned()))
        );
        assert_eq!(
            parse("?framework=f"),
            Ok(ExplainQuery::Framework("f".to_owned()))
        );
        assert_eq!(parse("?task=a%20b"), Ok(task(None)));
        assert_eq!(parse("?task=a+b&framework=f"), Ok(task(Some("f"))));
        for (query, word) in [
            ("", "required"),
            ("?role=a&task=b", "'role'"),
            ("?rolle=a", "'rolle'"),
        ] {
            let error = parse(query).expect_err("it is refused");
            assert!(error.contains(word), "{error}");
        }
    }
}
