//! The expected numbers of captured exchanges that are compared and that are equal. The golden tests fail on other
//! numbers; `docs/frameworks/mesos-differences.md` is generated from these.

/// The numbers of one comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Coverage {
    /// Exchanges, and kinds of events.
    pub(crate) compared: usize,
    /// The number without a relevant difference; the differences of the others are listed.
    pub(crate) equal: usize,
}

/// Exchanges that were captured; `examples/golden_shapes.rs` counts them when it derives the shapes.
pub(crate) const CAPTURED: usize = 255;

/// Of `tests/golden` here.
pub(crate) const OPERATORS: Coverage = Coverage {
    compared: 171,
    equal: 153,
};

/// Of `src/api/golden.rs`.
pub(crate) const FRAMEWORKS: Coverage = Coverage {
    compared: 96,
    equal: 95,
};

/// The coverage of the agent's `tests/agents/golden.rs`.
pub(crate) const AGENTS: Coverage = Coverage {
    compared: 10,
    equal: 7,
};
