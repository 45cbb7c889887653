//! Simulated disks: power cuts, write delays and ignored syncs.
//!
//! A simulated master uses real files; only their durability is simulated. The disk records the content of each file
//! and the names in each directory when they are synced ([`crate::durable`]), and restores them at a power cut. It also
//! sets how long writes wait on a slow disk.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{File, Metadata};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The unit that a disk writes atomically.
const SECTOR_BYTES: usize = 512;

thread_local! {
    static DISKS: RefCell<BTreeMap<PathBuf, Disk>> = const { RefCell::new(BTreeMap::new()) };
}

/// The syncs that a disk reports as successful without making the data durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum IgnoredSyncs {
    /// All syncs take effect.
    #[default]
    Nothing,
    /// Entries in segments, as if the log engine forgot to sync them.
    Entries,
    /// All files, and the names in directories.
    Everything,
}

impl IgnoredSyncs {
    fn includes(self, path: &Path) -> bool {
        match self {
            Self::Nothing => false,
            Self::Entries => path.extension().is_some_and(|end| end == "segment"),
            Self::Everything => true,
        }
    }
}

/// Delay and sync behaviour of a simulated disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DiskBehavior {
    /// Delay of each group of writes.
    pub delay: Duration,
    /// Whether the caller of a write syncs it immediately. Otherwise a background task does, after `delay`.
    pub inline: bool,
    /// The syncs that report success without making anything durable.
    pub ignored_syncs: IgnoredSyncs,
}

/// Event counters of a simulated disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DiskCounts {
    /// Files and directories that were synced.
    pub syncs: u64,
    /// Groups of writes that waited.
    pub waits: u64,
    /// Writes that were asked for while the disk synced inline.
    pub inline: u64,
    /// Power cuts.
    pub cuts: u64,
    /// Files whose content went back at a power cut, wholly or in part.
    pub reverted: u64,
    /// Directories whose unsynced changes were lost at a power cut.
    pub names: u64,
}

/// Identity of a file: its inode number and creation time, since inode numbers are reused.
type FileId = (u64, Option<std::time::SystemTime>);

#[derive(Debug, Default)]
struct Disk {
    behavior: DiskBehavior,
    /// The content of each file at its last sync.
    synced_files: BTreeMap<FileId, Vec<u8>>,
    /// The names in each directory at its last sync.
    synced_names: BTreeMap<FileId, BTreeMap<OsString, FileId>>,
    counts: DiskCounts,
}

/// A disk for the data directory `dir`, which must be there and empty.
///
/// # Errors
/// When the directory cannot be read.
pub fn add_disk(dir: &Path) -> io::Result<()> {
    let mut disk = Disk::default();
    disk.mark_tree_durable(dir)?;
    DISKS.with_borrow_mut(|disks| disks.insert(dir.to_path_buf(), disk));
    Ok(())
}

/// Changes how the disk of `dir` behaves from now on.
pub fn set_disk_behavior(dir: &Path, behavior: DiskBehavior) {
    with_disk(dir, |disk| disk.behavior = behavior);
}

/// Returns how the disk of `dir` behaves.
#[must_use]
pub fn disk_behavior(dir: &Path) -> DiskBehavior {
    with_disk(dir, |disk| disk.behavior).unwrap_or_default()
}

/// Returns the event counters of the disk of `dir`.
#[must_use]
pub fn disk_counts(dir: &Path) -> DiskCounts {
    with_disk(dir, |disk| disk.counts).unwrap_or_default()
}

/// Reverts the disk of `dir` to its durable content. `random` decides what else survives: at random, a file keeps its
/// newest content or some sectors of it, and a directory its newest names.
///
/// # Errors
/// When the files cannot be written.
pub fn cut_power(dir: &Path, random: &mut dyn FnMut() -> u64) -> io::Result<()> {
    with_disk(dir, |disk| disk.cut(dir, random)).unwrap_or(Ok(()))
}

/// Runs `act` on the disk of `dir`; `None` if `dir` has no simulated disk.
fn with_disk<T>(dir: &Path, act: impl FnOnce(&mut Disk) -> T) -> Option<T> {
    DISKS.with_borrow_mut(|disks| disks.get_mut(dir).map(act))
}

/// Marks a file or directory as durable.
pub(crate) fn record_sync(file: &File) -> io::Result<()> {
    let path = std::fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
    DISKS.with_borrow_mut(|disks| {
        let disk = disks.iter_mut().find(|(dir, _)| path.starts_with(dir));
        match disk {
            Some((_, disk)) => disk.record_sync(file, &path),
            None => Ok(()),
        }
    })
}

