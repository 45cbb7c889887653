//! Files that clients read through a master: its own log, and the limits for sandbox files of agents.

pub(crate) mod attached;
mod proxy_limits;

pub(crate) use proxy_limits::AgentProxyLimits;
