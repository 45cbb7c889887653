//! The systems that the Raft benchmark compares, and their configurations.

use std::fmt;
use std::path::Path;

use serde::Serialize;

use super::etcd;

/// A system in one configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum System {
    /// Regency on sled, with its defaults.
    Sled,
    /// Regency on segment files, with its defaults.
    Segment,
    /// Regency on sled with `--timing=fast`.
    SledFast,
    /// Regency on segment files with `--timing=fast`.
    SegmentFast,
    /// etcd with its defaults.
    Etcd,
    /// etcd with a heartbeat interval of 10 ms and an election timeout of 100 ms.
    EtcdTuned,
}

/// The product behind a [`System`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Product {
    /// Regency, on this log engine.
    Regency(&'static str),
    Etcd,
}

impl System {
    /// Its name in flags, tables and JSON.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Sled => "sled",
            Self::Segment => "segment",
            Self::SledFast => "sled-fast",
            Self::SegmentFast => "segment-fast",
            Self::Etcd => "etcd",
            Self::EtcdTuned => "etcd-tuned",
        }
    }

    pub(crate) fn kind(self) -> Product {
        match self {
            Self::Sled | Self::SledFast => Product::Regency("sled"),
            Self::Segment | Self::SegmentFast => Product::Regency("segment"),
            Self::Etcd | Self::EtcdTuned => Product::Etcd,
        }
    }

    pub(crate) fn is_regency(self) -> bool {
        matches!(self.kind(), Product::Regency(_))
    }

    /// Whether it is set up for speed where its defaults are not.
    pub(crate) fn is_tuned(self) -> bool {
        matches!(self, Self::SledFast | Self::SegmentFast | Self::EtcdTuned)
    }

    /// Returns what this machine lacks to run the system, and how to install it.
    pub(crate) fn missing(self) -> Option<String> {
        let is_missing = self.kind() == Product::Etcd && !Path::new(etcd::PROGRAM).exists();
        is_missing.then(|| {
            format!(
                "{self} is not installed ({}): apt install {}",
                etcd::PROGRAM,
                etcd::PACKAGE
            )
        })
    }
}

impl fmt::Display for System {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}
