//! The settings of a leader, taken from the master's flags.

use std::sync::Arc;
use std::time::Duration;

use regency_allocator::constraints::PatternLimits;
use regency_leader_core::registry::RegistryLimits;
use regency_types::ClusterId;
#[cfg(test)]
use regency_types::DurationMs;

use super::Engines;
use crate::flags::{AdmissionFlags, Allocator, MasterFlags};

/// Default for the maximum time that an offer may be held while other frameworks wait.
pub(crate) const OFFER_TIMEOUT: Duration = Duration::from_secs(30);

/// The settings of the leader's duties.
#[derive(Debug, Clone)]
pub(crate) struct LeaderConfig {
    pub(crate) secret_keys: crate::secrets::KeyFile,
    /// The built-in frameworks that run apps and jobs. The caller of `new` sets them, except in tests.
    pub(crate) engines: Option<Arc<dyn Engines>>,
    pub(crate) allocation_interval: Duration,
    pub(crate) offer_timeout: Option<Duration>,
    /// How long before its maintenance window an agent is evacuated; `None` disables that.
    pub(crate) maintenance_lead: Option<Duration>,
    pub(crate) allocator: Allocator,
    /// Maximum number of declines that determine the order of frameworks.
    pub(crate) remembered_declines_max: usize,
    pub(crate) options: regency_allocator::Options,
    pub(crate) weights: Vec<crate::flags::RoleWeight>,
    /// Size limits for the patterns of offer constraints.
    pub(crate) pattern_limits: PatternLimits,
    /// Silence after which an agent is marked unreachable.
    pub(crate) agent_timeout: Duration,
    pub(crate) admission: AdmissionFlags,
    /// Interval of the registry's garbage collection.
    pub(crate) registry_gc_interval: Duration,
    pub(crate) registry_limits: RegistryLimits,
    /// Other clusters whose agents are taken over when they attach.
    pub(crate) adopt_agents_of: Vec<ClusterId>,
    /// Least time that a framework newer than the backup gets to subscribe after a restore.
    pub(crate) recovered_framework_timeout: Duration,
    /// Time for a framework to resubscribe after a leader change, before its offers are rescinded.
    pub(crate) offer_grace: Duration,
    /// Time for a framework to resubscribe after a leader change, before it counts as disconnected.
    pub(crate) framework_grace: Duration,
    pub(crate) stream_buffer_bytes_max: usize,
    /// The fault domain of the masters, if configured.
    pub(crate) domain: Option<regency_wire::v1::DomainInfo>,
}

impl LeaderConfig {
    pub(crate) fn new(flags: &MasterFlags, options: regency_allocator::Options) -> Self {
        Self {
            secret_keys: crate::secrets::KeyFile::default(),
            engines: None,
            allocation_interval: flags.allocation_interval,
            offer_timeout: flags.offer_timeout,
            maintenance_lead: (!flags.scaling.no_maintenance_drain)
                .then_some(flags.scaling.maintenance_drain_lead),
            allocator: flags.offers.allocator,
            remembered_declines_max: flags.offers.max_remembered_declines,
            options,
            weights: flags.weights.clone(),
            pattern_limits: flags.offers.pattern_limits(),
            agent_timeout: flags.agent_ping_timeout * flags.max_agent_ping_timeouts,
            admission: flags.admission,
            registry_gc_interval: flags.registry.registry_gc_interval,
            registry_limits: flags.registry.limits(),
            adopt_agents_of: flags.registry.adopt_agents_of.clone(),
            recovered_framework_timeout: flags.registry.recovered_framework_timeout,
            offer_grace: flags.offer_grace,
            framework_grace: flags.framework_grace,
            stream_buffer_bytes_max: flags.max_stream_buffer_bytes,
            domain: flags.domain.clone(),
        }
    }

    /// Returns the configuration of a master without flags.
    #[cfg(test)]
    pub(crate) fn for_tests() -> Self {
        Self {
            secret_keys: crate::secrets::KeyFile::default(),
            engines: None,
            allocation_interval: Duration::from_secs(1),
            offer_timeout: None,
            maintenance_lead: None,
            allocator: Allocator::Fair,
            remembered_declines_max: 100,
            options: regency_allocator::Options::default(),
            weights: Vec::new(),
            pattern_limits: PatternLimits::NONE,
            agent_timeout: Duration::from_secs(75),
            admission: AdmissionFlags {
                max_attaching_agents: 1,
                max_reporting_agents: 1,
                agent_outbox_stall_timeout: Duration::from_secs(30),
                agent_handshake_timeout: Duration::from_secs(10),
            },
            registry_gc_interval: Duration::from_secs(900),
            adopt_agents_of: Vec::new(),
            recovered_framework_timeout: Duration::from_secs(3600),
            registry_limits: RegistryLimits {
                max_age: DurationMs::from_secs(3600),
                max_count: 100,
            },
            offer_grace: Duration::from_secs(30),
            framework_grace: Duration::from_secs(75),
            stream_buffer_bytes_max: 1024,
            domain: None,
        }
    }
}
