//! A pass-through FUSE file system: forwards each request to a directory, unless an injected fault fails or stalls it.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::{File, Metadata, OpenOptions};
use std::os::unix::fs::{
    DirBuilderExt as _, FileExt as _, FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _,
    PermissionsExt as _,
};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use fuser::{
    Errno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo, LockOwner,
    OpenAccMode, OpenFlags, RenameFlags, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectory,
    ReplyEmpty, ReplyEntry, ReplyOpen, ReplyStatfs, ReplyWrite, Request, TimeOrNow, WriteFlags,
};
use nix::fcntl::{FallocateFlags, fallocate};
use nix::libc;
use nix::sys::statvfs::statvfs;

use super::inodes::{InodeTable, ROOT};
use super::{DiskFault, FaultSwitch, FreeSpace, send_reply};

/// Files are also accessed outside the mount, so the kernel must not cache attributes.
const TTL: Duration = Duration::ZERO;

/// Handles the kernel's requests.
pub(super) struct PassThrough {
    root: PathBuf,
    switch: Arc<FaultSwitch>,
    tables: Mutex<FileTables>,
}

/// The inode numbers and open files that the kernel refers to.
struct FileTables {
    inodes: InodeTable,
    open: HashMap<u64, Arc<File>>,
    last_handle: u64,
}

impl FileTables {
    fn add_handle(&mut self, file: File) -> FileHandle {
        self.last_handle += 1;
        self.open.insert(self.last_handle, Arc::new(file));
        FileHandle(self.last_handle)
    }
}

impl PassThrough {
    pub(super) fn new(root: &Path, switch: Arc<FaultSwitch>) -> Self {
        Self {
            root: root.to_owned(),
            switch,
            tables: Mutex::new(FileTables {
                inodes: InodeTable::new(root),
                open: HashMap::new(),
                last_handle: 0,
            }),
        }
    }

    fn tables(&self) -> MutexGuard<'_, FileTables> {
        self.tables.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn path(&self, inode: INodeNo) -> Result<PathBuf, Errno> {
        self.switch.fail_if_dead()?;
        let tables = self.tables();
        let path = tables.inodes.path(inode.0).ok_or(Errno::ENOENT)?;
        Ok(path.to_owned())
    }

    fn child_path(&self, dir: INodeNo, name: &OsStr) -> Result<PathBuf, Errno> {
        Ok(self.path(dir)?.join(name))
    }

    fn file(&self, handle: FileHandle) -> Result<Arc<File>, Errno> {
        self.switch.fail_if_dead()?;
        let tables = self.tables();
        tables.open.get(&handle.0).cloned().ok_or(Errno::EBADF)
    }

    /// Attributes of a path.
    fn attr(&self, path: &Path) -> Result<FileAttr, Errno> {
        let metadata = std::fs::symlink_metadata(path)?;
        let inode = self.tables().inodes.inode_for(path);
        Ok(attr(inode, &metadata))
    }

    /// Attributes of an inode; through the handle if there is one, because the file may have been unlinked.
    fn attr_by_inode(&self, inode: INodeNo, handle: Option<FileHandle>) -> Result<FileAttr, Errno> {
        if let Some(handle) = handle {
            return Ok(attr(inode.0, &self.file(handle)?.metadata()?));
        }
        Ok(attr(
            inode.0,
            &std::fs::symlink_metadata(self.path(inode)?)?,
        ))
    }

    fn resize(&self, inode: INodeNo, handle: Option<FileHandle>, size: u64) -> Result<(), Errno> {
        let file = match handle {
            Some(handle) => self.file(handle)?,
            None => Arc::new(OpenOptions::new().write(true).open(self.path(inode)?)?),
        };
        let space = if size > file.metadata()?.len() {
            FreeSpace::Needed
        } else {
            FreeSpace::NotNeeded
        };
        self.switch.fail_change_if_faulty(space)?;
        Ok(file.set_len(size)?)
    }

