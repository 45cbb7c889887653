//! Process data from `/proc`: parent, start time, the list of pids, and the boot id.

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
    // The name may hold anything, so the fields are counted from its last parenthesis: state is
    // the first of them, the parent the second, the start time the twentieth.
    let (_, fields) = text.rsplit_once(')')?;
    let mut fields = fields.split_ascii_whitespace();
    let state = fields.next()?;
    let parent = fields.next()?.parse().ok()?;
    let start_ticks = fields.nth(17)?.parse().ok()?;
    Some(Stat {
        is_zombie: matches!(state, "Z" | "X"),
        parent,
        start_ticks,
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
        let text = "12 (a) Z 9 (b) S 77 12 12 0 -1 4194560 1 0 0 0 0 0 0 0 20 0 1 0 4711 1 1";
        let expect = Stat {
            is_zombie: false,
            parent: 77,
            start_ticks: 4711,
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
