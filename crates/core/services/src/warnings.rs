//! The warnings about a definition that is valid, but may not do what was meant.

use regency_wire::config_files::{SANDBOX_VARIABLE, variables};
use regency_wire::members::SHARED_VARIABLE;
use regency_workload::constraint::Constraint;
use regency_workload::missing_parts;
use regency_workload::template::{Environment, upstream_variables};

use crate::app::App;
use crate::{Catalog, Definition, Deployment, PathId, Rights};

/// Most warnings of one request; the others are counted.
const WARNINGS_MAX: usize = 100;
/// Most places that the warning about `${NAME}` names.
const PLACES_MAX: usize = 5;
/// The least number of instances that is warned of as too many for the agents.
const OVERSIZED_COUNT_MIN: usize = 10;
/// An app with one instance on each host is warned of only if its count exceeds this many times the number of agents.
const OVERSIZED_FACTOR: usize = 2;

impl Catalog {
    /// The warnings of one app.
    #[must_use]
    pub fn warnings(&self, definition: &Definition, rights: &dyn Rights) -> Vec<String> {
        self.lasting_warnings(self, definition, rights)
    }

    /// The warnings of one app after a request that was planned on `before`. Some are guesses from its texts, or
    /// concern only the change, and so are not part of its status.
    pub(crate) fn warnings_since(
        &self,
        before: &Self,
        definition: &Definition,
        rights: &dyn Rights,
    ) -> Vec<String> {
        let app = &definition.app;
        let mut warnings = self.lasting_warnings(before, definition, rights);
        warnings.extend(missing_parts::dcos_warnings(&serde_json::json!(app)));
        let earlier = before.definition(&app.id).map(|it| &it.app);
        warnings.extend(missing_parts::network_warning(
            &app.networks,
            &self.newest_state,
        ));
        warnings.extend(external_volume_warnings(earlier, app));
        warnings
    }

    fn lasting_warnings(
        &self,
        before: &Self,
        definition: &Definition,
        rights: &dyn Rights,
    ) -> Vec<String> {
        let mut warnings = self.discovery_warnings(before, definition, rights);
        let missing = self.missing_dependencies(definition).take(WARNINGS_MAX);
        warnings.extend(missing.map(|path| format!("it depends on {path}, which is no app and no group with apps, so nothing is waited for")));
        warnings.extend(self.placement_warning(definition));
        warnings.extend(self.volume_warning(definition));
        warnings.extend(expansion_warning(definition));
        warnings
    }

