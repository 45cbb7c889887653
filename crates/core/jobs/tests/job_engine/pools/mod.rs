//! Tests of pools, with the real allocator and both engines.

mod bids;
mod day;
mod gangs;
mod preemption;

use regency_jobs::request::pools;
use regency_resources::role;
use regency_scripted::pools::{GRACE, Pools, count};
use std::collections::BTreeMap;

use super::*;
