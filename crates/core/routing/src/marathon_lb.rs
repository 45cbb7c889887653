//! The translation of marathon-lb's labels to the configuration of Traefik.
//!
//! marathon-lb is the HAProxy load balancer of Marathon. Its label `HAPROXY_n_OPTION` sets an *option* of the
//! app's port `n`. The *group* names the load balancers that serve the port; a port without one gets no
//! route.
//!
//! The result is drafts of routers, middlewares and services of Traefik, which the caller then finishes. An
//! *entry point* is a port on which Traefik listens.
//!
//! For example, the app `/shop` with `HAPROXY_GROUP=external` and `HAPROXY_0_VHOST=shop.example` gets the
//! service `shop~0` for its first port, and the routers `shop~0` and `shop~0~tls` for that host.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;

use crate::dns::{is_word, literal_host};
use crate::error::LabelError;
use crate::label::{Diagnostics, Label};
use crate::port::LabelledPort;
use crate::traefik::draft::{ObjectDraft, ObjectDrafts};
use crate::traefik::key::{ObjectKey, ObjectKind, Protocol};

pub(crate) const PREFIX: &str = "HAPROXY_";
/// The groups that get Traefik's default entry points. Any other group may be private, so it is routed only
/// at the entry point of the same name.
const PUBLIC_GROUPS: [&str; 2] = ["external", "*"];
/// The base priority of a router with a path. It exceeds the priority of any router without one.
const PATH_PRIORITY: usize = 1_000;
/// The ends of the names of drafts. Only the router for TLS has a suffix.
const TLS_SUFFIX: &str = "~tls";
const NO_SUFFIX: &str = "";

/// An invalid label, for which its port gets no route.
struct Rejection<'a> {
    label: Label<'a>,
    error: LabelError,
}

impl<'a> Rejection<'a> {
    fn expected(label: Label<'a>, description: &'static str) -> Self {
        Self {
            label,
            error: LabelError::Expected(description),
        }
    }
}

/// The labels of one port, by the part of their key after `HAPROXY_n_`.
type PortOptions<'a> = BTreeMap<&'a str, Label<'a>>;

/// The `HAPROXY_*` labels of an app, sorted by what they apply to.
struct AppOptions<'a> {
    /// The label `HAPROXY_GROUP`, which applies to each port without a group of its own.
    group: Option<Label<'a>>,
    /// The start of the names of all drafts. It comes from the app's deployment group, or else from its name.
    name_prefix: String,
    options_by_port: BTreeMap<usize, PortOptions<'a>>,
}

/// Translates the `HAPROXY_*` labels of one app. Ignored and invalid labels are reported in `diagnostics`.
pub(crate) fn read<'a>(
    app_name: &str,
    labels: &[Label<'a>],
    ports: &[LabelledPort<'_>],
    diagnostics: &mut Diagnostics,
) -> ObjectDrafts<'a> {
    let AppOptions {
        group,
        name_prefix,
        options_by_port,
    } = group_labels_by_port(app_name, labels, ports.len(), diagnostics);
    if let Some(group) = group
        && options_by_port.is_empty()
    {
        diagnostics.warn_no_effect(group, "add HAPROXY_0_VHOST or HAPROXY_0_PORT");
    }
    let mut drafts = ObjectDrafts::new();
    for (index, options) in options_by_port {
        // A `traefik.*` label cannot define a name with `~`, so this one collides with none of those.
        let name = format!("{name_prefix}~{index}");
        let mut route = PortRoute {
            name,
            index,
            service_port: ports[index].service_port,
            unused_options: options,
            drafts: ObjectDrafts::new(),
        };
        if let Err(Rejection { label, error }) = route.translate(group, diagnostics) {
            diagnostics.reject(format!("the route of port {index}"), label, &error);
            route.drafts.values_mut().for_each(ObjectDraft::invalidate);
        }
        drafts.append(&mut route.drafts);
    }
    drafts
}

