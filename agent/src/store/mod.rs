//! The agent's data on disk. May import `os`.
//!
//! * [`work_dir`]: the layout and the lock of the work directory. [`sandbox`]: creation and removal of sandboxes.
//! * [`checkpoint`]: the log of the state machine's records. [`members`]: learnt addresses of masters.
//! * [`format_version`]: the compatibility rules of all JSON that another release may read.

pub(crate) mod checkpoint;
pub(crate) mod format_version;
pub(crate) mod members;
pub(crate) mod sandbox;
pub(crate) mod work_dir;