/// Whether the disk of `dir` has [`DiskBehavior::inline`]. If so, the call counts one inline write.
#[must_use]
pub fn syncs_inline(dir: &Path) -> bool {
    let inline = with_disk(dir, |disk| {
        disk.counts.inline += u64::from(disk.behavior.inline);
        disk.behavior.inline
    });
    inline.unwrap_or(false)
}

/// Returns the delay of a group of writes on the disk of `dir`. Called once per group.
#[must_use]
pub fn delay(dir: &Path) -> Duration {
    let delay = with_disk(dir, |disk| {
        disk.counts.waits += u64::from(!disk.behavior.delay.is_zero());
        disk.behavior.delay
    });
    delay.unwrap_or_default()
}

fn file_id(metadata: &Metadata) -> FileId {
    (metadata.ino(), metadata.created().ok())
}

fn names_in(dir: &Path) -> io::Result<BTreeMap<OsString, FileId>> {
    let mut names = BTreeMap::new();
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        names.insert(entry.file_name(), file_id(&entry.metadata()?));
    }
    Ok(names)
}

impl Disk {
    fn record_sync(&mut self, file: &File, path: &Path) -> io::Result<()> {
        if self.behavior.ignored_syncs.includes(path) {
            return Ok(());
        }
        self.counts.syncs += 1;
        let metadata = file.metadata()?;
        if metadata.is_dir() {
            self.synced_names
                .insert(file_id(&metadata), names_in(path)?);
        } else {
            self.synced_files
                .insert(file_id(&metadata), std::fs::read(path)?);
        }
        Ok(())
    }

    /// Marks everything below `dir` as durable.
    fn mark_tree_durable(&mut self, dir: &Path) -> io::Result<()> {
        self.synced_names
            .insert(file_id(&std::fs::metadata(dir)?), names_in(dir)?);
        for entry in std::fs::read_dir(dir)? {
            let (path, metadata) = entry.and_then(|entry| Ok((entry.path(), entry.metadata()?)))?;
            if metadata.is_dir() {
                self.mark_tree_durable(&path)?;
            } else {
                self.synced_files
                    .insert(file_id(&metadata), std::fs::read(&path)?);
            }
        }
        Ok(())
    }

    /// Simulates a power cut: decides what survives, empties `dir`, and writes the survivors back.
    fn cut(&mut self, dir: &Path, random: &mut dyn FnMut() -> u64) -> io::Result<()> {
        self.counts.cuts += 1;
        let newest = read_tree(dir)?;
        let mut tree = Vec::new();
        let root = file_id(&std::fs::metadata(dir)?);
        self.collect_survivors(root, PathBuf::new(), &newest, random, &mut tree);
        for entry in std::fs::read_dir(dir)? {
            let path = entry?.path();
            if path.is_dir() {
                std::fs::remove_dir_all(path)?;
            } else {
                std::fs::remove_file(path)?;
            }
        }
        for survivor in tree {
            match survivor {
                Survivor::File { path, content } => std::fs::write(dir.join(path), content)?,
                Survivor::Dir { path } => std::fs::create_dir(dir.join(path))?,
            }
        }
        self.synced_files.clear();
        self.synced_names.clear();
        self.mark_tree_durable(dir)
    }

    /// Adds to `tree` what survives a power cut below a directory, each directory before its entries.
    fn collect_survivors(
        &mut self,
        dir_id: FileId,
        relative_path: PathBuf,
        newest: &BTreeMap<FileId, FileOrDir>,
        random: &mut dyn FnMut() -> u64,
        tree: &mut Vec<Survivor>,
    ) {
        for (name, id) in self.surviving_names(dir_id, newest, random) {
            let path = relative_path.join(name);
            let is_dir = self.synced_names.contains_key(&id)
                || matches!(newest.get(&id), Some(FileOrDir::Dir(_)));
            if is_dir {
                tree.push(Survivor::Dir { path: path.clone() });
                self.collect_survivors(id, path, newest, random, tree);
            } else {
                let content = self.surviving_content(id, newest, random);
                tree.push(Survivor::File { path, content });
            }
        }
    }