fn group_labels_by_port<'a>(
    app_name: &str,
    labels: &[Label<'a>],
    n_ports: usize,
    diagnostics: &mut Diagnostics,
) -> AppOptions<'a> {
    let mut group = None;
    let mut name_prefix = app_name.to_owned();
    let mut options_by_port: BTreeMap<usize, PortOptions<'a>> = BTreeMap::new();
    for &label in labels {
        match split_key(label.key) {
            Some((index, option)) if index < n_ports => {
                options_by_port
                    .entry(index)
                    .or_default()
                    .insert(option, label);
            }
            Some((index, _)) => {
                diagnostics.warn_no_effect(label, format!("the app has no port {index}"))
            }
            None if label.key == "HAPROXY_GROUP" => group = Some(label),
            // The two apps of a blue-green deployment get the same names, so one service has the instances of both.
            None if label.key == "HAPROXY_DEPLOYMENT_GROUP" => {
                let name = label.value.trim().trim_matches('/').replace('/', "_");
                if name.split('.').all(is_word) {
                    name_prefix = name.to_ascii_lowercase() + "~group";
                } else {
                    diagnostics.warn_no_effect(
                        label,
                        "expected letters, digits, hyphens, dots and slashes",
                    );
                }
            }
            None => diagnostics.warn_no_effect(label, "it is not supported"),
        }
    }
    AppOptions {
        group,
        name_prefix,
        options_by_port,
    }
}

/// Splits `HAPROXY_0_VHOST` into the port index 0 and the option `VHOST`. An index such as `00` is not accepted.
fn split_key(key: &str) -> Option<(usize, &str)> {
    let (digits, option) = key.strip_prefix(PREFIX)?.split_once('_')?;
    let index: usize = digits.parse().ok()?;
    (index.to_string() == digits).then_some((index, option))
}

/// The route to one port, while its options are translated to drafts.
struct PortRoute<'a> {
    name: String,
    index: usize,
    /// Marathon's service port; 0 for none.
    service_port: u16,
    /// The options that are not translated yet. Each step removes those that it uses; the rest are reported.
    unused_options: PortOptions<'a>,
    drafts: ObjectDrafts<'a>,
}

