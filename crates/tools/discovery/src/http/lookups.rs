//! The small HTTP routes of Mesos-DNS, with the fields of its `resolver/resolver.go`.

use std::net::IpAddr;

use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use serde::Serialize;
use serde_json::{Value, json};

use super::context::{SharedContext, Unavailable};
use crate::labels::normalize;
use crate::zone::{self, Zone};

#[derive(Debug, Default, Serialize)]
pub(super) struct HostRow {
    host: String,
    ip: String,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct ServiceRow {
    service: String,
    host: String,
    ip: String,
    port: String,
}

/// `GET /v1/hosts/NAME`: the addresses of a name.
pub(super) async fn hosts(
    context: SharedContext,
    Path(name): Path<String>,
) -> Result<Json<Vec<HostRow>>, Unavailable> {
    let name = normalize(name);
    let table = context.table()?;
    let addresses = context
        .state
        .with_zone(&table, |zone| addresses(zone, &name))?;
    let rows = addresses.iter().map(|ip| HostRow {
        host: format!("{name}."),
        ip: ip.to_string(),
    });
    Ok(or_blank_row(rows.collect()))
}

/// `GET /v1/services/NAME`: the SRV records of a name, with the addresses of their targets.
pub(super) async fn services(
    context: SharedContext,
    Path(service): Path<String>,
) -> Result<Json<Vec<ServiceRow>>, Unavailable> {
    let name = normalize(service.clone());
    let table = context.table()?;
    context.state.with_zone(&table, |zone| {
        let mut rows = Vec::new();
        for record in zone.lookup(&name).srv_records {
            let target = record.target();
            let mut addresses = addresses(zone, &target)?;
            // Mesos-DNS gives one address of each family.
            addresses.dedup_by_key(|ip| ip.is_ipv4());
            rows.extend(addresses.iter().map(|ip| ServiceRow {
                service: service.clone(),
                host: format!("{target}."),
                ip: ip.to_string(),
                port: record.port.to_string(),
            }));
        }
        Ok(or_blank_row(rows))
    })
}

fn addresses(zone: &Zone<'_>, name: &str) -> Result<Vec<IpAddr>, Unavailable> {
    let records = zone.lookup(name);
    if records.is_unresolved() {
        return Err(Unavailable::Unresolved);
    }
    Ok(records.addresses)
}

/// The rows, or one row of empty strings if there are none.
fn or_blank_row<T: Default>(mut rows: Vec<T>) -> Json<Vec<T>> {
    if rows.is_empty() {
        rows.push(T::default());
    }
    Json(rows)
}

/// `GET /v1/hosts/NAME/ports`, which Mesos-DNS also answers with status 501.
pub(super) async fn ports() -> (StatusCode, &'static str) {
    (
        StatusCode::NOT_IMPLEMENTED,
        "Ports are at /v1/services/NAME\n",
    )
}

pub(super) async fn version() -> Json<Value> {
    Json(
        json!({"Service": "Mesos-DNS", "Version": concat!("regency-", env!("CARGO_PKG_VERSION")), "URL": ""}),
    )
}

pub(super) async fn config(context: SharedContext) -> Json<Value> {
    let flags = &context.state.flags;
    let forwards = !flags.dns.resolvers.is_empty();
    Json(json!({
        "Masters": context.masters,
        "Domain": zone::MESOS,
        "Listener": flags.main_ip(),
        "Port": flags.dns_port,
        "HTTPListener": flags.main_ip(),
        "HttpPort": flags.http_port,
        "TTL": flags.dns.dns_ttl,
        "Resolvers": flags.dns.resolvers,
        "Timeout": flags.dns.dns_forward_timeout.as_secs(),
        "ExternalOn": forwards,
        "RecurseOn": forwards,
        "DnsOn": true,
        "HttpOn": true,
        "EnumerationOn": true,
        "SetTruncateBit": true,
        "RefreshSeconds": zone::REFRESH_SECONDS,
        "SOAMname": zone::NAME_SERVER,
        "SOARname": zone::MAILBOX,
        "SOARefresh": zone::REFRESH_SECONDS,
        "SOARetry": zone::RETRY_SECONDS,
        "SOAExpire": zone::EXPIRE_SECONDS,
        "SOAMinttl": flags.dns.dns_ttl,
    }))
}
