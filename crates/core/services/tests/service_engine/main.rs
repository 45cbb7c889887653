//! Tests of the service engine on a scripted cluster.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod autoscale;
mod bad_versions;
mod deployments;
mod evacuation;
mod placement;
mod random;
mod requests;
mod takeovers;

use prost::Message as _;
use regency_resources::parse;
use regency_scripted::builtin;
use regency_scripted::cluster::{Fixture, agent_info, app, id};
use regency_scripted::service_engine::{commands_for, context};
use regency_scripted::service_rules::Rules;
use regency_services::engine::{Engine, Inputs};
use regency_services::request::{Context, Request, UpdateMode};
use regency_services::view::queue::AgentSurvey;
use regency_services::{AcceptedRoles, Catalog, Deployment, Error, PathId, Unrestricted};
use regency_state::model::{AgentSpec, Task};
use regency_state::*;
use regency_types::*;
use regency_wire::resources::attributes_to_wire;
use regency_wire::v1::{AgentInfo, TaskStatus};
use regency_workload::framework;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