    fn remove(
        &self,
        dir: INodeNo,
        name: &OsStr,
        unlink: impl FnOnce(&Path) -> std::io::Result<()>,
    ) -> Result<(), Errno> {
        self.switch.fail_change_if_faulty(FreeSpace::NotNeeded)?;
        let path = self.child_path(dir, name)?;
        unlink(&path)?;
        self.tables().inodes.remove(&path);
        Ok(())
    }
}

/// Converts metadata to FUSE attributes with our inode number.
fn attr(inode: u64, metadata: &Metadata) -> FileAttr {
    let ctime = Duration::new(
        u64::try_from(metadata.ctime()).unwrap_or_default(),
        u32::try_from(metadata.ctime_nsec()).unwrap_or_default(),
    );
    FileAttr {
        ino: INodeNo(inode),
        size: metadata.len(),
        blocks: metadata.blocks(),
        atime: metadata.accessed().unwrap_or(UNIX_EPOCH),
        mtime: metadata.modified().unwrap_or(UNIX_EPOCH),
        ctime: UNIX_EPOCH + ctime,
        crtime: UNIX_EPOCH,
        kind: file_type(metadata.file_type()),
        perm: (metadata.mode() & 0o7777) as u16,
        nlink: u32::try_from(metadata.nlink()).unwrap_or(1),
        uid: metadata.uid(),
        gid: metadata.gid(),
        rdev: 0,
        blksize: 4096,
        flags: 0,
    }
}

fn file_type(kind: std::fs::FileType) -> FileType {
    match kind {
        kind if kind.is_dir() => FileType::Directory,
        kind if kind.is_symlink() => FileType::Symlink,
        kind if kind.is_socket() => FileType::Socket,
        kind if kind.is_fifo() => FileType::NamedPipe,
        _ => FileType::RegularFile,
    }
}

