//! Support for `MESOS_*` environment variables, which set flags in Mesos (`FlagsBase::load` in stout's
//! `flags/flags.hpp`).
//!
//! A variable that restricts access or resources is applied, or else prevents the start. Other variables that name a
//! Regency flag are logged as ignored.

mod unsupported;

use std::ffi::OsString;

use anyhow::bail;
use clap::parser::ValueSource;
use clap::{ArgMatches, Command};

use self::unsupported::UnsupportedSetting;

const PREFIX: &str = "MESOS_";
const MASTER_AND_AGENT: &[&str] = &["master", "agent"];

/// The variables that are applied, in lower case and without the prefix. Each sets the flag of the same name, if the
/// command has one.
const APPLIED_VARIABLES: [&str; 15] = [
    "acls",
    "credentials",
    "authenticate_agents",
    "authenticate_frameworks",
    "authenticate_http_frameworks",
    "authenticate_http_readonly",
    "authenticate_http_readwrite",
    "authenticate_http_executors",
    "http_framework_authenticators",
    "jwt_secret_key",
    "credential",
    "isolation",
    "enforce_container_disk_quota",
    "cgroups_enable_cfs",
    "cgroups_limit_swap",
];
/// Aliases in Mesos (`src/master/flags.cpp`, `src/slave/flags.cpp`), each with Regency's name.
const ALIASES: [(&str, &str); 5] = [
    ("authenticate", "authenticate_frameworks"),
    ("authenticate_slaves", "authenticate_agents"),
    ("authenticate_http", "authenticate_http_readwrite"),
    ("executor_secret_key", "jwt_secret_key"),
    ("http_credentials", "credentials"),
];

/// The flags derived from `MESOS_*` variables, and the names of the variables that were applied or ignored.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct MesosVariables {
    /// To be added to the command line.
    pub(crate) arguments: Vec<String>,
    applied: Vec<String>,
    ignored: Vec<String>,
}

impl MesosVariables {
    /// Evaluates the variables for a command line of `program`. An explicit flag takes precedence.
    ///
    /// # Errors
    /// Names the variable that prevents the start, and the remedy.
    pub(crate) fn from_environment(
        program: &Command,
        arguments: &[OsString],
        environment: impl Iterator<Item = (OsString, OsString)>,
    ) -> anyhow::Result<Self> {
        let lossy = |text: OsString| text.to_string_lossy().into_owned();
        let environment = environment.map(|(name, value)| (lossy(name), lossy(value)));
        let mut environment: Vec<_> = environment
            .filter(|(name, _)| name.starts_with(PREFIX))
            .collect();
        environment.sort();
        let mut variables = Self::default();
        if environment.is_empty() {
            return Ok(variables);
        }
        // Errors in the command line are reported when it is parsed again.
        let matches = program
            .clone()
            .ignore_errors(true)
            .try_get_matches_from(arguments);
        if let Ok(matches) = &matches
            && let Some((name, flags)) = matches
                .subcommand()
                .filter(|(name, _)| MASTER_AND_AGENT.contains(name))
            && let Some(command) = program.find_subcommand(name)
        {
            for (variable, value) in &environment {
                variables.add(command, flags, variable, value)?;
            }
        }
        Ok(variables)
    }

    /// Turns one variable into an argument, records it as ignored, or refuses it. `flags` is the given command line.
    fn add(
        &mut self,
        command: &Command,
        flags: &ArgMatches,
        variable: &str,
        value: &str,
    ) -> anyhow::Result<()> {
        // Mesos takes the name in any case.
        let name = variable[PREFIX.len()..].to_lowercase();
        let name = ALIASES
            .iter()
            .find(|(alias, _)| *alias == name)
            .map_or(&*name, |(_, own_name)| own_name);
        if let Some(setting) = UnsupportedSetting::find(command.get_name(), name) {
            return setting.check_is_harmless(variable, value);
        }
        let Some(flag) = command.get_arguments().find(|flag| flag.get_id() == name) else {
            return Ok(());
        };
        let is_set_explicitly = !matches!(
            flags.value_source(name),
            None | Some(ValueSource::DefaultValue)
        );
        // A flag may declare this very variable as its `env`.
        let is_read_by_clap = flag.get_env().is_some_and(|own| own == variable);
        if is_set_explicitly || is_read_by_clap {
            return Ok(());
        }
        let Some(long) = flag.get_long() else {
            return Ok(());
        };
        let is_switch = flag.get_value_parser().type_id() == clap::value_parser!(bool).type_id();
        let value = match value {
            // In Mesos an empty switch is on.
            "" if is_switch => "true",
            _ if is_switch => spell_out_boolean(value),
            _ => value,
        };
        if !APPLIED_VARIABLES.contains(&name) {
            self.ignored.push(variable.to_owned());
        } else if is_switch && !["true", "false"].contains(&value) {
            bail!("{variable} is '{value}'; set it to true or false");
        } else if !value.is_empty() {
            self.push_argument_once(variable, long, value)?;
            self.applied.push(variable.to_owned());
        }
        Ok(())
    }

