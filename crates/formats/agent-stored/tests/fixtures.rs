//! Tests of the agent's checkpoint format against fixtures: those of released versions stay readable, this version
//! writes the same bytes as at its release, and corrupt input never panics.
//!
//! `cargo run -p regency-agent-stored --example bless_agent_fixtures` writes missing fixtures, and never changes an
//! existing one.

mod samples;

use std::path::Path;

use regency_agent_stored::{CheckpointError, VERSION, decode, encode};

/// Samples that the first release could write; it had no others.
const N_FIRST: usize = 14;
/// The same for version 6.
const N_VERSION_6: usize = 16;

fn read(version: u32, name: &str) -> Vec<u8> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures");
    let path = folder.join(format!("v{version}/{name}.bin"));
    std::fs::read(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

#[test]
fn checkpoints_of_the_first_release_are_read() {
    for (name, records) in samples::all().into_iter().take(N_FIRST) {
        assert_eq!(decode(5, &read(5, name)), Ok(records), "{name}");
    }
}

#[test]
fn checkpoints_of_version_6_are_read_and_keep_their_bytes() {
    for (name, records) in samples::all().into_iter().take(N_VERSION_6) {
        assert_eq!(encode(&records, samples::RELEASE), read(6, name), "{name}");
        assert_eq!(decode(6, &read(6, name)), Ok(records), "{name}");
    }
}

#[test]
fn checkpoints_of_this_version_are_read_and_written() {
    for (name, records) in samples::all() {
        let bytes = read(VERSION, name);
        assert_eq!(encode(&records, samples::RELEASE), bytes, "{name}");
        assert_eq!(decode(VERSION, &bytes), Ok(records), "{name}");
    }
}

#[test]
fn another_version_is_refused_with_the_release_that_wrote_it() {
    let newer = encode(&[], "7.1.0");
    for (version, bytes, release) in [
        (VERSION + 1, &newer[..], Some("7.1.0".to_owned())),
        (VERSION + 1, b"\xff\xff", None),
        (4, b"", None),
    ] {
        let refused = CheckpointError::Version { version, release };
        assert_eq!(decode(version, bytes), Err(refused));
    }
}

#[test]
fn damaged_bytes_never_panic() {
    for version in [5, VERSION] {
        for (name, _) in samples::all().into_iter().take(N_FIRST) {
            let bytes = read(version, name);
            // A bit in every third byte: over time it is each of the eight.
            for at in (0..bytes.len()).step_by(3) {
                let _ = decode(version, &bytes[..at]);
                let mut damaged = bytes.clone();
                damaged[at] ^= 1 << (at % 8);
                // What is accepted can be written and read again.
                if let Ok(records) = decode(version, &damaged)
                    && version == VERSION
                {
                    let again = decode(VERSION, &encode(&records, ""));
                    assert_eq!(again, Ok(records), "{name}: byte {at}");
                }
            }
        }
    }
}
