//! Parser of a command's URIs: the source of each file, and its name in the sandbox.

use std::path::{Path, PathBuf};

use regency_wire::path;
use regency_wire::v1::command_info::Uri;

use super::archive::{Unpacking, confined_path};

/// The origin of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum FetchSource {
    /// A web server.
    Web(reqwest::Url),
    /// This machine.
    File(PathBuf),
}

/// A parsed URI.
#[derive(Debug, Clone)]
pub(super) struct FetchItem {
    pub(super) uri: Uri,
    pub(super) source: FetchSource,
    /// The file's path relative to the sandbox. It contains no `..`.
    pub(super) name: PathBuf,
    /// The extraction method, if the file is extracted.
    pub(super) unpacking: Option<Unpacking>,
}

impl FetchItem {
    /// Reads a URI of a task; relative ones are below `home`.
    ///
    /// # Errors
    /// If the URI or its `output_file` is invalid.
    pub(super) fn parse(uri: &Uri, home: Option<&Path>) -> anyhow::Result<Self> {
        let source = parse_source(uri.value.trim(), home)?;
        let base_name = base_name(&source);
        let name = match uri.output_file.as_deref() {
            Some(name) => path::normalize_relative(Path::new(name))
                .ok_or_else(|| anyhow::anyhow!("its output_file '{name}' leaves the sandbox"))?,
            None => base_name
                .clone()
                .ok_or_else(|| anyhow::anyhow!("it names no file; give an output_file"))?,
        };
        // A cached archive goes into the sandbox unpacked and not under its `output_file`, so only its own
        // name counts (Mesos, launcher/fetcher.cpp and Cache::nextFilename).
        let archive_name = if uri.cache.unwrap_or(false) {
            base_name.as_ref().unwrap_or(&name)
        } else {
            &name
        };
        let skips_extraction = uri.executable.unwrap_or(false) || !uri.extract.unwrap_or(true);
        Ok(Self {
            uri: uri.clone(),
            source,
            unpacking: Unpacking::for_name(archive_name).filter(|_| !skips_extraction),
            name,
        })
    }
}

fn parse_source(value: &str, home: Option<&Path>) -> anyhow::Result<FetchSource> {
    if let Some(path) = value.strip_prefix("file://") {
        let path = path.strip_prefix("localhost").unwrap_or(path);
        anyhow::ensure!(path.starts_with('/'), "its path is not absolute");
        return Ok(FetchSource::File(path.into()));
    }
    if let Some((scheme, _)) = value.split_once("://") {
        anyhow::ensure!(
            ["http", "https"].contains(&scheme.to_ascii_lowercase().as_str()),
            "'{scheme}' cannot be fetched; http, https and file can"
        );
        return Ok(FetchSource::Web(value.parse()?));
    }
    if value.starts_with('/') {
        return Ok(FetchSource::File(value.into()));
    }
    anyhow::ensure!(!value.is_empty(), "it is empty");
    match home {
        Some(home) => Ok(FetchSource::File(home.join(value))),
        None => anyhow::bail!("its path is relative, and the agent has no --frameworks-home"),
    }
}

/// The last part of the path, without a query.
fn base_name(source: &FetchSource) -> Option<PathBuf> {
    let name = match source {
        FetchSource::Web(url) => url.path_segments()?.next_back()?.to_owned(),
        FetchSource::File(path) => path.file_name()?.to_str()?.to_owned(),
    };
    let name = confined_path(Path::new(&name))?;
    (!name.as_os_str().is_empty()).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn describe(value: &str, output_file: Option<&str>) -> Result<String, String> {
        let uri = Uri {
            value: value.to_owned(),
            output_file: output_file.map(str::to_owned),
            ..Uri::default()
        };
        let wanted = FetchItem::parse(&uri, Some(Path::new("/home/of/frameworks")));
        let wanted = wanted.map_err(|error| format!("{error:#}"))?;
        let source = match wanted.source {
            FetchSource::Web(url) => url.to_string(),
            FetchSource::File(path) => path.display().to_string(),
        };
        Ok(format!("{source} {}", wanted.name.display()))
    }

    #[test]
    fn sources_have_names() {
        for (value, output, expect) in [
            (
                "http://h:1/a/b.tgz?x=/y#z",
                None,
                "http://h:1/a/b.tgz?x=/y#z b.tgz",
            ),
            ("https://h/", Some("d/f"), "https://h/ d/f"),
            ("file:///a/b", None, "/a/b b"),
            ("file://localhost/a/b", None, "/a/b b"),
            (" /a/b ", Some("./c"), "/a/b c"),
            ("x/y.sh", None, "/home/of/frameworks/x/y.sh y.sh"),
            ("/a", Some("b/../c//d"), "/a c/d"),
        ] {
            assert_eq!(describe(value, output).as_deref(), Ok(expect), "{value}");
        }
    }

    #[test]
    fn the_name_in_the_sandbox_decides_what_is_unpacked_and_that_of_the_source_in_the_cache() {
        for (value, output_file, cache, unpacked) in [
            ("/a.tgz", None, false, true),
            ("/a.tgz", None, true, true),
            ("/a.tgz", Some("plain"), false, false),
            ("/a.tgz", Some("plain"), true, true),
            ("http://h/download?id=4", Some("a.tgz"), false, true),
            ("http://h/download?id=4", Some("a.tgz"), true, false),
        ] {
            let uri = Uri {
                value: value.to_owned(),
                output_file: output_file.map(str::to_owned),
                cache: Some(cache),
                ..Uri::default()
            };
            let is_unpacked = |uri| {
                let wanted = FetchItem::parse(&uri, None).expect("a source");
                wanted.unpacking.is_some()
            };
            let what = format!("{value} {output_file:?} {cache}");
            assert_eq!(is_unpacked(uri.clone()), unpacked, "{what}");
            let executable = Some(true);
            let extract = Some(false);
            assert!(
                !is_unpacked(Uri {
                    executable,
                    ..uri.clone()
                }),
                "{what}"
            );
            assert!(!is_unpacked(Uri { extract, ..uri }), "{what}");
        }
    }

    #[test]
    fn an_unusable_uri_is_refused_with_the_reason() {
        for (value, output, part) in [
            ("hdfs://h/x", None, "'hdfs'"),
            ("ftp://h/x", None, "'ftp'"),
            ("http://h/", None, "output_file"),
            ("http://h/a/..", None, "output_file"),
            ("http://", None, "host"),
            ("file://a/b", None, "absolute"),
            ("", None, "empty"),
            ("/a", Some("../b"), "leaves"),
            ("/a", Some("c/../../b"), "leaves"),
            ("/a", Some("."), "leaves"),
        ] {
            let error = describe(value, output).expect_err(value);
            assert!(error.contains(part), "{value}: {error}");
        }
        let uri = Uri {
            value: "x".to_owned(),
            ..Uri::default()
        };
        let error = FetchItem::parse(&uri, None)
            .expect_err("no home")
            .to_string();
        assert!(error.contains("--frameworks-home"), "{error}");
    }
}
