//! The index of tasks by instance tag. It has an entry for nearly every task, so entries are kept small.
//!
//! A *tag* is the end of a task's own DNS name, such as `xe7ac-s1` in `web-xe7ac-s1`. The index stores only a hash of
//! it. The tasks whose tags have the same hash form a *bucket*.

use std::sync::Arc;

use imbl::OrdMap;

use super::Task;

/// The key is the hash of a tag.
#[derive(Debug, Clone, Default)]
pub(crate) struct TagIndex(OrdMap<u32, Arc<[Arc<Task>]>>);

impl TagIndex {
    pub(crate) fn get(&self, tag: &str) -> impl Iterator<Item = &Arc<Task>> {
        self.bucket(tag)
            .iter()
            .filter(move |task| *task.instance_tag == *tag)
    }

    pub(super) fn insert(&mut self, task: &Arc<Task>) {
        let bucket = self
            .bucket(&task.instance_tag)
            .iter()
            .chain([task])
            .cloned()
            .collect();
        self.0.insert(tag_hash(&task.instance_tag), bucket);
    }

    pub(super) fn remove(&mut self, task: &Arc<Task>) {
        let mut bucket = self.bucket(&task.instance_tag).to_vec();
        bucket.retain(|other| !Arc::ptr_eq(other, task));
        if bucket.is_empty() {
            self.0.remove(&tag_hash(&task.instance_tag));
        } else {
            self.0.insert(tag_hash(&task.instance_tag), bucket.into());
        }
    }

    fn bucket(&self, tag: &str) -> &[Arc<Task>] {
        self.0.get(&tag_hash(tag)).map_or(&[], |tasks| tasks)
    }
}

fn tag_hash(tag: &str) -> u32 {
    crc32fast::hash(tag.as_bytes())
}
