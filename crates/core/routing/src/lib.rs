//! The DNS names, virtual IPs (VIPs) and Traefik routes that apps request with labels, and which app gets each.
//!
//! [`AppRouting`] is the request of one app. Two apps may request the same name, so the [`NameRegistry`] holds all
//! requests and decides between them. The part of its request that an app is granted is its [`Publication`].
//! [`traefik_document`] joins the published routes with endpoints. The manual is `docs/workloads/traefik.md`.

mod app;
mod claim;
mod dns;
mod error;
mod label;
mod marathon_lb;
mod port;
mod publication;
mod registry;
#[cfg(test)]
mod tests;
mod traefik;
mod vip;

pub use app::{AppRouting, LabelledApp, has_same_route_labels, is_route_label};
pub use dns::to_dns_label;
pub use port::LabelledPort;
pub use publication::{GuardingVersion, Publication};
pub use registry::{NameOwner, NameRegistry};
pub use traefik::document::traefik_document;
pub use vip::{VipHost, VipLabel};
