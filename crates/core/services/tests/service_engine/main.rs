//! Tests of the service engine on a scripted cluster.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod applications;
mod autoscale;
mod bad_versions;
mod deployments;
mod discovery;
mod evacuation;
mod every_agent;
mod external_volumes;
mod failure_history;
mod guards;
mod members;
mod partitions;
mod phases;
mod placement;
mod requests;
mod restores;
mod rollouts;
mod routes;
mod store;
mod takeovers;
mod traffic;
mod volumes;

use prost::Message as _;
use regency_scripted::cluster::{Fixture, app, id};
use regency_scripted::service_engine::context;
use regency_services::engine::{Engine, RoundInputs};
use regency_services::request::{Context, Request, UpdateMode};
use regency_services::{AcceptedRoles, Catalog, Deployment, Error, Unrestricted};
use regency_state::*;
use regency_types::*;
use regency_wire::v1::TaskStatus;
use regency_workload::framework;
use serde_json::{Value, json};
