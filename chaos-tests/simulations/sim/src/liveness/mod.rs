//! The check of liveness (I16): under faults that never end, writes resume and go on.
//!
//! A [`case`] is a set of such faults with a load and a timing, and [`catalog`] lists the cases. [`class`] decides
//! whether writes must resume in one. [`trial`] runs it, with the links of [`network`], and [`recovery`] judges what
//! happened. [`table`] runs many and prints them.

mod case;
mod catalog;
mod class;
mod network;
mod recovery;
mod table;
mod trial;

use anyhow::Context as _;

pub(crate) use self::catalog::Selection;
pub(crate) use self::recovery::Recovery;
pub(crate) use self::table::{campaign, first_violation};
use crate::run::{self, Outcome};
use crate::world::Options;

/// Runs the case of `--case` in this process, which is a simulator from then on.
pub(crate) fn in_this_process(selection: &Selection, options: Options) -> anyhow::Result<Outcome> {
    let case = selection.case.clone();
    let case = case.context("--trace needs --case in the check of liveness")?;
    run::simulate(case.seed, options, move || trial::run(&case, options))
}
