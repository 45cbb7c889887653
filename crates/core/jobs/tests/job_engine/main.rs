//! Tests of the job engine on a scripted cluster.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod arrays;
mod backfill;
mod clusters;
mod late_reports;
mod orphans;
mod outputs;
mod placement;
mod pools;
mod requests;
mod restore;
mod runs;
mod schedules;
mod store;

use regency_api::jobs::RunState;
use regency_jobs::request::{Context, Request};
use regency_scripted::cluster::Fixture;
use regency_scripted::job_engine::{context, job_id, view};
use regency_scripted::jobs::{Jobs, child, job, submission};
use regency_state::model::Task;
use regency_state::{Command, TaskReport, WriteDocuments};
use regency_types::{DurationMs, TaskState, WallTime};
use regency_wire::v1::TaskStatus;
use regency_workload::{Error, Rights};
use serde_json::{Value, json};
