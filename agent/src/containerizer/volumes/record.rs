//! The agent's copy of its reservations and volumes, which it reports to masters that were restored from a backup.

use std::io;

use bytes::Bytes;
use prost::Message as _;
use regency_rpc::proto::regency::agent::v1::Reservations;

use super::persistent::DataLocation;
use crate::os::files;
use crate::store::work_dir::Paths;

/// The file with the last [`Reservations`] that a leader sent.
#[derive(Debug, Clone)]
pub(crate) struct ReservationRecord {
    paths: Paths,
}

impl ReservationRecord {
    pub(crate) fn new(paths: Paths) -> Self {
        Self { paths }
    }

    /// Makes the message durable. Each attachment repeats it, which costs no write.
    ///
    /// # Errors
    /// Any I/O error.
    pub(crate) fn store(&self, encoded: &[u8]) -> io::Result<()> {
        let path = self.paths.reservations();
        if std::fs::read(&path).is_ok_and(|stored| stored == encoded) {
            return Ok(());
        }
        files::write_durably(&path, encoded)
    }

    /// The record, and the `known` volumes that it lacks although they have data: it is outdated if an agent or leader
    /// of release 0.3.0 ran since. `None` without a record.
    ///
    /// # Errors
    /// When the file cannot be read or decoded.
    pub(crate) fn inventory(&self, known: &[Bytes]) -> io::Result<Option<Reservations>> {
        let stored = match std::fs::read(self.paths.reservations()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            stored => stored?,
        };
        let mut all = Reservations::decode(&stored[..]).map_err(io::Error::other)?;
        // Reservations that are no volumes have no location.
        let locate = |resource: &Bytes| DataLocation::for_encoded(self.paths.root(), resource).ok();
        let recorded: Vec<_> = all.resources.iter().filter_map(locate).collect();
        let missed = known.iter().filter(|volume| {
            locate(volume).is_some_and(|at| !recorded.contains(&at) && at.may_have_data())
        });
        all.resources.extend(missed.cloned());
        Ok(Some(all))
    }
}
