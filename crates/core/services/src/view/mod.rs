//! The JSON responses of the Marathon API (`/v2`).
//!
//! Objects have no keys beyond Marathon's, because its Python client builds them by keyword and fails on
//! others (`marathon/models/base.py`, 0.13.0).

pub mod app;
pub mod bodies;
mod condition;
pub mod deployment;
pub mod group;
pub mod plan;
pub mod queue;
mod selector;
pub mod task;
pub mod volume;

pub use selector::LabelSelector;
