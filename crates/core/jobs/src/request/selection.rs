//! The choice of the array indexes that one run executes, written as in `3,7-9`.

use crate::JobId;
use crate::run::{IndexSet, InvalidRange, short_message};
use crate::spec::JobSpec;

/// Most bytes of the list of indexes of one submission.
const INDEXES_BYTES_MAX: usize = 64 * 1024;

/// The reason why a run cannot be limited to the requested indexes.
#[derive(Debug, thiserror::Error)]
pub(super) enum SelectionError {
    #[error("has {0} bytes; the limit is {INDEXES_BYTES_MAX}")]
    TooLong(usize),
    #[error("{}; write them as in 3,7-9", short_message(&.0.to_string()))]
    Syntax(#[from] InvalidRange),
    #[error("'{0}' is a gang, whose members run only together")]
    Gang(JobId),
    #[error("is empty; write them as in 3,7-9")]
    Empty,
    #[error("'{job}' has the indexes 0 to {max}, and not {index}")]
    OutOfRange { job: JobId, max: u32, index: u32 },
}

pub(super) fn read_indexes(text: &str, job: &JobSpec) -> Result<IndexSet, SelectionError> {
    if text.len() > INDEXES_BYTES_MAX {
        return Err(SelectionError::TooLong(text.len()));
    }
    let indexes = IndexSet::try_from(text.trim().to_owned())?;
    check_selection(&indexes, job)?;
    Ok(indexes)
}

pub(super) fn check_selection(indexes: &IndexSet, job: &JobSpec) -> Result<(), SelectionError> {
    if job.run.gang.is_some() {
        return Err(SelectionError::Gang(job.id.clone()));
    }
    let index = indexes.last().ok_or(SelectionError::Empty)?;
    if index >= job.run.count {
        return Err(SelectionError::OutOfRange {
            job: job.id.clone(),
            max: job.run.count - 1,
            index,
        });
    }
    Ok(())
}
