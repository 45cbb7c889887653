//! The schema of the routers, services and middlewares that an app may configure in the Traefik proxy through its
//! labels. Each such label is checked against these tables, which follow `pkg/config/dynamic` of Traefik 3.7.1.
//!
//! Traefik refuses a whole document for one unknown field, wrong type or empty map. So test a new field against a real
//! Traefik.

use super::key::{ObjectKind, Protocol};
use super::object::Privilege::{self, File, OtherAddress};
use Scalar::{
    Boolean, Choice, Duration, External, Host, Integer, Interval, Path, Reference, Rule, Text,
};
use Shape::{Group, Groups, List, Map, One, Plugin, Restricted, Switch};

/// Fields by shape. Names of one shape are separated by spaces.
pub(super) type Fields = &'static [(&'static str, Shape)];

/// The structure of a field.
#[derive(Clone, Copy)]
pub(super) enum Shape {
    One(Scalar),
    /// A list, written in one label with commas, or in several with `[n]`.
    List(Scalar),
    /// A map with keys of the user's choice.
    Map(Scalar),
    Group(Fields),
    /// A group that may be empty, and is itself `true` or `false`.
    Switch(Fields),
    /// A list of groups, with `[n]`.
    Groups(Fields),
    /// A field that needs a privilege, because it makes Traefik call another address or read a file.
    Restricted(Privilege, &'static Shape),
    /// Free settings, which no schema can check.
    Plugin,
}

/// The type of a single value.
#[derive(Clone, Copy)]
pub(super) enum Scalar {
    Text,
    Boolean,
    /// An integer with its minimum and maximum.
    Integer(i64, i64),
    Duration,
    /// A duration at which Traefik repeats work.
    Interval,
    Choice(&'static [&'static str]),
    /// The path of a URL.
    Path,
    /// The expression by which a router matches requests.
    Rule,
    /// A host name.
    Host,
    /// The name of another object of this kind, such as the service of a router.
    Reference(ObjectKind),
    /// The name of something that labels cannot define.
    External,
}

pub(super) fn fields(protocol: Protocol, kind: ObjectKind) -> Fields {
    match (protocol, kind) {
        (Protocol::Http, ObjectKind::Router) => HTTP_ROUTER,
        (Protocol::Http, ObjectKind::Service) => HTTP_SERVICE,
        (Protocol::Http, ObjectKind::Middleware) => HTTP_MIDDLEWARE,
        (Protocol::Tcp, ObjectKind::Router) => TCP_ROUTER,
        (Protocol::Tcp, ObjectKind::Service) => &[("loadBalancer", Group(TCP_BALANCER))],
        (Protocol::Tcp, ObjectKind::Middleware) => TCP_MIDDLEWARE,
        (Protocol::Udp, ObjectKind::Router) => &[("entryPoints", TEXTS), ("service", SERVICE)],
        (Protocol::Udp, ObjectKind::Service) => &[("loadBalancer", Group(UDP_BALANCER))],
        (Protocol::Udp, ObjectKind::Middleware) => &[],
    }
}

const TEXT: Shape = One(Text);
const TEXTS: Shape = List(Text);
const BOOLEAN: Shape = One(Boolean);
const DURATION: Shape = One(Duration);
const COUNT: Shape = One(Integer(0, i32::MAX as i64));
const SIGNED: Shape = One(Integer(i32::MIN as i64, i32::MAX as i64));
/// -1 is no limit.
const BYTES: Shape = One(Integer(-1, 1 << 50));
const STATUS: Scalar = Integer(100, 599);
const SCHEME: Shape = One(Choice(&["http", "https", "h2c"]));
const SERVICE: Shape = One(Reference(ObjectKind::Service));
const MIDDLEWARES: Shape = List(Reference(ObjectKind::Middleware));
const OTHER_PORT: Shape = Restricted(OtherAddress, &One(Integer(1, 65535)));
const DOMAINS: Shape = Groups(&[("main", One(Host)), ("sans", List(Host))]);

