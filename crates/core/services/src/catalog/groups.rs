//! Groups, the folders of apps such as `/shop`, and the lookups of their members.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Catalog;
use crate::{PathId, Rights, Service, Version};

/// An explicitly defined group. Other groups exist only as long as they contain something.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// Apps and groups that are deployed before its apps.
    pub dependencies: Vec<PathId>,
    /// Whether its apps have its name as their role. Only for groups at the top.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub enforce_role: bool,
    /// The version at which the group was written.
    pub version: Version,
    /// The principal that wrote it.
    #[serde(skip)]
    pub author: Option<String>,
}

impl Catalog {
    /// The services at and below a path.
    pub(crate) fn services_within<'a>(
        &'a self,
        group: &'a PathId,
    ) -> impl Iterator<Item = &'a Arc<Service>> {
        // Ids with a common prefix are adjacent. But `/db2` has the prefix `/db` without being in that group.
        self.services
            .range(group.clone()..)
            .map(|(_, service)| service)
            .take_while(|service| service.id.as_str().starts_with(group.as_str()))
            .filter(|service| service.id.is_within(group))
    }

    /// The ids of the explicitly defined groups at and below a path.
    pub(crate) fn groups_within<'a>(
        &'a self,
        path: &'a PathId,
    ) -> impl Iterator<Item = &'a PathId> {
        self.groups
            .range(path.clone()..)
            .map(|(id, _)| id)
            .take_while(|id| id.as_str().starts_with(path.as_str()))
            .filter(|id| id.is_within(path))
    }

    /// The groups that the caller may see: those around its apps, and those that it defined.
    pub(crate) fn group_ids(&self, rights: &dyn Rights) -> BTreeSet<PathId> {
        let may_view_all = || rights.may_view(None);
        let is_visible =
            |group: &Group| group.author.as_deref() == rights.principal() || may_view_all();
        let mut ids = BTreeSet::from([PathId::root()]);
        for (id, _) in self.groups.iter().filter(|(_, group)| is_visible(group)) {
            ids.extend(id.ancestors().chain([id.clone()]));
        }
        ids.extend(
            self.apps(rights)
                .flat_map(|(service, _)| service.id.ancestors()),
        );
        ids
    }
}
