//! Extraction of tar, zip and compressed files, confined to one directory.
//!
//! As in Mesos (stout, `archiver.hpp`), a file's name decides whether it is extracted and its content decides how: a
//! `.tgz` may be a plain tar or a zip archive.
//!
//! Everything is written through a [`Dir`], which follows no link out of itself, whatever this archive contains or an
//! earlier one has left.

use std::collections::BTreeMap;
use std::io::{self, BufReader, Cursor, Read};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};
use std::time::UNIX_EPOCH;

use anyhow::Context;
use cap_std::fs::{Dir, OpenOptions, Permissions, PermissionsExt};
use tar::EntryType;
use zip::extra_fields::ExtraField;

use crate::os::file_attributes::{MODE_MASK, ModificationTime, umask};

/// Most entries of an archive.
const ENTRIES_MAX: usize = 1_000_000;
/// Longest target of a symbolic link in a zip archive, in bytes.
const LINK_BYTES_MAX: u64 = 4096;
/// Most memory for unpacking xz, in KiB; its strongest setting takes a quarter of that.
const XZ_MEMORY_KB: u32 = 256 * 1024;
/// Limit of nested compression layers; ordinary archives have one.
const COMPRESSIONS_MAX: usize = 4;
/// Mode of entries that have none.
const FILE_MODE: u32 = 0o644;
const DIRECTORY_MODE: u32 = 0o755;
/// Bytes by which the format of a file is known: the first header of a tar archive.
const HEADER_BYTES: usize = 512;

/// The kind of extraction that a file's name calls for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Unpacking {
    /// It is an archive, of any known format.
    Archive,
    /// It is one compressed file, which is unpacked to this name: its own without `.gz`.
    Gunzip(PathBuf),
}

impl Unpacking {
    /// `None` for a file that is not extracted.
    pub(super) fn for_name(name: &Path) -> Option<Self> {
        let name = name.file_name()?.to_str()?;
        let suffixes = [
            ".tar", ".tgz", ".tar.gz", ".tbz2", ".tar.bz2", ".txz", ".tar.xz", ".zip",
        ];
        if suffixes.iter().any(|suffix| name.ends_with(suffix)) {
            return Some(Self::Archive);
        }
        let stem = name.strip_suffix(".gz").filter(|stem| !stem.is_empty())?;
        Some(Self::Gunzip(stem.into()))
    }
}

/// Unpacks `file` into `dir`, writing at most `bytes_max`. Blocks.
///
/// # Errors
/// If the archive is damaged or too large, or has a path that leaves the directory.
pub(super) fn unpack(
    unpacking: &Unpacking,
    file: std::fs::File,
    dir: &Dir,
    bytes_max: u64,
) -> anyhow::Result<()> {
    let mut extractor = Extractor {
        dir,
        bytes_left: bytes_max,
        umask: umask(),
        directories: BTreeMap::new(),
    };
    match unpacking {
        Unpacking::Archive => {
            // A zip archive is not read as a stream: it needs a handle that can seek.
            let zip = file.try_clone()?;
            match detect_format(Box::new(BufReader::new(file)))? {
                ArchiveContent::Empty => Ok(()),
                ArchiveContent::Tar(reader) => untar(reader, &mut extractor),
                ArchiveContent::Other { compressed: true } => {
                    anyhow::bail!("what is compressed in it is no tar archive")
                }
                ArchiveContent::Other { compressed: false } => unzip(zip, &mut extractor),
            }?;
            extractor.finish()
        }
        Unpacking::Gunzip(stem) => {
            let mut reader = flate2::read::MultiGzDecoder::new(BufReader::new(file));
            extractor.write_file(stem, &mut reader, FILE_MODE, None)
        }
    }
}

/// Makes `path` relative, without a leading `/` or `.`; `None` if it contains `..`.
pub(super) fn confined_path(path: &Path) -> Option<PathBuf> {
    let mut relative = PathBuf::new();
    for component in path.components() {
        match component {
            Component::Normal(name) => relative.push(name),
            Component::CurDir | Component::RootDir => {}
            Component::ParentDir | Component::Prefix(_) => return None,
        }
    }
    Some(relative)
}

/// The detected format of an archive.
enum ArchiveContent {
    /// An empty file, which counts as an archive without entries.
    Empty,
    Tar(Box<dyn Read>),
    /// Not a tar archive. If it is not compressed either, it may be a zip archive.
    Other {
        compressed: bool,
    },
}

