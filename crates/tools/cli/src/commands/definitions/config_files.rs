//! The field `from` of config files, which is replaced by the `text` of the file that it names.
//!
//! An app or job lists its config files under `files`. An entry has its content in `text`, or names a local file in `from`,
//! relative to the folder of the definition.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use regency_definitions::syntax::{Member, Node};
use serde_json::Value;

use super::Document;

/// The masters' limit for all files of a definition.
const TEXT_BYTES_MAX: usize = 128 * 1024;
/// The fields on the way from a document to `files`.
const ENCLOSING_FIELDS: [&str; 5] = ["app", "apps", "groups", "job", "run"];

#[derive(Debug, thiserror::Error)]
enum ConfigFileError {
    #[error("a file needs either 'text' or 'from'")]
    NoSingleSource,
    #[error("'from' must be the name of a file")]
    InvalidName,
    #[error("cannot read {0:?}: {1}")]
    Unreadable(PathBuf, io::Error),
    #[error("{0:?} is a directory or a special file; 'from' takes one regular file")]
    NotRegular(PathBuf),
    #[error("{0:?} is not UTF-8; save a text as UTF-8, or fetch a binary file instead")]
    NotText(PathBuf),
    #[error("{0:?} is too large: all files together may have {max} bytes; fetch large files instead", max = TEXT_BYTES_MAX)]
    TooLarge(PathBuf),
}

impl Document {
    /// The files that its `from` fields name.
    pub(crate) fn config_sources(&self) -> Vec<PathBuf> {
        let mut node = self.node.clone();
        let entries = file_lists(&mut node).into_iter().flatten();
        entries
            .filter_map(|entry| source_path(&self.file, entry.get("from")?))
            .collect()
    }

    pub(crate) fn embed_config_files(&mut self) -> anyhow::Result<()> {
        for list in file_lists(&mut self.node) {
            let mut bytes_left = TEXT_BYTES_MAX;
            for entry in list {
                let line = entry.line_of(["from"].into_iter());
                let Node::Object(fields) = entry else {
                    continue;
                };
                if let Err(error) = embed(&self.file, fields, &mut bytes_left) {
                    let suffix = line.map(|it| format!(":{it}")).unwrap_or_default();
                    return Err(anyhow::Error::from(error)
                        .context(format!("{}{suffix}", self.file.display())));
                }
            }
        }
        Ok(())
    }
}

/// The `files` lists of all apps and jobs at or below a node.
fn file_lists(node: &mut Node) -> Vec<&mut Vec<Node>> {
    let mut lists = Vec::new();
    match node {
        Node::Scalar(..) => {}
        Node::List(items) => lists.extend(items.iter_mut().flat_map(file_lists)),
        Node::Object(fields) => {
            for field in fields {
                if ENCLOSING_FIELDS.contains(&field.key.as_str()) {
                    lists.extend(file_lists(&mut field.value));
                } else if let ("files", Node::List(entries)) =
                    (field.key.as_str(), &mut field.value)
                {
                    lists.push(entries);
                }
            }
        }
    }
    lists
}

fn source_path(definition: &Path, from: &Node) -> Option<PathBuf> {
    // The second field has the source text of a scalar that was not read as a string, such as the name `404`.
    let name = match from {
        Node::Scalar(Value::String(name), _) | Node::Scalar(_, Some(name)) if !name.is_empty() => {
            name
        }
        _ => return None,
    };
    // A pipe has no folder.
    let has_folder = definition.is_file() && definition != Path::new("/dev/stdin");
    let folder = if has_folder {
        definition.parent()
    } else {
        None
    };
    Some(folder.unwrap_or(Path::new("")).join(name))
}

/// Replaces the `from` of one entry by `text`, and deducts the file's size from `bytes_left`.
fn embed(
    definition: &Path,
    fields: &mut [Member],
    bytes_left: &mut usize,
) -> Result<(), ConfigFileError> {
    let mut sources = fields
        .iter_mut()
        .filter(|it| it.key == "text" || it.key == "from");
    let source = sources.next().ok_or(ConfigFileError::NoSingleSource)?;
    if sources.next().is_some() {
        return Err(ConfigFileError::NoSingleSource);
    }
    if source.key == "from" {
        let path = source_path(definition, &source.value).ok_or(ConfigFileError::InvalidName)?;
        let text = read_text(path, *bytes_left)?;
        *bytes_left -= text.len();
        source.key = "text".to_owned();
        source.value = Node::Scalar(text.into(), None);
    }
    Ok(())
}

/// Reads a config file. Unlike a definition, the text keeps its byte-order mark and its line ends.
fn read_text(path: PathBuf, bytes_max: usize) -> Result<String, ConfigFileError> {
    let unreadable = |error| ConfigFileError::Unreadable(path.clone(), error);
    if !path.metadata().map_err(unreadable)?.is_file() {
        return Err(ConfigFileError::NotRegular(path));
    }
    let mut bytes = Vec::new();
    let file = File::open(&path).map_err(unreadable)?;
    file.take(bytes_max as u64 + 1)
        .read_to_end(&mut bytes)
        .map_err(unreadable)?;
    if bytes.len() > bytes_max {
        return Err(ConfigFileError::TooLarge(path));
    }
    String::from_utf8(bytes).map_err(|_| ConfigFileError::NotText(path))
}

#[cfg(test)]
mod tests {
    use regency_definitions::fields::convert;
    use regency_services::app::schema::APP;

    use super::*;

    fn embedded(entry: &str, content: &[u8]) -> anyhow::Result<Value> {
        let folder = tempfile::tempdir()?;
        let definition = folder.path().join("app.yaml");
        std::fs::write(folder.path().join("conf"), content)?;
        std::fs::write(
            &definition,
            format!("id: a\nfiles:\n- {{path: p, {entry}}}\n"),
        )?;
        let documents = super::super::read(&definition)?;
        Ok(convert(&documents[0].node, &APP, "", &mut Vec::new())["files"][0]["text"].clone())
    }

    #[test]
    fn the_text_is_unchanged() {
        for text in ["", "1.50", "null", "\u{feff}a: ${B}\r\n\u{feff}\t\n\n"] {
            assert_eq!(embedded("from: conf", text.as_bytes()).unwrap(), text);
        }
        assert_eq!(embedded("text: 1.50", b"").unwrap(), "1.50");
    }

    #[test]
    fn each_mistake_has_its_line() {
        for (entry, content, words) in [
            ("from: other", Vec::new(), "cannot read"),
            ("from: .", Vec::new(), "directory"),
            ("from: [conf]", Vec::new(), "name of a file"),
            ("from: conf, text: a", Vec::new(), "either"),
            ("expand: true", Vec::new(), "either"),
            ("from: conf", vec![0xff], "UTF-8"),
            ("from: conf", vec![b'a'; TEXT_BYTES_MAX + 1], "too large"),
        ] {
            let error = format!("{:#}", embedded(entry, &content).unwrap_err());
            assert!(
                error.contains("app.yaml:3: ") && error.contains(words),
                "{error}"
            );
        }
    }
}
