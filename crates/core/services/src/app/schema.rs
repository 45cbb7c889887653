//! The field schema of Marathon 1.11's apps and groups, including deprecated and read-only fields.
//!
//! Taken from the RAML types in Marathon's `docs/docs/rest-api/public/api/v2/types`. The API uses it for the spelling
//! of enumerations, and `regency service apply` for the fields that exist and the accepted types of values.

use regency_workload::schema::Kind::{
    self, Any, Cpus, List, Map, Mebibytes, Number, Object, Text, Word,
};

const LABELS: Kind = Map(&Text);
const PROTOCOL: Kind = Word(&["tcp", "udp", "udp,tcp", "tcp,udp"]);
const SCHEME: Kind = Word(&["HTTP", "HTTPS"]);

const PORT_MAPPINGS: Kind = List(&Object(&[
    ("containerPort", Number),
    ("hostPort", Number),
    ("servicePort", Number),
    ("protocol", PROTOCOL),
    ("name", Text),
    ("labels", LABELS),
    ("networkNames", Any),
]));

const DOCKER: Kind = Object(&[
    ("image", Text),
    ("forcePullImage", Any),
    ("privileged", Any),
    (
        "parameters",
        List(&Object(&[("key", Text), ("value", Text)])),
    ),
    ("network", Word(&["HOST", "BRIDGE", "USER"])),
    ("portMappings", PORT_MAPPINGS),
    ("pullConfig", Any),
    ("credential", Any),
]);

const PERSISTENT: Kind = Object(&[
    ("size", Mebibytes),
    ("type", Word(&["root", "path", "mount"])),
    ("maxSize", Mebibytes),
    ("constraints", Any),
    ("profileName", Any),
]);

const VOLUME: Kind = Object(&[
    ("containerPath", Text),
    ("hostPath", Text),
    ("mode", Word(&["RO", "RW"])),
    ("persistent", PERSISTENT),
    ("external", Any),
    ("secret", Any),
]);

const CONTAINER: Kind = Object(&[
    ("type", Word(&["DOCKER", "MESOS"])),
    ("docker", DOCKER),
    ("portMappings", PORT_MAPPINGS),
    ("volumes", List(&VOLUME)),
    ("appc", Any),
    ("linuxInfo", Any),
]);

const HEALTH_PROTOCOLS: &[&str] = &[
    "HTTP",
    "HTTPS",
    "TCP",
    "COMMAND",
    "MESOS_HTTP",
    "MESOS_HTTPS",
    "MESOS_TCP",
];

const HEALTH_CHECK: Kind = Object(&[
    ("protocol", Word(HEALTH_PROTOCOLS)),
    ("command", Object(&[("value", Text)])),
    ("path", Text),
    ("port", Number),
    ("portIndex", Number),
    ("ipProtocol", Word(&["IPv4", "IPv6"])),
    ("delaySeconds", Number),
    ("gracePeriodSeconds", Number),
    ("intervalSeconds", Number),
    ("timeoutSeconds", Number),
    ("maxConsecutiveFailures", Number),
    ("ignoreHttp1xx", Any),
]);

const READINESS_CHECK: Kind = Object(&[
    ("name", Text),
    ("protocol", SCHEME),
    ("path", Text),
    ("portName", Text),
    ("intervalSeconds", Number),
    ("timeoutSeconds", Number),
    ("httpStatusCodesForReady", List(&Number)),
    ("preserveLastResponse", Any),
]);

const CHECK_TARGET: Kind = Object(&[
    ("port", Number),
    ("portIndex", Number),
    ("path", Text),
    ("scheme", SCHEME),
]);

const CHECK: Kind = Object(&[
    ("http", CHECK_TARGET),
    ("tcp", CHECK_TARGET),
    ("exec", Object(&[("command", Object(&[("shell", Text)]))])),
    ("delaySeconds", Number),
    ("intervalSeconds", Number),
    ("timeoutSeconds", Number),
]);

