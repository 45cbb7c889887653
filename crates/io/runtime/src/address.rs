//! Parsing of `host:port` addresses given by users, also in the form of a URL.

/// An invalid address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// It is empty.
    #[error("empty address; check for an extra comma")]
    Empty,
    /// It names ZooKeeper.
    #[error("'{0}' is a ZooKeeper address; give the addresses of the masters")]
    ZooKeeper(String),
    /// A URL with a scheme that has no meaning here.
    #[error("'{0}' has a scheme that cannot be used here")]
    Scheme(String),
    /// The address requires TLS, but the client has no TLS settings.
    #[error("'{0}' asks for TLS, but no CA is given")]
    NoTls(String),
    /// The address requires plain HTTP, but the client uses TLS.
    #[error("'{0}' asks for plain HTTP, but a CA for TLS is given")]
    NotPlain(String),
    /// It is a URL with more than a host and a port.
    #[error("'{0}' has a path after the port")]
    Path(String),
    /// The host is invalid.
    #[error("'{}' has no valid host before the port", .0.escape_debug())]
    Host(String),
    /// The port is missing.
    #[error("'{0}' has no port")]
    NoPort(String),
    /// The port is no number from 1 to 65535.
    #[error("the port of '{}' is not a number from 1 to 65535", .0.escape_debug())]
    Port(String),
}

/// Parses `host:port`, optionally with `http://` and a trailing slash. Without a port, it gets
/// `default_port`.
///
/// # Errors
/// What is wrong with it.
pub fn host_port(text: &str, default_port: Option<u16>) -> Result<String, AddressError> {
    let text = text.trim();
    let input = || text.to_owned();
    let address = match text.split_once("://") {
        None => text,
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => rest,
        Some((scheme, _)) if scheme.eq_ignore_ascii_case("zk") => {
            return Err(AddressError::ZooKeeper(input()));
        }
        Some(_) => return Err(AddressError::Scheme(input())),
    };
    let address = address.strip_suffix('/').unwrap_or(address);
    if address.is_empty() {
        return Err(AddressError::Empty);
    }
    if address.contains('/') {
        return Err(AddressError::Path(input()));
    }
    // The colons of an IPv6 address are inside its brackets.
    let port_search_start = address.rfind(']').map_or(0, |bracket| bracket + 1);
    let (host, port) = match address[port_search_start..].rfind(':') {
        None => (address, None),
        Some(colon) => {
            let colon = port_search_start + colon;
            (&address[..colon], Some(&address[colon + 1..]))
        }
    };
    if !is_host(host) {
        return Err(AddressError::Host(input()));
    }
    let port = match port {
        None => default_port.ok_or_else(|| AddressError::NoPort(input()))?,
        Some(port) => {
            let port = port.parse().ok().filter(|port| *port != 0);
            port.ok_or_else(|| AddressError::Port(input()))?
        }
    };
    Ok(format!("{host}:{port}"))
}

/// As [`host_port`] for a client with or without `tls`: a scheme, if there is one, must agree with that.
///
/// # Errors
/// What is wrong with it.
pub fn for_client(text: &str, tls: bool) -> Result<String, AddressError> {
    let text = text.trim();
    let (scheme, rest) = text.split_once("://").unwrap_or_default();
    match (scheme.to_ascii_lowercase().as_str(), tls) {
        ("https", true) => host_port(rest, None),
        ("https", false) => Err(AddressError::NoTls(text.to_owned())),
        ("http", true) => Err(AddressError::NotPlain(text.to_owned())),
        _ => host_port(text, None),
    }
}

/// Whether this can be the host of an address: a name, an IPv4 address, or an IPv6 address in brackets.
#[must_use]
pub fn is_host(host: &str) -> bool {
    if let Some(inner) = host.strip_prefix('[') {
        let inner = inner.strip_suffix(']');
        return inner.is_some_and(|inner| inner.parse::<std::net::Ipv6Addr>().is_ok());
    }
    // Characters with a special meaning in URLs, or left over from quoting.
    let is_forbidden =
        |c: char| c.is_whitespace() || c.is_control() || ":/@?#[]\"'`,;=<>\\\u{feff}".contains(c);
    !host.is_empty() && !host.contains(is_forbidden)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_the_same_however_it_was_copied() {
        for text in [
            "m1.example:5050",
            " m1.example:5050\r",
            "http://m1.example:5050",
            "HTTP://m1.example:5050/",
            "m1.example:5050/",
        ] {
            assert_eq!(
                host_port(text, None).as_deref(),
                Ok("m1.example:5050"),
                "{text}"
            );
        }
        let read = |text| host_port(text, Some(5061));
        assert_eq!(read("http://m_1").as_deref(), Ok("m_1:5061"));
        assert_eq!(read("[::1]").as_deref(), Ok("[::1]:5061"));
        assert_eq!(read("[fd00::1]:1").as_deref(), Ok("[fd00::1]:1"));
    }

    #[test]
    fn an_invalid_address_is_refused_with_the_cause() {
        for (text, named) in [
            ("", "empty"),
            ("http://", "empty"),
            ("zk://z:2181/mesos", "ZooKeeper"),
            ("ftp://m1:5050", "scheme"),
            ("http://m1:5050/mesos", "path"),
            ("m1", "no port"),
            (":5050", "host"),
            ("::1", "host"),
            ("\"m1:5050\"", "host"),
            ("a b:1", "host"),
            ("\u{feff}m1:1", r"'\u{feff}m1:1'"),
            ("user@m1:5050", "host"),
            ("[m1]:5050", "host"),
            ("m1:0", "port of"),
            ("m1:http", "port of"),
            ("m1:99999", "port of"),
        ] {
            let error = host_port(text, None).expect_err(text).to_string();
            assert!(error.contains(named), "{text}: {error}");
        }
    }
}
