//! What a data directory says about itself: whose it is, and where its log lies.

pub(crate) mod identity;
pub(crate) mod log_dir;
pub(crate) mod private;
