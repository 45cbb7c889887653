//! Fuzz target for request bodies of the Marathon API (`/v2`): an accepted body can be stored, read back and rendered.

use regency_services::app::Defaults;
use regency_services::request::{Context, KillMode, Request, TaskSelection, UpdateMode};
use regency_services::view::app::{self, Embed, Filter};
use regency_services::{Catalog, PathId, Unrestricted};
use regency_state::{Command, FEATURE_LEVEL, Proposal, RaiseFeatureLevel, State, WriteDocuments};
use regency_types::{ClusterTime, WallTime};
use serde_json::{Value, json};

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let plain = json!({"id": "/a/web", "cmd": "serve $PORT0", "cpus": 0.5, "mem": 64, "instances": 2, "user": "u",
        "env": {"A": "b"}, "labels": {"team": "x"}, "portDefinitions": [{"port": 0, "name": "http"}],
        "constraints": [["hostname", "UNIQUE"], ["rack", "LIKE", "r[0-9]+"], ["zone", "GROUP_BY", "2"]],
        "healthChecks": [{"protocol": "MESOS_HTTP", "path": "/", "portIndex": 0, "intervalSeconds": 10, "timeoutSeconds": 2}],
        "fetch": [{"uri": "file:///a.tgz", "extract": true}], "backoffSeconds": 1, "backoffFactor": 1.5,
        "upgradeStrategy": {"minimumHealthCapacity": 0.5, "maximumOverCapacity": 0.5}});
    let docker = json!({"id": "db", "args": ["-v"], "networks": [{"mode": "container/bridge"}],
        "container": {"type": "DOCKER", "docker": {"image": "db", "parameters": [{"key": "k", "value": "v"}]},
            "portMappings": [{"containerPort": 80, "hostPort": 0}],
            "volumes": [{"containerPath": "/etc/a", "hostPath": "/a", "mode": "RO"}]}});
    let group = json!({"id": "/a", "apps": [plain], "groups": [{"id": "b", "dependencies": ["/a/web"], "apps": [docker]}]});
    [json!([plain, docker]), plain, docker, group]
        .map(|it| it.to_string().into_bytes())
        .into()
}

pub(crate) fn run(input: &[u8]) -> bool {
    let Ok(body) = serde_json::from_slice::<Value>(input) else {
        return false;
    };
    let mut state = State::default();
    apply(
        &mut state,
        Command::RaiseFeatureLevel(RaiseFeatureLevel {
            level: FEATURE_LEVEL,
        }),
    );
    let requests = [
        Request::CreateApp(body.clone()),
        Request::UpdateApps(body.clone(), UpdateMode::Merge),
        Request::UpdateGroup(PathId::root(), body.clone()),
        Request::Kill(TaskSelection::Listed(body), KillMode::Scale),
    ];
    let context = Context {
        rights: &Unrestricted,
        force: true,
        idempotency_key: None,
        request_id: None,
        stable_ports: "21000-21009".parse().expect("a range"),
        defaults: Defaults {
            role: "services",
            network: None,
        },
        entry_bytes_max: 4 << 20,
        deployments_max: 10,
        now: ClusterTime(0),
        wall: WallTime(0),
    };
    for request in requests {
        if let Ok(plan) = request.plan(&Catalog::from_state(&state), context) {
            apply(
                &mut state,
                Command::WriteDocuments(WriteDocuments {
                    writes: plan.writes,
                }),
            );
        }
    }
    let catalog = Catalog::from_state(&state);
    assert_eq!(catalog.unreadable().next(), None);
    let shown = app::list(
        &catalog,
        &Unrestricted,
        &Filter::default(),
        Embed::from_parameters(std::iter::empty(), WallTime(0)),
    );
    serde_json::from_str::<Value>(&shown).expect("a list of apps is JSON");
    catalog.is_used()
}

/// A refusal, as of too large a document, leaves the state as it is.
fn apply(state: &mut State, command: Command) {
    drop(state.apply(&Proposal {
        proposed_at: ClusterTime(0),
        wall: WallTime(0),
        command,
    }));
}
