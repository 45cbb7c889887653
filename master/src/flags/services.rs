//! Flags of services and the Marathon API (`/v2`).

use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use regency_resources::role;
use regency_services::AcceptedRoles;
use regency_services::app::Defaults;
use regency_workload::stable_ports::PortRange;

/// Flags of services.
#[derive(Debug, Clone, clap::Args)]
pub struct ServiceFlags {
    /// Default role of new apps.
    #[arg(long, default_value = role::DEFAULT, value_name = "ROLE", value_parser = valid_role)]
    pub service_role: String,

    /// Resources that apps without acceptedResourceRoles use: unreserved ones, those reserved for their role, or any.
    #[arg(long, default_value = "any", value_name = "WHICH", value_parser = accepted_roles())]
    pub accepted_resource_roles_default_behavior: AcceptedRoles,

    /// Default Docker network of apps whose network has the mode 'container' and no name.
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub default_network_name: Option<String>,

    /// Number of versions kept per app, for rollbacks; fewer if together they exceed 1 MiB.
    #[arg(long, default_value_t = 25, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    pub service_versions_kept: u16,

    /// Maximum number of concurrent deployments; further ones are refused with 403.
    #[arg(long, default_value_t = 1_000, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    pub max_running_deployments: u16,

    /// Maximum number of /v2/events streams on this master; further ones are refused with 503.
    #[arg(long, default_value_t = 1_000, value_name = "N")]
    pub max_service_event_streams: u16,

    /// Maximum number of apps and jobs that /metrics/workloads names; further ones are summed as `other`.
    #[arg(long, default_value_t = 10_000, value_name = "N")]
    pub workload_series_max: usize,

    /// Size of the /v2/events history kept for clients that reconnect or read slowly.
    #[arg(long, default_value_t = 16 * 1024 * 1024, value_name = "BYTES")]
    pub service_events_kept_bytes: usize,

    /// Range of the ports at which 'regency discovery' forwards upstreams and VIPs. Ports in use keep their numbers.
    #[arg(long, default_value_t = PortRange::DEFAULT, value_name = "FIRST-LAST")]
    pub stable_ports: PortRange,

    /// Maximum number of /regency/endpoints streams on this master; further ones are refused with 503.
    #[arg(long, default_value_t = 5_000, value_name = "N")]
    pub max_endpoint_streams: usize,

    /// Size of the changes of endpoints that are kept for streams that read slowly; a stream further behind is ended.
    #[arg(long, default_value_t = 16 * 1024 * 1024, value_name = "BYTES")]
    pub endpoint_changes_kept_bytes: usize,
}

impl ServiceFlags {
    pub(crate) fn defaults(&self) -> Defaults<'_> {
        Defaults {
            role: &self.service_role,
            network: self.default_network_name.as_deref(),
        }
    }
}

pub(super) fn valid_role(text: &str) -> Result<String, role::Error> {
    role::validate(text).map(|()| text.to_owned())
}

fn accepted_roles() -> impl clap::builder::TypedValueParser<Value = AcceptedRoles> {
    PossibleValuesParser::new(["any", "unreserved", "reserved"]).map(|word| match word.as_str() {
        "unreserved" => AcceptedRoles::Unreserved,
        "reserved" => AcceptedRoles::Reserved,
        _ => AcceptedRoles::Any,
    })
}
