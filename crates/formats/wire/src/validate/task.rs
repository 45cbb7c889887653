//! Validation of a task's command, environment, health check and check. Masters refuse an invalid task; the agent
//! validates it again, to get the types of the checks and because it does not trust its input.

use std::path::Path;

use super::InvalidTask;
use crate::path;
use crate::v1::environment::Variable;
use crate::v1::environment::variable::Type as VariableType;
use crate::v1::secret::Type as SecretType;
use crate::v1::{
    CheckInfo, CommandInfo, ContainerInfo, Environment, HealthCheck, check_info, health_check,
};

/// Checks that a command can run in `container`. A container's image may provide its own command, which is selected by
/// `shell` false with nothing else set (Mesos 1.11, docker/docker.cpp).
///
/// # Errors
/// The reason, for the message of a TASK_ERROR.
pub fn command_in_container(
    command: &CommandInfo,
    container: Option<&ContainerInfo>,
) -> Result<(), InvalidTask> {
    if container.is_some_and(crate::abilities::has_image) && command.shell == Some(false) {
        return validate_uris_and_environment(command);
    }
    self::command(command)
}

/// Checks that a command can be run.
///
/// # Errors
/// What is wrong, for the message of a TASK_ERROR.
pub fn command(command: &CommandInfo) -> Result<(), InvalidTask> {
    let shell = command.shell.unwrap_or(true);
    // An empty command is valid and succeeds; jobs that only join dependencies use it.
    if shell && command.value.is_none() {
        return Err(InvalidTask(
            "Shell command 'value' is not specified".to_owned(),
        ));
    }
    if !shell && command.value.is_none() && command.arguments.is_empty() {
        return Err(InvalidTask(
            "Command has neither 'value' nor 'arguments'".to_owned(),
        ));
    }
    validate_uris_and_environment(command)
}

/// Checks the URIs and the environment, which do not depend on `shell`.
pub(super) fn validate_uris_and_environment(command: &CommandInfo) -> Result<(), InvalidTask> {
    for uri in &command.uris {
        if uri.value.trim().is_empty() {
            return Err(InvalidTask("A URI has no 'value'".to_owned()));
        }
        let output_file = uri.output_file.as_deref().map(Path::new);
        if output_file.is_some_and(|path| path::normalize_relative(path).is_none()) {
            return Err(InvalidTask(format!(
                "'output_file' of the URI '{}' is not a path within the sandbox",
                uri.value
            )));
        }
    }
    if let Some(environment) = &command.environment {
        validate_environment(environment)?;
    }
    Ok(())
}

fn validate_environment(environment: &Environment) -> Result<(), InvalidTask> {
    for variable in &environment.variables {
        let name = &variable.name;
        if name.is_empty() || name.contains(['=', '\0']) {
            return Err(InvalidTask(format!(
                "Environment variable has the bad name '{name}'"
            )));
        }
        match variable.r#type() {
            VariableType::Secret => validate_secret_variable(variable)?,
            VariableType::Value => validate_plain_variable(variable)?,
            VariableType::Unknown => {
                return Err(InvalidTask(format!(
                    "Environment variable '{name}' is neither of type VALUE nor SECRET"
                )));
            }
        }
    }
    Ok(())
}

fn validate_plain_variable(variable: &Variable) -> Result<(), InvalidTask> {
    let name = &variable.name;
    if variable.secret.is_some() {
        return Err(InvalidTask(format!(
            "Environment variable '{name}' of type 'VALUE' must not have a secret set"
        )));
    }
    match &variable.value {
        None => Err(InvalidTask(format!(
            "Environment variable '{name}' has no 'value'"
        ))),
        Some(value) if value.contains('\0') => Err(InvalidTask(format!(
            "Environment variable '{name}' contains a zero byte"
        ))),
        Some(_) => Ok(()),
    }
}

