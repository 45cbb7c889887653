//! The translation of marathon-lb's labels to routers, services and middlewares.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;

use crate::dns::{is_word, literal_host};
use crate::error::LabelError;
use crate::label::{Diagnostics, Label};
use crate::port::LabelledPort;
use crate::traefik::draft::{Draft, Drafts};
use crate::traefik::key::{ObjectKey, ObjectKind, Protocol};

pub(crate) const PREFIX: &str = "HAPROXY_";
/// The groups that get Traefik's default entry points. Any other may be private, and names its entry point.
const PUBLIC_GROUPS: [&str; 2] = ["external", "*"];
/// Above the priority of any virtual host without a path.
const PATH_PRIORITY: usize = 1_000;

/// An invalid label, for which its port gets no route.
type Rejection<'a> = (Label<'a>, LabelError);

pub(crate) fn read<'a>(
    app_name: &str,
    labels: &[Label<'a>],
    ports: &[LabelledPort<'_>],
    diagnostics: &mut Diagnostics,
) -> Drafts<'a> {
    let mut group = None;
    let mut pool_name = app_name.to_owned();
    let mut options_by_port: BTreeMap<usize, BTreeMap<&str, Label<'a>>> = BTreeMap::new();
    for &label in labels {
        match split_key(label.key) {
            Some((index, option)) if index < ports.len() => {
                options_by_port
                    .entry(index)
                    .or_default()
                    .insert(option, label);
            }
            Some((index, _)) => diagnostics.ignore(label, format!("the app has no port {index}")),
            None if label.key == "HAPROXY_GROUP" => group = Some(label),
            // The two apps of a blue-green deployment share their objects, and so pool their instances.
            None if label.key == "HAPROXY_DEPLOYMENT_GROUP" => {
                let name = label.value.trim().trim_matches('/').replace('/', "_");
                if name.split('.').all(is_word) {
                    pool_name = name.to_ascii_lowercase() + "~group";
                } else {
                    diagnostics
                        .ignore(label, "expected letters, digits, hyphens, dots and slashes");
                }
            }
            None => diagnostics.ignore(label, "it is not supported"),
        }
    }
    if let Some(group) = group
        && options_by_port.is_empty()
    {
        diagnostics.ignore(group, "add HAPROXY_0_VHOST or HAPROXY_0_PORT");
    }
    let mut drafts = Drafts::new();
    for (index, options) in options_by_port {
        // No label of Traefik can spell a name with `~`.
        let name = format!("{pool_name}~{index}");
        let mut frontend = Frontend {
            name,
            index,
            service_port: ports[index].service_port,
            options,
            drafts: Drafts::new(),
        };
        if let Err((label, error)) = frontend.translate(group, diagnostics) {
            diagnostics.reject(format!("the route of port {index}"), label, &error);
            frontend.drafts.values_mut().for_each(Draft::invalidate);
        }
        drafts.append(&mut frontend.drafts);
    }
    drafts
}

fn split_key(key: &str) -> Option<(usize, &str)> {
    let (digits, option) = key.strip_prefix(PREFIX)?.split_once('_')?;
    let index: usize = digits.parse().ok()?;
    (index.to_string() == digits).then_some((index, option))
}

/// The route to one port.
struct Frontend<'a> {
    name: String,
    index: usize,
    service_port: u16,
    /// The labels that are not translated yet, by their key after `HAPROXY_n_`.
    options: BTreeMap<&'a str, Label<'a>>,
    drafts: Drafts<'a>,
}

