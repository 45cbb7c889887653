//! A workload client that alternately changes a quota and the maintenance schedule.

use std::sync::Arc;
use std::time::Duration;

use rand::Rng;
use rand::rngs::StdRng;
use serde_json::json;

use super::operator;
use crate::history::{OperationOutcome, SettingChange};
use crate::recorder::Recorder;

/// The machine of the schedule. No agent is on it.
pub(super) const MACHINE: &str = "chaos-nowhere";
/// Pause between two settings.
const PAUSE: Duration = Duration::from_millis(700);
/// Pause after an unanswered change.
const BACKOFF: Duration = Duration::from_millis(100);

/// The role of the quota, which is otherwise unused.
pub(super) fn role(run: &str) -> String {
    format!("{run}-quota")
}

/// Never returns.
pub(super) async fn change_settings(record: Arc<Recorder>, run: String, mut rng: StdRng) {
    let http = record.http();
    // No value is set twice, because an unanswered change may take effect late.
    for value in 1_u64.. {
        let is_quota = value % 2 == 0;
        let (name, call) = if is_quota {
            ("quota", quota_call(&role(&run), value))
        } else {
            ("schedule", schedule_call(value))
        };
        let change_index = {
            let from_us = record.now_us();
            let mut history = record.history();
            history.settings.push(SettingChange {
                name: name.to_owned(),
                value,
                from_us,
                to_us: None,
            });
            history.settings.len() - 1
        };
        let masters: Vec<u64> = record.masters().into_keys().collect();
        let first_master = masters[rng.random_range(0..masters.len())];
        let (outcome, _answering_master) =
            operator::write(&http, &record, first_master, &call).await;
        match outcome {
            OperationOutcome::Written => {
                let now_us = record.now_us();
                record.history().settings[change_index].to_us = Some(now_us);
                tokio::time::sleep(PAUSE).await;
            }
            // The change had no effect, so its record is removed. It is the last: no other client adds any.
            OperationOutcome::Failed => {
                record.history().settings.truncate(change_index);
                tokio::time::sleep(BACKOFF).await;
            }
            // The change may still take effect, so its record stays without an end time.
            OperationOutcome::Unknown | OperationOutcome::Read { .. } => {
                tokio::time::sleep(BACKOFF).await;
            }
        }
    }
}

fn quota_call(role: &str, cpus: u64) -> serde_json::Value {
    json!({
        "type": "UPDATE_QUOTA",
        "update_quota": {"quota_configs": [{"role": role, "limits": {"cpus": {"value": cpus}}}]},
    })
}

fn schedule_call(start: u64) -> serde_json::Value {
    json!({
        "type": "UPDATE_MAINTENANCE_SCHEDULE",
        "update_maintenance_schedule": {"schedule": {"windows": [{
            "machine_ids": [{"hostname": MACHINE}],
            "unavailability": {"start": {"nanoseconds": start}},
        }]}},
    })
}
