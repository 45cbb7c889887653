//! A description of the benchmark machine for reports: hardware, kernel and software versions.

use std::collections::BTreeMap;
use std::fmt;
use std::process::Command;

use anyhow::Context as _;
use serde::Serialize;

use super::etcd;

/// Hardware, kernel and load of this machine.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct MachineInfo {
    cpus: usize,
    /// The model name of the processor; empty if it has none.
    cpu: String,
    memory_mb: u64,
    kernel: String,
    /// The load average of the last minute.
    load_average: f64,
}

impl MachineInfo {
    pub(crate) fn read() -> anyhow::Result<Self> {
        let read = |path: &str| {
            std::fs::read_to_string(path).with_context(|| format!("cannot read {path}"))
        };
        let field = |text: &str, name: &str| -> Option<String> {
            let line = text.lines().find(|line| line.starts_with(name))?;
            Some(line.split_once(':')?.1.trim().to_owned())
        };
        let memory = field(&read("/proc/meminfo")?, "MemTotal").context("no MemTotal")?;
        let memory_kb: u64 = memory.trim_end_matches(" kB").parse()?;
        let load = read("/proc/loadavg")?;
        Ok(Self {
            cpus: std::thread::available_parallelism()?.get(),
            cpu: field(&read("/proc/cpuinfo")?, "model name").unwrap_or_default(),
            memory_mb: memory_kb / 1024,
            kernel: read("/proc/sys/kernel/osrelease")?.trim().to_owned(),
            load_average: load
                .split_whitespace()
                .next()
                .context("empty loadavg")?
                .parse()?,
        })
    }
}

impl fmt::Display for MachineInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "processors            {} x {}", self.cpus, self.cpu)?;
        write!(
            f,
            "memory, kernel, load  {} MB, Linux {}, {:.2} before the start",
            self.memory_mb, self.kernel, self.load_average
        )
    }
}

/// Returns the versions of this program and of etcd, if that is installed.
pub(crate) fn versions() -> BTreeMap<&'static str, String> {
    let mut versions = BTreeMap::from([("regency", env!("CARGO_PKG_VERSION").to_owned())]);
    if let Some(version) = version(etcd::PROGRAM, &["--version"]) {
        versions.insert("etcd", version);
    }
    versions
}

/// Nothing when the program is not there or fails.
fn version(program: &str, args: &[&str]) -> Option<String> {
    let output = Command::new(program).args(args).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    let line = text.lines().next()?.trim();
    // Some put their name before it.
    let version = line.rsplit(": ").next()?.to_owned();
    output.status.success().then_some(version)
}
