//! The parser of the `--peer-clusters` file. Pure.
//!
//! The file lists the *peers*: the other clusters that this one may call or be called by. Each entry has a name, the
//! addresses of the peer's masters, and optional TLS files.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{anyhow, bail};
use regency_api::clusters::validate_name;
use regency_definitions::{fields, syntax};
use regency_runtime::address;
use regency_workload::schema::FieldType;
use schemars::JsonSchema;
use serde::Deserialize;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct PeerFile {
    peers: Vec<PeerEntry>,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PeerEntry {
    pub(super) name: String,
    /// Empty for a peer that may call this cluster, and is not called.
    pub(super) masters: Vec<String>,
    pub(super) ca: Option<PathBuf>,
    pub(super) cert: Option<PathBuf>,
    pub(super) key: Option<PathBuf>,
}

/// The peers of the cluster `home`, which may itself be listed, so that all clusters can share a file. Relative paths begin at `folder`.
pub(super) fn parse(text: &str, home: &str, folder: &Path) -> anyhow::Result<Vec<PeerEntry>> {
    let documents = syntax::parse(text).map_err(|error| anyhow!("{error:#}"))?;
    let [document] = &documents[..] else {
        bail!(
            "has {} documents; expected one, with 'peers: []' for no peers",
            documents.len()
        );
    };
    let mut warnings = Vec::new();
    let value = fields::convert(
        document,
        &FieldType::from_struct::<PeerFile>(),
        "",
        &mut warnings,
    );
    if let Some(warning) = warnings.first() {
        bail!("line {}: {}", warning.line, warning.text);
    }
    let PeerFile { mut peers } = serde_path_to_error::deserialize(value)?;
    let mut names = BTreeSet::new();
    for (position, entry) in peers.iter_mut().enumerate() {
        entry
            .normalize(folder)
            .map_err(|reason| anyhow!("peers[{position}].{reason}"))?;
        if !names.insert(entry.name.clone()) {
            bail!("peers[{position}].name: '{}' is listed twice", entry.name);
        }
    }
    peers.retain(|entry| entry.name != home);
    Ok(peers)
}

impl PeerEntry {
    /// Validates the entry, and completes its addresses and paths. An error begins with the name of its field.
    fn normalize(&mut self, folder: &Path) -> anyhow::Result<()> {
        validate_name(&self.name).map_err(|reason| anyhow!("name: {reason}"))?;
        let has_client_file = self.cert.is_some() || self.key.is_some();
        let has_all_files = self.ca.is_some() && self.cert.is_some() && self.key.is_some();
        if has_client_file && !has_all_files {
            bail!("cert: a client certificate needs all of 'ca', 'cert' and 'key'");
        }
        for master in &mut self.masters {
            *master = address::for_client(master, self.ca.is_some())
                .map_err(|error| anyhow!("masters: {error}"))?;
        }
        for path in [&mut self.ca, &mut self.cert, &mut self.key]
            .into_iter()
            .flatten()
        {
            *path = folder.join(&*path);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_entries(entries: &str) -> Result<Vec<PeerEntry>, String> {
        parse(&format!("peers: [{entries}]"), "east", Path::new("/etc"))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn the_own_cluster_is_left_out_and_paths_begin_at_the_file() {
        let peers = parse_entries(
            "{name: east, masters: []}, {name: 2, masters: ['https://m1:5050'], ca: ca.pem}",
        )
        .unwrap();
        assert_eq!(peers.len(), 1);
        assert_eq!(peers[0].masters, ["m1:5050"]);
        assert_eq!(peers[0].ca, Some("/etc/ca.pem".into()));
    }

    #[test]
    fn an_error_names_its_field() {
        for (entries, words) in [
            ("{name: West, masters: []}", "peers[0].name: 'West'"),
            ("{name: all, masters: []}", "every cluster"),
            ("{name: west}", "masters"),
            ("{name: west, masters: [], certs: a}", "certs"),
            ("{name: west, masters: [], key: a}", "peers[0].cert"),
            ("{name: west, masters: ['m1:port']}", "peers[0].masters"),
            (
                "{name: west, masters: []}, {name: west, masters: []}",
                "listed twice",
            ),
        ] {
            let error = parse_entries(entries).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }
}
