//! Notices: problems that a master or an agent reports of its own process.

use std::collections::BTreeMap;

/// The kinds of notices; each is the name of a runbook.
pub(crate) const NOTICE_KINDS: [&str; 13] = [
    "agent-step-overdue",
    "certificate-expired",
    "certificate-expires",
    "discovery-missing",
    "discovery-outdated",
    "discovery-ports",
    "discovery-stale",
    "file-invalid",
    "forwarding-fails",
    "insecure-listener",
    "name-lookups-fail",
    "peer-clusters-invalid",
    "secret-unreadable",
];

/// The text of each notice, by kind.
pub(crate) type Notices = BTreeMap<String, String>;
