//! The texts by which agents and masters recognize the persistent volumes of apps.

/// Stands between the app and the UUID in the id of an instance, and so in the persistence ids of its volumes.
pub const INSTANCE_ID_INFIX: &str = ".instance-";
/// In the message of a task that has not started because the folder of its used volume is gone.
pub const MISSING_DATA_TEXT: &str = "the folder of a volume that has been used is missing";
