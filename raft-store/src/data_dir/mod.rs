//! A master's data directory: its identity file, the location of its log, and its permissions.

pub(crate) mod identity;
pub(crate) mod log_dir;
pub(crate) mod permissions;
pub(crate) mod restore_kind;
