//! A wall clock with an adjustable offset, for the clock jumps of `regency chaos`.
//!
//! Only in builds with debug assertions, so never in a release, and only for masters. Most
//! code that reads the time is in libraries, so this program replaces `clock_gettime`, as the simulator does:
//! it calls the system and adds an offset from a file to the wall clock. Monotonic clocks are unchanged.

use std::path::{Path, PathBuf};

/// The file with the offset in seconds of the wall clock of the master with this data directory.
pub(crate) fn file(data_dir: &Path) -> PathBuf {
    let mut path = data_dir.as_os_str().to_owned();
    path.push(".clock");
    path.into()
}

#[cfg(debug_assertions)]
pub(crate) use offset_clock::follow_file;

#[cfg(debug_assertions)]
#[allow(
    unsafe_code,
    reason = "the function of the system that is replaced here is called by C rules"
)]
mod offset_clock {
    use std::path::Path;
    use std::sync::atomic::{AtomicI64, Ordering};
    use std::time::Duration;

    use anyhow::Context;
    use nix::libc::{self, c_int, clockid_t, timespec};

    /// Interval between reads of the offset file.
    const POLL_INTERVAL: Duration = Duration::from_millis(20);

    /// Offset of the wall clock, in seconds.
    static OFFSET_SECS: AtomicI64 = AtomicI64::new(0);

    /// Adds the offset in the file to the wall clock of this process, and follows its changes.
    pub(crate) fn follow_file(data_dir: &Path) -> anyhow::Result<()> {
        let file = super::file(data_dir);
        load_offset(&file);
        std::thread::Builder::new()
            .name("clock".to_owned())
            .spawn(move || {
                loop {
                    std::thread::sleep(POLL_INTERVAL);
                    load_offset(&file);
                }
            })
            .context("cannot watch the clock file")?;
        Ok(())
    }

    /// A missing or invalid file means no offset.
    fn load_offset(file: &Path) {
        let text = std::fs::read_to_string(file).unwrap_or_default();
        OFFSET_SECS.store(text.trim().parse().unwrap_or_default(), Ordering::Relaxed);
    }

    /// # Safety
    /// As that of the system: `time` points to a place for a time, or nowhere.
    #[unsafe(no_mangle)]
    unsafe extern "C" fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
        // SAFETY: the same call, with the caller's arguments.
        let status = unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time) as c_int };
        if status == 0 && matches!(clock, libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE) {
            // SAFETY: the system has just written there.
            unsafe { (*time).tv_sec += OFFSET_SECS.load(Ordering::Relaxed) };
        }
        status
    }

    #[cfg(test)]
    mod tests {
        use std::time::{Instant, SystemTime};

        use super::*;

        #[test]
        fn the_wall_clock_jumps_and_the_monotonic_clock_does_not() {
            let dir = tempfile::tempdir().expect("a directory");
            let file = dir.path().join("clock");
            let wall = SystemTime::now();
            let forward = Instant::now();
            std::fs::write(&file, "-7200").expect("a file");
            load_offset(&file);
            let back = wall.duration_since(SystemTime::now());
            std::fs::remove_file(&file).expect("a file");
            load_offset(&file);
            assert!(back.is_ok_and(|back| back > Duration::from_secs(7000)));
            assert!(SystemTime::now() >= wall);
            assert!(forward.elapsed() < Duration::from_secs(1000));
        }
    }
}
