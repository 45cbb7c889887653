//! Environment variables common to all commands, and those of a `CommandInfo`.

use regency_wire::v1;

use super::context::LaunchContext;
use crate::os::process::PATH_DEFAULT;

/// The variables that every command gets.
pub(crate) fn common_variables(
    context: &LaunchContext,
) -> impl Iterator<Item = (String, String)> + '_ {
    let ip = context.address.ip().to_string();
    let defaults = [("PATH", PATH_DEFAULT.to_owned()), ("LIBPROCESS_IP", ip)];
    owned_variables(defaults).chain(context.environment.iter().cloned())
}

/// Converts pairs of name and value to owned variables.
pub(crate) fn owned_variables<const N: usize>(
    variables: [(&str, String); N],
) -> impl Iterator<Item = (String, String)> {
    variables
        .map(|(name, value)| (name.to_owned(), value))
        .into_iter()
}

/// The variables of a `CommandInfo`: secret ones, then plain ones, which override them (Mesos, containerizer.cpp).
pub(crate) fn command_variables(
    command: &v1::CommandInfo,
) -> impl Iterator<Item = (String, String)> + '_ {
    secret_variables(command).chain(plain_variables(command))
}

/// The variables of a `CommandInfo` whose values are secrets.
pub(crate) fn secret_variables(
    command: &v1::CommandInfo,
) -> impl Iterator<Item = (String, String)> + '_ {
    variables(command).filter_map(|variable| {
        let value = variable.secret.as_ref()?.value.as_ref()?;
        // The task's validation has checked that the value is UTF-8.
        let value = String::from_utf8_lossy(&value.data).into_owned();
        Some((variable.name.clone(), value))
    })
}

/// The variables of a `CommandInfo` that are no secrets.
pub(crate) fn plain_variables(
    command: &v1::CommandInfo,
) -> impl Iterator<Item = (String, String)> + '_ {
    let plain = variables(command).filter(|variable| variable.secret.is_none());
    plain.map(|variable| {
        let value = variable.value.clone().unwrap_or_default();
        (variable.name.clone(), value)
    })
}

fn variables(command: &v1::CommandInfo) -> impl Iterator<Item = &v1::environment::Variable> {
    let environment = command.environment.iter();
    environment.flat_map(|environment| &environment.variables)
}
