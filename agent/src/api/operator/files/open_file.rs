//! Reading of sandbox files at an offset. The files of a rotated `stdout` or `stderr` are read as one: an offset means
//! the same byte before and after a rotation, so a client that tails the output misses nothing.
//!
//! Offsets count from the first byte that the command ever wrote. An *index* beside the output lists the
//! inode and the first offset of each kept file. If the older file begins at 100 and the current one at 200, the offset
//! 250 is byte 50 of the current file, and the offsets below 100 are gone.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::time::Duration;

use super::FileError;
use crate::shim::protocol::offsets::Offsets;

/// Files that are rotated when they are full.
const ROTATED_FILE_NAMES: [&str; 2] = ["stdout", "stderr"];
/// Read limit for the index of a rotated output.
const OFFSETS_BYTES_MAX: u64 = 64 * 1024;
/// Attempts to open files that are being renamed, and the pause between them.
const OPEN_ATTEMPTS_MAX: u32 = 10;
const OPEN_RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// An open file, or all kept files of a rotated output.
#[derive(Debug)]
pub(in crate::api::operator) struct OpenFile {
    /// Without a gap, the oldest first; never empty.
    parts: Vec<FilePart>,
}

/// One file, with the offsets `begin..end` that it holds.
#[derive(Debug)]
struct FilePart {
    file: File,
    begin: u64,
    end: u64,
}

impl OpenFile {
    /// A file that is not rotated.
    pub(super) fn single(file: File, path: &str) -> Result<Self, FileError> {
        let part = FilePart::new(file, 0).map_err(|error| FileError::from_io(path, error))?;
        Ok(Self { parts: vec![part] })
    }

    /// Opens a file by means of `open`; for a rotated output, all of its remaining files.
    pub(super) fn with_rotated_files(
        path_for_errors: &str,
        path_in_sandbox: &Path,
        open: impl Fn(&Path) -> Result<File, FileError>,
    ) -> Result<Self, FileError> {
        let name = path_in_sandbox.file_name().and_then(|name| name.to_str());
        let Some(name) = name.filter(|name| ROTATED_FILE_NAMES.contains(name)) else {
            return Self::single(open(path_in_sandbox)?, path_for_errors);
        };
        // During a rotation the files are being renamed, and do not match the index for a moment.
        let mut incomplete = None;
        for _ in 0..OPEN_ATTEMPTS_MAX {
            let current_file = path_in_sandbox.with_file_name(name);
            let Some(offsets) = read_offsets(&current_file, &open) else {
                break;
            };
            let parts = open_indexed_parts(&offsets, |n| {
                open(&path_in_sandbox.with_file_name(Offsets::rotated_file_name(name, n))).ok()
            });
            if !parts.is_empty() {
                let is_complete = parts.len() == offsets.newest_first().count();
                let file = Self { parts };
                if is_complete {
                    return Ok(file);
                }
                incomplete = Some(file);
            }
            std::thread::sleep(OPEN_RETRY_INTERVAL);
        }
        match incomplete {
            // Files that are still missing after the retries were deleted, not renamed.
            Some(file) => Ok(file),
            None => Self::single(open(path_in_sandbox)?, path_for_errors),
        }
    }

    /// Returns the first readable offset: above 0 when older files were removed.
    pub(in crate::api::operator) fn first_kept_offset(&self) -> u64 {
        self.parts.first().map_or(0, |part| part.begin)
    }

    /// Returns the end offset at the time the file was opened.
    pub(in crate::api::operator) fn size(&self) -> u64 {
        self.parts.last().map_or(0, |part| part.end)
    }

    /// Reads from `offset` to the end, but at most `bytes`.
    pub(in crate::api::operator) fn read_at(&self, offset: u64, bytes: u64) -> io::Result<Vec<u8>> {
        let mut data = Vec::new();
        let until = offset.saturating_add(bytes);
        for part in &self.parts {
            let from = part.begin.max(offset);
            let to = part.end.min(until);
            if from < to {
                let reader = OffsetReader {
                    file: &part.file,
                    offset: from - part.begin,
                };
                reader.take(to - from).read_to_end(&mut data)?;
            }
        }
        Ok(data)
    }
}

