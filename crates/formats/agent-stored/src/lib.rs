//! The format of an agent's checkpoints: encoding and decoding of the records in its checkpoint log.
//!
//! The messages are those of `proto/stored/checkpoint.proto`; this crate converts between them and
//! the types of `regency-agent-core`, which are free to change. It knows nothing of files.
//!
//! # Adding a field or a record
//!
//! 1. Add it to the type, then to the message, under the next free number. Its absence must mean what
//!    held before it was there.
//! 2. Add it to the type's `store` and `load`; `store` does not compile before that.
//! 3. In `released`, say what it is in checkpoints of the first release.
//! 4. Give the existing samples (`tests/samples`) the value that its absence means, and add a sample
//!    that shows it. `cargo run -p regency-agent-stored --example bless_agent_fixtures` writes the fixture of
//!    the new sample, and changes none that is there.
//! 5. The first such change of a release raises [`VERSION`]: an older program would forget what it does
//!    not know.

mod durable;
mod error;
mod executor;
mod launch;
mod limitation;
mod member;
mod proto;
mod record;
mod released;
mod task;

use prost::Message;
use regency_agent_core::Record;
use regency_stored_field::{StoredError, load_all, store_all};

pub use error::CheckpointError;

/// Version of what this program writes, and the highest that it reads.
pub const VERSION: u32 = 7;
/// The first version in the form of the .proto file.
const FIRST_PROTOBUF_VERSION: u32 = 6;

/// The stored form of records that become durable together. `release` is the program that writes them.
#[must_use]
pub fn encode(records: &[Record], release: &str) -> Vec<u8> {
    proto::Batch {
        release: release.to_owned(),
        records: store_all(records),
    }
    .encode_to_vec()
}

/// The records that were stored in the form of `version`.
///
/// # Errors
/// [`CheckpointError::Version`] when this program does not read that form; anything else is damage.
pub fn decode(version: u32, bytes: &[u8]) -> Result<Vec<Record>, CheckpointError> {
    match version {
        released::VERSION => Ok(released::decode(bytes)?),
        FIRST_PROTOBUF_VERSION..=VERSION => {
            let batch =
                proto::Batch::decode(bytes).map_err(|e| StoredError::malformed("Batch", e))?;
            Ok(load_all(batch.records)?)
        }
        _ => Err(CheckpointError::Version {
            version,
            release: writer_release(bytes),
        }),
    }
}

/// The release that wrote a batch of an unknown version.
fn writer_release(bytes: &[u8]) -> Option<String> {
    /// The field that all versions of the format share.
    #[derive(Clone, PartialEq, Message)]
    struct Batch {
        #[prost(string, tag = "1")]
        release: String,
    }
    let batch = Batch::decode(bytes).ok()?;
    let is_plain = |text: &String| !text.is_empty() && !text.contains(char::is_control);
    Some(batch.release).filter(is_plain)
}