/// Checks a secret variable. Errors name the variable, never its content.
fn validate_secret_variable(variable: &Variable) -> Result<(), InvalidTask> {
    let invalid = |defect: &str| {
        let name = &variable.name;
        Err(InvalidTask(format!(
            "Environment variable '{name}' of type 'SECRET' {defect}"
        )))
    };
    let Some(secret) = &variable.secret else {
        return invalid("must have a secret set");
    };
    if variable.value.is_some() {
        return invalid("must not have a value set");
    }
    if secret.r#type() == SecretType::Reference || secret.reference.is_some() {
        return invalid(
            "names a secret by reference, which the masters resolve only for apps and jobs, and only while they can read it",
        );
    }
    match &secret.value {
        None => invalid("has a secret without a value"),
        Some(value) if value.data.contains(&0) => {
            invalid("specifies a secret containing null bytes, which is not allowed")
        }
        Some(value) if std::str::from_utf8(&value.data).is_err() => {
            invalid("specifies a secret that is not UTF-8")
        }
        Some(_) => Ok(()),
    }
}

/// Validates a health check and returns its type. Without `type`, that is inferred from the one field that is set.
///
/// # Errors
/// What is wrong, for the message of a TASK_ERROR.
pub fn health_check(check: &HealthCheck) -> Result<health_check::Type, InvalidTask> {
    use health_check::Type;
    let kind = match check.r#type {
        Some(number) => Type::try_from(number).unwrap_or(Type::Unknown),
        None => match (&check.command, &check.http, &check.tcp) {
            (Some(_), None, None) => Type::Command,
            (None, Some(_), None) => Type::Http,
            (None, None, Some(_)) => Type::Tcp,
            _ => Type::Unknown,
        },
    };
    match kind {
        Type::Unknown => {
            return Err(InvalidTask(
                "'health_check.type' is not one of COMMAND, HTTP and TCP".to_owned(),
            ));
        }
        Type::Command => {
            let part = require_check_field(check.command.as_ref(), "health_check.command")?;
            command(part)
                .map_err(|error| InvalidTask(format!("'health_check.command': {error}")))?;
        }
        Type::Http => {
            let http = require_check_field(check.http.as_ref(), "health_check.http")?;
            validate_port(http.port, "health_check.http.port")?;
            validate_http_path(http.path.as_deref(), "health_check.http.path")?;
            let scheme = http.scheme.as_deref().unwrap_or("http");
            if scheme != "http" && scheme != "https" {
                return Err(InvalidTask(format!(
                    "'health_check.http.scheme' is '{scheme}', not http or https"
                )));
            }
        }
        Type::Tcp => {
            let tcp = require_check_field(check.tcp.as_ref(), "health_check.tcp")?;
            validate_port(tcp.port, "health_check.tcp.port")?;
        }
    }
    for (value, field) in [
        (check.delay_seconds, "health_check.delay_seconds"),
        (check.interval_seconds, "health_check.interval_seconds"),
        (check.timeout_seconds, "health_check.timeout_seconds"),
        (
            check.grace_period_seconds,
            "health_check.grace_period_seconds",
        ),
    ] {
        validate_duration_seconds(value, field)?;
    }
    Ok(kind)
}

/// Validates a check and returns its type, which must be set. Unlike a health check, a check only reports its result,
/// and never kills the task.
///
/// # Errors
/// What is wrong, for the message of a TASK_ERROR.
pub fn check(check: &CheckInfo) -> Result<check_info::Type, InvalidTask> {
    use check_info::Type;
    let kind = check.r#type();
    match kind {
        Type::Unknown => {
            return Err(InvalidTask(
                "'check.type' is not one of COMMAND, HTTP and TCP".to_owned(),
            ));
        }
        Type::Command => {
            let part = require_check_field(check.command.as_ref(), "check.command")?;
            command(&part.command)
                .map_err(|error| InvalidTask(format!("'check.command': {error}")))?;
        }
        Type::Http => {
            let http = require_check_field(check.http.as_ref(), "check.http")?;
            validate_port(http.port, "check.http.port")?;
            validate_http_path(http.path.as_deref(), "check.http.path")?;
        }
        Type::Tcp => {
            let tcp = require_check_field(check.tcp.as_ref(), "check.tcp")?;
            validate_port(tcp.port, "check.tcp.port")?;
        }
    }
    for (value, field) in [
        (check.delay_seconds, "check.delay_seconds"),
        (check.interval_seconds, "check.interval_seconds"),
        (check.timeout_seconds, "check.timeout_seconds"),
    ] {
        validate_duration_seconds(value, field)?;
    }
    Ok(kind)
}

