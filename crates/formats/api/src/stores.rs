//! Bodies of [`STORES`](crate::routes::STORES): the use and capacity of the stores of services, jobs and secrets.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The stores whose capacity can be set.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StoreList {
    /// Those of services, jobs and secrets.
    pub stores: Vec<StoreStatus>,
}

/// One store.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StoreStatus {
    /// Its name.
    pub name: String,
    /// Its use, with the room that unfinished runs reserve.
    pub used: StoreAmount,
    /// That as a part of the capacity, by number or by size, whichever is more.
    pub used_ratio: f64,
    /// What any principal may fill.
    pub capacity: StoreAmount,
    /// On top of that, for all principals but the largest user.
    pub reserve: StoreAmount,
    /// Whether an operator has set the capacity. Otherwise it is that of the leader's flags.
    pub is_set: bool,
    /// The three largest users, the largest first.
    pub users: Vec<StoreUser>,
}

/// An amount of a store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoreAmount {
    /// The number of documents.
    pub documents: usize,
    /// Their size.
    pub bytes: usize,
}

/// One principal's use of a store.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoreUser {
    /// `null` for what was written without one.
    pub principal: Option<String>,
    /// Its use.
    pub used: StoreAmount,
}

/// A new capacity. What is left out stays.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StoreSettings {
    /// The number of documents.
    pub documents: Option<usize>,
    /// Their size.
    pub bytes: Option<usize>,
}
