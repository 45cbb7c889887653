//! Integration tests of a real agent with real tasks against a scripted master. They are one program, since each is
//! slow to link.

#[path = "../common/mod.rs"]
mod common;

mod checks;
mod confinement;
mod disk_full;
mod environment;
mod executors;
mod fetch;
mod golden;
mod gpus;
mod limits;
mod malformed;
mod members;
mod operator;
mod output;
mod output_file;
mod released;
mod restarts;
mod security;
mod sick_machine;
mod task_groups;
mod tasks;
mod upstreams;
mod volumes;
