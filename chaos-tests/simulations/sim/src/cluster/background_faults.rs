//! Background faults of the simulated cluster: disks that are slow or sync inline, and links of agents and clients that
//! stall for a while.
//!
//! They come on top of the scenario's faults. No driver of real processes can inject them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use regency_chaos::driver::{Kind, Member};
use regency_raft_store::simulation::{self, DiskBehavior, IgnoredSyncs};
use regency_testkit::Rng;
use turmoil::Sim;

use super::hosts;

/// Interval between changes of these faults, in milliseconds.
const CHANGE_MS: u64 = 500;
/// One in this many disks is slow, by at most `SLOW_MS_MAX` per sync. As many sync inline.
const SLOW_ONE_OF: u64 = 4;
const SLOW_MS_MAX: u64 = 40;
/// At one in this many changes a link stalls, for at most `SILENT_MS_MAX`.
const SILENT_ONE_OF: u64 = 3;
const SILENT_MS_MAX: u64 = 2_500;

/// The background faults of a run.
pub(super) struct BackgroundFaults {
    rng: Rng,
    ignored_syncs: IgnoredSyncs,
    /// The stalled links, and when each resumes. Held messages arrive then, as with retransmissions.
    silent: Vec<(u64, IpAddr, IpAddr)>,
    pub(super) agents_silenced: u64,
    pub(super) clients_silenced: u64,
}

impl BackgroundFaults {
    pub(super) fn new(seed: u64, ignored_syncs: IgnoredSyncs) -> Self {
        Self {
            rng: Rng::new(seed ^ 0x3ea7_4e12),
            ignored_syncs,
            silent: Vec::new(),
            agents_silenced: 0,
            clients_silenced: 0,
        }
    }

    /// Changes the faults if that is due. From `end_ms` on there are none.
    pub(super) fn advance(
        &mut self,
        sim: &Sim<'static>,
        now_ms: u64,
        end_ms: u64,
        clients: IpAddr,
        dirs: &BTreeMap<Member, PathBuf>,
    ) {
        let over = now_ms >= end_ms;
        self.silent.retain(|(until_ms, a, b)| {
            let silent = now_ms < *until_ms && !over;
            if !silent {
                sim.release(*a, *b);
            }
            silent
        });
        if !now_ms.is_multiple_of(CHANGE_MS) {
            return;
        }
        let of = |kind: Kind| dirs.iter().filter(move |(member, _)| member.kind == kind);
        for (_, dir) in of(Kind::Master) {
            let kind = self.rng.below(SLOW_ONE_OF);
            let ms = if !over && kind == 0 {
                1 + self.rng.below(SLOW_MS_MAX)
            } else {
                0
            };
            let pace = DiskBehavior {
                delay: Duration::from_millis(ms),
                inline: !over && kind == 1,
                ignored_syncs: self.ignored_syncs,
            };
            simulation::set_disk_behavior(dir, pace);
        }
        if over || self.rng.below(SILENT_ONE_OF) > 0 {
            return;
        }
        let masters: Vec<IpAddr> = of(Kind::Master)
            .map(|(member, _)| hosts::address(*member))
            .collect();
        let agents: Vec<IpAddr> = of(Kind::Agent)
            .map(|(member, _)| hosts::address(*member))
            .collect();
        let master = masters[self.rng.index(masters.len())];
        let end = if self.rng.below(2) == 0 {
            self.agents_silenced += 1;
            agents[self.rng.index(agents.len())]
        } else {
            self.clients_silenced += 1;
            clients
        };
        // One that is silent already stays so until its time.
        if self
            .silent
            .iter()
            .any(|(_, a, b)| (*a, *b) == (end, master))
        {
            return;
        }
        sim.hold(end, master);
        let until_ms = now_ms + 1 + self.rng.below(SILENT_MS_MAX);
        self.silent.push((until_ms, end, master));
    }
}
