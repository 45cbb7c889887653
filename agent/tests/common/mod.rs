//! Test support: a scripted master and a real agent with real processes, all on loopback.

pub(crate) mod agent;
pub(crate) mod executor_client;
pub(crate) mod master;
pub(crate) mod operator;

/// The log level is global to the process: tests that compare it take a read lock, and the one that changes it a write
/// lock.
pub(crate) static LOG_LEVEL: tokio::sync::RwLock<()> = tokio::sync::RwLock::const_new(());

/// Whether a process of that number lives.
#[must_use]
pub(crate) fn lives(pid: u32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let state = stat
        .rsplit_once(')')
        .map(|(_, rest)| rest.trim_start().to_owned());
    state.is_some_and(|state| !state.is_empty() && !state.starts_with(['Z', 'X']))
}

/// Every living process that has `mark` in the environment it was started with.
#[must_use]
pub(crate) fn marked(mark: &str) -> Vec<u32> {
    let entries = std::fs::read_dir("/proc").expect("/proc");
    entries
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .filter(|pid| lives(*pid))
        .filter(|pid| {
            let environment = std::fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
            String::from_utf8_lossy(&environment).contains(mark)
        })
        .collect()
}