impl<'a> Frontend<'a> {
    fn translate(
        &mut self,
        app_group: Option<Label<'a>>,
        diagnostics: &mut Diagnostics,
    ) -> Result<(), Rejection<'a>> {
        if let Some(enabled) = self.options.remove("ENABLED")
            && !is_true(enabled)?
        {
            self.ignore_rest("the port is not enabled", diagnostics);
            return Ok(());
        }
        let Some(group) = self.options.remove("GROUP").or(app_group) else {
            self.ignore_rest("add HAPROXY_GROUP", diagnostics);
            return Ok(());
        };
        if let Some(vhost) = self.take("VHOST") {
            self.add_http_route(vhost, group, diagnostics)?;
        } else if let Some(label) = self.take("PORT") {
            let port = label
                .value
                .trim()
                .parse()
                .map_err(|_| (label, LabelError::OutOfRange(1, u16::MAX.into())))?;
            self.add_tcp_route(label, port, diagnostics);
        } else if let Some(port) = NonZeroU16::new(self.service_port)
            && let Some(mode) = self.take_mode("tcp")
        {
            self.add_tcp_route(mode, port, diagnostics);
        } else {
            let reason = format!("add HAPROXY_{0}_VHOST or HAPROXY_{0}_PORT", self.index);
            if self.options.is_empty() {
                diagnostics.ignore(group, &reason);
            }
            self.ignore_rest(&reason, diagnostics);
            return Ok(());
        }
        let restricts_access = |label: &&Label<'_>| {
            label.key.ends_with("_AUTH") || label.key.ends_with("_ALLOWED_ACL")
        };
        if let Some(&label) = self.options.values().find(restricts_access) {
            return Err((label, LabelError::AccessControl));
        }
        self.ignore_rest(
            "it is not supported for this route; use traefik.* labels",
            diagnostics,
        );
        Ok(())
    }

    fn add_http_route(
        &mut self,
        vhost: Label<'a>,
        group: Label<'a>,
        diagnostics: &mut Diagnostics,
    ) -> Result<(), Rejection<'a>> {
        self.take_mode("http");
        self.add_service(Protocol::Http, vhost);
        let (rule, priority) = rule_with_priority(vhost, self.take("PATH"))?;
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
        // A router of Traefik takes either plain requests or TLS.
        let service = self.name.clone();
        for (suffix, tls) in [("", "false"), ("~tls", "true")] {
            let router = self.draft(Protocol::Http, ObjectKind::Router, suffix, vhost);
            router.set(vhost, "rule", &rule);
            router.set(vhost, "priority", &priority.to_string());
            router.set(vhost, "service", &service);
            router.set(vhost, "tls", tls);
            if !is_public {
                router.set(group, "entryPoints", group.value);
            }
        }
        if let Some(label) = self.take("STICKY")
            && is_true(label)?
        {
            self.draft(Protocol::Http, ObjectKind::Service, "", label)
                .set(label, "loadBalancer.sticky.cookie", "true");
        }
        if let Some(label) = self.take("REDIRECT_TO_HTTPS")
            && is_true(label)?
        {
            let middleware = self.draft(Protocol::Http, ObjectKind::Middleware, "", label);
            middleware.set(label, "redirectScheme.scheme", "https");
            middleware.set(label, "redirectScheme.permanent", "true");
            let name = self.name.clone();
            self.draft(Protocol::Http, ObjectKind::Router, "", label)
                .set(label, "middlewares", &name);
        }
        Ok(())
    }

    /// Traefik listens only where its static configuration has an entry point, so the port becomes the name of one.
    fn add_tcp_route(&mut self, label: Label<'a>, port: NonZeroU16, diagnostics: &mut Diagnostics) {
        self.take_mode("tcp");
        self.add_service(Protocol::Tcp, label);
        let service = self.name.clone();
        let entry_point = format!("port-{port}");
        let router = self.draft(Protocol::Tcp, ObjectKind::Router, "", label);
        router.set(label, "rule", "HostSNI(`*`)");
        router.set(label, "service", &service);
        router.set(label, "entryPoints", &entry_point);
        diagnostics.warnings.push(format!(
            "{label}: the port is routed only if Traefik has the entry point `{entry_point}`"
        ));
    }

    fn add_service(&mut self, protocol: Protocol, label: Label<'a>) {
        let selector = format!("index:{}", self.index);
        self.draft(protocol, ObjectKind::Service, "", label).set(
            label,
            "loadBalancer.server.port",
            &selector,
        );
    }

    fn draft(
        &mut self,
        protocol: Protocol,
        kind: ObjectKind,
        suffix: &str,
        label: Label<'a>,
    ) -> &mut Draft<'a> {
        let key = ObjectKey {
            protocol,
            kind,
            name: format!("{}{suffix}", self.name),
        };
        Draft::get_or_insert(&mut self.drafts, key, label)
    }

    /// Templates of packages leave unused options empty.
    fn take(&mut self, option: &str) -> Option<Label<'a>> {
        self.options
            .remove(option)
            .filter(|label| !label.value.trim().is_empty())
    }

    fn take_mode(&mut self, mode: &str) -> Option<Label<'a>> {
        self.options
            .get("MODE")
            .filter(|label| label.value.eq_ignore_ascii_case(mode))?;
        self.options.remove("MODE")
    }

    fn ignore_rest(&self, reason: &str, diagnostics: &mut Diagnostics) {
        for &label in self.options.values() {
            diagnostics.ignore(label, reason);
        }
    }
}