    /// Adds `--long=value`. Fails if an alias of `variable` has given that flag another value.
    fn push_argument_once(
        &mut self,
        variable: &str,
        long: &str,
        value: &str,
    ) -> anyhow::Result<()> {
        let argument = format!("--{long}={value}");
        let earlier = self
            .arguments
            .iter()
            .find(|it| it.starts_with(&format!("--{long}=")));
        match earlier {
            None => self.arguments.push(argument),
            Some(earlier) if *earlier == argument => {}
            Some(_) => {
                bail!("{variable} and another variable set --{long} differently; unset one");
            }
        }
        Ok(())
    }

    pub(crate) fn log(&self) {
        if !self.applied.is_empty() {
            tracing::info!("read flags from {}", self.applied.join(", "));
        }
        if !self.ignored.is_empty() {
            tracing::warn!(
                "ignored {}; give these settings as flags",
                self.ignored.join(", ")
            );
        }
    }
}

/// Mesos also takes 1 and 0 for true and false.
fn spell_out_boolean(value: &str) -> &str {
    match value {
        "1" => "true",
        "0" => "false",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use clap::{Arg, CommandFactory as _};

    use super::*;

    fn read(line: &str, environment: &str) -> anyhow::Result<MesosVariables> {
        let arguments: Vec<_> = line.split(' ').map(OsString::from).collect();
        let pairs = environment.split(' ').filter_map(|it| it.split_once('='));
        let environment = pairs.map(|(name, value)| (format!("MESOS_{name}").into(), value.into()));
        MesosVariables::from_environment(&crate::Program::command(), &arguments, environment)
    }

    #[test]
    fn a_restricting_variable_becomes_a_flag_unless_the_flag_is_given() {
        let environment = "ACLS=/a authenticate_http_readwrite=1 AUTHENTICATE=true CREDENTIALS=/c PORT=1 SANDBOX=/s \
                           WHITELIST=* ISOLATION=process RESOURCES=cpus:1";
        let master = read("regency master --credentials /own", environment).unwrap();
        let expected = [
            "--acls=/a",
            "--authenticate-frameworks=true",
            "--authenticate-http-readwrite=true",
        ];
        assert_eq!(master.arguments, expected);
        assert_eq!(master.ignored, ["MESOS_PORT"]);
        let agent = read("regency agent --port 2", environment).unwrap();
        assert!(
            agent.arguments.contains(&"--isolation=process".to_owned()) && agent.ignored.is_empty(),
            "{agent:?}"
        );
        assert_eq!(
            read("regency ps", "ROLES=a").unwrap(),
            MesosVariables::default()
        );
    }

    #[test]
    fn an_unsupported_or_invalid_variable_prevents_the_start_and_is_named() {
        for (command, environment) in [
            ("master", "ROOT_SUBMISSIONS=false"),
            ("master", "AUTHENTICATE_AGENTS=yes"),
            ("master", "AUTHENTICATE_SLAVES=1 AUTHENTICATE_AGENTS=0"),
            ("agent", "FIREWALL_RULES={}"),
        ] {
            let error = read(&format!("regency {command}"), environment)
                .unwrap_err()
                .to_string();
            let (name, _) = environment.split_once('=').unwrap();
            assert!(error.starts_with(&format!("MESOS_{name} ")), "{error}");
        }
    }

    #[test]
    fn every_variable_that_is_read_has_its_flag() {
        let program = crate::Program::command();
        let commands = MASTER_AND_AGENT
            .iter()
            .filter_map(|name| program.find_subcommand(name));
        let flags: Vec<_> = commands
            .flat_map(Command::get_arguments)
            .map(Arg::get_id)
            .collect();
        for name in APPLIED_VARIABLES {
            assert!(flags.iter().any(|flag| *flag == name), "{name}");
        }
    }
}
