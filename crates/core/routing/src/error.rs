//! Reasons for which a label is invalid or has no effect.

use thiserror::Error;

use crate::traefik::rule::RuleError;

/// A fault in the labels of one app. It never quotes a value, which may be secret.
#[derive(Debug, Error)]
pub(crate) enum LabelError {
    #[error("expected {0}")]
    Expected(&'static str),
    #[error("expected one of: {}", .0.join(", "))]
    UnknownChoice(&'static [&'static str]),
    #[error("expected a whole number from {0} to {1}")]
    OutOfRange(i64, i64),
    #[error("unknown or incomplete field; expected one of: {0}")]
    UnknownField(String),
    #[error("the field `{0}` has no such part")]
    UnknownPart(&'static str),
    #[error(
        "expected traefik.PROTOCOL.KIND.NAME.FIELD, with http, tcp or udp, and routers, services or middlewares"
    )]
    UnknownSection,
    #[error("a name has 1 to {0} letters, digits, `-` and `_`")]
    InvalidName(usize),
    #[error("Traefik cannot read the character {}", .0.escape_unicode())]
    UnreadableCharacter(char),
    #[error("it exceeds the limit of {0} {1}")]
    OverLimit(usize, &'static str),
    #[error("another label gives this field a different value; remove one")]
    Duplicate,
    #[error(
        "labels cannot configure plugins; define the middleware in a file of Traefik, and refer to NAME@file"
    )]
    Plugin,
    #[error("a middleware has exactly one type; use `chain` for several")]
    MiddlewareType,
    #[error("the router needs a label `rule`")]
    MissingRule,
    #[error("the middleware needs at least one user in `basicauth.users`")]
    MissingUsers,
    #[error("the app has several services; name one in the router's label `service`")]
    AmbiguousService,
    #[error(
        "the app has no such {0} port; declare it, and select it by number, index:N or name:NAME"
    )]
    UnknownPort(&'static str),
    #[error("invalid rule: {0}")]
    Rule(#[from] RuleError),
    #[error(
        "this access control of marathon-lb is not supported; use traefik.* labels with a middleware"
    )]
    AccessControl,
    #[error("VIPs forward only TCP; use the app's DNS name for UDP")]
    UdpVip,
}
