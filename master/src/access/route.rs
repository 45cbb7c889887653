//! The classes of routes, from which the realm of authentication and the rule for bodies follow.

/// The class of a request's route, as an extension of the request. Mesos' routes have rules of their own.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum RouteAccess {
    /// Writes are authenticated if either operator realm is. A large body needs some operator permission.
    #[default]
    Operator,
    /// Reads are authenticated like writes.
    Confidential,
    /// A write decides what runs, so it is treated like the call of a framework.
    Workload,
    /// Like `Workload`, but a large body needs the permission to manage secrets.
    Secrets,
    /// The request carries its credential, a join token, in the body.
    AgentJoin,
    /// A step of a login, which anybody may take at a limited rate.
    Login,
    /// A read for which an agent's certificate is enough.
    Endpoints,
    /// Called by the masters of a peer cluster, not on behalf of a user.
    PeerCluster,
}