/// Finds the format of an archive by its first bytes, below all compression.
fn detect_format(mut reader: Box<dyn Read>) -> anyhow::Result<ArchiveContent> {
    for compressions in 0..=COMPRESSIONS_MAX {
        let mut header = Vec::with_capacity(HEADER_BYTES);
        reader
            .by_ref()
            .take(HEADER_BYTES as u64)
            .read_to_end(&mut header)?;
        let is_tar = is_tar(&header);
        let stream = Cursor::new(header.clone()).chain(reader);
        let allows_multiple_streams = true;
        reader = match &header[..] {
            [] => return Ok(ArchiveContent::Empty),
            _ if is_tar => return Ok(ArchiveContent::Tar(Box::new(stream))),
            [0x1f, 0x8b, ..] => Box::new(flate2::read::MultiGzDecoder::new(stream)),
            [b'B', b'Z', b'h', ..] => Box::new(bzip2::read::MultiBzDecoder::new(stream)),
            [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => Box::new(lzma_rust2::XzReader::new_mem_limit(
                stream,
                allows_multiple_streams,
                XZ_MEMORY_KB,
            )),
            _ => {
                return Ok(ArchiveContent::Other {
                    compressed: compressions > 0,
                });
            }
        };
    }
    anyhow::bail!("it is compressed more than {COMPRESSIONS_MAX} times")
}

/// Whether a file with this first block is a tar archive: the block has a valid checksum, or is the zero block of an
/// empty archive.
fn is_tar(header: &[u8]) -> bool {
    if header.len() != HEADER_BYTES {
        return false;
    }
    let checksum = tar::Header::from_byte_slice(header).cksum();
    // The checksum field, bytes 148 to 155, counts as spaces.
    let sum: u32 = header[..148]
        .iter()
        .chain(&header[156..])
        .copied()
        .map(u32::from)
        .sum();
    header.iter().all(|byte| *byte == 0)
        || checksum.is_ok_and(|checksum| checksum == sum + 8 * u32::from(b' '))
}

/// Writes the entries of an archive into a directory.
struct Extractor<'a> {
    dir: &'a Dir,
    /// The number of bytes that may still be written.
    bytes_left: u64,
    umask: u32,
    /// The mode and modification time to set on each directory.
    directories: BTreeMap<PathBuf, (u32, Option<ModificationTime>)>,
}

impl Extractor<'_> {
    fn write_file(
        &mut self,
        path: &Path,
        content: &mut dyn Read,
        mode: u32,
        modified: Option<ModificationTime>,
    ) -> anyhow::Result<()> {
        let failure = || format!("cannot write {}", path.display());
        prepare_new_path(self.dir, path)?;
        let file = self
            .dir
            .open_with(path, OpenOptions::new().write(true).create_new(true))
            .with_context(failure)?;
        let mut file = file.into_std();
        // Reading one byte beyond the limit detects a file that is too large.
        let n_copied = io::copy(
            &mut content.take(self.bytes_left.saturating_add(1)),
            &mut file,
        )
        .with_context(failure)?;
        self.bytes_left = self
            .bytes_left
            .checked_sub(n_copied)
            .context("it unpacks to more bytes than --fetcher-max-bytes of the agent allows")?;
        let mode = std::fs::Permissions::from_mode(mode & !self.umask);
        file.set_permissions(mode).with_context(failure)?;
        match modified {
            Some(modified) => modified.apply_to(&file).with_context(failure),
            None => Ok(()),
        }
    }

    fn add_directory(
        &mut self,
        path: PathBuf,
        mode: u32,
        modified: Option<ModificationTime>,
    ) -> anyhow::Result<()> {
        make_directory(self.dir, &path)?;
        self.directories.insert(path, (mode, modified));
        Ok(())
    }

    fn add_symlink(
        &mut self,
        path: &Path,
        target: &Path,
        modified: Option<ModificationTime>,
    ) -> anyhow::Result<()> {
        let failure = || format!("cannot link {}", path.display());
        prepare_new_path(self.dir, path)?;
        // Any target is allowed, since `Dir` follows no symlink out of the directory.
        self.dir
            .symlink_contents(target, path)
            .with_context(failure)?;
        match modified {
            Some(modified) => modified.apply_at(self.dir, path).with_context(failure),
            None => Ok(()),
        }
    }

    /// Sets the modes and times of directories, deepest first. This comes last, because a mode may forbid writes, and
    /// writes change the time.
    fn finish(self) -> anyhow::Result<()> {
        for (path, (mode, modified)) in self.directories.into_iter().rev() {
            let failure = || format!("cannot set mode and time of {}", path.display());
            if let Some(modified) = modified {
                modified.apply_at(self.dir, &path).with_context(failure)?;
            }
            let mode = Permissions::from_mode(mode & !self.umask);
            self.dir
                .set_permissions(&path, mode)
                .with_context(failure)?;
        }
        Ok(())
    }
}