const ARTIFACT: Kind = Object(&[
    ("uri", Text),
    ("extract", Any),
    ("executable", Any),
    ("cache", Any),
    ("destPath", Text),
    ("outputFile", Text),
]);

const NETWORK: Kind = Object(&[
    ("mode", Word(&["host", "container", "container/bridge"])),
    ("name", Text),
    ("labels", LABELS),
]);

const PORT_DEFINITION: Kind = Object(&[
    ("port", Number),
    ("protocol", PROTOCOL),
    ("name", Text),
    ("labels", LABELS),
]);

const IP_ADDRESS: Kind = Object(&[
    ("networkName", Text),
    ("labels", LABELS),
    ("groups", Any),
    ("discovery", Any),
]);

const UPGRADE_STRATEGY: Kind = Object(&[
    ("minimumHealthCapacity", Number),
    ("maximumOverCapacity", Number),
]);

const UNREACHABLE_STRATEGY: Kind = Object(&[
    ("inactiveAfterSeconds", Number),
    ("expungeAfterSeconds", Number),
]);

const AUTOSCALE: Kind = Object(&[
    ("min", Number),
    ("max", Number),
    ("cpuPercent", Number),
    ("query", Text),
    ("target", Number),
    ("warmUpSeconds", Number),
    ("scaleDownDelaySeconds", Number),
]);

/// An app.
pub static APP: Kind = Object(&[
    ("id", Text),
    ("cmd", Text),
    ("args", List(&Text)),
    ("user", Text),
    ("role", Text),
    ("instances", Number),
    ("autoscale", AUTOSCALE),
    ("cpus", Cpus),
    ("mem", Mebibytes),
    ("disk", Mebibytes),
    ("gpus", Number),
    (
        "resourceLimits",
        Object(&[("cpus", Cpus), ("mem", Mebibytes)]),
    ),
    ("env", LABELS),
    ("labels", LABELS),
    ("constraints", List(&List(&Text))),
    ("dependencies", List(&Text)),
    ("executor", Text),
    ("fetch", List(&ARTIFACT)),
    ("acceptedResourceRoles", List(&Text)),
    ("container", CONTAINER),
    ("networks", List(&NETWORK)),
    ("portDefinitions", List(&PORT_DEFINITION)),
    ("requirePorts", Any),
    ("healthChecks", List(&HEALTH_CHECK)),
    ("readinessChecks", List(&READINESS_CHECK)),
    ("check", CHECK),
    ("backoffSeconds", Number),
    ("backoffFactor", Number),
    ("maxLaunchDelaySeconds", Number),
    ("taskKillGracePeriodSeconds", Number),
    ("killSelection", Word(&["YOUNGEST_FIRST", "OLDEST_FIRST"])),
    ("upgradeStrategy", UPGRADE_STRATEGY),
    ("unreachableStrategy", UNREACHABLE_STRATEGY),
    ("secrets", Any),
    ("tty", Any),
    // Of older releases.
    ("uris", List(&Text)),
    ("storeUrls", Any),
    ("ports", List(&Number)),
    ("ipAddress", IP_ADDRESS),
    ("residency", Any),
    // Written by Marathon.
    ("version", Text),
    ("versionInfo", Any),
    ("deployments", Any),
    ("tasks", Any),
    ("tasksStaged", Any),
    ("tasksRunning", Any),
    ("tasksHealthy", Any),
    ("tasksUnhealthy", Any),
    ("taskStats", Any),
    ("tasksStats", Any),
    ("lastTaskFailure", Any),
    ("readinessCheckResults", Any),
]);

/// A list of apps.
pub static APPS: Kind = List(&APP);

/// A group.
pub static GROUP: Kind = Object(&[
    ("id", Text),
    ("apps", List(&APP)),
    ("groups", List(&GROUP)),
    ("pods", Any),
    ("dependencies", List(&Text)),
    ("enforceRole", Any),
    ("scaleBy", Number),
    ("version", Text),
]);
