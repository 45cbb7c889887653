//! The ports and labels by which the apps of a history are reached. Each release has its own, so that upgrades change them.

use serde_json::{Value, json};

use super::definitions::{AppName, AppSpec, SHUTDOWN_DELAY_SECONDS};

/// The host that two teams want.
pub(super) const CONTESTED_HOST: &str = "www.example";
/// Above that of the rule for a whole app, which is longer.
const PATH_PRIORITY: &str = "100";

impl AppName {
    /// The last part of its id.
    pub(super) fn word(self) -> &'static str {
        &self.path()["/shop/".len()..]
    }

    /// The host of all its releases.
    pub(super) fn host(self) -> String {
        format!("{}.example", self.word())
    }
}

impl AppSpec {
    /// The host of this release alone.
    pub(super) fn own_host(&self) -> String {
        format!("r{}.{}", self.release, self.name.host())
    }

    /// The port at which it serves pages. Its other port, if it has two, is for upstreams only.
    pub(super) fn page_port(&self) -> &'static str {
        if self.release.is_multiple_of(3) {
            "page"
        } else {
            "main"
        }
    }

    pub(super) fn scheme(&self) -> &'static str {
        if self.release % 4 < 2 {
            "http"
        } else {
            "https"
        }
    }

    /// The only path at which it passes the proxy's health check.
    pub(super) fn health_path(&self) -> String {
        format!("/health{}", self.release % 2)
    }

    /// Whether `/admin` needs a password.
    pub(super) fn has_password(&self) -> bool {
        self.release % 5 >= 2
    }

    /// Whether it takes `/staff` of the host of `Web`, with a password. That path moves between two apps.
    pub(super) fn guards_staff(&self) -> bool {
        matches!(self.name, AppName::Web | AppName::Api) && self.release % 7 < 4
    }

    /// Adds its ports, VIP, upstream, routes and shutdown delay.
    pub(super) fn add_discovery_fields(&self, app: &mut Value) {
        let vip = format!("{}:{}", self.name, 80 + self.release % 2);
        let main = json!({"name": "main", "labels": {"VIP_0": vip}});
        app["portDefinitions"] = match self.page_port() {
            "main" => json!([main]),
            page => json!([{"name": page}, main]),
        };
        app["upstreams"] = json!({"PEER": format!("{}:main", self.upstream())});
        app["shutdownDelaySeconds"] = json!(SHUTDOWN_DELAY_SECONDS);
        if self.name == AppName::Billing {
            app["user"] = json!("bank");
        }
        let word = self.name.word();
        let host = self.name.host();
        let mut label = |key: &str, value: String| {
            app["labels"][format!("traefik.http.{}", key.replace('@', word))] = json!(value);
        };
        label(
            "routers.@.rule",
            format!("Host(`{host}`) || Host(`{}`)", self.own_host()),
        );
        label(
            "services.@.loadbalancer.server.port",
            format!("name:{}", self.page_port()),
        );
        label(
            "services.@.loadbalancer.server.scheme",
            self.scheme().to_owned(),
        );
        label(
            "services.@.loadbalancer.healthcheck.path",
            self.health_path(),
        );
        if self.has_password() {
            label(
                "routers.@_admin.rule",
                format!("Host(`{host}`) && PathPrefix(`/admin`)"),
            );
            label("routers.@_admin.priority", PATH_PRIORITY.to_owned());
            label("routers.@_admin.middlewares", format!("{word}_staff"));
            label(
                "middlewares.@_staff.basicauth.users",
                "staff:hash".to_owned(),
            );
        }
        if self.guards_staff() {
            let rule = format!("Host(`{}`) && PathPrefix(`/staff`)", AppName::Web.host());
            label("routers.@_team.rule", rule);
            label("routers.@_team.priority", PATH_PRIORITY.to_owned());
            label("routers.@_team.middlewares", format!("{word}_team"));
            label("middlewares.@_team.basicauth.users", "team:hash".to_owned());
        }
        if matches!(self.name, AppName::Web | AppName::Billing) {
            label("routers.@_www.rule", format!("Host(`{CONTESTED_HOST}`)"));
        }
    }
}
