//! Digests of the replicated state. They detect accidents, and are not cryptographic.
//!
//! A state is encoded as a *head* (versions, clocks and counters) and many *parts*, such as one agent or one task.

use regency_state::{DiffSide, State};
use xxhash_rust::xxh3::{Xxh3Default, xxh3_128};

use crate::state::{STATE_VERSION, append_part, encode_head, write_state};

/// The version of [`RunningDigest`]. Raise it with any change that gives a state another digest: digests of different
/// versions are not compared.
pub const DIGEST_VERSION: u32 = 2;

/// The digest of the format version and of the bytes of [`crate::encode_state`], which identifies a stored state.
#[must_use]
pub fn state_digest(state: &State) -> u128 {
    let mut digester = StateDigester::default();
    write_state(state, |piece| digester.update(piece));
    digester.finish()
}

/// Computes [`state_digest`] from the pieces of [`write_state`], for a caller that writes a state and needs its digest
/// from the same pass.
pub struct StateDigester(Xxh3Default);

impl std::fmt::Debug for StateDigester {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StateDigester").finish_non_exhaustive()
    }
}

impl Default for StateDigester {
    fn default() -> Self {
        let mut hasher = Xxh3Default::new();
        hasher.update(&STATE_VERSION.to_le_bytes());
        Self(hasher)
    }
}

impl StateDigester {
    /// Takes the next piece; where pieces are cut does not matter.
    pub fn update(&mut self, piece: &[u8]) {
        self.0.update(piece);
    }

    /// The digest of the state that was given.
    #[must_use]
    pub fn finish(&self) -> u128 {
        self.0.digest128()
    }
}

/// An incremental digest, which masters compare to detect that their states differ.
///
/// The result depends only on the given state. It is built from the sum of the digests of all parts, so only the parts
/// that changed since the previous call are hashed.
#[derive(Debug, Default)]
pub struct RunningDigest {
    /// The state that was digested last.
    state: State,
    /// The wrapping sum of the digests of its parts.
    sum_of_parts: u128,
}

impl RunningDigest {
    /// The digest of the next state.
    pub fn digest(&mut self, state: State) -> u128 {
        let mut buffer = Vec::new();
        state.parts_since(&self.state, |side, part| {
            buffer.clear();
            append_part(part, &mut buffer);
            let digest = xxh3_128(&buffer);
            self.sum_of_parts = match side {
                DiffSide::Before => self.sum_of_parts.wrapping_sub(digest),
                DiffSide::After => self.sum_of_parts.wrapping_add(digest),
            };
        });
        let mut whole = encode_head(&state);
        whole.extend_from_slice(&self.sum_of_parts.to_be_bytes());
        self.state = state;
        xxh3_128(&whole)
    }
}
