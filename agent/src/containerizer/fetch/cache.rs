//! The fetcher cache: files fetched with `cache`, kept for later tasks.
//!
//! The directory is emptied at each start of the agent and never exceeds its limit; the least recently used file is
//! evicted first. A file may be evicted while it is read: readers that have it open read it to its end.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use crate::metrics;
use crate::os::file_attributes::FileAttributes;
use crate::os::files;
use crate::os::removal;

/// The cache key. It includes the user, since users must not share files that only one of them may read.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CacheKey {
    /// User and group id; `None` for those of the agent.
    pub(super) owner: Option<(u32, u32)>,
    pub(super) uri: String,
}

/// All cached files.
#[derive(Debug)]
pub(super) struct Cache {
    folder: PathBuf,
    bytes_max: u64,
    index: Mutex<CacheIndex>,
}

#[derive(Debug, Default)]
struct CacheIndex {
    entries: BTreeMap<CacheKey, CacheEntry>,
    used_bytes: u64,
    /// A counter of uses, which orders the files for eviction.
    use_counter: u64,
}

impl CacheIndex {
    fn take_least_recently_used(&mut self) -> Option<CachedFile> {
        let oldest = self
            .entries
            .iter()
            .filter(|(_, entry)| entry.file.is_some())
            .min_by_key(|(_, entry)| entry.last_use)
            .map(|(key, _)| key.clone())?;
        self.entries.remove(&oldest)?.file
    }
}

/// The state of one key. It has no file until a fetch completes.
#[derive(Debug)]
struct CacheEntry {
    /// Held while the file is fetched, so that other tasks wait instead of fetching it too.
    lock: Arc<tokio::sync::Mutex<()>>,
    file: Option<CachedFile>,
    /// The value of the cache's `use_counter` when the entry was last used.
    last_use: u64,
}

/// Creates the directory. It is private, since it has files of all users.
fn create_private_folder(folder: &Path) -> io::Result<()> {
    std::fs::create_dir_all(folder)?;
    std::fs::set_permissions(folder, PermissionsExt::from_mode(0o700))
}

/// A complete file in the cache.
#[derive(Debug)]
struct CachedFile {
    path: PathBuf,
    bytes: u64,
    /// The attributes for copies, if the source was a local file.
    attributes: Option<FileAttributes>,
}

impl Cache {
    /// Empties the directory, making it when it is not there.
    ///
    /// # Errors
    /// Any I/O error.
    pub(super) fn open(folder: PathBuf, bytes_max: u64) -> io::Result<Self> {
        if let Err(error) = removal::remove(&folder) {
            tracing::warn!(folder = %folder.display(), %error, "cannot empty the fetcher cache");
        }
        match create_private_folder(&folder) {
            // `create_pending` creates the directory when it finds it missing.
            Err(error) if files::is_disk_full(&error) => {
                tracing::warn!(folder = %folder.display(), %error, "nothing is cached for now");
            }
            result => result?,
        }
        ::metrics::gauge!(metrics::FETCH_CACHE_LIMIT_BYTES).set(bytes_max as f64);
        Ok(Self {
            folder,
            bytes_max,
            index: Mutex::default(),
        })
    }

    fn lock_index(&self) -> MutexGuard<'_, CacheIndex> {
        // The counts are consistent after each statement, so poisoning is harmless.
        self.index
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// Returns the lock to hold while looking up or fetching a file.
    pub(super) fn entry_lock(&self, key: &CacheKey) -> Arc<tokio::sync::Mutex<()>> {
        let mut index = self.lock_index();
        let entry = index
            .entries
            .entry(key.clone())
            .or_insert_with(|| CacheEntry {
                lock: Arc::default(),
                file: None,
                last_use: 0,
            });
        Arc::clone(&entry.lock)
    }

    /// Returns the file, if it is cached. The caller must hold its entry lock.
    pub(super) fn find(&self, key: &CacheKey) -> Option<(File, Option<FileAttributes>)> {
        let mut index = self.lock_index();
        index.use_counter += 1;
        let last_use = index.use_counter;
        let entry = index.entries.get_mut(key)?;
        entry.last_use = last_use;
        let cached = entry.file.as_ref()?;
        Some((File::open(&cached.path).ok()?, cached.attributes))
    }

    /// Creates the file to fetch into. The caller must hold the entry lock.
    ///
    /// # Errors
    /// Any I/O error.
    pub(super) fn create_pending(
        self: &Arc<Self>,
        key: CacheKey,
    ) -> io::Result<(PendingFile, File)> {
        let name = uuid::Uuid::new_v4().to_string();
        let path = self.folder.join(name);
        let mut options = File::options();
        options.read(true).write(true).create_new(true);
        let file = match options.open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                create_private_folder(&self.folder)?;
                options.open(&path)?
            }
            result => result?,
        };
        let pending = PendingFile {
            cache: Arc::clone(self),
            key,
            path,
            bytes: 0,
            is_committed: false,
        };
        Ok((pending, file))
    }

    /// Reserves `bytes`, evicting files as needed; `false` if that does not free enough.
    fn reserve(&self, bytes: u64) -> bool {
        let mut index = self.lock_index();
        while index.used_bytes.saturating_add(bytes) > self.bytes_max {
            let Some(cached) = index.take_least_recently_used() else {
                return false;
            };
            remove(&cached.path);
            index.used_bytes -= cached.bytes;
        }
        index.used_bytes += bytes;
        ::metrics::gauge!(metrics::FETCH_CACHE_BYTES).set(index.used_bytes as f64);
        true
    }
}

