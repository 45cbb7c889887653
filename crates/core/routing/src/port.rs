//! The ports of an app, and their selection by labels.

use std::collections::BTreeMap;

use crate::error::LabelError;

/// A port in the definition of an app.
#[derive(Debug, Clone, Copy)]
pub struct LabelledPort<'a> {
    /// Its name.
    pub name: Option<&'a str>,
    /// The port in the container; 0 for none.
    pub container_port: u16,
    /// The port on the agent; 0 for any.
    pub host_port: u16,
    /// Marathon's service port; 0 for none.
    pub service_port: u16,
    /// `tcp`, `udp` or both. None means `tcp`.
    pub protocols: &'a [&'a str],
    /// Its labels.
    pub labels: &'a BTreeMap<String, String>,
}

impl LabelledPort<'_> {
    pub(crate) fn has_protocol(&self, protocol: &str) -> bool {
        self.protocols.contains(&protocol) || (self.protocols.is_empty() && protocol == "tcp")
    }

    /// Its name, or its index as text if it has none. `Endpoint::is_port` takes either.
    pub(crate) fn name_or_index(&self, index: u16) -> String {
        self.name.map_or_else(|| index.to_string(), str::to_owned)
    }
}

/// The index of the port that `index:N`, `name:NAME` or a number selects; without a selector, of the first.
///
/// A number that the app does not declare is refused: on an agent's address it may be the port of another task.
pub(crate) fn select_port(
    ports: &[LabelledPort<'_>],
    protocol: &'static str,
    selector: Option<&str>,
) -> Result<u16, LabelError> {
    let index = match selector {
        None => find_port(ports, protocol, |_, _| true),
        Some(selector) => match selector.split_once(':') {
            Some(("index", position)) => {
                find_port(ports, protocol, |index, _| position.parse() == Ok(index))
            }
            Some(("name", name)) => find_port(ports, protocol, |_, port| port.name == Some(name)),
            _ => find_by_number(ports, protocol, selector),
        },
    };
    index.ok_or(LabelError::UnknownPort(protocol))
}

fn find_by_number(ports: &[LabelledPort<'_>], protocol: &str, text: &str) -> Option<u16> {
    let number = text.parse::<u16>().ok().filter(|number| *number != 0)?;
    find_port(ports, protocol, |_, port| port.container_port == number)
        .or_else(|| find_port(ports, protocol, |_, port| port.host_port == number))
        .or_else(|| find_port(ports, protocol, |_, port| port.service_port == number))
}

/// The index of the first port that has the protocol and is selected.
fn find_port(
    ports: &[LabelledPort<'_>],
    protocol: &str,
    is_selected: impl Fn(u16, &LabelledPort<'_>) -> bool,
) -> Option<u16> {
    for (index, port) in (0..=u16::MAX).zip(ports) {
        if port.has_protocol(protocol) && is_selected(index, port) {
            return Some(index);
        }
    }
    None
}
