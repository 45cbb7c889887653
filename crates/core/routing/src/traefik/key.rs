//! The identity of a router, service or middleware.

use std::fmt;

use crate::label::quote;

/// Traefik reads the document as YAML, which refuses keys of more than 1,024 characters.
pub(crate) const MAX_NAME_BYTES: usize = 255;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Protocol {
    Http,
    Tcp,
    Udp,
}

impl Protocol {
    pub(crate) const ALL: [Self; 3] = [Self::Http, Self::Tcp, Self::Udp];

    pub(crate) fn parse(text: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|protocol| text.eq_ignore_ascii_case(protocol.name()))
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Tcp => "tcp",
            Self::Udp => "udp",
        }
    }

    /// The protocol of the ports behind it.
    pub(crate) fn transport(self) -> &'static str {
        match self {
            Self::Http | Self::Tcp => "tcp",
            Self::Udp => "udp",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ObjectKind {
    Middleware,
    Router,
    Service,
}

impl ObjectKind {
    pub(crate) const ALL: [Self; 3] = [Self::Middleware, Self::Router, Self::Service];

    pub(crate) fn parse(text: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|kind| text.eq_ignore_ascii_case(kind.plural()))
    }

    pub(crate) fn plural(self) -> &'static str {
        match self {
            Self::Middleware => "middlewares",
            Self::Router => "routers",
            Self::Service => "services",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ObjectKey {
    pub(crate) protocol: Protocol,
    pub(crate) kind: ObjectKind,
    /// In lower case.
    pub(crate) name: String,
}

impl ObjectKey {
    /// `None` if Traefik has no such section.
    pub(crate) fn parse(protocol: &str, kind: &str, name: &str) -> Option<Self> {
        let protocol = Protocol::parse(protocol)?;
        let kind = ObjectKind::parse(kind)?;
        let exists = (protocol, kind) != (Protocol::Udp, ObjectKind::Middleware);
        exists.then(|| Self {
            protocol,
            kind,
            name: name.to_ascii_lowercase(),
        })
    }

    /// Such as `http.routers`.
    pub(crate) fn section(&self) -> String {
        format!("{}.{}", self.protocol.name(), self.kind.plural())
    }
}

impl fmt::Display for ObjectKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = self.kind.plural().trim_end_matches('s');
        write!(
            formatter,
            "{} {kind} {}",
            self.protocol.name(),
            quote(&self.name)
        )
    }
}
