//! The warnings about a definition that is valid, but may not do what was meant.

use regency_workload::constraint::Constraint;
use regency_workload::template::{EnvValue, upstream_variables};

use crate::{Catalog, Definition, Deployment, PathId, Rights};

/// Most warnings of one request; the others are counted.
const WARNINGS_MAX: usize = 100;
/// The least number of instances that is warned of as too many for the agents.
const OVERSIZED_COUNT_MIN: usize = 10;
/// An app with one instance on each host is warned of only if its count exceeds this many times the number of agents.
const OVERSIZED_FACTOR: usize = 2;

impl Catalog {
    /// The warnings of one app.
    #[must_use]
    pub fn warnings(&self, definition: &Definition, rights: &dyn Rights) -> Vec<String> {
        let mut warnings = self.discovery_warnings(definition, rights);
        let missing = self.missing_dependencies(definition).take(WARNINGS_MAX);
        warnings.extend(missing.map(|path| format!("it depends on {path}, which is no app and no group with apps, so nothing is waited for")));
        warnings.extend(self.placement_warning(definition));
        warnings.extend(args_warning(definition));
        warnings.extend(env_warning(definition));
        warnings
    }

    /// The warnings of all apps that a request has named, each with the id of its app.
    #[must_use]
    pub fn request_warnings(&self, request: &Deployment, rights: &dyn Rights) -> Vec<String> {
        let definitions = request
            .scope
            .iter()
            .filter_map(|id| Some((id, self.app(id, rights).ok()?.1)));
        let mut all = definitions.flat_map(|(id, definition)| {
            self.warnings(definition, rights)
                .into_iter()
                .map(move |text| format!("{id}: {text}"))
        });
        let mut warnings: Vec<String> = all.by_ref().take(WARNINGS_MAX).collect();
        let n_more = all.count();
        if n_more > 0 {
            warnings.push(format!(
                "and {n_more} more; see 'regency service status APP'"
            ));
        }
        warnings
    }

    fn missing_dependencies<'a>(
        &'a self,
        definition: &'a Definition,
    ) -> impl Iterator<Item = &'a PathId> {
        let groups = definition
            .app
            .id
            .ancestors()
            .filter_map(|id| self.groups.get(&id));
        let inherited = groups.flat_map(|group| &group.dependencies);
        let all = definition.app.dependencies.iter().chain(inherited);
        all.filter(|path| {
            self.services_within(path)
                .all(|service| service.definition().is_none())
        })
    }

    fn placement_warning(&self, definition: &Definition) -> Option<String> {
        let count = definition.app.instances as usize;
        if definition.app.every_agent {
            // The count of such an app is the number of matching agents.
            return match count {
                0 => Some(
                    "it has everyAgent, but no agent in use matches its constraints".to_owned(),
                ),
                _ => self.service(&definition.app.id)?.agents_without_room(self),
            };
        }
        if count < OVERSIZED_COUNT_MIN {
            return None;
        }
        let constraints = definition.constraints().ok()?;
        if !constraints.iter().any(Constraint::is_one_per_host) {
            return None;
        }
        let n_agents = self.state.agents().count();
        (count > OVERSIZED_FACTOR * n_agents).then(|| {
            format!("it has {count} instances with one on each host, and there are {n_agents} agents, so its deployment will not end; for one on each agent, replace 'instances' by 'everyAgent: true'")
        })
    }
}

/// The warning about the first `${NAME}` in `args` that no shell will expand.
fn args_warning(definition: &Definition) -> Option<String> {
    let args = &definition.app.args;
    if args.iter().any(|arg| is_shell_command_flag(arg)) {
        return None;
    }
    let name = args
        .iter()
        .find_map(|arg| built_in_reference(arg, definition))?;
    Some(format!(
        "'args' has ${{{name:.80}}}, which is not expanded there; use 'cmd', which a shell runs"
    ))
}

/// The warning about the first `${NAME}` in the values of `env`.
fn env_warning(definition: &Definition) -> Option<String> {
    definition.app.env.0.iter().find_map(|(key, value)| {
        let EnvValue::Text(text) = value else {
            return None;
        };
        let name = built_in_reference(text, definition)?;
        Some(format!(
            "{key:.80} of 'env' has ${{{name:.80}}}, which is not expanded there; set it in 'cmd', which a shell runs"
        ))
    })
}

/// Whether it is `-c`, alone or with other common options of a shell, as in `-ec`.
fn is_shell_command_flag(arg: &str) -> bool {
    arg.strip_prefix('-').is_some_and(|letters| {
        letters.contains('c') && letters.chars().all(|it| "ceiluvx".contains(it))
    })
}

/// The name in the first `${NAME}` of `text` that stands for the host, a port or an upstream. Other names may be meant
/// for the program itself.
fn built_in_reference<'a>(text: &'a str, definition: &Definition) -> Option<&'a str> {
    text.split("${").skip(1).find_map(|rest| {
        let (name, _) = rest.split_once('}')?;
        let is_built_in = name == "HOST"
            || is_port_variable(name)
            || upstream_variables(&definition.upstreams).any(|(variable, _)| variable == name);
        is_built_in.then_some(name)
    })
}

/// Whether it has the form of `PORT`, `PORTS`, `PORT0` or `PORT_HTTP`.
fn is_port_variable(name: &str) -> bool {
    name.strip_prefix("PORT").is_some_and(|suffix| {
        let is_named = suffix.starts_with('_')
            && suffix
                .chars()
                .all(|it| it.is_ascii_alphanumeric() || it == '_');
        is_named || suffix == "S" || suffix.chars().all(|it| it.is_ascii_digit())
    })
}