    /// The names in a directory after a power cut. Its unsynced changes are all kept or all lost, at random.
    fn surviving_names(
        &mut self,
        id: FileId,
        newest: &BTreeMap<FileId, FileOrDir>,
        random: &mut dyn FnMut() -> u64,
    ) -> BTreeMap<OsString, FileId> {
        let durable = self.synced_names.get(&id).cloned().unwrap_or_default();
        if let Some(FileOrDir::Dir(current)) = newest.get(&id)
            && *current != durable
        {
            if random().is_multiple_of(2) {
                return current.clone();
            }
            self.counts.names += 1;
        }
        durable
    }

    /// The content of a file after a power cut.
    fn surviving_content(
        &mut self,
        id: FileId,
        newest: &BTreeMap<FileId, FileOrDir>,
        random: &mut dyn FnMut() -> u64,
    ) -> Vec<u8> {
        let durable = self.synced_files.get(&id).cloned().unwrap_or_default();
        match newest.get(&id) {
            Some(FileOrDir::File(current)) if *current != durable => {
                let mixed = unsynced_content(&durable, current, random);
                self.counts.reverted += u64::from(mixed != *current);
                mixed
            }
            _ => durable,
        }
    }
}

/// A file or directory that exists after a power cut.
enum Survivor {
    File { path: PathBuf, content: Vec<u8> },
    Dir { path: PathBuf },
}

/// The newest content of a file or directory, synced or not.
#[derive(Debug)]
enum FileOrDir {
    File(Vec<u8>),
    Dir(BTreeMap<OsString, FileId>),
}

/// Reads all files and directories below `dir`.
fn read_tree(dir: &Path) -> io::Result<BTreeMap<FileId, FileOrDir>> {
    fn visit(path: &Path, nodes: &mut BTreeMap<FileId, FileOrDir>) -> io::Result<()> {
        let metadata = std::fs::metadata(path)?;
        let node = if metadata.is_dir() {
            let names = names_in(path)?;
            for name in names.keys() {
                visit(&path.join(name), nodes)?;
            }
            FileOrDir::Dir(names)
        } else {
            FileOrDir::File(std::fs::read(path)?)
        };
        nodes.insert(file_id(&metadata), node);
        Ok(())
    }
    let mut nodes = BTreeMap::new();
    visit(dir, &mut nodes)?;
    Ok(nodes)
}

/// Returns the content of an unsynced file after a power cut: the old content, the newest, or sectors of both.
fn unsynced_content(durable: &[u8], newest: &[u8], random: &mut dyn FnMut() -> u64) -> Vec<u8> {
    match random() % 3 {
        0 => durable.to_vec(),
        1 => newest.to_vec(),
        _ => {
            let mut mixed = newest.to_vec();
            for (nth, sector) in mixed.chunks_mut(SECTOR_BYTES).enumerate() {
                let from = nth * SECTOR_BYTES;
                if random().is_multiple_of(2) {
                    for (at, byte) in sector.iter_mut().enumerate() {
                        *byte = durable.get(from + at).copied().unwrap_or(0);
                    }
                }
            }
            mixed
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn a_power_cut_leaves_what_was_synced() {
        let root = tempfile::tempdir().expect("a directory");
        let dir = root.path();
        add_disk(dir).expect("empty");
        let mut kept = File::create(dir.join("kept")).expect("made");
        kept.write_all(b"durable").expect("written");
        record_sync(&kept).expect("noted");
        record_sync(&File::open(dir).expect("there")).expect("noted");
        kept.write_all(b" and not").expect("written");
        let unnamed = File::create(dir.join("unnamed")).expect("made");
        record_sync(&unnamed).expect("noted");
        // Always the worst.
        cut_power(dir, &mut || 3).expect("cut");
        assert_eq!(std::fs::read(dir.join("kept")).expect("there"), b"durable");
        assert!(!dir.join("unnamed").exists());
        let counts = disk_counts(dir);
        assert_eq!((counts.cuts, counts.reverted, counts.names), (1, 1, 1));
    }

    #[test]
    fn a_power_cut_loses_data_whose_sync_was_ignored() {
        let root = tempfile::tempdir().expect("a directory");
        let dir = root.path();
        add_disk(dir).expect("empty");
        set_disk_behavior(
            dir,
            DiskBehavior {
                ignored_syncs: IgnoredSyncs::Everything,
                ..DiskBehavior::default()
            },
        );
        let file = File::create(dir.join("file")).expect("made");
        record_sync(&file).expect("it says so");
        record_sync(&File::open(dir).expect("there")).expect("it says so");
        cut_power(dir, &mut || 3).expect("cut");
        assert!(!dir.join("file").exists());
    }
}
