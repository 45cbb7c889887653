//! The apps of a table, by id and DNS name.

use std::sync::Arc;

use imbl::OrdMap;
use regency_api::endpoints::PublishedApp;

use super::index::NameIndex;

#[derive(Debug, Clone, Default)]
pub(crate) struct Apps {
    by_id: OrdMap<Arc<str>, Arc<PublishedApp>>,
    pub(crate) by_name: NameIndex<Arc<PublishedApp>>,
}

impl Apps {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<PublishedApp>> {
        self.by_id.values()
    }

    pub(crate) fn get(&self, id: &str) -> Option<&Arc<PublishedApp>> {
        self.by_id.get(id)
    }

    /// Replaces an app. An unchanged one keeps its memory.
    pub(super) fn insert(&mut self, app: PublishedApp) -> Arc<PublishedApp> {
        if let Some(known) = self.get(&app.id)
            && **known == app
        {
            return Arc::clone(known);
        }
        self.remove(&app.id);
        let app = Arc::new(app);
        for name in &app.dns_names {
            self.by_name.insert(name, Arc::clone(&app));
        }
        self.by_id.insert(app.id.as_str().into(), Arc::clone(&app));
        app
    }

    pub(super) fn remove(&mut self, id: &str) {
        if let Some(app) = self.by_id.remove(id) {
            for name in &app.dns_names {
                self.by_name.remove(name, &app);
            }
        }
    }
}
