//! The apps of a table, by id and DNS name.

use std::sync::Arc;

use imbl::OrdMap;

use super::App;
use super::index::NameIndex;

#[derive(Debug, Clone, Default)]
pub(crate) struct Apps {
    by_id: OrdMap<Arc<str>, Arc<App>>,
    pub(crate) by_dns_name: NameIndex<Arc<App>>,
}

impl Apps {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<App>> {
        self.by_id.values()
    }

    pub(crate) fn get(&self, id: &str) -> Option<&Arc<App>> {
        self.by_id.get(id)
    }

    /// Adds an app, in place of any that has the same id.
    pub(super) fn insert(&mut self, app: &Arc<App>) {
        if self
            .get(&app.id)
            .is_some_and(|known| Arc::ptr_eq(known, app))
        {
            return;
        }
        self.remove(&app.id);
        for name in &app.dns_names {
            self.by_dns_name.insert(name, Arc::clone(app));
        }
        self.by_id.insert(app.id.as_str().into(), Arc::clone(app));
    }

    pub(super) fn remove(&mut self, id: &str) {
        if let Some(app) = self.by_id.remove(id) {
            for name in &app.dns_names {
                self.by_dns_name.remove(name, &app);
            }
        }
    }
}
