//! The check that no other volume hides a secret file, or has a secret file written into it.

use std::path::{Component, Path, PathBuf};

use crate::Violations;

/// The place of a volume in its container.
#[derive(Debug, Clone, Copy)]
pub struct VolumePath<'a> {
    /// Its `containerPath`.
    pub path: &'a str,
    /// Whether it is a secret file.
    pub is_secret: bool,
}

/// A volume with its place in the definition's list.
struct ListedVolume<'a> {
    index: usize,
    normalized_path: PathBuf,
    volume: VolumePath<'a>,
}

impl ListedVolume<'_> {
    /// Whether this volume conflicts with `outer`, given that its path is at or below the path of `outer`.
    fn clashes_with(&self, outer: &Self, has_image: bool) -> bool {
        if outer.volume.is_secret {
            return true;
        }
        if !self.volume.is_secret {
            return false;
        }
        // This is a secret file within an ordinary volume. Without an image that volume may be a symbolic link, through
        // which the secret would be written into it. With an image both are mounts, which clash only at the same path.
        !has_image || self.normalized_path == outer.normalized_path
    }
}

/// Records the volumes of the list at `field` that lie at or below a secret file, and the secret files that lie within
/// another volume. Only a task with an image may have a secret file below an ordinary volume.
pub fn validate_secret_paths<'a>(
    volumes: impl Iterator<Item = VolumePath<'a>>,
    has_image: bool,
    field: &str,
    violations: &mut Violations,
) {
    let mut sorted: Vec<_> = volumes
        .enumerate()
        .filter(|(_, volume)| !volume.path.is_empty())
        .map(|(index, volume)| ListedVolume {
            index,
            normalized_path: normalized(volume.path),
            volume,
        })
        .collect();
    // Paths are ordered by their components, so each is followed by those below it.
    sorted.sort_by(|a, b| a.normalized_path.cmp(&b.normalized_path));
    // The stack of volumes that contain the current one, with the innermost on top.
    let mut enclosing: Vec<ListedVolume<'_>> = Vec::new();
    for current in sorted {
        while let Some(outer) = enclosing.last()
            && !current.normalized_path.starts_with(&outer.normalized_path)
        {
            enclosing.pop();
        }
        if let Some(outer) = enclosing.last()
            && current.clashes_with(outer, has_image)
        {
            let message = format!(
                "'{:.200}' lies at or below '{:.200}'; a secret file needs a path apart from other volumes",
                current.volume.path, outer.volume.path
            );
            violations.add(format!("{field}({})/containerPath", current.index), message);
        }
        enclosing.push(current);
    }
}

pub(super) fn normalized(path: &str) -> PathBuf {
    Path::new(path)
        .components()
        .filter(|it| *it != Component::CurDir)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_file_lies_apart_from_other_volumes() {
        for (secret, other, has_image, is_valid) in [
            ("conf/key", "conf/key.d", false, true),
            ("conf/key", "/conf", false, true),
            ("conf/key", "conf", false, false),
            ("conf/key", "conf", true, true),
            ("conf", "conf/key", true, false),
            ("./conf//key", "conf/key/", true, false),
        ] {
            let volumes = [(other, false), ("conf.d", false), (secret, true)]
                .map(|(path, is_secret)| VolumePath { path, is_secret });
            let mut violations = Violations::default();
            validate_secret_paths(volumes.into_iter(), has_image, "/volumes", &mut violations);
            assert_eq!(
                violations.into_result().is_ok(),
                is_valid,
                "{secret} {other}"
            );
        }
    }
}