    /// The warnings of all apps that a request has named, each with the id of its app.
    #[must_use]
    pub fn request_warnings(
        &self,
        before: &Self,
        request: &Deployment,
        rights: &dyn Rights,
    ) -> Vec<String> {
        let mut all = request.scope.iter().flat_map(|id| {
            let texts = match self.app(id, rights) {
                Ok((_, definition)) => self.warnings_since(before, definition, rights),
                // It is removed.
                Err(_) if before.app(id, rights).is_ok() => self
                    .losses(before, id, rights)
                    .into_iter()
                    .map(|it| it.text)
                    .collect(),
                Err(_) => Vec::new(),
            };
            texts.into_iter().map(move |text| format!("{id}: {text}"))
        });
        let mut warnings = rollback_warnings(request);
        warnings.extend(all.by_ref().take(WARNINGS_MAX));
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

    /// An instance returns to its volume, whatever the constraints say.
    fn volume_warning(&self, definition: &Definition) -> Option<String> {
        let service = self.service(&definition.app.id)?;
        let mut owned = service
            .volumes
            .values()
            .filter(|it| service.owns_volumes(it));
        let excluded = owned.find(|set| {
            self.hosts
                .get(&set.agent)
                .is_some_and(|host| !definition.matches(host))
        })?;
        Some(format!(
            "its constraints exclude the host of its volume {}, and that instance stays there; to move it without its data, use 'regency service wipe'",
            excluded.describe()
        ))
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

fn external_volume_warnings(earlier: Option<&App>, app: &App) -> Vec<String> {
    let changed = app.external_volumes().filter(|(_, volume)| {
        let before = earlier.and_then(|it| it.external_volume(&volume.name));
        before.is_some_and(|it| it != *volume)
    });
    let mut warnings = Vec::from_iter(changed.map(|(_, volume)| {
        format!("the options of its external volume '{}' change, but count only when Docker creates it; an agent that has it with other options may refuse the instance", volume.name)
    }));
    let local = app
        .external_volumes()
        .filter(|(_, it)| it.is_local_folder());
    warnings.extend(local.map(|(_, volume)| {
        format!("its external volume '{}' has the driver 'local' and no device, so it is empty on each further agent; use a persistent volume, which keeps the instance with its data", volume.name)
    }));
    if app.has_external_volumes() && app.has_own_unreachable_timeouts() {
        warnings.push("its unreachableStrategy has no effect: an instance with an external volume is replaced only when it has ended, or its agent is marked gone".to_owned());
    }
    warnings
}

/// What a rollback has not taken back.
fn rollback_warnings(request: &Deployment) -> Vec<String> {
    let spared = request.spared.iter().map(|id| {
        format!("{id}: it keeps its version, which may have changed its volumes; 'regency service rollback {id}' takes that back too")
    });
    let count = request.returns_only_count.then(|| {
        "the last change restarted nothing, so only settings such as the count return; '--to previous' names the release before".to_owned()
    });
    spared.chain(count).collect()
}

/// The warning about the places that have a variable of the instance as `${NAME}`, in an app without `expand`. Other
/// names may be meant for the program itself.
fn expansion_warning(definition: &Definition) -> Option<String> {
    let app = &definition.app;
    if app.expand {
        return None;
    }
    let mut texts: Vec<(String, &String)> = Vec::new();
    let mut commands = vec![(String::new(), &app.args, Some(&app.env))];
    let members = app.init.iter().chain(&app.sidecars);
    commands.extend(members.map(|it| (format!(" of {}", it.name), &it.args, it.env.as_ref())));
    commands.extend(
        app.before_deploy
            .iter()
            .map(|it| (" of beforeDeploy".to_owned(), &it.args, None)),
    );
    for (owner, args, env) in commands {
        if !args.iter().any(|arg| is_shell_command_flag(arg)) {
            texts.extend(args.iter().map(|arg| (format!("'args'{owner}"), arg)));
        }
        let templates = env.into_iter().flat_map(Environment::templates);
        texts.extend(templates.map(|(key, text)| (format!("{key:.80} in 'env'{owner}"), text)));
    }
    texts.extend(
        app.files
            .iter()
            .map(|it| ("a path in 'files'".to_owned(), &it.path)),
    );
    let mut places: Vec<String> = texts
        .into_iter()
        .filter_map(|(place, text)| {
            let name = variables(text).find(|name| is_variable_of_instance(name, definition))?;
            Some(format!("${{{name:.80}}} in {place}"))
        })
        .collect();
    places.dedup();
    let n_more = places.len().saturating_sub(PLACES_MAX);
    places.truncate(PLACES_MAX);
    places.extend((n_more > 0).then(|| format!("{n_more} more")));
    (!places.is_empty()).then(|| format!("not expanded: {}; set 'expand: true'", places.join(", ")))
}

/// Whether it is `-c`, alone or with other common options of a shell, as in `-ec`.
fn is_shell_command_flag(arg: &str) -> bool {
    arg.strip_prefix('-').is_some_and(|letters| {
        letters.contains('c') && letters.chars().all(|it| "ceiluvx".contains(it))
    })
}

fn is_variable_of_instance(name: &str, definition: &Definition) -> bool {
    matches!(
        name,
        "HOST" | "MESOS_TASK_ID" | SANDBOX_VARIABLE | SHARED_VARIABLE
    ) || name.starts_with("MARATHON_APP_")
        || is_port_variable(name)
        || definition.app.env.0.contains_key(name)
        || upstream_variables(&definition.upstreams).any(|(variable, _)| variable == name)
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
