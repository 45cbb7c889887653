//! The index of a rotated output: the offset in the whole output at which each of its files begins.
//!
//! `stdout` is the newest file, `stdout.1` the one before, and so on. Beside them `.stdout.offsets` has a line "OFFSET
//! INODE" for each, oldest first. With it a reader keeps its position when files are renamed. Without an index there is
//! only one file, with the whole output.

use std::fmt::Write;

/// The file that is being written, and those before it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Offsets(Vec<FileStart>);

/// The start of one file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileStart {
    /// The number of bytes written before this file.
    pub(crate) offset: u64,
    /// The file's inode, which identifies it across renames.
    pub(crate) inode: u64,
}

impl Offsets {
    /// Returns the index of an output that was never rotated.
    pub(crate) fn single_file(inode: u64) -> Self {
        Self(vec![FileStart { offset: 0, inode }])
    }

    /// Returns the name of the index file, beside the output `name`.
    pub(crate) fn index_file_name(name: &str) -> String {
        format!(".{name}.offsets")
    }

    /// Returns the file name of the output `name` after `n` rotations.
    pub(crate) fn rotated_file_name(name: &str, n: usize) -> String {
        match n {
            0 => name.to_owned(),
            _ => format!("{name}.{n}"),
        }
    }

    /// The newest file first, as their names count them.
    pub(crate) fn newest_first(&self) -> impl Iterator<Item = FileStart> + '_ {
        self.0.iter().rev().copied()
    }

    /// Adds the file `inode` after `bytes` of the newest file, and keeps only the `n_kept` files before it.
    pub(crate) fn rotate(&mut self, bytes: u64, inode: u64, n_kept: usize) {
        let last = self.0.last().map_or(0, |last| last.offset);
        let offset = last.saturating_add(bytes);
        self.0.push(FileStart { offset, inode });
        let n_gone = self.0.len().saturating_sub(n_kept.saturating_add(1));
        self.0.drain(..n_gone);
    }

    /// Formats the index for its file.
    pub(crate) fn text(&self) -> String {
        self.0.iter().fold(String::new(), |mut text, start| {
            // Writing to a `String` cannot fail.
            let _ = writeln!(text, "{} {}", start.offset, start.inode);
            text
        })
    }

    /// Reads what [`Self::text`] wrote; `None` for anything else. The user of the sandbox may have written it.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let starts = text.lines().map(|line| {
            let (offset, inode) = line.split_once(' ')?;
            Some(FileStart {
                offset: offset.parse().ok()?,
                inode: inode.parse().ok()?,
            })
        });
        let starts: Vec<FileStart> = starts.collect::<Option<_>>()?;
        let is_sorted = starts.is_sorted_by_key(|start| start.offset);
        (is_sorted && !starts.is_empty()).then_some(Self(starts))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_files_are_forgotten_and_offsets_go_on() {
        let mut offsets = Offsets::single_file(7);
        for (bytes, inode) in [(10, 8), (5, 9), (20, 7)] {
            offsets.rotate(bytes, inode, 2);
        }
        assert_eq!(offsets.text(), "10 8\n15 9\n35 7\n");
        assert_eq!(Offsets::parse(&offsets.text()).as_ref(), Some(&offsets));
        let newest = offsets.newest_first().next().expect("one");
        assert_eq!((newest.offset, newest.inode), (35, 7));
        offsets.rotate(1, 8, 0);
        assert_eq!(offsets.text(), "36 8\n");
        for bad in ["", "1\n", "1 2 3\n", "a 1\n", "-1 1\n", "5 1\n4 2\n"] {
            assert_eq!(Offsets::parse(bad), None, "{bad:?}");
        }
    }
}
