//! A router, service or middleware while its labels are read.
//!
//! Each label sets one field of an `ObjectDraft`, such as `rule` or `tls.options`. `ObjectDraft::finish` then adds
//! defaults, checks the fields together, and nests them into the JSON of a `TraefikObject`.

use std::collections::BTreeMap;

use regency_api::endpoints::RouteBackend;
use serde_json::{Value, json};

use super::field::{Field, PathSegment, nest, path};
use super::key::{MAX_NAME_BYTES, ObjectKey, ObjectKind, Protocol};
use super::object::{Privilege, Requirements, TraefikObject};
use super::rule::Rule;
use super::schema;
use super::stand_in::StandInRouter;
use super::value::ValueParser;
use crate::error::LabelError;
use crate::label::{Diagnostics, Label};
use crate::port::{LabelledPort, select_port};

pub(crate) type ObjectDrafts<'a> = BTreeMap<ObjectKey, ObjectDraft<'a>>;

/// The fields that were set so far. One invalid label makes the whole object invalid, because it may have
/// been the one that restricts access.
pub(crate) struct ObjectDraft<'a> {
    key: ObjectKey,
    pub(super) first_label: Label<'a>,
    settings: BTreeMap<Vec<PathSegment>, Setting<'a>>,
    errors: Vec<String>,
    is_valid: bool,
}

/// The value of one field, the label that set it, and what the app needs for it to be published.
struct Setting<'a> {
    label: Label<'a>,
    value: Value,
    requirements: Requirements,
}