fn remove(path: &std::path::Path) {
    if let Err(error) = std::fs::remove_file(path) {
        tracing::warn!(path = %path.display(), %error, "cannot remove cached file");
    }
}

/// A file that is being written into the cache. Dropped before [`Self::commit`], it leaves nothing.
#[derive(Debug)]
pub(super) struct PendingFile {
    cache: Arc<Cache>,
    key: CacheKey,
    path: PathBuf,
    bytes: u64,
    is_committed: bool,
}

impl PendingFile {
    /// Reserves `bytes` more for this file; `false` if the cache cannot hold them.
    pub(super) fn try_reserve(&mut self, bytes: u64) -> bool {
        let has_space = self.cache.reserve(bytes);
        if has_space {
            self.bytes += bytes;
        }
        has_space
    }

    /// Adds the complete file to the cache.
    pub(super) fn commit(mut self, attributes: Option<FileAttributes>) {
        self.is_committed = true;
        let mut index = self.cache.lock_index();
        index.use_counter += 1;
        let last_use = index.use_counter;
        let entry = index
            .entries
            .entry(self.key.clone())
            .or_insert_with(|| CacheEntry {
                lock: Arc::default(),
                file: None,
                last_use,
            });
        entry.last_use = last_use;
        let old_file = entry.file.replace(CachedFile {
            path: self.path.clone(),
            bytes: self.bytes,
            attributes,
        });
        // An eviction or a failed fetch removes an entry with its lock. A task that still has the old lock and a task
        // with the new one can then both fetch the file.
        if let Some(old_file) = old_file {
            remove(&old_file.path);
            index.used_bytes = index.used_bytes.saturating_sub(old_file.bytes);
        }
    }
}

impl Drop for PendingFile {
    fn drop(&mut self) {
        if self.is_committed {
            return;
        }
        remove(&self.path);
        let mut index = self.cache.lock_index();
        index.used_bytes = index.used_bytes.saturating_sub(self.bytes);
        ::metrics::gauge!(metrics::FETCH_CACHE_BYTES).set(index.used_bytes as f64);
        // The key may never be requested again, so its entry must not stay behind.
        // But another fetch of the same key may have completed since, and its file has to remain listed.
        let has_file = index
            .entries
            .get(&self.key)
            .is_some_and(|entry| entry.file.is_some());
        if !has_file {
            index.entries.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use super::*;

    #[test]
    fn a_failed_fetch_leaves_the_file_of_another_one_cached() {
        let folder = tempfile::tempdir().unwrap();
        let cache = Arc::new(Cache::open(folder.path().join("cache"), 10).unwrap());
        let (failed, _) = cache.create_pending(key("a")).unwrap();
        let (completed, _) = cache.create_pending(key("a")).unwrap();
        completed.commit(None);
        drop(failed);
        assert!(cache.find(&key("a")).is_some());
    }

    fn key(uri: &str) -> CacheKey {
        CacheKey {
            owner: None,
            uri: uri.to_owned(),
        }
    }

    fn put(cache: &Arc<Cache>, uri: &str, content: &str) -> bool {
        let (mut pending, mut file) = cache.create_pending(key(uri)).expect("a file");
        if !pending.try_reserve(content.len() as u64) {
            return false;
        }
        file.write_all(content.as_bytes()).expect("a writable disk");
        pending.commit(None);
        true
    }

    fn get(cache: &Cache, uri: &str) -> Option<String> {
        let mut content = String::new();
        cache
            .find(&key(uri))?
            .0
            .read_to_string(&mut content)
            .expect("a file");
        Some(content)
    }

    #[test]
    fn what_was_not_used_for_longest_makes_room() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("cache");
        let cache = Arc::new(Cache::open(path.clone(), 10).expect("a folder"));
        assert!(put(&cache, "a", "aaaa"));
        assert!(put(&cache, "b", "bbbb"));
        let open = cache.find(&key("b"));
        assert_eq!(get(&cache, "a").as_deref(), Some("aaaa"));
        assert!(put(&cache, "c", "cccc"));
        assert_eq!(get(&cache, "b"), None);
        assert_eq!(get(&cache, "a").as_deref(), Some("aaaa"));
        let mut content = String::new();
        open.expect("a file")
            .0
            .read_to_string(&mut content)
            .expect("a file");
        assert_eq!(content, "bbbb", "an open file is read to its end");
        assert!(!put(&cache, "d", "more than ten"));
        let n_files = || std::fs::read_dir(&path).expect("a folder").count();
        assert!(n_files() <= 2);
        // A start empties it.
        let cache = Arc::new(Cache::open(path.clone(), 10).expect("a folder"));
        assert_eq!((get(&cache, "a"), n_files()), (None, 0));
    }

    #[test]
    fn what_is_given_up_leaves_nothing() {
        let folder = tempfile::tempdir().expect("a folder");
        let cache = Arc::new(Cache::open(folder.path().join("c"), 10).expect("a folder"));
        let (mut pending, _) = cache.create_pending(key("a")).expect("a file");
        assert!(pending.try_reserve(10));
        assert!(!pending.try_reserve(1));
        drop(pending);
        assert!(put(&cache, "b", "0123456789"));
    }
}
