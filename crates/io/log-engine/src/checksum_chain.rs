//! The running checksum over all entries of a log.
//!
//! Each entry also has its own checksum, but that cannot detect an intact entry in the wrong place: one that is lost,
//! repeated, or left from before a truncation.

/// The running checksum: 64-bit FNV-1a. Each step is a bijection, so a single changed byte is always detected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ChecksumChain(pub(super) u64);

impl ChecksumChain {
    /// The value before the first record of a log.
    pub(crate) const START: Self = Self(0xcbf2_9ce4_8422_2325);

    /// The value after `bytes` are added.
    pub(crate) fn extended_with(self, bytes: &[u8]) -> Self {
        Self(bytes.iter().fold(self.0, |value, byte| {
            (value ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
        }))
    }
}
