//! Parser of this process' mount table, see proc_pid_mountinfo(5).

use std::io;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, StatxFlags, statx};

/// One line of the table.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct MountInfo {
    id: u64,
    /// The device of the file system, as `major:minor`.
    device: String,
    /// The directory of the file system that is mounted.
    root: PathBuf,
    pub(crate) point: PathBuf,
}

/// Reads the mount table.
///
/// # Errors
/// Any I/O error.
pub(crate) fn read() -> io::Result<Vec<MountInfo>> {
    Ok(parse(&std::fs::read("/proc/self/mountinfo")?))
}

/// Returns an identifier of a directory that is the same in every mount namespace, and after the directory is removed
/// and recreated: its file system and its path within that. Where no mount is visible, as in a chroot, it is the device
/// and the path as given.
///
/// # Errors
/// When the directory cannot be inspected.
pub(crate) fn directory_id(directory: &Path) -> io::Result<String> {
    let facts = statx(CWD, directory, AtFlags::empty(), StatxFlags::MNT_ID)?;
    let mount = read()?.into_iter().find(|it| it.id == facts.stx_mnt_id);
    if let Some(mount) = mount
        && let Ok(below_mount_point) = directory.strip_prefix(&mount.point)
    {
        // Collecting the components drops the trailing slash that joining an empty path leaves.
        let path: PathBuf = mount.root.join(below_mount_point).components().collect();
        return Ok(format!("{}:{}", mount.device, path.display()));
    }
    let device = format!("{}:{}", facts.stx_dev_major, facts.stx_dev_minor);
    Ok(format!("{device}:{}", directory.display()))
}

fn parse(table: &[u8]) -> Vec<MountInfo> {
    let mounts = table.split(|byte| *byte == b'\n').filter_map(|line| {
        // A line begins with: mount id, parent id, major:minor, root, mount point.
        let mut fields = line.split(|byte| *byte == b' ');
        Some(MountInfo {
            id: std::str::from_utf8(fields.next()?).ok()?.parse().ok()?,
            device: String::from_utf8_lossy(fields.nth(1)?).into_owned(),
            root: unescaped(fields.next()?),
            point: unescaped(fields.next()?),
        })
    });
    mounts.collect()
}

/// Decodes a path in which spaces and the like are a backslash and three octal digits: `a\040b` is `a b`.
fn unescaped(text: &[u8]) -> PathBuf {
    let mut bytes = Vec::new();
    let mut rest = text;
    while let Some((first, after)) = rest.split_first() {
        match leading_escape(rest) {
            Some(byte) => {
                bytes.push(byte);
                rest = &after[3..];
            }
            None => {
                bytes.push(*first);
                rest = after;
            }
        }
    }
    std::ffi::OsString::from_vec(bytes).into()
}

/// Returns the byte that an octal escape at the start of `text` stands for.
fn leading_escape(text: &[u8]) -> Option<u8> {
    let digits = text.strip_prefix(b"\\")?.get(..3)?;
    u8::from_str_radix(std::str::from_utf8(digits).ok()?, 8).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mount_points_are_read_with_all_their_characters() {
        let table = b"36 35 98:0 /m /a\\040b\\134c rw,noatime master:1 - ext3 /dev/root rw\n";
        let expected = MountInfo {
            id: 36,
            device: "98:0".to_owned(),
            root: "/m".into(),
            point: "/a b\\c".into(),
        };
        assert_eq!(parse(table), [expected]);
    }

    #[test]
    fn a_directory_that_is_made_again_has_its_location() {
        let parent = tempfile::tempdir().expect("a folder");
        let made = |name: &str| {
            let path = parent.path().join(name);
            std::fs::create_dir(&path).expect("a folder");
            let found = directory_id(&path).expect("it exists");
            std::fs::remove_dir(path).expect("it is empty");
            found
        };
        assert_eq!(made("one"), made("one"));
        assert_ne!(made("one"), made("two"));
    }
}
