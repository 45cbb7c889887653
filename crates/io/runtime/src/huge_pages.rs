//! Transparent huge pages for the heap, once it is large.
//!
//! With them from the start, an idle master takes 100 MB instead of 37. Without them, page faults cost a busy one a
//! sixth of its commits.

use std::io;
use std::ops::Range;

use rustix::mm::{Advice, madvise};

/// The resident heap size at which huge pages are enabled.
const HEAP_BYTES_MIN: usize = 56 << 20;
/// Smaller mappings are stacks and buffers, not arenas of the allocator.
const ARENA_BYTES_MIN: usize = 64 << 20;

/// Requests huge pages when the heap has grown.
#[derive(Debug, Default)]
pub struct HugePages {
    /// The heap at the last request. The allocator maps new arenas as it grows.
    heap_bytes: usize,
}

impl HugePages {
    /// Advises huge pages for the arenas if the heap is large, and has grown by a quarter since the last time. Call it
    /// periodically.
    ///
    /// # Errors
    /// Without `/proc`, or in a kernel without transparent huge pages.
    pub fn advise_if_heap_grew(&mut self) -> io::Result<()> {
        let heap_bytes =
            heap_pages(&std::fs::read_to_string("/proc/self/statm")?) * rustix::param::page_size();
        if heap_bytes < HEAP_BYTES_MIN.max(self.heap_bytes + self.heap_bytes / 4) {
            return Ok(());
        }
        self.heap_bytes = heap_bytes;
        arenas(&std::fs::read_to_string("/proc/self/maps")?).try_for_each(advise)
    }
}

/// Resident pages less those of files (proc_pid_statm(5)).
fn heap_pages(statm: &str) -> usize {
    let field = |n| {
        statm
            .split(' ')
            .nth(n)
            .and_then(|it| it.parse::<usize>().ok())
    };
    let (Some(resident), Some(shared)) = (field(1), field(2)) else {
        return 0;
    };
    resident.saturating_sub(shared)
}

/// The large private mappings without a file (proc_pid_maps(5)).
fn arenas(maps: &str) -> impl Iterator<Item = Range<usize>> {
    let anonymous = maps.lines().filter_map(|line| {
        // The columns are addresses, permissions, offset, device and inode. Inode 0 means that there is no file.
        let [addresses, "rw-p", _, _, "0", ..] = line.split_whitespace().collect::<Vec<_>>()[..]
        else {
            return None;
        };
        let (start, end) = addresses.split_once('-')?;
        Some(usize::from_str_radix(start, 16).ok()?..usize::from_str_radix(end, 16).ok()?)
    });
    anonymous.filter(|it| it.len() >= ARENA_BYTES_MIN)
}

#[allow(unsafe_code, reason = "there is no safe form of madvise")]
fn advise(arena: Range<usize>) -> io::Result<()> {
    let start = std::ptr::without_provenance_mut(arena.start);
    // SAFETY: MADV_HUGEPAGE changes neither the content nor the protection of memory (madvise(2)), whatever is
    // mapped there by now.
    match unsafe { madvise(start, arena.len(), Advice::LinuxHugepage) } {
        // It was unmapped in the meantime.
        Err(rustix::io::Errno::NOMEM) => Ok(()),
        other => Ok(other?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_anonymous_mappings_are_arenas() {
        let maps = "20000000000-20040000000 rw-p 00000000 00:00 0    [anon:mimalloc]\n\
                    7f0000000000-7f0000200000 rw-p 00000000 00:00 0 \n\
                    7f1000000000-7f1040000000 rw-p 00000000 fe:00 77   /data/log\n\
                    7f2000000000-7f2040000000 ---p 00000000 00:00 0 \n";
        let found: Vec<_> = arenas(maps).map(|it| (it.start, it.len())).collect();
        assert_eq!(found, [(0x200_0000_0000, 1 << 30)]);
        assert_eq!(heap_pages("9000 700 200 10 0 800 0\n"), 500);
    }
}
