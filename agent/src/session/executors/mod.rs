//! The driver's side of the executor API. The HTTP endpoint is `api::executor`; all decisions are in the state machine.
//!
//! * [`ExecutorCall`]: a call that the endpoint passes to the driver.
//! * [`ExecutorStreams`]: the event streams of subscribed executors.
//! * [`event`] and [`status`]: conversion between the API's messages and the state machine's types.

mod call;
pub(crate) mod event;
pub(crate) mod status;
mod streams;

pub(crate) use call::{
    AllowedInstances, CallError, ExecutorCall, ExecutorRequest, UPDATES_WAITING_MAX,
};
pub(crate) use streams::ExecutorStreams;
