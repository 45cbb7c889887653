//! Replacements of the functions of libc that open and read files, which fail on demand for the files of one directory.
//!
//! The standard library, and with it sled, ends in these functions. Until [`inject`] they behave like the system's.

#![allow(
    unsafe_code,
    reason = "the functions of the system that are replaced here are called by C rules"
)]

use std::collections::BTreeSet;
use std::ffi::{CStr, OsStr};
use std::io::Write as _;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, OnceLock};

use nix::errno::Errno;
use nix::libc::{self, DIR, c_char, c_int, c_uint, c_void, off64_t, size_t, ssize_t};

/// The first words of the lines on standard error for a call that is carried out, and for one that fails.
pub(crate) const PASSED: &str = "passed call: ";
pub(crate) const FAILED: &str = "failed call: ";
/// Frames of the stack that identify a call site: enough to reach beyond the standard library and small helpers.
const SITE_FRAMES: usize = 14;

/// The calls that fail.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Fault {
    /// None, but each call is printed.
    Trace,
    /// The call with this number, counted from 0, fails with `EIO`.
    Call(usize),
    /// The first opening at each place in the code fails with `EMFILE`.
    OpenAtEachSite,
}

struct Injection {
    dir: PathBuf,
    fault: Fault,
    n_calls: usize,
    failed_sites: BTreeSet<[usize; SITE_FRAMES]>,
}

static INJECTION: OnceLock<Mutex<Injection>> = OnceLock::new();

/// Subjects the files below `dir` to `fault`, for the rest of this process.
pub(crate) fn inject(dir: &Path, fault: Fault) {
    let injection = Injection {
        dir: dir.to_path_buf(),
        fault,
        n_calls: 0,
        failed_sites: BTreeSet::new(),
    };
    assert!(
        INJECTION.set(Mutex::new(injection)).is_ok(),
        "a second fault"
    );
}

/// Decides whether a call fails, and sets `errno` if so. `bytes` is the size of a read.
fn fails(function: &str, bytes: usize, path: impl FnOnce() -> Option<PathBuf>) -> Option<()> {
    let injection = INJECTION.get()?;
    // `readdir` reports its end by leaving `errno` as it was.
    let errno_before = Errno::last_raw();
    let errno = path().and_then(|path| {
        let mut injection = injection.lock().expect("no panic");
        injection.decide(function, bytes, &path)
    });
    Errno::set_raw(errno.unwrap_or(errno_before));
    errno.map(drop)
}

impl Injection {
    fn decide(&mut self, function: &str, bytes: usize, path: &Path) -> Option<c_int> {
        let file = path.strip_prefix(&self.dir).ok()?;
        let print = |prefix: &str| {
            let line = format!("{prefix}{function} ./{} {bytes}\n", file.display());
            // The parent may be gone.
            let _ = std::io::stderr().write_all(line.as_bytes());
        };
        let number = self.n_calls;
        self.n_calls += 1;
        let errno = match self.fault {
            Fault::Trace => {
                print(PASSED);
                None
            }
            Fault::Call(failing) => (number == failing).then_some(libc::EIO),
            Fault::OpenAtEachSite => {
                let fails = function.starts_with("open") && self.failed_sites.insert(call_site());
                fails.then_some(libc::EMFILE)
            }
        };
        errno.inspect(|_| print(FAILED))
    }
}

fn call_site() -> [usize; SITE_FRAMES] {
    let mut frames = [std::ptr::null_mut::<c_void>(); SITE_FRAMES];
    // SAFETY: the array has room for that many addresses.
    unsafe { libc::backtrace(frames.as_mut_ptr(), SITE_FRAMES as c_int) };
    frames.map(|frame| frame.addr())
}

fn descriptor_path(descriptor: c_int) -> Option<PathBuf> {
    std::fs::read_link(format!("/proc/self/fd/{descriptor}")).ok()
}

/// # Safety
/// `path` is null or a C string.
unsafe fn named_path(path: *const c_char) -> Option<PathBuf> {
    // SAFETY: promised by the caller.
    let name = (!path.is_null()).then(|| unsafe { CStr::from_ptr(path) })?;
    (!name.is_empty()).then(|| OsStr::from_bytes(name.to_bytes()).into())
}

/// Returns libc's own function, for those that are more than a system call.
///
/// # Safety
/// `F` is the type of a pointer to that function.
unsafe fn original<F>(name: &CStr) -> F {
    // SAFETY: the name is a C string, and the caller promises the type.
    unsafe { std::mem::transmute_copy(&libc::dlsym(libc::RTLD_NEXT, name.as_ptr())) }
}

// SAFETY, for all of the following: each makes the call that it replaces, with the arguments of its caller.

#[unsafe(no_mangle)]
unsafe extern "C" fn read(descriptor: c_int, buffer: *mut c_void, bytes: size_t) -> ssize_t {
    match fails("read", bytes, || descriptor_path(descriptor)) {
        Some(()) => -1,
        None => unsafe { libc::syscall(libc::SYS_read, descriptor, buffer, bytes) as ssize_t },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pread64(
    descriptor: c_int,
    buffer: *mut c_void,
    bytes: size_t,
    offset: off64_t,
) -> ssize_t {
    match fails("read", bytes, || descriptor_path(descriptor)) {
        Some(()) => -1,
        None => unsafe {
            libc::syscall(libc::SYS_pread64, descriptor, buffer, bytes, offset) as ssize_t
        },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn open64(path: *const c_char, flags: c_int, mode: c_uint) -> c_int {
    match fails("open", 0, || unsafe { named_path(path) }) {
        Some(()) => -1,
        None => unsafe {
            libc::syscall(libc::SYS_openat, libc::AT_FDCWD, path, flags, mode) as c_int
        },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn statx(
    descriptor: c_int,
    path: *const c_char,
    flags: c_int,
    mask: c_uint,
    buffer: *mut c_void,
) -> c_int {
    let file = || unsafe { named_path(path) }.or_else(|| descriptor_path(descriptor));
    match fails("stat", 0, file) {
        Some(()) => -1,
        None => unsafe {
            libc::syscall(libc::SYS_statx, descriptor, path, flags, mask, buffer) as c_int
        },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn opendir(path: *const c_char) -> *mut DIR {
    type Function = unsafe extern "C" fn(*const c_char) -> *mut DIR;
    match fails("opendir", 0, || unsafe { named_path(path) }) {
        Some(()) => std::ptr::null_mut(),
        None => unsafe { original::<Function>(c"opendir")(path) },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn readdir64(dir: *mut DIR) -> *mut libc::dirent64 {
    type Function = unsafe extern "C" fn(*mut DIR) -> *mut libc::dirent64;
    match fails("list", 0, || descriptor_path(unsafe { libc::dirfd(dir) })) {
        Some(()) => std::ptr::null_mut(),
        None => unsafe { original::<Function>(c"readdir64")(dir) },
    }
}
