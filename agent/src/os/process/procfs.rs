//! Process data from `/proc`: parent, start time, usage, the list of pids, and the boot id.

use std::io;

use regency_types::BootId;

use crate::os::files;

/// The fields of `/proc/<pid>/stat` that the agent uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stat {
    /// It ended and waits to be collected.
    pub(crate) is_zombie: bool,
    /// Its parent.
    pub(crate) parent: i32,
    /// The start time, in clock ticks since boot. Together with the pid it identifies a process within one boot.
    pub(crate) start_ticks: u64,
    /// The CPU time in user mode of the process and of the children that it reaped.
    pub(crate) user_ticks: u64,
    /// The same in kernel mode.
    pub(crate) system_ticks: u64,
    pub(crate) threads: u32,
    pub(crate) rss_pages: u64,
}

/// Reads a file of a process; `None` if the process is gone, or closed to this one.
///
/// # Errors
/// If descriptors or memory are lacking, so that nothing is known about the process.
pub(crate) fn read_process_file(pid: i32, name: &str) -> io::Result<Option<Vec<u8>>> {
    match std::fs::read(format!("/proc/{pid}/{name}")) {
        Err(error) if files::is_lack_of_resources(&error) => Err(error),
        content => Ok(content.ok()),
    }
}

/// `None` when there is no such process.
pub(crate) fn stat(pid: i32) -> io::Result<Option<Stat>> {
    // A process may name itself with any bytes.
    let bytes = read_process_file(pid, "stat")?;
    Ok(bytes.and_then(|it| parse(&String::from_utf8_lossy(&it))))
}

/// Returns the start time of the live process `pid`; `None` when it does not exist or has exited.
pub(crate) fn start_ticks(pid: u32) -> io::Result<Option<u64>> {
    let Ok(pid) = i32::try_from(pid) else {
        return Ok(None);
    };
    Ok(stat(pid)?
        .filter(|it| !it.is_zombie)
        .map(|it| it.start_ticks))
}

fn parse(text: &str) -> Option<Stat> {
    // The name may hold anything, so the fields are counted from its last parenthesis: index 0 is field 3 of
    // proc_pid_stat(5).
    const STATE: usize = 0;
    const PPID: usize = 1;
    const UTIME: usize = 11;
    const STIME: usize = 12;
    const CUTIME: usize = 13;
    const CSTIME: usize = 14;
    const NUM_THREADS: usize = 17;
    const STARTTIME: usize = 19;
    const RSS: usize = 21;

    let (_, fields) = text.rsplit_once(')')?;
    let fields: Vec<&str> = fields.split_ascii_whitespace().collect();
    let number = |index: usize| fields.get(index)?.parse::<u64>().ok();
    Some(Stat {
        is_zombie: matches!(*fields.get(STATE)?, "Z" | "X"),
        parent: fields.get(PPID)?.parse().ok()?,
        start_ticks: number(STARTTIME)?,
        user_ticks: number(UTIME)? + number(CUTIME)?,
        system_ticks: number(STIME)? + number(CSTIME)?,
        threads: fields.get(NUM_THREADS)?.parse().ok()?,
        rss_pages: number(RSS)?,
    })
}

/// Every process there is now.
pub(crate) fn all_pids() -> io::Result<Vec<i32>> {
    let mut pids = Vec::new();
    for entry in std::fs::read_dir("/proc")? {
        let name = entry?.file_name();
        pids.extend(name.to_str().and_then(|it| it.parse::<i32>().ok()));
    }
    Ok(pids)
}

/// Returns the id of the current boot.
///
/// # Errors
/// When the kernel does not provide it.
pub(crate) fn boot_id() -> io::Result<BootId> {
    let text = std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    text.trim().parse().map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_parentheses_and_spaces_is_parsed() {
        let text = "12 (a) Z 9 (b) S 77 12 12 0 -1 4194560 1 0 0 0 10 20 1 2 20 0 3 0 4711 99 5";
        let expect = Stat {
            is_zombie: false,
            parent: 77,
            start_ticks: 4711,
            user_ticks: 11,
            system_ticks: 22,
            threads: 3,
            rss_pages: 5,
        };
        assert_eq!(parse(text), Some(expect));
        assert_eq!(parse("12 (a"), None);
        assert_eq!(parse("12 (a) S 1"), None);
    }

    #[test]
    fn this_process_lives_and_its_start_does_not_change() {
        let me = std::process::id();
        let start = start_ticks(me).unwrap().expect("this process lives");
        assert_eq!(start_ticks(me).unwrap(), Some(start));
        let own = all_pids()
            .unwrap()
            .contains(&i32::try_from(me).expect("a small number"));
        assert!(own);
        assert_eq!(boot_id().expect("a boot id"), boot_id().expect("a boot id"));
    }
}
