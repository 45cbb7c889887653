//! JSON responses with optional JSONP wrapping, for pages from other origins.

use std::io::{self, Write};

use axum::body::Body;
use axum::http::Response;
use regency_wire::content::APPLICATION_JSON;
use serde::Serialize;

use super::error::OperatorError;
use super::parameters::Parameters;
use super::reply::ok_with_body;

/// Media type of a JSONP response.
const JAVASCRIPT: &str = "text/javascript";

/// The name of the client's JSONP callback function, if it gave one.
#[derive(Debug, Clone, Default)]
pub(super) struct JsonpCallback(Option<String>);

impl JsonpCallback {
    /// Reads the parameter `jsonp`.
    ///
    /// Only names are accepted: anything else would let a link run a script of its author's choice
    /// in the origin of this master.
    pub(super) fn from_parameters(parameters: &Parameters) -> Result<Self, OperatorError> {
        let is_name = |c: char| c.is_ascii_alphanumeric() || "_$.[]".contains(c);
        match parameters.get("jsonp") {
            Some(name) if name.is_empty() || !name.chars().all(is_name) => {
                Err(OperatorError::Malformed(format!(
                    "'jsonp' is the name of a function, not '{name}'"
                )))
            }
            name => Ok(Self(name.cloned())),
        }
    }

    pub(super) fn media_type(&self) -> &'static str {
        if self.0.is_some() {
            JAVASCRIPT
        } else {
            APPLICATION_JSON
        }
    }

    /// Writes a value as JSON, within the call of the callback if there is one.
    pub(super) fn write(&self, out: &mut impl Write, value: &impl Serialize) -> io::Result<()> {
        if let Some(name) = &self.0 {
            write!(out, "{name}(")?;
        }
        serde_json::to_writer(&mut *out, value)?;
        // Without a semicolon, as Mesos writes it.
        if self.0.is_some() {
            out.write_all(b")")?;
        }
        Ok(())
    }

    /// The answer with this JSON.
    pub(super) fn respond_with_encoded(&self, json: Vec<u8>) -> Response<Body> {
        let bytes = match &self.0 {
            None => json,
            Some(name) => [name.as_bytes(), b"(", json.as_slice(), b")"].concat(),
        };
        ok_with_body(self.media_type(), bytes)
    }

    /// The answer with this value.
    pub(super) fn respond_with(&self, value: &impl Serialize) -> Response<Body> {
        self.respond_with_encoded(to_json(value))
    }
}

/// Encodes a value as JSON.
pub(super) fn to_json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("writing to memory and string keys cannot fail")
}