impl FilePart {
    fn new(file: File, begin: u64) -> io::Result<Self> {
        let end = begin.saturating_add(file.metadata()?.len());
        Ok(Self { file, begin, end })
    }
}

/// Reads a file from an offset on, without changing the file's position.
struct OffsetReader<'a> {
    file: &'a File,
    offset: u64,
}

impl Read for OffsetReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let n = self.file.read_at(buffer, self.offset)?;
        self.offset += n as u64;
        Ok(n)
    }
}

/// Reads the index beside an output. Returns `None` if the index is missing or invalid.
fn read_offsets(
    output: &Path,
    open: &impl Fn(&Path) -> Result<File, FileError>,
) -> Option<Offsets> {
    let name = Offsets::index_file_name(output.file_name()?.to_str()?);
    let file = open(&output.with_file_name(name)).ok()?;
    let mut text = String::new();
    let mut reader = file.take(OFFSETS_BYTES_MAX);
    reader.read_to_string(&mut text).ok()?;
    Offsets::parse(&text)
}

/// Opens the files of the index from the newest back, until one is missing or has another inode. Returns the opened
/// files, oldest first.
fn open_indexed_parts(offsets: &Offsets, open: impl Fn(usize) -> Option<File>) -> Vec<FilePart> {
    let mut parts: Vec<FilePart> = Vec::new();
    for (n, entry) in offsets.newest_first().enumerate() {
        let file = open(n).filter(|file| {
            file.metadata()
                .is_ok_and(|metadata| metadata.ino() == entry.inode)
        });
        let part = file.and_then(|file| FilePart::new(file, entry.offset).ok());
        let newer_begin = parts.last().map(|newer| newer.begin);
        // Bytes written after a file's rotation are ignored. A truncated file would leave a gap, and ends the list.
        let part = part.filter(|part| newer_begin.is_none_or(|offset| part.end >= offset));
        let Some(part) = part else {
            break;
        };
        parts.push(FilePart {
            end: newer_begin.unwrap_or(part.end),
            ..part
        });
    }
    parts.reverse();
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(folder: &Path) -> OpenFile {
        let output = Path::new("stdout");
        let open = |path: &Path| {
            File::open(folder.join(path)).map_err(|e| FileError::from_io("stdout", e))
        };
        OpenFile::with_rotated_files("stdout", output, open).expect("a file")
    }

    fn read(file: &OpenFile, offset: u64, bytes: u64) -> String {
        let data = file.read_at(offset, bytes).expect("readable");
        String::from_utf8(data).expect("text")
    }

    #[test]
    fn an_offset_means_the_same_byte_after_a_rotation() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = |name: &str| folder.path().join(name);
        std::fs::write(path("stdout"), "0123").expect("written");
        assert_eq!(read(&open(folder.path()), 2, 9), "23");
        let inode = |name: &str| std::fs::metadata(path(name)).expect("a file").ino();
        let mut offsets = Offsets::single_file(inode("stdout"));
        std::fs::rename(path("stdout"), path("stdout.1")).expect("renamed");
        std::fs::write(path("stdout"), "4567").expect("written");
        offsets.rotate(4, inode("stdout"), 1);
        std::fs::write(path(".stdout.offsets"), offsets.text()).expect("written");
        let both = open(folder.path());
        assert_eq!((both.first_kept_offset(), both.size()), (0, 8));
        assert_eq!(read(&both, 2, 4), "2345");
        assert_eq!(read(&both, 6, u64::MAX), "67");
        assert_eq!(read(&both, 8, 1), "");

        // Without the older one the rest is where it was.
        std::fs::remove_file(path("stdout.1")).expect("removed");
        let rest = open(folder.path());
        assert_eq!((rest.first_kept_offset(), rest.size()), (4, 8));
        assert_eq!(read(&rest, 5, 9), "567");
        // With an index that another process wrote, the file is read as it is.
        std::fs::write(path(".stdout.offsets"), "9999 1\n").expect("written");
        assert_eq!(read(&open(folder.path()), 0, 9), "4567");
    }
}