fn is_true(label: Label<'_>) -> Result<bool, Rejection<'_>> {
    match label.value.trim().to_ascii_lowercase().as_str() {
        "true" | "t" | "yes" | "y" => Ok(true),
        "false" | "f" | "no" | "n" | "" => Ok(false),
        _ => Err((label, LabelError::Expected("true or false"))),
    }
}

/// By Traefik's default, the length of the rule, a list of hosts would take the paths of other apps.
fn rule_with_priority<'a>(
    vhost: Label<'a>,
    path: Option<Label<'a>>,
) -> Result<(String, usize), Rejection<'a>> {
    let hosts = host_matchers(vhost)?;
    let host_rule = hosts.join(" || ");
    let Some(path) = path else {
        return Ok((host_rule, hosts.iter().map(String::len).min().unwrap_or(0)));
    };
    let paths = path
        .value
        .split_whitespace()
        .filter(|word| word.starts_with('/'));
    let priority = PATH_PRIORITY + paths.map(str::len).max().unwrap_or(0);
    Ok((format!("({host_rule}) && ({})", path_rule(path)?), priority))
}

/// Traefik compares hosts without their ports (`parseHost` in `pkg/middlewares/requestdecorator`).
fn host_matchers(label: Label<'_>) -> Result<Vec<String>, Rejection<'_>> {
    let without_port = |text: &str| {
        let (host, port) = text.split_once(':')?;
        literal_host(host).filter(|_| port.parse::<u16>().is_ok())
    };
    let hosts = label.value.split(',').map(str::trim);
    let hosts: Option<BTreeSet<String>> = hosts
        .map(|text| literal_host(text).or_else(|| without_port(text)))
        .collect();
    let hosts = hosts.ok_or((
        label,
        LabelError::Expected("host names, separated by commas"),
    ))?;
    Ok(hosts.iter().map(|host| format!("Host(`{host}`)")).collect())
}

/// The value holds the arguments of HAProxy's `path_beg`, whose flag `-i` ignores case.
fn path_rule(label: Label<'_>) -> Result<String, Rejection<'_>> {
    let mut words = label.value.split_whitespace().peekable();
    let ignores_case = words.next_if_eq(&"-i").is_some();
    let matcher = |path: &str| {
        let is_plain = path.starts_with('/') && !path.contains(['`', '{', '}', '\\']);
        is_plain.then(|| match ignores_case {
            true => format!(r"PathRegexp(`(?i)^\Q{path}\E`)"),
            false => format!("PathPrefix(`{path}`)"),
        })
    };
    let matchers: Option<Vec<String>> = words.map(matcher).collect();
    let matchers = matchers.filter(|all| !all.is_empty()).ok_or((
        label,
        LabelError::Expected("paths that begin with /, without backticks, backslashes or braces"),
    ))?;
    Ok(matchers.join(" || "))
}