impl Filesystem for PassThrough {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        match self
            .child_path(parent, name)
            .and_then(|path| self.attr(&path))
        {
            Ok(attr) => reply.entry(&TTL, &attr, Generation(0)),
            Err(error) => reply.error(error),
        }
    }

    fn getattr(&self, _: &Request, ino: INodeNo, fh: Option<FileHandle>, reply: ReplyAttr) {
        match self.attr_by_inode(ino, fh) {
            Ok(attr) => reply.attr(&TTL, &attr),
            Err(error) => reply.error(error),
        }
    }

    fn setattr(
        &self,
        _: &Request,
        ino: INodeNo,
        mode: Option<u32>,
        _uid: Option<u32>,
        _gid: Option<u32>,
        size: Option<u64>,
        _atime: Option<TimeOrNow>,
        _mtime: Option<TimeOrNow>,
        _ctime: Option<SystemTime>,
        fh: Option<FileHandle>,
        _crtime: Option<SystemTime>,
        _chgtime: Option<SystemTime>,
        _bkuptime: Option<SystemTime>,
        _flags: Option<fuser::BsdFileFlags>,
        reply: ReplyAttr,
    ) {
        let change = || {
            if let Some(size) = size {
                self.resize(ino, fh, size)?;
            }
            if let Some(mode) = mode {
                self.switch.fail_change_if_faulty(FreeSpace::NotNeeded)?;
                let permissions = std::fs::Permissions::from_mode(mode);
                std::fs::set_permissions(self.path(ino)?, permissions)?;
            }
            self.attr_by_inode(ino, fh)
        };
        match change() {
            Ok(attr) => reply.attr(&TTL, &attr),
            Err(error) => reply.error(error),
        }
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        umask: u32,
        reply: ReplyEntry,
    ) {
        let create = || {
            self.switch.fail_change_if_faulty(FreeSpace::Needed)?;
            let path = self.child_path(parent, name)?;
            std::fs::DirBuilder::new()
                .mode(mode & !umask)
                .create(&path)?;
            self.attr(&path)
        };
        match create() {
            Ok(attr) => reply.entry(&TTL, &attr, Generation(0)),
            Err(error) => reply.error(error),
        }
    }

    fn create(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        umask: u32,
        flags: i32,
        reply: ReplyCreate,
    ) {
        let create = || {
            self.switch.fail_change_if_faulty(FreeSpace::Needed)?;
            let path = self.child_path(parent, name)?;
            let file = OpenOptions::new()
                .read(true)
                .write(true)
                .create(true)
                .create_new(flags & libc::O_EXCL != 0)
                .truncate(flags & libc::O_TRUNC != 0)
                .mode(mode & !umask)
                .open(&path)?;
            Ok((self.attr(&path)?, self.tables().add_handle(file)))
        };
        match create() {
            Ok((attr, handle)) => {
                reply.created(&TTL, &attr, Generation(0), handle, FopenFlags::empty());
            }
            Err(error) => reply.error(error),
        }
    }

    fn symlink(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        reply: ReplyEntry,
    ) {
        let create = || {
            self.switch.fail_change_if_faulty(FreeSpace::Needed)?;
            let path = self.child_path(parent, name)?;
            std::os::unix::fs::symlink(target, &path)?;
            self.attr(&path)
        };
        match create() {
            Ok(attr) => reply.entry(&TTL, &attr, Generation(0)),
            Err(error) => reply.error(error),
        }
    }

    fn readlink(&self, _: &Request, ino: INodeNo, reply: ReplyData) {
        match self
            .path(ino)
            .and_then(|path| Ok(std::fs::read_link(path)?))
        {
            Ok(target) => reply.data(target.as_os_str().as_encoded_bytes()),
            Err(error) => reply.error(error),
        }
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        send_reply(
            reply,
            self.remove(parent, name, |path| std::fs::remove_file(path)),
        );
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        send_reply(
            reply,
            self.remove(parent, name, |path| std::fs::remove_dir(path)),
        );
    }

    fn rename(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        newparent: INodeNo,
        newname: &OsStr,
        flags: RenameFlags,
        reply: ReplyEmpty,
    ) {
        if !flags.is_empty() {
            return reply.error(Errno::EINVAL);
        }
        let rename = || {
            self.switch.fail_change_if_faulty(FreeSpace::NotNeeded)?;
            let from = self.child_path(parent, name)?;
            let to = self.child_path(newparent, newname)?;
            std::fs::rename(&from, &to)?;
            self.tables().inodes.rename(&from, &to);
            Ok(())
        };
        send_reply(reply, rename());
    }

    fn open(&self, _: &Request, ino: INodeNo, flags: OpenFlags, reply: ReplyOpen) {
        // `O_APPEND` is not passed on: the kernel gives the offset of each append.
        let writes = flags.acc_mode() != OpenAccMode::O_RDONLY;
        let open = || {
            let path = self.path(ino)?;
            let file = OpenOptions::new().read(true).write(writes).open(path)?;
            Ok::<_, Errno>(self.tables().add_handle(file))
        };
        match open() {
            Ok(handle) => reply.opened(handle, FopenFlags::empty()),
            Err(error) => reply.error(error),
        }
    }

    fn release(
        &self,
        _: &Request,
        _: INodeNo,
        fh: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        self.tables().open.remove(&fh.0);
        reply.ok();
    }

    fn read(
        &self,
        _: &Request,
        _: INodeNo,
        fh: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let read = || {
            let file = self.file(fh)?;
            let mut bytes = vec![0; size as usize];
            let mut n_read = 0;
            while n_read < bytes.len() {
                match file.read_at(&mut bytes[n_read..], offset + n_read as u64)? {
                    0 => break,
                    n => n_read += n,
                }
            }
            bytes.truncate(n_read);
            Ok::<_, Errno>(bytes)
        };
        match read() {
            Ok(bytes) => reply.data(&bytes),
            Err(error) => reply.error(error),
        }
    }

    fn write(
        &self,
        _: &Request,
        _: INodeNo,
        fh: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let write = || {
            let file = self.file(fh)?;
            // A write within the file's allocated blocks, of 512 bytes each, succeeds even on a full disk.
            let end = offset + data.len() as u64;
            let allocated_bytes = file.metadata()?.blocks() * 512;
            let space = if end > allocated_bytes {
                FreeSpace::Needed
            } else {
                FreeSpace::NotNeeded
            };
            self.switch.fail_change_if_faulty(space)?;
            Ok::<_, Errno>(file.write_all_at(data, offset)?)
        };
        match write() {
            Ok(()) => reply.written(u32::try_from(data.len()).unwrap_or(u32::MAX)),
            Err(error) => reply.error(error),
        }
    }

    /// Called for each `close`, which guarantees nothing.
    fn flush(&self, _: &Request, _: INodeNo, _: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        reply.ok();
    }

    fn fsync(&self, _: &Request, _: INodeNo, fh: FileHandle, only_data: bool, reply: ReplyEmpty) {
        self.switch.handle_sync(reply, || {
            let file = self.file(fh)?;
            let result = if only_data {
                file.sync_data()
            } else {
                file.sync_all()
            };
            result.map_err(Errno::from)
        });
    }

    fn fsyncdir(&self, _: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.switch
            .handle_sync(reply, || Ok(File::open(self.path(ino)?)?.sync_all()?));
    }

    fn readdir(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        mut reply: ReplyDirectory,
    ) {
        let list = || {
            let dir = self.path(ino)?;
            let mut entries = Vec::new();
            for entry in std::fs::read_dir(&dir)? {
                let entry = entry?;
                let inode = self.tables().inodes.inode_for(&entry.path());
                entries.push((inode, file_type(entry.file_type()?), entry.file_name()));
            }
            entries.sort_unstable_by_key(|(inode, ..)| *inode);
            Ok::<_, Errno>(entries)
        };
        let names = match list() {
            Ok(names) => names,
            Err(error) => return reply.error(error),
        };
        let dot_entries = [(ino.0, "."), (ROOT, "..")];
        let dot_entries =
            dot_entries.map(|(inode, name)| (inode, FileType::Directory, name.into()));
        // Inode numbers only grow, so an entry keeps its offset while others are added.
        let from = usize::try_from(offset).unwrap_or(usize::MAX);
        for (nth, (inode, kind, name)) in
            dot_entries.into_iter().chain(names).enumerate().skip(from)
        {
            let is_full = reply.add(INodeNo(inode), nth as u64 + 1, kind, name);
            if is_full {
                break;
            }
        }
        reply.ok();
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        let metadata = match statvfs(&self.root) {
            Ok(metadata) => metadata,
            Err(error) => return reply.error(Errno::from_i32(error as i32)),
        };
        let mut free = metadata.blocks_free();
        let mut available = metadata.blocks_available();
        if self.switch.fault() == DiskFault::Full {
            self.switch.count_affected_call();
            (free, available) = (0, 0);
        }
        reply.statfs(
            metadata.blocks(),
            free,
            available,
            metadata.files(),
            metadata.files_free(),
            u32::try_from(metadata.block_size()).unwrap_or(4096),
            u32::try_from(metadata.name_max()).unwrap_or(255),
            u32::try_from(metadata.fragment_size()).unwrap_or(4096),
        );
    }

    fn fallocate(
        &self,
        _: &Request,
        _: INodeNo,
        fh: FileHandle,
        offset: u64,
        length: u64,
        mode: i32,
        reply: ReplyEmpty,
    ) {
        let allocate = || {
            self.switch.fail_change_if_faulty(FreeSpace::Needed)?;
            let (from, bytes) = match (offset.try_into(), length.try_into()) {
                (Ok(from), Ok(bytes)) => (from, bytes),
                _ => return Err(Errno::EFBIG),
            };
            let flags = FallocateFlags::from_bits_truncate(mode);
            let file = self.file(fh)?;
            fallocate(&*file, flags, from, bytes).map_err(|e| Errno::from_i32(e as i32))
        };
        send_reply(reply, allocate());
    }
}
