//! The arguments and environment of this process as `/proc` shows them, which a fork overwrites with its own.
//!
//! Together they are the process's *title*. A forked process inherits the title of its parent. Shims are found by their
//! arguments and variables, so a forked shim has to replace them in its own memory.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// Position of `arg_start` among the fields of `/proc/self/stat` that follow the name; `env_end` is three further:
/// proc_pid_stat(5).
const ARG_START_FIELD: usize = 45;

/// The memory that holds all arguments and then all variables, each ended by a zero byte.
#[derive(Debug)]
pub(crate) struct ProcessTitle {
    /// The address of the first argument.
    start: u64,
    content: Vec<u8>,
}

impl ProcessTitle {
    /// Reads the title of this process.
    ///
    /// # Errors
    /// When `/proc` does not give access to it.
    pub(crate) fn own() -> io::Result<Self> {
        let stat = std::fs::read_to_string("/proc/self/stat")?;
        let fields = stat.rsplit(')').next().unwrap_or_default();
        let mut addresses = fields.split_ascii_whitespace().skip(ARG_START_FIELD);
        let parse = |field: Option<&str>| field.and_then(|it| it.parse::<u64>().ok());
        // The fields are `arg_start`, `arg_end`, `env_start` and `env_end`.
        let start = parse(addresses.next());
        let end = parse(addresses.nth(2));
        let (start, end) = match (start, end) {
            (Some(start), Some(end)) if start < end => (start, end),
            _ => return Err(io::Error::other("/proc does not locate the arguments")),
        };
        let mut content = vec![0; usize::try_from(end - start).map_err(io::Error::other)?];
        memory()?.read_exact_at(&mut content, start)?;
        Ok(Self { start, content })
    }

    /// The size in bytes.
    pub(crate) fn size(&self) -> usize {
        self.content.len()
    }

    /// Overwrites the title. Each string must keep its length, so that the C library's pointers stay valid
    /// and the process sees the same as if it had been started with them.
    ///
    /// # Errors
    /// When a length differs, or the memory cannot be written.
    pub(crate) fn replace(&self, title: &[u8]) -> io::Result<()> {
        if !has_same_layout(&self.content, title) {
            return Err(io::Error::other(
                "the arguments or variables differ in length",
            ));
        }
        memory()?.write_all_at(title, self.start)
    }
}

/// Whether two titles consist of strings of the same lengths.
pub(crate) fn has_same_layout(one: &[u8], other: &[u8]) -> bool {
    let is_end = |byte: &u8| *byte == 0;
    one.iter().map(is_end).eq(other.iter().map(is_end))
}

fn memory() -> io::Result<File> {
    File::options()
        .read(true)
        .write(true)
        .open("/proc/self/mem")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_title_is_what_proc_shows_and_keeps_its_layout() {
        let read = |name: &str| std::fs::read(format!("/proc/self/{name}")).expect("Linux");
        let title = ProcessTitle::own().expect("readable");
        assert_eq!(title.content, [read("cmdline"), read("environ")].concat());
        title.replace(b"short\0").expect_err("another layout");
        assert!(has_same_layout(b"ab\0c\0", b"xy\0z\0"));
        assert!(!has_same_layout(b"ab\0c\0", b"x\0yz\0"));
    }
}
