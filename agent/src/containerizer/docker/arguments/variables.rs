//! Environment options of `docker create` and `docker exec`.
//!
//! Other users can read the arguments of the *client*, the program `docker`. So a secret is passed in the first of these
//! ways that is possible:
//!
//! 1. In a private file for `--env-file`, if it fits into one line.
//! 2. In the client's own environment, unless its name, such as `LD_PRELOAD`, would affect the client, which runs as root.
//! 3. As an argument, like any other variable.

use std::io::{self, Write};
use std::path::Path;

use crate::os::files;

/// The client reads lines of up to 64 KiB (`bufio.Scanner` in `opts/file.go` of docker/cli).
const LINE_BYTES_MAX: usize = 60_000;

/// Read by the dynamic loader and libc (ld.so(8), "Secure-execution mode"), by shells that wrap the client, by Go's
/// runtime, and by the client (docker(1), "Environment variables"). A name that ends with `_` is a prefix.
const CLIENT_VARIABLES: [&str; 43] = [
    "LD_",
    "GLIBC_",
    "GCONV_",
    "MALLOC_",
    "GETCONF_DIR",
    "HOSTALIASES",
    "LOCALDOMAIN",
    "LOCPATH",
    "NLSPATH",
    "RES_OPTIONS",
    "RESOLV_HOST_CONF",
    "TMPDIR",
    "TZDIR",
    "PATH",
    "HOME",
    "XDG_",
    "BASH_",
    "BASHOPTS",
    "SHELLOPTS",
    "ENV",
    "IFS",
    "PS4",
    "GODEBUG",
    "GOTRACEBACK",
    "OTEL_",
    "DOCKER_CLI_",
    "DOCKER_CONFIG",
    "DOCKER_CONTEXT",
    "DOCKER_HOST",
    "DOCKER_CERT_PATH",
    "DOCKER_TLS",
    "DOCKER_TLS_VERIFY",
    "DOCKER_API_VERSION",
    "DOCKER_CONTENT_TRUST",
    "DOCKER_CONTENT_TRUST_",
    "CONTAINERS_",
    "CONTAINER_",
    "PODMAN_",
    "REGISTRY_AUTH_FILE",
    "DOCKER_CUSTOM_HEADERS",
    "DOCKER_DEFAULT_PLATFORM",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
];

/// The options and secrets that set a container's environment.
#[derive(Debug, Default)]
pub(crate) struct EnvOptions {
    pub(crate) options: Vec<String>,
    pub(crate) secrets: Secrets,
}

/// Variables whose values are not among the options.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Secrets {
    /// For `--env-file`.
    pub(super) lines: Vec<String>,
    /// Variables for the client's environment, which the options only name.
    pub(crate) environment: Vec<(String, String)>,
}

impl EnvOptions {
    /// Adds a variable. A secret that fits neither the file nor the client's environment becomes a plain option.
    pub(crate) fn add(&mut self, name: String, value: String, is_secret: bool) {
        let line = format!("{name}={value}");
        let has_plain_name = name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        if is_secret && has_plain_name && fits_env_file(&line) {
            self.secrets.lines.push(line);
        } else if is_secret && is_ignored_by_client(&name) {
            self.options.push(format!("--env={name}"));
            self.secrets.environment.push((name, value));
        } else {
            self.options.push(format!("--env={line}"));
        }
    }
}

impl Secrets {
    /// The texts that hold their values.
    pub(crate) fn texts_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let values = self.environment.iter_mut().map(|(_, value)| value);
        self.lines.iter_mut().chain(values)
    }

    /// Writes the file for `--env-file`, if one is needed, and returns that option.
    ///
    /// # Errors
    /// Any I/O error.
    pub(crate) fn write(&self, path: &Path) -> io::Result<Option<String>> {
        if self.lines.is_empty() {
            return Ok(None);
        }
        path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        writeln!(files::create_private(path)?, "{}", self.lines.join("\n"))?;
        Ok(Some(format!("--env-file={}", path.display())))
    }
}

fn fits_env_file(line: &str) -> bool {
    line.len() <= LINE_BYTES_MAX && !line.contains(['\n', '\r'])
}

/// Whether a variable can be put into the client's environment without changing what the client does.
fn is_ignored_by_client(name: &str) -> bool {
    let matches =
        |pattern: &&str| name == *pattern || (pattern.ends_with('_') && name.starts_with(pattern));
    !name.contains('=') && !CLIENT_VARIABLES.iter().any(matches)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_variable_of_a_task_steers_the_client() {
        let mut variables = EnvOptions::default();
        for name in [
            "LD_PRELOAD",
            "DOCKER_CONFIG",
            "PATH=/mine:",
            "DOCKER_PASSWORD",
        ] {
            variables.add(name.to_owned(), "x\n".to_owned(), true);
        }
        variables.add("HTTP_PROXY".to_owned(), "x".to_owned(), true);
        assert_eq!(
            variables.secrets.environment,
            [("DOCKER_PASSWORD".to_owned(), "x\n".to_owned())]
        );
        assert_eq!(variables.secrets.lines, ["HTTP_PROXY=x"]);
        assert_eq!(variables.options[0], "--env=LD_PRELOAD=x\n");
    }
}
