//! The responses to GET_ROLES and GET_WEIGHTS of the v1 operator API.

use regency_resources::Quantities;
use regency_wire::v1::master::response::{GetRoles, GetWeights};
use regency_wire::v1::{FrameworkId, Resource, Role, WeightInfo};

use super::quota::scalars;
use crate::query::View;
use crate::query::role::totals;

/// Every role that is known.
pub(super) fn get(view: &View<'_>) -> GetRoles {
    GetRoles {
        roles: totals(view)
            .into_iter()
            .map(|(name, totals)| {
                let mut resources = totals.allocated;
                resources.add_all(&totals.offered);
                Role {
                    name: name.to_owned(),
                    weight: view.state.weight_of(name).to_f64(),
                    frameworks: totals
                        .frameworks
                        .iter()
                        .map(|id| FrameworkId {
                            value: (*id).to_owned(),
                        })
                        .collect(),
                    resources: without_ports(&resources),
                }
            })
            .collect(),
    }
}

/// Converts amounts to scalar resources. The number of ports is left out, because in this API `ports` is a resource of
/// ranges. Only the legacy `/roles` shows that number.
fn without_ports(amounts: &Quantities) -> Vec<Resource> {
    let mut scalars = scalars(amounts);
    scalars.retain(|resource| resource.name != "ports");
    scalars
}

/// The configured weights; `None` if there are none, since Mesos then omits the field.
pub(crate) fn weights(view: &View<'_>) -> Option<GetWeights> {
    let configs = view.state.role_configs();
    let weight_infos: Vec<WeightInfo> = configs
        .filter_map(|config| {
            Some(WeightInfo {
                role: Some(config.role.clone()),
                weight: config.weight?.to_f64(),
            })
        })
        .collect();
    (!weight_infos.is_empty()).then_some(GetWeights { weight_infos })
}
