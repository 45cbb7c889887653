//! Log of refused requests: counted and listed in the memory of this process, never in the replicated log.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use serde::Serialize;

/// Maximum number of distinct refusals listed for one principal, and in total. Further ones are counted together, so
/// that no client can flood the list or the log.
const RECORDS_PER_PRINCIPAL_MAX: usize = 100;
const RECORDS_MAX: usize = 2000;
/// Longest principal or object that is kept.
const NAME_BYTES_MAX: usize = 256;
/// Placeholder for the principals and objects that no longer fit in the list.
const OTHERS: &str = "(others)";

/// The count of refusals with the same principal, action and object since the process started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RefusalRecord {
    /// The refused principal.
    pub principal: Option<String>,
    /// The ACL that refused it, or `authenticate`.
    pub action: &'static str,
    /// The object of the action; for `authenticate` the caller's address.
    pub object: String,
    /// Number of refusals.
    pub count: u64,
    /// False if the request was carried out because of `--authorization=report`.
    pub enforced: bool,
}

/// Principal, action and object.
type RefusalKey = (Option<String>, &'static str, String);

/// The key under which a refusal is counted: its own, or one with `OTHERS` if there is no room for a new one.
fn bounded_key(records: &BTreeMap<RefusalKey, RefusalRecord>, key: RefusalKey) -> RefusalKey {
    if records.contains_key(&key) {
        return key;
    }
    let (principal, action, object) = key;
    if records.len() >= RECORDS_MAX {
        return (Some(OTHERS.to_owned()), action, OTHERS.to_owned());
    }
    let lowest_key: RefusalKey = (principal.clone(), "", String::new());
    let principal_records = records
        .range(lowest_key..)
        .take_while(|(_, record)| record.principal == principal);
    if principal_records.count() >= RECORDS_PER_PRINCIPAL_MAX {
        return (principal, action, OTHERS.to_owned());
    }
    (principal, action, object)
}

/// A bounded list of refusals.
#[derive(Debug, Default)]
pub(crate) struct RefusalLog(Mutex<BTreeMap<RefusalKey, RefusalRecord>>);

impl RefusalLog {
    /// Records a refusal. The first, second, fourth… of its kind is logged.
    pub(crate) fn record(
        &self,
        principal: Option<&str>,
        action: &'static str,
        object: &str,
        enforced: bool,
    ) {
        let truncate = |name: &str| name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_owned();
        let key = (principal.map(truncate), action, truncate(object));
        let mut records = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = bounded_key(&records, key);
        let refusal = records
            .entry(key)
            .or_insert_with_key(|(principal, _, object)| RefusalRecord {
                principal: principal.clone(),
                action,
                object: object.clone(),
                count: 0,
                enforced,
            });
        refusal.count += 1;
        let RefusalRecord {
            principal,
            object,
            count,
            ..
        } = refusal.clone();
        drop(records);
        if count.is_power_of_two() {
            tracing::warn!(principal, action, object, count, enforced, "access denied");
        }
    }

    pub(crate) fn list(&self) -> Vec<RefusalRecord> {
        let records = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        records.values().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_refusals_is_counted_and_the_list_stays_bounded() {
        let refusals = RefusalLog::default();
        for n in 0..5000 {
            refusals.record(
                Some("flood"),
                "run_tasks",
                &format!("{n}{}", "é".repeat(500)),
                true,
            );
        }
        refusals.record(Some("spark"), "run_tasks", "root", true);
        assert_eq!(refusals.list().last().unwrap().object, "root");
        for n in 0..5000 {
            refusals.record(Some(&n.to_string()), "run_tasks", "root", true);
        }
        let list = refusals.list();
        assert_eq!(list.len(), RECORDS_MAX + 1);
        assert_eq!(
            list.iter().map(|refusal| refusal.count).sum::<u64>(),
            10_001
        );
        assert!(
            list.iter()
                .all(|refusal| refusal.object.len() <= NAME_BYTES_MAX)
        );
    }
}
