//! The support bundle as an archive: its entries, the size limit, and packing into `.tar.gz`.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Context;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde::Serialize;

/// Name of the manifest, which also lists the entries that could not be collected.
const CONTENTS: &str = "contents.json";

/// One file of the bundle.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct BundleEntry {
    /// Its path in the archive.
    pub(super) path: String,
    /// The address and path that it was fetched from.
    pub(super) source: String,
    /// Its content; empty if it could not be collected.
    pub(super) text: String,
    /// The reason why it is missing or truncated.
    pub(super) note: Option<String>,
    /// Logs are truncated before other entries, and lose their oldest lines.
    pub(super) is_log: bool,
}

/// One entry of the manifest.
#[derive(Serialize)]
struct ManifestEntry<'a> {
    path: &'a str,
    source: &'a str,
    bytes: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<&'a str>,
}

/// Truncates the entries to `bytes_max` in total. The logs share the space that all other entries leave.
pub(super) fn truncate_to(mut entries: Vec<BundleEntry>, bytes_max: usize) -> Vec<BundleEntry> {
    let mut bytes_left = bytes_max;
    for entry in entries.iter_mut().filter(|entry| !entry.is_log) {
        let end = entry.text.floor_char_boundary(bytes_left);
        if end < entry.text.len() {
            entry.text.truncate(end);
            entry.note = Some("cut off at --max-bytes".to_owned());
        }
        bytes_left -= entry.text.len();
    }
    let mut logs: Vec<&mut BundleEntry> = entries.iter_mut().filter(|entry| entry.is_log).collect();
    // Each log gets an equal share of the remaining bytes. The shortest goes first, so the others get what it leaves:
    // with 90 bytes for logs of 10, 100 and 100 bytes, the long ones may keep 40 each.
    logs.sort_by_key(|log| log.text.len());
    let mut n_logs_left = logs.len();
    for log in logs {
        let surplus = log.text.len().saturating_sub(bytes_left / n_logs_left);
        if surplus > 0 {
            drop_oldest_lines(&mut log.text, surplus);
            log.note = Some("older lines left out: --max-bytes".to_owned());
        }
        bytes_left -= log.text.len();
        n_logs_left -= 1;
    }
    entries
}

/// Removes the first `n_bytes`, and the rest of the line that they end in.
fn drop_oldest_lines(text: &mut String, n_bytes: usize) {
    let cut = text.ceil_char_boundary(n_bytes);
    let next_line_start = text[cut..]
        .find('\n')
        .map_or(text.len(), |end| cut + end + 1);
    text.drain(..next_line_start);
}

/// The archive, compressed. `name` is the folder that everything is in.
pub(super) fn pack(
    name: &str,
    now: SystemTime,
    entries: &[BundleEntry],
) -> anyhow::Result<Vec<u8>> {
    let seconds = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    let mut append = |path: &str, bytes: &[u8]| {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(seconds);
        archive.append_data(&mut header, format!("{name}/{path}"), bytes)
    };
    let contents: Vec<ManifestEntry<'_>> = entries
        .iter()
        .map(|entry| ManifestEntry {
            path: &entry.path,
            source: &entry.source,
            bytes: entry.text.len(),
            note: entry.note.as_deref(),
        })
        .collect();
    append(CONTENTS, &serde_json::to_vec_pretty(&contents)?)?;
    for entry in entries.iter().filter(|entry| !entry.text.is_empty()) {
        append(&entry.path, entry.text.as_bytes())?;
    }
    let compressed = archive.into_inner().and_then(GzEncoder::finish);
    compressed.context("cannot compress the bundle")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::io::Read;

    use super::*;

    fn entry(path: &str, text: &str, is_log: bool) -> BundleEntry {
        BundleEntry {
            path: path.to_owned(),
            source: "here".to_owned(),
            text: text.to_owned(),
            note: None,
            is_log,
        }
    }

    #[test]
    fn logs_lose_their_oldest_lines_before_anything_else_is_cut() {
        let line = "0123456789abcde\n";
        let entries = vec![
            entry("long", &line.repeat(100), true),
            entry("status", &"é".repeat(50), false),
            entry("short", &line.repeat(5), true),
        ];
        let bytes =
            |entries: &[BundleEntry]| entries.iter().map(|entry| entry.text.len()).sum::<usize>();
        let all = bytes(&entries);
        assert_eq!(truncate_to(entries.clone(), all), entries);
        let cut = truncate_to(entries.clone(), 500);
        assert!(bytes(&cut) <= 500 && bytes(&cut) > 480);
        assert_eq!(cut[1..], entries[1..]);
        assert!(cut[0].text.starts_with(line) && cut[0].note.is_some());
        let cut = truncate_to(entries, 33);
        assert_eq!(cut[1].text, "é".repeat(16));
        assert_eq!(bytes(&cut), 32);
    }

    #[test]
    fn the_manifest_lists_missing_entries() {
        let mut missing = entry("m2/status.json", "", false);
        missing.note = Some("no response".to_owned());
        let entries = [entry("m1/status.json", "{}", false), missing];
        let packed = pack("b", SystemTime::now(), &entries).expect("packed");
        let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(&packed[..]));
        let mut files = BTreeMap::new();
        for file in archive.entries().expect("an archive") {
            let mut file = file.expect("a file");
            let path = file.path().expect("a path").display().to_string();
            let mut text = String::new();
            file.read_to_string(&mut text).expect("text");
            files.insert(path, text);
        }
        assert_eq!(files.len(), 2);
        assert_eq!(files["b/m1/status.json"], "{}");
        assert!(files["b/contents.json"].contains("no response"));
    }
}