impl<'a> PortRoute<'a> {
    /// Adds an HTTP route if the port has `VHOST`. Otherwise it adds a TCP route that listens on `PORT`, or
    /// with `MODE=tcp` on the service port.
    fn translate(
        &mut self,
        app_group: Option<Label<'a>>,
        diagnostics: &mut Diagnostics,
    ) -> Result<(), Rejection<'a>> {
        if let Some(enabled) = self.unused_options.remove("ENABLED")
            && !parse_boolean(enabled)?
        {
            self.warn_of_unused_options("the port is not enabled", diagnostics);
            return Ok(());
        }
        let Some(group) = self.take_group(app_group) else {
            self.warn_of_unused_options("add HAPROXY_GROUP", diagnostics);
            return Ok(());
        };
        if let Some(vhost) = self.take_option("VHOST") {
            self.add_http_route(vhost, group, diagnostics)?;
        } else if let Some(label) = self.take_option("PORT") {
            let Ok(port) = label.value.trim().parse::<NonZeroU16>() else {
                let error = LabelError::OutOfRange(1, u16::MAX.into());
                return Err(Rejection { label, error });
            };
            self.add_tcp_route(label, port, diagnostics);
        } else if let Some(port) = NonZeroU16::new(self.service_port)
            && let Some(mode) = self.take_mode("tcp")
        {
            self.add_tcp_route(mode, port, diagnostics);
        } else {
            let reason = format!("add HAPROXY_{0}_VHOST or HAPROXY_{0}_PORT", self.index);
            if self.unused_options.is_empty() {
                diagnostics.warn_no_effect(group, &reason);
            }
            self.warn_of_unused_options(&reason, diagnostics);
            return Ok(());
        }
        self.reject_access_control()?;
        self.warn_of_unused_options(
            "it is not supported for this route; use traefik.* labels",
            diagnostics,
        );
        Ok(())
    }

    /// The port's own group, or else the app's. A label that names no group counts as absent: its router would have no
    /// entry points, and so be public.
    fn take_group(&mut self, app_group: Option<Label<'a>>) -> Option<Label<'a>> {
        let names_group =
            |label: &Label<'_>| label.value.split(',').any(|name| !name.trim().is_empty());
        let port_group = self.unused_options.remove("GROUP");
        port_group
            .filter(names_group)
            .or(app_group.filter(names_group))
    }

    /// Access control is not translated, and the route must not be published without it.
    fn reject_access_control(&self) -> Result<(), Rejection<'a>> {
        let restricts_access = |label: &&Label<'_>| {
            label.key.ends_with("_AUTH") || label.key.ends_with("_ALLOWED_ACL")
        };
        if let Some(&label) = self.unused_options.values().find(restricts_access) {
            return Err(Rejection {
                label,
                error: LabelError::AccessControl,
            });
        }
        Ok(())
    }

    fn add_http_route(
        &mut self,
        vhost: Label<'a>,
        group: Label<'a>,
        diagnostics: &mut Diagnostics,
    ) -> Result<(), Rejection<'a>> {
        // `MODE=http` is implied. It is removed so that it is not reported as unsupported.
        self.take_mode("http");
        self.add_service(Protocol::Http, vhost);
        let (rule, priority) = rule_with_priority(vhost, self.take_option("PATH"))?;
        let is_public = group
            .value
            .split(',')
            .any(|name| PUBLIC_GROUPS.contains(&name.trim()));
        if !is_public {
            diagnostics.warnings.push(format!(
                "{group}: port {} is routed only if Traefik has an entry point of this name",
                self.index
            ));
        }
        // A router of Traefik takes either plain requests or TLS, so the host needs two.
        let service = self.name.clone();
        for (suffix, tls) in [(NO_SUFFIX, "false"), (TLS_SUFFIX, "true")] {
            let router = self.draft(Protocol::Http, ObjectKind::Router, suffix, vhost);
            router.set(vhost, "rule", &rule);
            router.set(vhost, "priority", &priority.to_string());
            router.set(vhost, "service", &service);
            router.set(vhost, "tls", tls);
            if !is_public {
                router.set(group, "entryPoints", group.value);
            }
        }
        if let Some(label) = self.take_option("STICKY")
            && parse_boolean(label)?
        {
            self.add_sticky_cookie(label);
        }
        if let Some(label) = self.take_option("REDIRECT_TO_HTTPS")
            && parse_boolean(label)?
        {
            self.add_https_redirect(label);
        }
        Ok(())
    }

    fn add_sticky_cookie(&mut self, label: Label<'a>) {
        let service = self.draft(Protocol::Http, ObjectKind::Service, NO_SUFFIX, label);
        service.set(label, "loadBalancer.sticky.cookie", "true");
    }

    /// Adds a middleware that redirects to HTTPS, and attaches it to the router without TLS.
    fn add_https_redirect(&mut self, label: Label<'a>) {
        let middleware = self.draft(Protocol::Http, ObjectKind::Middleware, NO_SUFFIX, label);
        middleware.set(label, "redirectScheme.scheme", "https");
        middleware.set(label, "redirectScheme.permanent", "true");
        let middleware_name = self.name.clone();
        let router = self.draft(Protocol::Http, ObjectKind::Router, NO_SUFFIX, label);
        router.set(label, "middlewares", &middleware_name);
    }

    /// Routes all connections of the entry point `port-N` to the app. Traefik listens only where its static
    /// configuration has an entry point, so the operator must define that one.
    fn add_tcp_route(&mut self, label: Label<'a>, port: NonZeroU16, diagnostics: &mut Diagnostics) {
        self.take_mode("tcp");
        self.add_service(Protocol::Tcp, label);
        let service = self.name.clone();
        let entry_point = format!("port-{port}");
        let router = self.draft(Protocol::Tcp, ObjectKind::Router, NO_SUFFIX, label);
        router.set(label, "rule", "HostSNI(`*`)");
        router.set(label, "service", &service);
        router.set(label, "entryPoints", &entry_point);
        diagnostics.warnings.push(format!(
            "{label}: the port is routed only if Traefik has the entry point `{entry_point}`"
        ));
    }

    fn add_service(&mut self, protocol: Protocol, label: Label<'a>) {
        let selector = format!("index:{}", self.index);
        let service = self.draft(protocol, ObjectKind::Service, NO_SUFFIX, label);
        service.set(label, "loadBalancer.server.port", &selector);
    }

    /// Returns this port's draft of a kind, and creates it if necessary. Messages about a new draft cite
    /// `label`.
    fn draft(
        &mut self,
        protocol: Protocol,
        kind: ObjectKind,
        suffix: &str,
        label: Label<'a>,
    ) -> &mut ObjectDraft<'a> {
        let key = ObjectKey {
            protocol,
            kind,
            name: format!("{}{suffix}", self.name),
        };
        ObjectDraft::get_or_insert(&mut self.drafts, key, label)
    }

    /// Removes and returns an option. An empty one counts as absent, because the templates of packages leave
    /// unused options empty.
    fn take_option(&mut self, option: &str) -> Option<Label<'a>> {
        self.unused_options
            .remove(option)
            .filter(|label| !label.value.trim().is_empty())
    }

    /// Removes and returns the option `MODE`, but only if its value is `mode`.
    fn take_mode(&mut self, mode: &str) -> Option<Label<'a>> {
        let label = self.unused_options.get("MODE")?;
        if label.value.eq_ignore_ascii_case(mode) {
            self.unused_options.remove("MODE")
        } else {
            None
        }
    }

    fn warn_of_unused_options(&self, reason: &str, diagnostics: &mut Diagnostics) {
        for &label in self.unused_options.values() {
            diagnostics.warn_no_effect(label, reason);
        }
    }
}

