//! Recovery of nested and standalone containers at the start of the agent.
//!
//! Each container has a record on disk, and a *shim*: the process that supervises it. A container is *tied* if its
//! input and output went through the agent; it cannot outlive that agent.

use std::io;
use std::sync::Arc;

use regency_agent_core::Exit;
use regency_resources::Resources;
use regency_wire::v1;

use super::entry::{ContainerEntry, ContainerPhase};
use super::table::{Containers, Limits};
use super::{limits, record};
use crate::containerizer::fetch::Fetcher;
use crate::containerizer::launcher::{LaunchContext, RecoveredShim, Shim, ShimFolder, strays};
use crate::shim::protocol::termination::Termination;

impl Containers {
    /// Adopts the containers of an earlier run of the agent, and kills those whose I/O was tied to that run. Blocks.
    ///
    /// # Errors
    /// Any I/O error.
    pub(crate) fn recover(
        context: Arc<LaunchContext>,
        fetcher: Arc<Fetcher>,
        limits: Limits,
    ) -> io::Result<Arc<Self>> {
        let containers = Self::new(context, fetcher, limits);
        let root = containers.context.paths.operator_container_records();
        if let Err(error) = std::fs::create_dir_all(&root) {
            tracing::warn!(folder = %root.display(), %error, "cannot create the directory of launched containers");
        }
        let mut n_alive: usize = 0;
        for recovery in record::find(&root) {
            let is_alive = containers.take_over(recovery)?;
            if is_alive {
                n_alive += 1;
            }
        }
        if n_alive > 0 {
            tracing::info!(n_alive, "recovered running containers");
        }
        containers.update_running_gauge();
        Ok(containers)
    }

    /// Adopts one container; returns whether it is running.
    fn take_over(self: &Arc<Self>, recovery: record::RecoveredRecord) -> io::Result<bool> {
        let record::RecoveredRecord { record, process } = recovery;
        let folder = self.folder(&record.name);
        if record.epoch != self.context.epoch {
            // An agent with another checkpoint log launched it. All processes of that agent were killed already.
            if let Err(error) = record::remove(folder.path()) {
                tracing::warn!(folder = %folder.path().display(), %error, "cannot remove container directory");
            }
            return Ok(false);
        }
        let recovered_shim = match process {
            Some(process) if !record.tied => Shim::find(&self.context, process, folder.clone())?,
            // A tied container should have exited with the previous agent. Without a shim, the command never ran.
            Some(_) | None => RecoveredShim::Ended(kill_and_collect_termination(&folder)?),
        };
        let resources = parse_resources(&record.resources).unwrap_or_default();
        // An ended container is adopted too: that loads the record of its cgroups, which the release below needs in
        // order to remove them.
        limits::adopt(&self.context, folder.path(), &record.name, &resources);
        let is_alive = matches!(recovered_shim, RecoveredShim::Alive(_));
        if !is_alive {
            self.context
                .isolation
                .release_container(&record.name.to_string());
        }
        let entry = ContainerEntry::new(record.name, folder, resources);
        entry.state().config = Some(record.config);
        self.add_recovered_entry(entry, recovered_shim);
        Ok(is_alive)
    }

    /// Enters a container into the table, and watches it if it runs.
    fn add_recovered_entry(
        self: &Arc<Self>,
        entry: Arc<ContainerEntry>,
        recovered_shim: RecoveredShim,
    ) {
        let mut table = self.table();
        table.entries.insert(entry.name.clone(), Arc::clone(&entry));
        match recovered_shim {
            RecoveredShim::Alive(shim) => {
                drop(table);
                entry.state().shim = Some(shim.clone());
                entry
                    .phase
                    .send_replace(ContainerPhase::Running(shim.process()));
                self.spawn(Arc::clone(self).wait_and_record_end(entry, shim));
            }
            RecoveredShim::Ended(end) => {
                entry.phase.send_replace(ContainerPhase::Ended(end));
                table.ended.push_back(entry.name.clone());
            }
        }
    }
}

/// Kills the remaining processes of a container, and waits for their exit before it reads how the container ended.
fn kill_and_collect_termination(folder: &ShimFolder) -> io::Result<Termination> {
    strays::kill_marked(folder.markers())?;
    let end = folder.read_end().inspect_err(|error| {
        tracing::warn!(folder = %folder.path().display(), %error, "cannot read how a container ended");
    });
    Ok(end.map_or(Exit::Lost.into(), |it| it.termination))
}

fn parse_resources(json: &str) -> Option<Resources> {
    let list: Vec<v1::Resource> = serde_json::from_str(json).ok()?;
    Some(regency_wire::resources::from_wire(&list).ok()?.resources)
}
