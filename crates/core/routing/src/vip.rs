//! The port labels `VIP_n`, as dcos-net reads them (`handle_vip_labels`, `dcos_l4lb_mesos_poller:key`, `to_name`).
//!
//! A *VIP* is a virtual address at which clients reach the instances of a port, such as `VIP_0=/db:5432` or
//! `VIP_0=10.1.2.3:5432`. dcos-net is the component of DC/OS that introduced these labels.

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;
use std::num::NonZeroU16;

use serde::{Deserialize, Serialize};

use crate::dns::to_dns_label;
use crate::error::LabelError;
use crate::label::{Diagnostics, Label};
use crate::port::LabelledPort;

const MAX_VIPS: usize = 64;
/// What `.marathon.l4lb.thisdcos.directory` leaves of a DNS name.
const MAX_NAME_BYTES: usize = 220;

/// A virtual address of a port.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct VipLabel {
    /// The host that clients call.
    pub host: VipHost,
    /// The port that clients call.
    pub port: u16,
    /// The port of the app; see `Endpoint::is_port`.
    pub port_name: String,
}

/// The host of a VIP. Its serialized form is stored.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VipHost {
    /// A DNS name, before `.marathon.l4lb.thisdcos.directory`.
    Name(String),
    /// A fixed address.
    Address(Ipv4Addr),
}

impl fmt::Display for VipHost {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(name) => name.fmt(formatter),
            Self::Address(address) => address.fmt(formatter),
        }
    }
}

fn is_vip_key(key: &str) -> bool {
    key.starts_with("VIP") || key.starts_with("vip")
}

/// The VIPs of these ports, each with its label as messages display it.
pub(crate) fn read(
    ports: &[LabelledPort<'_>],
    diagnostics: &mut Diagnostics,
) -> BTreeMap<VipLabel, String> {
    let mut vips = BTreeMap::new();
    for (index, port) in (0..=u16::MAX).zip(ports) {
        for (key, value) in port.labels.iter().filter(|(key, _)| is_vip_key(key)) {
            let label = Label { key, value };
            let parsed = if !port.has_protocol("tcp") {
                Err(LabelError::UdpVip)
            } else if vips.len() == MAX_VIPS {
                Err(LabelError::OverLimit(MAX_VIPS, "VIPs of an app"))
            } else {
                parse(value, port.name_or_index(index))
            };
            match parsed {
                Ok(vip) => {
                    vips.insert(vip, label.to_string());
                    // The port has both protocols, and the VIP serves only TCP.
                    if port.has_protocol("udp") {
                        diagnostics
                            .warnings
                            .push(format!("{label}: {}", LabelError::UdpVip));
                    }
                }
                Err(error) => diagnostics.reject(format!("a VIP of port {index}"), label, &error),
            }
        }
    }
    vips
}

fn parse(value: &str, port_name: String) -> Result<VipLabel, LabelError> {
    let malformed = || LabelError::Expected("/NAME:PORT or IPV4:PORT, with a port from 1 to 65535");
    let (host, port) = value.trim().split_once(':').ok_or_else(malformed)?;
    let port: NonZeroU16 = port.parse().map_err(|_| malformed())?;
    let is_numeric = host
        .bytes()
        .all(|byte| byte.is_ascii_digit() || byte == b'.');
    let host = if is_numeric {
        address_host(host.parse().map_err(|_| malformed())?)?
    } else {
        named_host(host)?
    };
    Ok(VipLabel {
        host,
        port: port.get(),
        port_name,
    })
}

fn address_host(address: Ipv4Addr) -> Result<VipHost, LabelError> {
    let is_special = address.octets()[0] == 0
        || address.is_loopback()
        || address.is_link_local()
        || address.is_multicast()
        || address.is_broadcast();
    if is_special {
        return Err(LabelError::Expected(
            "a unicast address that is neither loopback nor link-local",
        ));
    }
    Ok(VipHost::Address(address))
}

/// Turns each part between dots into a DNS label. Slashes vanish: `/shop/db` is `shopdb`.
fn named_host(text: &str) -> Result<VipHost, LabelError> {
    let labels: Vec<String> = text
        .split('.')
        .map(to_dns_label)
        .filter(|label| !label.is_empty())
        .collect();
    let name = labels.join(".");
    if name.is_empty() || name.parse::<Ipv4Addr>().is_ok() {
        return Err(LabelError::Expected(
            "a name, or an address without a slash",
        ));
    }
    if name.len() > MAX_NAME_BYTES {
        return Err(LabelError::OverLimit(MAX_NAME_BYTES, "bytes of a name"));
    }
    Ok(VipHost::Name(name))
}
