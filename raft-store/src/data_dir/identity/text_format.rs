//! The text of the `identity` file: a fixed first line, lines such as `node 3`, and a checksum of all that.

use std::fmt::{Display, Write as _};
use std::str::FromStr;

use regency_log_engine::EngineKind;
use regency_types::{ClusterId, Incarnation, NodeId};

use super::{IdentityFile, SkippedEntry};
use crate::types::Member;

const FIRST_LINE: &str = "regency master 1";

pub(super) fn render(content: &IdentityFile) -> String {
    let mut text = format!(
        "{FIRST_LINE}\nnode {}\nincarnation {}\n",
        content.member.node, content.member.incarnation
    );
    // A missing line means sled, which was the only engine of the first releases.
    if content.engine != EngineKind::Sled {
        let _ = writeln!(text, "log {}", content.engine);
    }
    if let Some(cluster) = content.cluster {
        let _ = writeln!(text, "cluster {cluster}");
    }
    for parent in &content.parents {
        let _ = writeln!(text, "parent {parent}");
    }
    for skip in &content.skips {
        let _ = writeln!(text, "skip {} {:032x}", skip.index, skip.digest);
    }
    if let Some(work) = &content.unfinished {
        let _ = writeln!(text, "unfinished {work}");
    }
    let crc = crc32fast::hash(text.as_bytes());
    let _ = writeln!(text, "crc32 {crc:08x}");
    text
}

/// The reason that a text is not a valid `identity` file.
#[derive(Debug, PartialEq, thiserror::Error)]
pub(super) enum ParseError {
    #[error("the first line is not '{FIRST_LINE}'")]
    FirstLine,
    #[error("line '{0}' has no value")]
    NoValue(String),
    #[error("line '{line}': {reason}")]
    InvalidValue { line: String, reason: String },
    #[error("line '{0}' is unknown")]
    UnknownLine(String),
    #[error("there is no {0}")]
    Missing(&'static str),
    #[error("the checksum does not match")]
    Checksum,
}

pub(super) fn parse(text: &str) -> Result<IdentityFile, ParseError> {
    let mut lines = text.lines();
    if lines.next() != Some(FIRST_LINE) {
        return Err(ParseError::FirstLine);
    }
    let mut fields = Fields::default();
    for line in lines {
        fields.read_line(line)?;
    }
    let member = Member {
        node: fields.node.ok_or(ParseError::Missing("node"))?,
        incarnation: fields
            .incarnation
            .ok_or(ParseError::Missing("incarnation"))?,
    };
    let body = text
        .split_once("crc32 ")
        .map(|(body, _)| body)
        .ok_or(ParseError::Missing("checksum"))?;
    if fields.crc.as_deref() != Some(&format!("{:08x}", crc32fast::hash(body.as_bytes()))) {
        return Err(ParseError::Checksum);
    }
    Ok(IdentityFile {
        member,
        engine: fields.engine.unwrap_or(EngineKind::Sled),
        cluster: fields.cluster,
        parents: fields.parents,
        skips: fields.skips,
        unfinished: fields.unfinished,
    })
}

/// The values of the lines that have been read so far.
#[derive(Default)]
struct Fields {
    node: Option<NodeId>,
    incarnation: Option<Incarnation>,
    cluster: Option<ClusterId>,
    engine: Option<EngineKind>,
    parents: Vec<ClusterId>,
    skips: Vec<SkippedEntry>,
    unfinished: Option<String>,
    crc: Option<String>,
}

impl Fields {
    fn read_line(&mut self, line: &str) -> Result<(), ParseError> {
        let (key, value) = line
            .split_once(' ')
            .ok_or_else(|| ParseError::NoValue(line.to_owned()))?;
        match key {
            "node" => self.node = Some(NodeId(parse_value(value, line)?)),
            "incarnation" => self.incarnation = Some(parse_value(value, line)?),
            "cluster" => self.cluster = Some(parse_value(value, line)?),
            "log" => self.engine = Some(parse_value(value, line)?),
            "parent" => self.parents.push(parse_value(value, line)?),
            "skip" => {
                let skip = parse_skip(value).ok_or_else(|| invalid_value(line, "not an entry"))?;
                self.skips.push(skip);
            }
            "unfinished" => self.unfinished = Some(value.to_owned()),
            "crc32" => self.crc = Some(value.to_owned()),
            _ => return Err(ParseError::UnknownLine(line.to_owned())),
        }
        Ok(())
    }
}

fn parse_value<T: FromStr<Err: Display>>(value: &str, line: &str) -> Result<T, ParseError> {
    T::from_str(value).map_err(|error| invalid_value(line, error))
}

fn invalid_value(line: &str, reason: impl Display) -> ParseError {
    ParseError::InvalidValue {
        line: line.to_owned(),
        reason: reason.to_string(),
    }
}

fn parse_skip(value: &str) -> Option<SkippedEntry> {
    let (index, digest) = value.split_once(' ')?;
    Some(SkippedEntry {
        index: index.parse().ok()?,
        digest: u128::from_str_radix(digest, 16).ok()?,
    })
}