const HTTP_ROUTER: Fields = &[
    ("rule", One(Rule)),
    ("ruleSyntax", One(Choice(&["v3", "v2"]))),
    ("entryPoints", TEXTS),
    ("middlewares", MIDDLEWARES),
    ("service", SERVICE),
    ("priority", SIGNED),
    ("tls", Switch(HTTP_TLS)),
    ("observability", Group(OBSERVABILITY)),
];
const HTTP_TLS: Fields = &[
    ("options", One(External)),
    ("certResolver", TEXT),
    ("domains", DOMAINS),
];
const OBSERVABILITY: Fields = &[
    ("accessLogs metrics tracing", BOOLEAN),
    ("traceVerbosity", One(Choice(&["minimal", "detailed"]))),
];
const TCP_ROUTER: Fields = &[
    ("rule", One(Rule)),
    ("ruleSyntax", One(Choice(&["v3", "v2"]))),
    ("entryPoints", TEXTS),
    ("middlewares", MIDDLEWARES),
    ("service", SERVICE),
    ("priority", SIGNED),
    ("tls", Switch(TCP_TLS)),
];
const TCP_TLS: Fields = &[
    ("passthrough", BOOLEAN),
    ("options", One(External)),
    ("certResolver", TEXT),
    ("domains", DOMAINS),
];

const HTTP_SERVICE: Fields = &[
    ("loadBalancer", Group(HTTP_BALANCER)),
    ("middlewares", MIDDLEWARES),
];
const HTTP_BALANCER: Fields = &[
    ("server", Group(HTTP_SERVER)),
    ("sticky", Switch(&[("cookie", Switch(COOKIE))])),
    ("strategy", One(Choice(&["wrr", "p2c", "hrw", "leasttime"]))),
    ("healthCheck", Group(HTTP_HEALTH_CHECK)),
    (
        "passiveHealthCheck",
        Group(&[("failureWindow", DURATION), ("maxFailedAttempts", COUNT)]),
    ),
    ("passHostHeader", BOOLEAN),
    ("responseForwarding", Group(&[("flushInterval", DURATION)])),
    ("serversTransport", One(External)),
];
const HTTP_SERVER: Fields = &[
    ("port", TEXT),
    ("scheme", SCHEME),
    ("weight", COUNT),
    ("preservePath", BOOLEAN),
    ("url", Restricted(OtherAddress, &TEXT)),
];
const COOKIE: Fields = &[
    ("name path domain", TEXT),
    ("secure httpOnly", BOOLEAN),
    ("sameSite", One(Choice(&["none", "lax", "strict"]))),
    ("maxAge", SIGNED),
];
const HTTP_HEALTH_CHECK: Fields = &[
    ("path", One(Path)),
    ("scheme", SCHEME),
    ("mode", One(Choice(&["http", "grpc"]))),
    ("method hostname", TEXT),
    ("status", One(STATUS)),
    ("port", OTHER_PORT),
    ("interval unhealthyInterval", One(Interval)),
    ("timeout", DURATION),
    ("followRedirects", Restricted(OtherAddress, &BOOLEAN)),
    ("headers", Map(Text)),
];
const TCP_BALANCER: Fields = &[
    ("server", Group(&[("port", TEXT), ("tls", BOOLEAN)])),
    ("serversTransport", One(External)),
    ("proxyProtocol", Switch(&[("version", One(Integer(1, 2)))])),
    ("terminationDelay", SIGNED),
    ("healthCheck", Switch(TCP_HEALTH_CHECK)),
];
const TCP_HEALTH_CHECK: Fields = &[
    ("port", OTHER_PORT),
    ("send expect", TEXT),
    ("interval unhealthyInterval", One(Interval)),
    ("timeout", DURATION),
];
const UDP_BALANCER: Fields = &[("server", Group(&[("port", TEXT)]))];