fn untar(reader: impl Read, extractor: &mut Extractor<'_>) -> anyhow::Result<()> {
    let mut archive = tar::Archive::new(reader);
    for (n, entry) in archive.entries()?.enumerate() {
        let mut entry = entry?;
        anyhow::ensure!(n < ENTRIES_MAX, "it has more than {ENTRIES_MAX} entries");
        let Some(path) = entry_path(&entry.path()?)? else {
            continue;
        };
        // Old archives have no other sign of a directory.
        let ends_with_slash = entry.path_bytes().ends_with(b"/");
        let header = entry.header();
        let kind = match header.entry_type() {
            EntryType::Regular if ends_with_slash => EntryType::Directory,
            kind => kind,
        };
        let mode = header.mode().ok().map(|mode| mode & MODE_MASK);
        let modified = header.mtime().ok().and_then(from_unix_seconds);
        match kind {
            EntryType::Directory => {
                extractor.add_directory(path, mode.unwrap_or(DIRECTORY_MODE), modified)?;
            }
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                extractor.write_file(&path, &mut entry, mode.unwrap_or(FILE_MODE), modified)?;
            }
            EntryType::Symlink => {
                let target = entry.link_name()?.context("it has a link to nothing")?;
                extractor.add_symlink(&path, &target, modified)?;
            }
            EntryType::Link => {
                let target = entry.link_name()?.context("it has a link to nothing")?;
                let target = entry_path(&target)?.context("it has a link to nothing")?;
                prepare_new_path(extractor.dir, &path)?;
                extractor
                    .dir
                    .hard_link(&target, extractor.dir, &path)
                    .with_context(|| format!("cannot link {}", path.display()))?;
            }
            EntryType::XGlobalHeader => {}
            _ => anyhow::bail!("{} is neither file, directory nor link", path.display()),
        }
    }
    Ok(())
}

fn from_unix_seconds(seconds: u64) -> Option<ModificationTime> {
    Some(ModificationTime {
        seconds: i64::try_from(seconds).ok()?,
        nanoseconds: 0,
    })
}

fn unzip(archive: std::fs::File, extractor: &mut Extractor<'_>) -> anyhow::Result<()> {
    let archive = zip::ZipArchive::new(BufReader::new(archive));
    let mut archive = archive.context("it is neither a tar nor a zip archive")?;
    let n_entries = archive.len();
    anyhow::ensure!(
        n_entries <= ENTRIES_MAX,
        "it has more than {ENTRIES_MAX} entries"
    );
    for index in 0..n_entries {
        let mut entry = archive.by_index(index)?;
        let Some(path) = entry_path(Path::new(&*entry.name()?))? else {
            continue;
        };
        let mode = entry.unix_mode().map(|mode| mode & MODE_MASK);
        let modified = zip_time(&entry);
        if entry.is_dir() {
            extractor.add_directory(path, mode.unwrap_or(DIRECTORY_MODE), modified)?;
        } else if entry.is_symlink() {
            let mut target = String::new();
            entry
                .by_ref()
                .take(LINK_BYTES_MAX)
                .read_to_string(&mut target)?;
            extractor.add_symlink(&path, Path::new(&target), modified)?;
        } else {
            extractor.write_file(&path, &mut entry, mode.unwrap_or(FILE_MODE), modified)?;
        }
    }
    Ok(())
}

/// The time of an entry: the exact one that archives of Unix programs have, or that of MS-DOS, which
/// names no time zone and counts as UTC.
fn zip_time<R: Read>(entry: &zip::read::ZipFile<'_, R>) -> Option<ModificationTime> {
    let exact = entry.extra_data_fields().find_map(|field| match field {
        ExtraField::ExtendedTimestamp(times) => times.mod_time(),
        _ => None,
    });
    if let Some(seconds) = exact {
        return from_unix_seconds(seconds.into());
    }
    let dos_time = entry.last_modified()?;
    let text = format!(
        "{:04}-{:02}-{:02}T{:02}:{:02}:{:02}Z",
        dos_time.year(),
        dos_time.month(),
        dos_time.day(),
        dos_time.hour(),
        dos_time.minute(),
        dos_time.second()
    );
    let time = humantime::parse_rfc3339(&text).ok()?;
    from_unix_seconds(time.duration_since(UNIX_EPOCH).ok()?.as_secs())
}

/// A path of an archive below the directory; `None` for the directory itself.
fn entry_path(path: &Path) -> anyhow::Result<Option<PathBuf>> {
    let relative = confined_path(path)
        .with_context(|| format!("'{}' leads out of the sandbox", path.display()))?;
    Ok((!relative.as_os_str().is_empty()).then_some(relative))
}

/// Creates the parents of `path`, and removes any file there.
pub(super) fn prepare_new_path(dir: &Dir, path: &Path) -> anyhow::Result<()> {
    if let Some(parent) = path.parent()
        && !parent.as_os_str().is_empty()
    {
        make_directory(dir, parent)?;
    }
    match dir.remove_file(path) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error).with_context(|| format!("cannot replace {}", path.display())),
    }
}

fn make_directory(dir: &Dir, path: &Path) -> anyhow::Result<()> {
    dir.create_dir_all(path)
        .with_context(|| format!("cannot make the directory {}", path.display()))
}

#[cfg(test)]
mod tests;
