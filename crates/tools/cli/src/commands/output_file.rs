//! The destination of a backup or a bundle: a new file on any file system, a pipe, or standard output.
//!
//! The content is first written to a temporary *partial file*, which is then renamed or copied to the destination.

use std::fs::{self, File};
use std::io::{self, IsTerminal as _, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail, ensure};
use rustix::io::Errno;
use tempfile::NamedTempFile;

use super::execute::print;

/// A destination, to which nothing is written until the content is complete.
#[derive(Debug)]
pub(super) enum OutputFile {
    New(PathBuf),
    Pipe(PathBuf),
    Stdout,
}

impl OutputFile {
    /// Refuses a file that exists, and a terminal.
    pub(super) fn new(path: &Path) -> anyhow::Result<Self> {
        if matches!(
            path.to_str(),
            Some("-" | "/dev/stdout" | "/dev/fd/1" | "/proc/self/fd/1")
        ) {
            ensure!(
                !io::stdout().is_terminal(),
                "standard output is a terminal; redirect it, or name a file"
            );
            return Ok(Self::Stdout);
        }
        match path.metadata() {
            Ok(it) if it.file_type().is_fifo() => Ok(Self::Pipe(path.to_owned())),
            Ok(_) => bail!("{} already exists", path.display()),
            Err(_) => Ok(Self::New(path.to_owned())),
        }
    }

    /// The directory for its [`partial_file`].
    pub(super) fn staging_dir(&self) -> PathBuf {
        match self {
            Self::New(path) => path
                .parent()
                .filter(|it| *it != Path::new(""))
                .unwrap_or(Path::new("."))
                .to_owned(),
            Self::Pipe(_) | Self::Stdout => std::env::temp_dir(),
        }
    }

    /// Delivers the content. It is durable on return, as far as the destination allows.
    pub(super) fn persist(&self, partial: NamedTempFile) -> anyhow::Result<()> {
        // The cause is kept only as text, because a broken pipe among the causes would end the command without a
        // message.
        self.deliver(partial)
            .map_err(|error| anyhow!("cannot write {self}: {error}"))
    }

    fn deliver(&self, partial: NamedTempFile) -> io::Result<()> {
        let mut sink = match self {
            Self::New(path) => return self.rename_durably(partial, path),
            Self::Pipe(path) => File::options().write(true).open(path)?,
            Self::Stdout => File::from(io::stdout().as_fd().try_clone_to_owned()?),
        };
        io::copy(&mut File::open(partial.path())?, &mut sink)?;
        sync(&sink)
    }

    /// Syncs the partial file, renames it to `path` unless that exists, and syncs the directory.
    fn rename_durably(&self, partial: NamedTempFile, path: &Path) -> io::Result<()> {
        sync(partial.as_file())?;
        // The file is closed first, because some file systems store it only then.
        if let Err(refusal) = partial.into_temp_path().persist_noclobber(path) {
            // That needs RENAME_NOREPLACE or hard links, and a file system may have neither (rename(2), link(2)).
            if path.symlink_metadata().is_ok() {
                return Err(io::ErrorKind::AlreadyExists.into());
            }
            fs::rename(&refusal.path, path)?;
        }
        match File::open(self.staging_dir()) {
            // A directory that may be written, but not listed, cannot be synced.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
            dir => sync(&dir?),
        }
    }

    /// Prints a summary where it does not mix with the content.
    pub(super) fn print_summary(&self, text: &str) -> anyhow::Result<()> {
        match self {
            Self::New(_) => print(text),
            Self::Pipe(_) | Self::Stdout => Ok(writeln!(
                io::stderr(),
                "{}",
                regency_telemetry::printable_lines(text)
            )?),
        }
    }
}

impl std::fmt::Display for OutputFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::New(path) | Self::Pipe(path) => write!(f, "{}", path.display()),
            Self::Stdout => f.write_str("to standard output"),
        }
    }
}

/// A file that only its owner reads, and that is removed when it is dropped.
pub(super) fn partial_file(dir: &Path) -> anyhow::Result<NamedTempFile> {
    NamedTempFile::with_prefix_in("regency.partial-", dir)
        .with_context(|| format!("cannot create a file in {}", dir.display()))
}

/// Accepts a file that does not support synchronization, such as a pipe (fsync(2)).
fn sync(file: &File) -> io::Result<()> {
    match rustix::fs::fsync(file) {
        Err(Errno::INVAL | Errno::NOTSUP | Errno::NOSYS) => Ok(()),
        result => Ok(result?),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    fn write(output: &OutputFile, text: &str) -> anyhow::Result<()> {
        let partial = partial_file(&output.staging_dir())?;
        fs::write(&partial, text)?;
        output.persist(partial)
    }

    #[test]
    fn a_file_is_never_overwritten_and_is_for_its_owner_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("backup");
        let output = OutputFile::new(&path).unwrap();
        write(&output, "first").unwrap();
        let error = write(&output, "second").unwrap_err();
        assert!(error.to_string().contains("backup"), "{error}");
        assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o600);
        assert_eq!(fs::read_to_string(path).unwrap(), "first");
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 1);
    }

    #[test]
    fn a_named_pipe_gets_the_content() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("pipe");
        nix::unistd::mkfifo(&path, nix::sys::stat::Mode::S_IRWXU).unwrap();
        let output = OutputFile::new(&path).unwrap();
        let reader = std::thread::spawn(|| fs::read_to_string(path).unwrap());
        write(&output, "content").unwrap();
        assert_eq!(reader.join().unwrap(), "content");
    }
}
