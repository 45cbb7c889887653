//! The decision logic of the leading master, without I/O.
//!
//! The leader's duties are loops in the master that wait, read, propose and send. Their decisions are here, as
//! functions of the replicated state, a time, and this leader's own observations, so every order of failures can be
//! tested in memory.
//!
//! This crate deliberately uses no clock, randomness, async task, socket or protobuf.
//!
//! * [`session`]: one agent's session, from admission to the end of its stream.
//! * [`agent_conflict`]: two agents with the same id or address.
//! * [`last_contact`]: the last contact with each agent.
//! * [`refused_agents`]: recent refusals of agents.
//! * [`isolation`]: a leader that no agent reaches.
//! * [`allocation`]: the allocator's view of the cluster, and offer plans split into entries.
//! * [`view_tracker`]: the same view, maintained incrementally.
//! * [`listening`]: periods in which the leader could not receive from its agents.
//! * [`outboxes`]: commands that agents are slow to confirm.
//! * [`overload`]: detection of leader overload.
//! * [`pacing`]: ping intervals, and limits under overload.
//! * [`liveness`]: failure detection for agents.
//! * [`liveness_schedule`]: the times at which each agent is checked for silence.
//! * [`batching`]: the limits of a log entry with several commands.
//! * [`awaited_frameworks`]: frameworks that have not resubscribed after a leader change.
//! * [`call_order`]: the calls of a framework that must wait for earlier ones.
//! * [`expiry`]: deadlines in cluster time.
//! * [`held_offers`]: offers that expire because another framework waits for resources.
//! * [`decline_history`]: the offer order, by earlier offers and declines.
//! * [`subscription`]: the statuses resent to a framework when its stream opens.
//! * [`maintenance`]: inverse offers, and completion of draining.
//! * [`registry`]: garbage collection of gone and unreachable agents.
//! * [`reports`]: reports of agents, split into entries.
//! * [`resumption`]: the time that agents and offers take to return after a leader change.
//! * [`retries`]: retries of unacknowledged status updates.

pub mod agent_conflict;
pub mod allocation;
pub mod awaited_frameworks;
pub mod batching;
pub mod call_order;
pub mod decline_history;
pub mod expiry;
pub mod held_offers;
pub mod isolation;
pub mod last_contact;
pub mod listening;
pub mod liveness;
pub mod liveness_schedule;
pub mod maintenance;
pub mod outboxes;
pub mod overload;
pub mod pacing;
pub mod refused_agents;
pub mod registry;
pub mod reports;
pub mod resumption;
pub mod retries;
pub mod session;
pub mod subscription;
pub mod view_tracker;
