//! The line protocol in which the driver of the power-loss test reports on its standard output.
//!
//! One line is written before each call into the log and one after it, so that the reader of the pipe knows which
//! changes were durable, and which in progress, when the process died.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context, bail};
use regency_log_engine::{Position, RecoveredLog, Vote};

/// A change that the driver begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Change {
    /// `count` entries from index `first` on, all of one term.
    Append {
        term: u64,
        first: u64,
        count: u64,
    },
    Vote(Vote),
    Committed(Position),
    Truncate(u64),
    Purge(Position),
}

/// An entry that the driver read and verified after it opened the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RecoveredEntry {
    pub(crate) at: Position,
    /// The life of the driver that wrote it.
    pub(crate) life: u32,
}

/// One line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Report {
    /// The log cannot be opened, and why.
    Refused(String),
    /// The log cannot be opened or read because the disk failed, and how.
    Unreadable(String),
    /// It was opened.
    Found(RecoveredLog),
    /// It has this entry.
    Seen(RecoveredEntry),
    /// All entries were read and are what was written.
    Checked,
    /// Something in it is not what was written.
    Wrong(String),
    /// A change begins.
    Begin(Change),
    /// All changes so far are durable.
    Durable,
    /// A call failed.
    Failed(String),
}

struct DisplayOption<T>(Option<T>);

impl fmt::Display for DisplayOption<Position> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(at) => write!(f, "{}.{}", at.term, at.index),
            None => f.write_str("-"),
        }
    }
}

impl fmt::Display for DisplayOption<Vote> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(vote) => write!(
                f,
                "{}.{}.{}",
                vote.term,
                vote.node,
                u8::from(vote.committed)
            ),
            None => f.write_str("-"),
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(why) => write!(f, "refused {}", why.replace('\n', " ")),
            Self::Unreadable(why) => write!(f, "unreadable {}", why.replace('\n', " ")),
            Self::Found(found) => write!(
                f,
                "found {} {} {} {}",
                DisplayOption(found.purged),
                DisplayOption(found.last),
                DisplayOption(found.vote),
                DisplayOption(found.committed)
            ),
            Self::Seen(seen) => write!(f, "seen {} {}", DisplayOption(Some(seen.at)), seen.life),
            Self::Checked => f.write_str("checked"),
            Self::Wrong(what) => write!(f, "wrong {}", what.replace('\n', " ")),
            Self::Begin(Change::Append { term, first, count }) => {
                write!(f, "append {term} {first} {count}")
            }
            Self::Begin(Change::Vote(vote)) => write!(f, "vote {}", DisplayOption(Some(*vote))),
            Self::Begin(Change::Committed(at)) => {
                write!(f, "committed {}", DisplayOption(Some(*at)))
            }
            Self::Begin(Change::Truncate(index)) => write!(f, "truncate {index}"),
            Self::Begin(Change::Purge(at)) => write!(f, "purge {}", DisplayOption(Some(*at))),
            Self::Durable => f.write_str("durable"),
            Self::Failed(why) => write!(f, "failed {}", why.replace('\n', " ")),
        }
    }
}

fn at(text: &str) -> anyhow::Result<Option<Position>> {
    if text == "-" {
        return Ok(None);
    }
    let (term, index) = text.split_once('.').context("a position has a dot")?;
    Ok(Some(Position {
        term: term.parse()?,
        index: index.parse()?,
    }))
}

fn vote(text: &str) -> anyhow::Result<Option<Vote>> {
    if text == "-" {
        return Ok(None);
    }
    let parts: Vec<&str> = text.split('.').collect();
    let [term, node, committed] = parts[..] else {
        bail!("'{text}' is no vote");
    };
    Ok(Some(Vote {
        term: term.parse()?,
        node: node.parse()?,
        committed: committed == "1",
    }))
}

impl FromStr for Report {
    type Err = anyhow::Error;

    fn from_str(line: &str) -> anyhow::Result<Self> {
        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        let parts: Vec<&str> = rest.split(' ').collect();
        let there = "a position is missing";
        Ok(match (word, &parts[..]) {
            ("refused", _) => Self::Refused(rest.to_owned()),
            ("unreadable", _) => Self::Unreadable(rest.to_owned()),
            ("found", [purged, last, voted, committed]) => Self::Found(RecoveredLog {
                purged: at(purged)?,
                last: at(last)?,
                vote: vote(voted)?,
                committed: at(committed)?,
                torn_entry_index: None,
            }),
            ("seen", [position, life]) => Self::Seen(RecoveredEntry {
                at: at(position)?.context(there)?,
                life: life.parse()?,
            }),
            ("checked", _) => Self::Checked,
            ("wrong", _) => Self::Wrong(rest.to_owned()),
            ("append", [term, first, count]) => Self::Begin(Change::Append {
                term: term.parse()?,
                first: first.parse()?,
                count: count.parse()?,
            }),
            ("vote", [voted]) => Self::Begin(Change::Vote(vote(voted)?.context("no vote")?)),
            ("committed", [position]) => {
                Self::Begin(Change::Committed(at(position)?.context(there)?))
            }
            ("truncate", [index]) => Self::Begin(Change::Truncate(index.parse()?)),
            ("purge", [position]) => Self::Begin(Change::Purge(at(position)?.context(there)?)),
            ("durable", _) => Self::Durable,
            ("failed", _) => Self::Failed(rest.to_owned()),
            _ => bail!("'{line}' is no report"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_report_is_read_as_it_was_written() {
        let at = |term, index| Position { term, index };
        let cast = Vote::new_committed(3, 2);
        for report in [
            Report::Refused("no such file".to_owned()),
            Report::Found(RecoveredLog {
                purged: None,
                last: Some(at(2, 9)),
                vote: Some(cast),
                committed: Some(at(1, 3)),
                torn_entry_index: None,
            }),
            Report::Seen(RecoveredEntry {
                at: at(2, 9),
                life: 1,
            }),
            Report::Checked,
            Report::Unreadable("I/O error".to_owned()),
            Report::Wrong("entry 4".to_owned()),
            Report::Begin(Change::Append {
                term: 2,
                first: 10,
                count: 3,
            }),
            Report::Begin(Change::Vote(cast)),
            Report::Begin(Change::Committed(at(2, 3))),
            Report::Begin(Change::Truncate(7)),
            Report::Begin(Change::Purge(at(2, 4))),
            Report::Durable,
            Report::Failed("full".to_owned()),
        ] {
            let line = report.to_string();
            assert_eq!(line.parse::<Report>().expect("read"), report, "{line}");
        }
    }
}
