//! The hints for unknown fields in the definition of an app or job, such as "did you mean cmd?".

use regency_workload::schema::FieldType;

/// Field names of Kubernetes, Compose and Nomad, and fields at the wrong level, each with the field to suggest.
const APP_FIELD_SUGGESTIONS: [(&str, &str); 19] = [
    ("command", "cmd"),
    ("count", "instances"),
    ("cpu", "cpus"),
    ("depends_on", "dependencies"),
    ("docker", "container.docker"),
    ("entrypoint", "cmd"),
    ("environment", "env"),
    ("forcePullImage", "container.docker.forcePullImage"),
    ("healthCheck", "healthChecks"),
    ("healthcheck", "healthChecks"),
    ("image", "container.docker.image"),
    ("memory", "mem"),
    ("name", "id"),
    ("network", "networks"),
    ("portMappings", "container.portMappings"),
    ("privileged", "container.docker.privileged"),
    ("replicas", "instances"),
    ("resources", "cpus and mem"),
    ("volumes", "container.volumes"),
];

/// The same for jobs, also with the names of Chronos.
const JOB_FIELD_SUGGESTIONS: [(&str, &str); 14] = [
    ("backoffLimit", "retries"),
    ("command", "cmd, below run"),
    ("cpu", "cpus"),
    ("cron", "schedules"),
    ("dependsOn", "dependencies"),
    ("depends_on", "dependencies"),
    ("environment", "env"),
    ("image", "docker.image, below run"),
    ("instances", "count"),
    ("memory", "mem"),
    ("name", "id"),
    ("parents", "dependencies"),
    ("timeout", "timeoutSeconds"),
    ("uris", "artifacts"),
];

/// The suggestions for an object, whose known fields tell what it is.
fn suggestions_for(has_field: impl Fn(&str) -> bool) -> &'static [(&'static str, &'static str)] {
    let is_part_of_job = has_field("run") || has_field("artifacts");
    let is_part_of_app = has_field("cmd") || has_field("docker");
    if is_part_of_job {
        &JOB_FIELD_SUGGESTIONS
    } else if is_part_of_app {
        &APP_FIELD_SUGGESTIONS
    } else {
        &[]
    }
}

/// Whether `key` is at most one edit away from `name`, ignoring case and separators. Short keys never match.
pub(crate) fn is_misspelling(key: &str, name: &str) -> bool {
    let normalize = |text: &str| text.to_lowercase().replace(['_', '-'], "");
    key.len() > 3 && strsim::osa_distance(&normalize(key), &normalize(name)) <= 1
}

/// The end of the warning about an unknown field, with the field that was probably meant.
pub(crate) fn unknown_field_hint(key: &str, field_type: &FieldType) -> String {
    let FieldType::Object(fields) = field_type else {
        return String::new();
    };
    if field_type
        .field("run")
        .is_some_and(|run| run.field(key).is_some())
    {
        return "; it belongs below run".to_owned();
    }
    let suggestion = suggestions_for(|name| fields.contains_key(name))
        .iter()
        .find(|(written, _)| *written == key)
        .map(|(_, meant)| *meant);
    let similar_name = fields
        .keys()
        .map(String::as_str)
        .find(|name| is_misspelling(key, name));
    suggestion
        .or(similar_name)
        .map(|field| format!("; did you mean {field}?"))
        .unwrap_or_default()
}
