//! Tests of the job engine on a scripted cluster.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod pools;
mod requests;
mod runs;
mod schedules;
mod store;

use regency_api::jobs::{JobStatus, Run, RunState, Submission};
use regency_jobs::engine::{Engine, Inputs};
use regency_jobs::request::{Context, Request, Subject};
use regency_jobs::view::View;
use regency_jobs::{Catalog, Limits, RunKey};
use regency_scripted::builtin;
use regency_scripted::cluster::Fixture;
use regency_scripted::job_engine::{
    LIMITS, Principal, commands_for, context, inputs, job_id, view,
};
use regency_scripted::jobs::{Jobs, child, job, submission};
use regency_state::model::Task;
use regency_state::{
    ChangeCluster, Command, InventoryTask, State, TakeInventory, TaskReport, TaskSpec,
    WriteDocuments,
};
use regency_types::{ClusterId, DurationMs, StreamId, TaskState, WallTime};
use regency_wire::v1::TaskStatus;
use regency_workload::framework::JOBS;
use regency_workload::{Error, Rights, Unrestricted};
use serde_json::{Value, json};
use std::sync::Arc;
