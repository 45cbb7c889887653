//! The Mesos v1 messages, their two encodings, RecordIO, validation and conversions.
//!
//! Bytes in, messages or domain values out: no sockets, no clock, no state. Every user of the Mesos API (master, agent,
//! SDK) goes through this crate, so that the wire format's names and tolerances are defined in one place.
//!
//! In reading order:
//!
//! - [`proto`]: the generated types.
//! - [`content`]: encoding and decoding of bodies; [`json`] is the JSON mapping behind it.
//! - [`recordio`]: framing of streams.
//! - [`validate`]: validation of calls, with Mesos' error texts.
//! - [`events`], [`status`]: constructors of messages.
//! - [`resources`]: conversion to and from the types of `regency-resources`.
//! - [`flags`]: flag values in JSON.
//! - [`path`]: normalization of paths.
//! - [`legacy`]: JSON forms of the endpoints that are older than the v1 API.
//! - [`abilities`]: the features that a task needs of its agent.
//! - [`config_files`], [`members`], [`expansion`], [`app_volumes`]: the parts of a task that Mesos lacks.

pub mod abilities;
pub mod app_volumes;
pub mod check_options;
pub mod config_files;
pub mod content;
pub mod events;
pub mod expansion;
pub mod flags;
pub mod footprint;
mod ids;
pub mod json;
pub mod labels;
pub mod legacy;
pub mod members;
mod message;
pub mod path;
pub mod proto;
pub mod recordio;
mod required;
pub mod resources;
mod secret;
pub mod status;
mod task;
pub mod upstreams;
pub mod validate;

pub use content::{ContentType, DecodeError, decode, encode};
pub use message::WireMessage;
pub use proto::mesos::v1;
pub use regency_footprint::HasLayout;
#[doc(hidden)]
pub use required::{FieldShape, Occurs, Shape};