impl<'a> ObjectDraft<'a> {
    pub(crate) fn get_or_insert<'d>(
        drafts: &'d mut ObjectDrafts<'a>,
        key: ObjectKey,
        first_label: Label<'a>,
    ) -> &'d mut Self {
        drafts.entry(key.clone()).or_insert(Self {
            key,
            first_label,
            settings: BTreeMap::new(),
            errors: Vec::new(),
            is_valid: true,
        })
    }

    /// Sets a field on behalf of a label.
    pub(crate) fn set(&mut self, label: Label<'a>, field: &str, text: &str) {
        if let Err(error) = self.try_set(label, field, text) {
            self.reject(label, &error);
        }
    }

    pub(super) fn reject(&mut self, label: Label<'a>, error: &LabelError) {
        self.errors.push(label.rejection_message(&self.key, error));
        self.invalidate();
    }

    /// Marks the draft as invalid without a message. The caller reports the reason.
    pub(crate) fn invalidate(&mut self) {
        self.is_valid = false;
    }

    /// The label and value of a field that is a text.
    pub(super) fn text(&self, field: &str) -> Option<(Label<'a>, &str)> {
        let setting = self.settings.get(&path(field))?;
        Some((setting.label, setting.value.as_str()?))
    }

    pub(crate) fn finish(
        mut self,
        ports: &[LabelledPort<'_>],
        diagnostics: &mut Diagnostics,
    ) -> TraefikObject {
        self.remove_switched_off(diagnostics);
        if self.key.name.len() > MAX_NAME_BYTES {
            self.reject(self.first_label, &LabelError::InvalidName(MAX_NAME_BYTES));
        }
        let mut backend = None;
        if self.is_valid {
            match self.key.kind {
                ObjectKind::Router => self.complete_router(),
                ObjectKind::Middleware => self.check_middleware(),
                ObjectKind::Service => backend = self.complete_service(ports),
            }
        }
        let mut settings = self.nested_settings();
        let server_template = match self.key.kind {
            ObjectKind::Service => take_server_template(&mut settings),
            _ => None,
        };
        diagnostics.errors.append(&mut self.errors);
        let stand_in = self.stand_in_router(&settings);
        let requirements = self
            .settings
            .into_values()
            .map(|setting| setting.requirements);
        TraefikObject {
            label: self.first_label.to_string(),
            is_valid: self.is_valid,
            settings,
            requirements: requirements
                .filter(|requirements| !requirements.is_empty())
                .collect(),
            stand_in,
            server_template,
            backend,
        }
    }

    fn nested_settings(&self) -> Value {
        let values: Vec<_> = self
            .settings
            .iter()
            .map(|(path, setting)| (&path[..], &setting.value))
            .collect();
        let depth = 0;
        nest(&values, depth)
    }

    /// If this router is invalid or refused, a stand-in answers its requests with 503. Otherwise they would reach a
    /// router with a wider rule, which may lack its authentication.
    fn stand_in_router(&self, settings: &Value) -> Option<StandInRouter> {
        match self.settings.get(&path("rule")) {
            Some(rule) if self.key.protocol == Protocol::Http => {
                StandInRouter::new(settings, &rule.requirements)
            }
            _ => None,
        }
    }

    fn try_set(&mut self, label: Label<'a>, field: &str, text: &str) -> Result<(), LabelError> {
        let protocol = self.key.protocol;
        let field = Field::find(schema::fields(protocol, self.key.kind), field)?;
        let mut requirements = Requirements {
            label: label.to_string(),
            ..Requirements::default()
        };
        let mut parser = ValueParser {
            protocol,
            requirements: &mut requirements,
        };
        let value = parser.parse(field.field_type, text)?;
        // Turning an option off needs no privilege, except in a middleware: there even a field that is false
        // enables the group of settings that it belongs to.
        if value != Value::Bool(false) || self.key.kind == ObjectKind::Middleware {
            requirements.privilege = requirements.privilege.or(field.privilege);
        }
        if self
            .settings
            .get(&field.path)
            .is_some_and(|earlier| earlier.value != value)
        {
            return Err(LabelError::Duplicate);
        }
        self.settings.insert(
            field.path,
            Setting {
                label,
                value,
                requirements,
            },
        );
        Ok(())
    }

    fn set_default(&mut self, field: &str, text: &str) {
        if !self.has_field(field) {
            self.set(self.first_label, field, text);
        }
    }

    /// Whether this field, or one below it, is set.
    fn has_field(&self, field: &str) -> bool {
        let prefix = path(field);
        self.settings.keys().any(|path| path.starts_with(&prefix))
    }

    /// Removes each switch that is off, with the fields below it: `tls=false` also removes `tls.options`. A
    /// switch that is off has the value null.
    fn remove_switched_off(&mut self, diagnostics: &mut Diagnostics) {
        let mut switch: Option<(Vec<PathSegment>, Label<'a>)> = None;
        // The paths are sorted, so the fields below a switch follow it directly.
        self.settings.retain(|path, setting| {
            if let Some((prefix, label)) = &switch
                && path.starts_with(prefix)
            {
                diagnostics.warn_no_effect(setting.label, format!("{label} turns it off"));
                return false;
            }
            if setting.value.is_null() {
                switch = Some((path.clone(), setting.label));
            }
            !setting.value.is_null()
        });
    }

    fn complete_router(&mut self) {
        if self.key.protocol == Protocol::Udp {
            // A UDP router has no rule, and takes all traffic of its entry points.
            for setting in self.settings.values_mut() {
                setting.requirements.privilege = Some(Privilege::AnyHost);
            }
            return;
        }
        let Some((label, text)) = self.text("rule") else {
            return self.reject(self.first_label, &LabelError::MissingRule);
        };
        let rule =
            Rule::parse(self.key.protocol, text).expect("the rule was parsed when it was set");
        if rule.needs_syntax_v2 {
            self.set_default("ruleSyntax", "v2");
        }
        let names_host = rule.hosts.iter().any(|host| host != "*");
        if self.key.protocol == Protocol::Tcp && names_host && !self.has_field("tls") {
            self.reject(
                label,
                &LabelError::Expected(
                    "a label `tls` or `tls.passthrough`: only TLS carries a host name",
                ),
            );
        }
    }

    /// A middleware must have exactly one type, such as `basicAuth`. The type is the first part of each path.
    fn check_middleware(&mut self) {
        let mut types: Vec<_> = self.settings.keys().map(|path| path.first()).collect();
        types.dedup();
        if types.len() != 1 {
            self.reject(self.first_label, &LabelError::MiddlewareType);
        } else if self.has_field("basicAuth") && !self.has_basic_auth_users() {
            // Traefik 3.7.1 would panic and apply none of the document (`NewBasic` in `pkg/middlewares/auth`).
            self.reject(self.first_label, &LabelError::MissingUsers);
        }
    }

    fn has_basic_auth_users(&self) -> bool {
        let sources = [path("basicAuth.users"), path("basicAuth.usersFile")];
        self.settings
            .iter()
            .filter(|(path, _)| sources.iter().any(|source| path.starts_with(source)))
            .any(|(_, setting)| setting.value != json!("") && setting.value != json!([]))
    }

    /// Adds the defaults of a service, and returns the port of the app that gets its requests. Returns `None`
    /// if the service has a fixed URL, or names an unknown port.
    fn complete_service(&mut self, ports: &[LabelledPort<'_>]) -> Option<RouteBackend> {
        let is_http = self.key.protocol == Protocol::Http;
        if is_http && self.has_field("loadBalancer.healthCheck") {
            // By Traefik's default, an instance could redirect the check to any address.
            self.set_default("loadBalancer.healthCheck.followRedirects", "false");
        }
        let port = self.settings.remove(&path("loadBalancer.server.port"));
        let scheme = self.settings.remove(&path("loadBalancer.server.scheme"));
        if self.has_field("loadBalancer.server.url") {
            if let Some(setting) = port.or(scheme) {
                self.reject(
                    setting.label,
                    &LabelError::Expected("either `url`, or `port` and `scheme`"),
                );
            }
            return None;
        }
        let selector = port
            .as_ref()
            .and_then(|port| port.value.as_str())
            .map(str::trim);
        let scheme = scheme.as_ref().and_then(|scheme| scheme.value.as_str());
        match select_port(ports, self.key.protocol.transport(), selector) {
            Ok(port_index) => Some(RouteBackend {
                port_name: ports[usize::from(port_index)].name_or_index(port_index),
                port_index,
                scheme: is_http.then(|| scheme.unwrap_or("http").to_owned()),
                ..RouteBackend::default()
            }),
            Err(error) => {
                self.reject(port.map_or(self.first_label, |port| port.label), &error);
                None
            }
        }
    }
}

/// Removes and returns `loadBalancer.server`, which applies only to this app's instances. The settings that
/// remain are shared by all apps of the service.
fn take_server_template(settings: &mut Value) -> Option<Value> {
    let balancer = settings
        .as_object_mut()?
        .entry("loadBalancer")
        .or_insert(json!({}));
    balancer.as_object_mut()?.remove("server")
}
