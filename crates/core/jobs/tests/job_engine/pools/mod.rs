//! Tests of pools, with the real allocator and both engines.

mod bids;
mod day;
mod gangs;
mod preemption;
mod properties;

use regency_allocator::{Cycle, Options, allocate};
use regency_api::pools::Pool;
use regency_jobs::engine::AppDemands;
use regency_jobs::request::pools;
use regency_leader_core::allocation;
use regency_resources::{Milli, parse, role};
use regency_scripted::pools::{GRACE, Pools, WaitingApps, count};
use regency_scripted::service_engine;
use regency_state::model::Framework;
use regency_state::{
    AcceptOffers, DeclineOffers, ExpireFilters, IssueOffers, LaunchSpec, Operation, SuppressOffers,
    bounds,
};
use regency_types::{ClusterTime, FrameworkId, Generation};
use regency_workload::framework::SERVICES;
use regency_workload::pool::{AppDemand, PreemptibleUse};
use std::collections::BTreeMap;

use super::*;
