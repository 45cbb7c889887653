//! Allocation of scalar resources and ports from an offer to the tasks of `regency run`.

use regency_client::v1::{Resource, value};

/// The resources of an offer that no task has taken yet.
#[derive(Debug, Clone)]
pub(super) struct RemainingResources(Vec<Resource>);

impl RemainingResources {
    /// The offered resources, except revocable ones and disks with `DiskInfo`, such as persistent volumes.
    pub(super) fn from_offered(offered: &[Resource]) -> Self {
        let plain = |resource: &&Resource| resource.revocable.is_none() && resource.disk.is_none();
        Self(offered.iter().filter(plain).cloned().collect())
    }

    pub(super) fn amount(&self, name: &str) -> f64 {
        let of_name = self.0.iter().filter(|resource| resource.name == name);
        of_name.map(amount_thousandths).sum::<i64>() as f64 / 1_000.0
    }

    /// Takes these amounts, all or none; what is reserved for the role goes first.
    pub(super) fn take(&mut self, demand: &[(&str, f64)]) -> Option<Vec<Resource>> {
        let mut remaining = self.clone();
        let mut allocation = Vec::new();
        for (name, demand) in demand {
            allocation.extend(remaining.take_scalar(name, thousandths(*demand))?);
        }
        *self = remaining;
        Some(allocation)
    }

    /// Takes these ports, all or none, and returns them in the same order. `None` stands for any.
    pub(super) fn take_ports(
        &mut self,
        demand: impl Iterator<Item = Option<u16>>,
    ) -> Option<Vec<(u16, Resource)>> {
        let mut remaining = self.clone();
        // Fixed ports are taken first, so that a demand for any port cannot take them. The positions restore the order.
        let mut demand: Vec<_> = demand.enumerate().collect();
        demand.sort_by_key(|(_, port)| port.is_none());
        let mut by_position = std::collections::BTreeMap::new();
        for (position, port) in demand {
            by_position.insert(position, remaining.take_port(port.map(u64::from))?);
        }
        *self = remaining;
        Some(by_position.into_values().collect())
    }

    fn take_port(&mut self, demand: Option<u64>) -> Option<(u16, Resource)> {
        let mut port_resources = self.0.iter_mut().filter(|it| it.name == "ports");
        port_resources.find_map(|resource| {
            let port = remove_port(&mut resource.ranges.as_mut()?.range, demand)?;
            let range = vec![value::Range {
                begin: port,
                end: port,
            }];
            let allocation = Resource {
                ranges: Some(value::Ranges { range }),
                ..resource.clone()
            };
            Some((port.try_into().ok()?, allocation))
        })
    }

    /// Takes `demand` thousandths of one scalar resource.
    fn take_scalar(&mut self, name: &str, mut demand: i64) -> Option<Vec<Resource>> {
        let mut allocation = Vec::new();
        // Reserved resources first, and otherwise in the order of the offer.
        self.0
            .sort_by_key(|resource| resource.reservations.is_empty());
        for resource in self.0.iter_mut().filter(|resource| resource.name == name) {
            let part = demand.min(amount_thousandths(resource));
            if part <= 0 {
                continue;
            }
            let scalar = |thousandths: i64| value::Scalar {
                value: thousandths as f64 / 1_000.0,
            };
            allocation.push(Resource {
                scalar: Some(scalar(part)),
                ..resource.clone()
            });
            resource.scalar = Some(scalar(amount_thousandths(resource) - part));
            demand -= part;
        }
        (demand <= 0).then_some(allocation)
    }
}

/// Amounts are in thousandths, as masters count them.
fn thousandths(amount: f64) -> i64 {
    (amount * 1_000.0).round() as i64
}

fn amount_thousandths(resource: &Resource) -> i64 {
    resource
        .scalar
        .as_ref()
        .map_or(0, |scalar| thousandths(scalar.value))
}

/// Removes the given port, or else the first, by splitting its range.
fn remove_port(ranges: &mut Vec<value::Range>, port: Option<u64>) -> Option<u64> {
    let has_port =
        |range: &value::Range| port.is_none_or(|it| (range.begin..=range.end).contains(&it));
    let range = ranges.remove(ranges.iter().position(has_port)?);
    let port = port.unwrap_or(range.begin);
    if port > range.begin {
        ranges.push(value::Range {
            end: port - 1,
            ..range
        });
    }
    if port < range.end {
        ranges.push(value::Range {
            begin: port + 1,
            ..range
        });
    }
    Some(port)
}

#[cfg(test)]
mod tests {
    use regency_client::{reserved, scalar};

    use super::*;

    #[test]
    fn reserved_resources_are_taken_first_and_nothing_if_too_few_remain() {
        let offered = [
            scalar("cpus", 1.0),
            reserved(scalar("cpus", 0.5), "eng", None),
            scalar("mem", 100.0),
        ];
        let mut remaining = RemainingResources::from_offered(&offered);
        assert_eq!(remaining.take(&[("cpus", 1.0), ("mem", 101.0)]), None);
        let allocation = remaining
            .take(&[("cpus", 0.7), ("mem", 60.0)])
            .expect("enough");
        let amounts: Vec<i64> = allocation.iter().map(amount_thousandths).collect();
        assert_eq!(amounts, [500, 200, 60_000]);
        assert_eq!(allocation[0].reservations.len(), 1);
        assert_eq!(
            (remaining.amount("cpus"), remaining.amount("mem")),
            (0.8, 40.0)
        );
    }
}