const TCP_MIDDLEWARE: Fields = &[
    ("inFlightConn", Group(&[("amount", COUNT)])),
    ("ipAllowList ipWhiteList", Group(&[("sourceRange", TEXTS)])),
];
const HTTP_MIDDLEWARE: Fields = &[
    ("addPrefix", Group(&[("prefix", TEXT)])),
    ("basicAuth digestAuth", Group(PASSWORD_AUTH)),
    ("buffering", Group(BUFFERING)),
    ("chain", Group(&[("middlewares", MIDDLEWARES)])),
    ("circuitBreaker", Group(CIRCUIT_BREAKER)),
    ("compress", Switch(COMPRESS)),
    ("contentType", Switch(&[("autoDetect", BOOLEAN)])),
    ("encodedCharacters", Group(ENCODED_CHARACTERS)),
    ("errors", Group(ERRORS)),
    (
        "forwardAuth",
        Restricted(OtherAddress, &Group(FORWARD_AUTH)),
    ),
    ("grpcWeb", Group(&[("allowOrigins", TEXTS)])),
    ("headers", Group(HEADERS)),
    (
        "inFlightReq",
        Group(&[("amount", COUNT), ("sourceCriterion", SOURCE)]),
    ),
    ("ipAllowList", Group(IP_ALLOW_LIST)),
    (
        "ipWhiteList",
        Group(&[("sourceRange", TEXTS), ("ipStrategy", Switch(IP_STRATEGY))]),
    ),
    (
        "passTLSClientCert",
        Group(&[("pem", BOOLEAN), ("info", Group(CERTIFICATE))]),
    ),
    ("plugin", Plugin),
    ("rateLimit", Group(RATE_LIMIT)),
    (
        "redirectRegex",
        Group(&[("regex replacement", TEXT), ("permanent", BOOLEAN)]),
    ),
    (
        "redirectScheme",
        Group(&[("scheme port", TEXT), ("permanent", BOOLEAN)]),
    ),
    ("replacePath", Group(&[("path", TEXT)])),
    ("replacePathRegex", Group(&[("regex replacement", TEXT)])),
    ("retry", Group(RETRY)),
    (
        "stripPrefix",
        Group(&[("prefixes", TEXTS), ("forceSlash", BOOLEAN)]),
    ),
    ("stripPrefixRegex", Group(&[("regex", TEXTS)])),
];
const PASSWORD_AUTH: Fields = &[
    ("users", TEXTS),
    ("usersFile", Restricted(File, &TEXT)),
    ("realm headerField", TEXT),
    ("removeHeader", BOOLEAN),
];
const BUFFERING: Fields = &[
    ("maxRequestBodyBytes memRequestBodyBytes", BYTES),
    ("maxResponseBodyBytes memResponseBodyBytes", BYTES),
    ("retryExpression", TEXT),
];
const CIRCUIT_BREAKER: Fields = &[
    ("expression", TEXT),
    ("checkPeriod fallbackDuration recoveryDuration", DURATION),
    ("responseCode", One(STATUS)),
];
const COMPRESS: Fields = &[
    ("excludedContentTypes includedContentTypes encodings", TEXTS),
    ("minResponseBodyBytes", One(Integer(0, 1 << 20))),
    ("defaultEncoding", TEXT),
];
const ENCODED_CHARACTERS: Fields = &[
    ("allowEncodedSlash allowEncodedBackSlash", BOOLEAN),
    ("allowEncodedNullCharacter allowEncodedSemicolon", BOOLEAN),
    ("allowEncodedPercent allowEncodedQuestionMark", BOOLEAN),
    ("allowEncodedHash", BOOLEAN),
];
const ERRORS: Fields = &[
    ("status errorRequestHeaders", TEXTS),
    ("statusRewrites", Map(STATUS)),
    ("service", SERVICE),
    ("query", TEXT),
];
const FORWARD_AUTH: Fields = &[
    ("address authSigninURL", TEXT),
    ("authResponseHeadersRegex headerField", TEXT),
    ("authRequestHeaders authResponseHeaders", TEXTS),
    ("addAuthCookiesToResponse", TEXTS),
    ("trustForwardHeader forwardBody", BOOLEAN),
    ("preserveLocationHeader preserveRequestMethod", BOOLEAN),
    ("maxBodySize maxResponseBodySize", BYTES),
    (
        "tls",
        Group(&[
            ("ca cert key", TEXT),
            ("insecureSkipVerify caOptional", BOOLEAN),
        ]),
    ),
];
const HEADERS: Fields = &[
    ("customRequestHeaders customResponseHeaders", Map(Text)),
    ("sslProxyHeaders", Map(Text)),
    ("accessControlAllowHeaders accessControlAllowMethods", TEXTS),
    ("accessControlAllowOriginList", TEXTS),
    ("accessControlAllowOriginListRegex", TEXTS),
    ("accessControlExposeHeaders", TEXTS),
    ("allowedHosts hostsProxyHeaders", TEXTS),
    ("accessControlMaxAge stsSeconds", SIGNED),
    ("accessControlAllowCredentials addVaryHeader", BOOLEAN),
    ("stsIncludeSubdomains stsPreload forceSTSHeader", BOOLEAN),
    ("frameDeny contentTypeNosniff browserXssFilter", BOOLEAN),
    ("sslRedirect sslTemporaryRedirect sslForceHost", BOOLEAN),
    ("isDevelopment", BOOLEAN),
    ("customFrameOptionsValue customBrowserXSSValue", TEXT),
    ("contentSecurityPolicy publicKey sslHost", TEXT),
    ("contentSecurityPolicyReportOnly", TEXT),
    ("referrerPolicy permissionsPolicy featurePolicy", TEXT),
];
const IP_ALLOW_LIST: Fields = &[
    ("sourceRange", TEXTS),
    ("ipStrategy", Switch(IP_STRATEGY)),
    ("rejectStatusCode", One(STATUS)),
];
const IP_STRATEGY: Fields = &[
    ("depth", COUNT),
    ("excludedIPs", TEXTS),
    ("ipv6Subnet", One(Integer(0, 128))),
];
const SOURCE: Shape = Group(&[
    ("ipStrategy", Group(IP_STRATEGY)),
    ("requestHeaderName", TEXT),
    ("requestHost", BOOLEAN),
]);
const CERTIFICATE: Fields = &[
    ("notAfter notBefore sans serialNumber", BOOLEAN),
    (
        "subject",
        Group(&[(NAME_PARTS, BOOLEAN), ("organizationalUnit", BOOLEAN)]),
    ),
    ("issuer", Group(&[(NAME_PARTS, BOOLEAN)])),
];
const NAME_PARTS: &str =
    "country province locality organization commonName serialNumber domainComponent";
const RATE_LIMIT: Fields = &[
    ("average burst", COUNT),
    ("period", DURATION),
    ("sourceCriterion", SOURCE),
    ("redis", Restricted(OtherAddress, &Group(REDIS))),
];
const REDIS: Fields = &[
    ("endpoints", TEXTS),
    ("username password", TEXT),
    ("db", COUNT),
    (
        "poolSize minIdleConns maxActiveConns",
        One(Integer(0, 1000)),
    ),
    ("readTimeout writeTimeout dialTimeout", DURATION),
    (
        "tls",
        Group(&[("ca cert key", TEXT), ("insecureSkipVerify", BOOLEAN)]),
    ),
];
const RETRY: Fields = &[
    ("attempts", One(Integer(1, 100))),
    ("timeout initialInterval", DURATION),
    ("maxRequestBodyBytes", BYTES),
    ("status", TEXTS),
    ("disableRetryOnNetworkError", BOOLEAN),
    ("retryNonIdempotentMethod", BOOLEAN),
];