fn parse_boolean(label: Label<'_>) -> Result<bool, Rejection<'_>> {
    match label.value.trim().to_ascii_lowercase().as_str() {
        "true" | "t" | "yes" | "y" => Ok(true),
        "false" | "f" | "no" | "n" | "" => Ok(false),
        _ => Err(Rejection::expected(label, "true or false")),
    }
}

/// The rule of an HTTP router, and its priority. Among the routers that match, the highest priority wins.
///
/// Traefik's default priority is the length of the rule. A long list of hosts would then win over another
/// app's path on one of those hosts. So a rule without a path counts only its shortest host, and a rule with
/// paths gets `PATH_PRIORITY` plus the length of the longest.
fn rule_with_priority<'a>(
    vhost: Label<'a>,
    path: Option<Label<'a>>,
) -> Result<(String, usize), Rejection<'a>> {
    let hosts = host_matchers(vhost)?;
    let host_rule = hosts.join(" || ");
    let Some(path) = path else {
        let priority = hosts.iter().map(String::len).min().unwrap_or(0);
        return Ok((host_rule, priority));
    };
    let paths = path
        .value
        .split_whitespace()
        .filter(|word| word.starts_with('/'));
    let priority = PATH_PRIORITY + paths.map(str::len).max().unwrap_or(0);
    Ok((format!("({host_rule}) && ({})", path_rule(path)?), priority))
}

/// A `Host` matcher for each distinct host in the option `VHOST`.
fn host_matchers(label: Label<'_>) -> Result<Vec<String>, Rejection<'_>> {
    let mut hosts = BTreeSet::new();
    for text in label.value.split(',').map(str::trim) {
        let Some(host) = literal_host(text).or_else(|| host_without_port(text)) else {
            return Err(Rejection::expected(
                label,
                "host names, separated by commas",
            ));
        };
        hosts.insert(host);
    }
    Ok(hosts.iter().map(|host| format!("Host(`{host}`)")).collect())
}

/// The host of `HOST:PORT`. Traefik compares hosts without their ports (`parseHost` in
/// `pkg/middlewares/requestdecorator`).
fn host_without_port(text: &str) -> Option<String> {
    let (host, port) = text.split_once(':')?;
    port.parse::<u16>().ok()?;
    literal_host(host)
}

/// The rule for the option `PATH`. Its value holds the arguments of HAProxy's `path_beg`: prefixes of paths,
/// after an optional flag `-i` that ignores case.
fn path_rule(label: Label<'_>) -> Result<String, Rejection<'_>> {
    const EXPECTED: &str = "paths that begin with /, without backticks, backslashes or braces";
    let mut words = label.value.split_whitespace().peekable();
    let ignores_case = words.next_if_eq(&"-i").is_some();
    let mut matchers = Vec::new();
    for path in words {
        let is_plain = path.starts_with('/') && !path.contains(['`', '{', '}', '\\']);
        if !is_plain {
            return Err(Rejection::expected(label, EXPECTED));
        }
        matchers.push(if ignores_case {
            format!(r"PathRegexp(`(?i)^\Q{path}\E`)")
        } else {
            format!("PathPrefix(`{path}`)")
        });
    }
    if matchers.is_empty() {
        return Err(Rejection::expected(label, EXPECTED));
    }
    Ok(matchers.join(" || "))
}
