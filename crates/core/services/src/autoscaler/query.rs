//! The load of an app, from the response of Prometheus to its query.

use serde_json::Value;

/// The most characters of a server's text that a status repeats.
const EXCERPT_CHARS_MAX: usize = 300;

/// The result of a query.
#[derive(Debug, Clone, PartialEq)]
pub struct QueryLoad {
    /// The load of all instances.
    pub total: f64,
    /// The reason why `total` may be only a part of the load.
    pub warning: Option<String>,
}

impl From<f64> for QueryLoad {
    fn from(total: f64) -> Self {
        Self {
            total,
            warning: None,
        }
    }
}

/// The reason why a query yields no load.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum QueryError {
    /// The response has neither a result nor an error.
    #[error("Prometheus answers {status}, without a result: {body}")]
    UnexpectedResponse {
        /// The HTTP status code.
        status: u16,
        /// The start of the body.
        body: String,
    },
    /// The response has an error.
    #[error("Prometheus refuses the query with {status}: {message}")]
    Refused {
        /// The HTTP status code.
        status: u16,
        /// The start of the error.
        message: String,
    },
    /// The result is an empty vector.
    #[error("the query has no result; if that means no load, append 'or vector(0)'")]
    NoSeries,
    /// The result has more than one series.
    #[error("the query has {n_series} series, not one; put it in sum()")]
    SeveralSeries {
        /// Their number.
        n_series: usize,
    },
    /// The result is neither a scalar nor a vector.
    #[error("the result of the query is a {kind:.20}, not a number")]
    WrongType {
        /// Its `resultType`.
        kind: String,
    },
    /// The value is negative, or not a finite number.
    #[error("the result of the query is {text:.40}, not a number of 0 or more")]
    InvalidNumber {
        /// The value.
        text: String,
    },
    /// The leader knows of no Prometheus.
    #[error("the leader was started without --prometheus-url")]
    NotConfigured,
    /// The request could not be sent, or its response not be read, for this reason.
    #[error("{0}")]
    Request(String),
}

/// Reads a response of Prometheus' `/api/v1/query`, or of a gateway in front of it.
///
/// # Errors
/// Why the response is not one load.
pub fn query_result(status: u16, body: &[u8]) -> Result<QueryLoad, QueryError> {
    let unexpected = || {
        let body = excerpt(&String::from_utf8_lossy(body));
        QueryError::UnexpectedResponse { status, body }
    };
    let response: Value = serde_json::from_slice(body).map_err(|_| unexpected())?;
    if let Some(error) = response["error"].as_str() {
        return Err(QueryError::Refused {
            status,
            message: excerpt(error),
        });
    }
    let data = &response["data"];
    match data["resultType"].as_str() {
        Some(kind) if (200..300).contains(&status) => Ok(QueryLoad {
            total: single_number(kind, &data["result"])?,
            warning: warning(&response),
        }),
        _ => Err(unexpected()),
    }
}

/// Prometheus and Thanos report a store that failed in `warnings` ("Format overview" in Prometheus'
/// `docs/querying/api.md`), and VictoriaMetrics in `isPartial` (the manual of its cluster version).
fn warning(response: &Value) -> Option<String> {
    let warnings = response["warnings"].as_array().into_iter().flatten();
    // Some releases of Prometheus 2 list advice about the query there too (`util/annotations/annotations.go`).
    let cause = warnings
        .filter_map(Value::as_str)
        .find(|it| !it.starts_with("PromQL info"))
        .or((response["isPartial"] == true).then_some("isPartial is true"))?;
    Some(format!(
        "the result of the query may be partial: {}",
        excerpt(cause)
    ))
}

/// The start of a text, in one line.
fn excerpt(text: &str) -> String {
    let characters = text.trim().chars().take(EXCERPT_CHARS_MAX);
    characters
        .map(|it| if it.is_control() { ' ' } else { it })
        .collect()
}

/// See "Expression query result formats" in Prometheus' `docs/querying/api.md`.
fn single_number(kind: &str, result: &Value) -> Result<f64, QueryError> {
    // A sample is `[time, "number"]`. A scalar is one sample, and each series of a vector has one in `value`.
    let value = match (kind, result.as_array().map(Vec::as_slice)) {
        ("scalar", Some([_, value])) => value,
        ("vector", Some([series])) => &series["value"][1],
        ("vector", Some([])) => {
            return Err(QueryError::NoSeries);
        }
        ("vector", Some(all)) => {
            return Err(QueryError::SeveralSeries {
                n_series: all.len(),
            });
        }
        _ => {
            return Err(QueryError::WrongType {
                kind: kind.to_owned(),
            });
        }
    };
    let text = value.as_str().unwrap_or("no number");
    let number = text
        .parse()
        .ok()
        .filter(|it: &f64| it.is_finite() && *it >= 0.0);
    number.ok_or_else(|| QueryError::InvalidNumber {
        text: text.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(status: u16, response: &Value) -> Result<QueryLoad, QueryError> {
        query_result(status, response.to_string().as_bytes())
    }

    #[test]
    fn warnings_make_a_result_partial_and_advice_does_not() {
        for (mut response, is_partial) in [
            (
                json!({"warnings": ["PromQL info: a name", "remote_read: refused"]}),
                true,
            ),
            (json!({"isPartial": true}), true),
            (json!({"warnings": ["PromQL info: a name"]}), false),
            (
                json!({"warnings": [], "infos": ["a name"], "isPartial": false}),
                false,
            ),
        ] {
            response["data"] = json!({"resultType": "scalar", "result": [1, "2"]});
            let load = read(200, &response).expect("a load");
            assert_eq!(load.warning.is_some(), is_partial, "{response}");
        }
    }

    #[test]
    fn only_one_finite_number_is_a_load() {
        let result = |kind, result| {
            read(
                200,
                &json!({"data": {"resultType": kind, "result": result}}),
            )
        };
        let vector = |values: &[&str]| {
            result(
                "vector",
                values.iter().map(|it| json!({"value": [1, it]})).collect(),
            )
        };
        assert_eq!(vector(&["2.5"]), Ok(2.5.into()));
        assert_eq!(result("scalar", json!([1, "0"])), Ok(0.0.into()));
        for (refused, words) in [
            (vector(&[]), "no result"),
            (vector(&["1", "2"]), "2 series"),
            (vector(&["NaN"]), "is NaN"),
            (vector(&["+Inf"]), "is +Inf"),
            (vector(&["-1"]), "is -1"),
            (result("matrix", json!([])), "a matrix"),
            (read(400, &json!({"error": "parse error"})), "parse error"),
            (read(200, &json!([])), "200, without a result: []"),
            (
                read(403, &json!({"message": "token expired"})),
                "token expired",
            ),
            (read(429, &json!({"error": {"code": 1}})), "429"),
            (query_result(401, b"no\x1borg\nid\n"), "no org id"),
        ] {
            assert!(
                refused
                    .as_ref()
                    .is_err_and(|reason| reason.to_string().contains(words)),
                "{refused:?}"
            );
        }
    }
}
