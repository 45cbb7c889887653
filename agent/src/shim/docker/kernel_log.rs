//! Search of the kernel log for OOM kills of a container. Podman 4.3 does not report them, and a container's cgroup is
//! removed with it.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;

/// The longest record (`Documentation/ABI/testing/dev-kmsg` of Linux, which also describes the errors below).
const RECORD_BYTES_MAX: usize = 8192;
/// The length of a full container id. A shorter text could also occur in the cgroup of another container.
const ID_LENGTH: usize = 64;

/// Whether the kernel has logged a kill for the memory limit of the container with this id.
///
/// # Errors
/// When the log cannot be read, as by other users than root.
pub(super) fn has_oom_kill(id: &str) -> io::Result<bool> {
    let mut log = File::options()
        .read(true)
        .custom_flags(nix::libc::O_NONBLOCK)
        .open("/dev/kmsg")?;
    let mut record = [0; RECORD_BYTES_MAX];
    loop {
        match log.read(&mut record) {
            Ok(0) => return Ok(false),
            Ok(n) if is_oom_kill(&String::from_utf8_lossy(&record[..n]), id) => return Ok(true),
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
            // Records were overwritten; the next read gives the oldest that is left.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
            Err(error) => return Err(error),
        }
    }
}

/// `oom_memcg` is the group whose limit was hit (`mem_cgroup_print_oom_context` in `mm/memcontrol.c`).
fn is_oom_kill(record: &str, id: &str) -> bool {
    let Some((_, fields)) = record.split_once(";oom-kill:") else {
        return false;
    };
    let mut groups = fields
        .split(',')
        .filter_map(|field| field.strip_prefix("oom_memcg="));
    id.len() == ID_LENGTH && groups.next().is_some_and(|group| group.contains(id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_limit_of_the_container_itself_counts() {
        let id = "a".repeat(ID_LENGTH);
        let other = "b".repeat(ID_LENGTH);
        let record = |cause: &str| {
            format!("6,9,77,-;oom-kill:nodemask=(null),{cause},task_memcg=/p/libpod-{id},task=dd\n")
        };
        let own = record(&format!("oom_memcg=/p/libpod-{id}"));
        assert!(is_oom_kill(&own, &id));
        assert!(!is_oom_kill(&own, &other) && !is_oom_kill(&own, ""));
        assert!(!is_oom_kill(&record("oom_memcg=/p"), &id));
        assert!(!is_oom_kill(&record("global_oom"), &id));
    }
}