fn require_check_field<'a, T>(part: Option<&'a T>, field: &str) -> Result<&'a T, InvalidTask> {
    part.ok_or_else(|| {
        InvalidTask(format!(
            "'{field}' is missing, which the type of the check asks for"
        ))
    })
}

fn validate_port(port: u32, field: &str) -> Result<(), InvalidTask> {
    match port {
        1..=65_535 => Ok(()),
        _ => Err(InvalidTask(format!(
            "'{field}' is {port}, which is no port"
        ))),
    }
}

fn validate_http_path(path: Option<&str>, field: &str) -> Result<(), InvalidTask> {
    match path {
        Some(path) if !path.starts_with('/') => Err(InvalidTask(format!(
            "'{field}' is '{path}', which does not begin with '/'"
        ))),
        _ => Ok(()),
    }
}

/// The longest span in seconds: some 30,000 years, and safe to compute with.
const SECONDS_MAX: f64 = 1e12;

fn validate_duration_seconds(seconds: Option<f64>, field: &str) -> Result<(), InvalidTask> {
    match seconds {
        Some(seconds) if !(0.0..=SECONDS_MAX).contains(&seconds) => Err(InvalidTask(format!(
            "'{field}' is {seconds}, which is no span of time"
        ))),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ContentType, decode};

    fn health(json: &str) -> Result<health_check::Type, InvalidTask> {
        health_check(&decode(ContentType::Json, json.as_bytes()).expect("it decodes"))
    }

    fn checked(json: &str) -> Result<check_info::Type, InvalidTask> {
        check(&decode(ContentType::Json, json.as_bytes()).expect("it decodes"))
    }

    #[test]
    fn complete_checks_have_a_type() {
        use health_check::Type;
        for (json, kind) in [
            (
                r#"{"type":"COMMAND","command":{"value":"true"}}"#,
                Type::Command,
            ),
            (r#"{"command":{"value":"true"}}"#, Type::Command),
            (
                r#"{"http":{"port":80,"path":"/x","scheme":"https"}}"#,
                Type::Http,
            ),
            (
                r#"{"type":"TCP","tcp":{"port":1},"delay_seconds":0}"#,
                Type::Tcp,
            ),
        ] {
            assert_eq!(health(json), Ok(kind), "{json}");
        }
        let tcp = checked(r#"{"type":"TCP","tcp":{"port":1}}"#);
        assert_eq!(tcp, Ok(check_info::Type::Tcp));
    }

    #[test]
    fn an_invalid_check_is_refused_with_the_name_of_the_field() {
        for (json, field) in [
            ("{}", "health_check.type"),
            (r#"{"type":"UNKNOWN"}"#, "health_check.type"),
            (r#"{"type":"HTTP"}"#, "health_check.http"),
            (
                r#"{"http":{"port":1},"tcp":{"port":1}}"#,
                "health_check.type",
            ),
            (r#"{"http":{"port":0}}"#, "health_check.http.port"),
            (r#"{"tcp":{"port":65536}}"#, "health_check.tcp.port"),
            (
                r#"{"http":{"port":1,"path":"x"}}"#,
                "health_check.http.path",
            ),
            (
                r#"{"http":{"port":1,"scheme":"ftp"}}"#,
                "health_check.http.scheme",
            ),
            (r#"{"command":{}}"#, "health_check.command"),
            (
                r#"{"tcp":{"port":1},"delay_seconds":-1}"#,
                "health_check.delay_seconds",
            ),
            (
                r#"{"tcp":{"port":1},"timeout_seconds":1e300}"#,
                "health_check.timeout_seconds",
            ),
        ] {
            let error = health(json).expect_err(json).to_string();
            assert!(error.contains(&format!("'{field}'")), "{json}: {error}");
        }
        for (json, field) in [
            ("{}", "check.type"),
            (r#"{"type":"COMMAND"}"#, "check.command"),
            (
                r#"{"type":"HTTP","http":{"port":1,"path":""}}"#,
                "check.http.path",
            ),
            (
                r#"{"type":"TCP","tcp":{"port":1},"interval_seconds":-0.5}"#,
                "check.interval_seconds",
            ),
        ] {
            let error = checked(json).expect_err(json).to_string();
            assert!(error.contains(&format!("'{field}'")), "{json}: {error}");
        }
    }

    #[test]
    fn a_command_is_complete_and_its_variables_have_values() {
        let run =
            |json: &str| command(&decode(ContentType::Json, json.as_bytes()).expect("it decodes"));
        for good in [
            r#"{"value":"true"}"#,
            r#"{"value":""}"#,
            r#"{"value":"x","uris":[{"value":"/a","output_file":"b/../c"}]}"#,
            r#"{"value":"x","environment":{"variables":[{"name":"A","type":"SECRET",
               "secret":{"type":"VALUE","value":{"data":"QQ=="}}}]}}"#,
            r#"{"shell":false,"arguments":["true"]}"#,
            r#"{"value":"x","environment":{"variables":[{"name":"A","value":""}]}}"#,
        ] {
            assert_eq!(run(good), Ok(()), "{good}");
        }
        for (bad, part) in [
            ("{}", "'value'"),
            (r#"{"shell":false}"#, "'arguments'"),
            (r#"{"value":"x","uris":[{"value":" "}]}"#, "no 'value'"),
            (
                r#"{"value":"x","uris":[{"value":"/a","output_file":"../b"}]}"#,
                "within the sandbox",
            ),
            (
                r#"{"value":"x","uris":[{"value":"/a","output_file":"/b"}]}"#,
                "within the sandbox",
            ),
            (
                r#"{"value":"x","environment":{"variables":[{"name":"","value":""}]}}"#,
                "name ''",
            ),
            (
                r#"{"value":"x","environment":{"variables":[{"name":"A"}]}}"#,
                "'A' has no",
            ),
        ] {
            let error = run(bad).expect_err(bad).to_string();
            assert!(error.contains(part), "{bad}: {error}");
        }
    }

    #[test]
    fn a_bad_variable_is_named_and_its_secret_is_not_quoted() {
        let run = |variable: &str| {
            let json = format!(r#"{{"value":"x","environment":{{"variables":[{variable}]}}}}"#);
            command(&decode(ContentType::Json, json.as_bytes()).expect("it decodes"))
        };
        for (more, part) in [
            (r#""type":"SECRET""#, "must have a secret"),
            (
                r#""type":"SECRET","value":"hunter2","secret":{"value":{"data":"QQ=="}}"#,
                "must not have a value",
            ),
            (
                r#""type":"SECRET","secret":{"type":"VALUE"}"#,
                "without a value",
            ),
            (
                r#""type":"SECRET","secret":{"type":"REFERENCE","reference":{"name":"hunter2"}}"#,
                "by reference",
            ),
            (
                r#""type":"SECRET","secret":{"value":{"data":"QQBB"}}"#,
                "null bytes",
            ),
            (
                r#""type":"SECRET","secret":{"value":{"data":"/w=="}}"#,
                "not UTF-8",
            ),
            (r#""value":"hunter2","secret":{}"#, "must not have a secret"),
            (r#""type":"UNKNOWN","value":"hunter2""#, "neither of type"),
        ] {
            let error = run(&format!(r#"{{"name":"A",{more}}}"#))
                .expect_err(more)
                .to_string();
            assert!(
                error.contains("'A'") && error.contains(part),
                "{more}: {error}"
            );
            assert!(!error.contains("hunter2"), "{more}: {error}");
        }
    }
}
