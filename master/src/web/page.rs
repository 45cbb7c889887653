//! The pages of the web UI and their URL paths.

use maud::{Markup, html};
use percent_encoding::percent_decode_str;

use super::page_context::PageContext;
use super::table_query::TableQuery;
use super::{
    agent_groups, agents, clusters, frameworks, jobs, maintenance, masters, offers, overview, pool,
    pools, roles, runs, service, services, task, tasks, volumes,
};
use crate::query::url::percent_encoded;

/// A page of the web UI.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Page {
    Overview,
    Masters,
    Clusters,
    Agents,
    Agent(String),
    AgentGroups,
    Volumes,
    Frameworks,
    Framework(String),
    Tasks,
    Task {
        framework: String,
        task: String,
    },
    Services,
    /// The id of an app or a group, with its slashes.
    Service(String),
    Jobs,
    Job(String),
    JobRun {
        job: String,
        run: String,
    },
    Pools,
    Pool(String),
    Roles,
    Offers,
    Maintenance,
}

impl Page {
    /// The pages in the navigation bar, with their names.
    pub(super) const NAVIGATION: [(Self, &str); 12] = [
        (Self::Overview, "Overview"),
        (Self::Services, "Services"),
        (Self::Jobs, "Jobs"),
        (Self::Tasks, "Tasks"),
        (Self::Frameworks, "Frameworks"),
        (Self::Agents, "Agents"),
        (Self::Pools, "Pools"),
        (Self::Roles, "Roles"),
        (Self::Offers, "Offers"),
        (Self::Maintenance, "Maintenance"),
        (Self::Masters, "Masters"),
        (Self::Clusters, "Clusters"),
    ];

    /// The page of a path.
    pub(super) fn from_path(path: &str) -> Option<Self> {
        let path = path.trim_matches('/');
        if path.is_empty() || path == "ui" {
            return Some(Self::Overview);
        }
        let mut parts = Vec::new();
        for part in path.strip_prefix("ui/")?.split('/') {
            parts.push(percent_decode_str(part).decode_utf8().ok()?.into_owned());
        }
        let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
        Some(match parts[..] {
            ["masters"] => Self::Masters,
            ["clusters"] => Self::Clusters,
            ["agents"] => Self::Agents,
            ["agents", id] => Self::Agent(id.to_owned()),
            ["frameworks"] => Self::Frameworks,
            ["frameworks", id] => Self::Framework(id.to_owned()),
            ["tasks"] => Self::Tasks,
            ["tasks", framework, task] => Self::Task {
                framework: framework.to_owned(),
                task: task.to_owned(),
            },
            ["services"] => Self::Services,
            ["services", ..] => Self::Service(format!("/{}", parts[1..].join("/"))),
            ["jobs"] => Self::Jobs,
            ["jobs", id] => Self::Job(id.to_owned()),
            ["jobs", job, run] => Self::JobRun {
                job: job.to_owned(),
                run: run.to_owned(),
            },
            ["pools"] => Self::Pools,
            ["pools", name] => Self::Pool(name.to_owned()),
            ["agent-groups"] => Self::AgentGroups,
            ["volumes"] => Self::Volumes,
            ["roles"] => Self::Roles,
            ["offers"] => Self::Offers,
            ["maintenance"] => Self::Maintenance,
            _ => return None,
        })
    }

    /// The page's URL path.
    pub(super) fn path(&self) -> String {
        let join = |parts: &[&str]| {
            let mut path = "/ui".to_owned();
            for part in parts {
                path.push('/');
                path.push_str(&percent_encoded(part));
            }
            path
        };
        match self {
            Self::Overview => "/ui".to_owned(),
            Self::Masters => join(&["masters"]),
            Self::Clusters => join(&["clusters"]),
            Self::Agents => join(&["agents"]),
            Self::Agent(id) => join(&["agents", id]),
            Self::Frameworks => join(&["frameworks"]),
            Self::Framework(id) => join(&["frameworks", id]),
            Self::Tasks => join(&["tasks"]),
            Self::Task { framework, task } => join(&["tasks", framework, task]),
            Self::Services => join(&["services"]),
            Self::Service(id) => join(&format!("services{id}").split('/').collect::<Vec<_>>()),
            Self::Jobs => join(&["jobs"]),
            Self::Job(id) => join(&["jobs", id]),
            Self::JobRun { job, run } => join(&["jobs", job, run]),
            Self::Pools => join(&["pools"]),
            Self::Pool(name) => join(&["pools", name]),
            Self::AgentGroups => join(&["agent-groups"]),
            Self::Volumes => join(&["volumes"]),
            Self::Roles => join(&["roles"]),
            Self::Offers => join(&["offers"]),
            Self::Maintenance => join(&["maintenance"]),
        }
    }

    /// The address of this page with a search in its table.
    pub(super) fn search_url(&self, words: &str) -> String {
        format!("{}?search={}", self.path(), percent_encoded(words))
    }

    pub(super) fn button(&self) -> Markup {
        html! { a.button href=(self.path()) { (self.title()) } }
    }

    /// Returns the title that the browser shows.
    pub(super) fn title(&self) -> String {
        match self {
            Self::Service(id) => format!("Service {id}"),
            Self::AgentGroups => "Agent groups".to_owned(),
            Self::Volumes => "Volumes".to_owned(),
            Self::Pool(name) => format!("Pool {name}"),
            Self::Job(id) => format!("Job {id}"),
            Self::JobRun { job, run } => format!("Run {run} of {job}"),
            Self::Agent(id) => format!("Agent {id}"),
            Self::Framework(id) => format!("Framework {id}"),
            Self::Task { task, .. } => format!("Task {task}"),
            page => {
                let mut all = Self::NAVIGATION.iter();
                let entry = all.find(|(candidate, _)| candidate == page);
                entry.map_or("", |(_, name)| name).to_owned()
            }
        }
    }

    /// The entry of the navigation bar that this page belongs to.
    pub(super) fn section(&self) -> Self {
        match self {
            Self::Service(_) => Self::Services,
            Self::Job(_) | Self::JobRun { .. } => Self::Jobs,
            Self::Agent(_) | Self::AgentGroups | Self::Volumes => Self::Agents,
            Self::Pool(_) => Self::Pools,
            Self::Framework(_) => Self::Frameworks,
            Self::Task { .. } => Self::Tasks,
            page => page.clone(),
        }
    }

    /// Renders the page's content; `None` if its subject is unknown.
    pub(super) fn render(&self, context: &PageContext, table_query: &TableQuery) -> Option<Markup> {
        Some(match self {
            Self::Overview => overview::page(context),
            Self::Masters => masters::page(context),
            Self::Clusters => clusters::page(context),
            Self::Agents => agents::list_page(context, table_query),
            Self::Agent(id) => agents::detail_page(context, id, table_query)?,
            Self::Frameworks => frameworks::list_page(context, table_query),
            Self::Framework(id) => frameworks::detail_page(context, id, table_query)?,
            Self::Tasks => tasks::list_page(context, table_query),
            Self::Task { framework, task } => task::page(context, framework, task)?,
            Self::Services => services::list_page(context, table_query),
            Self::Service(id) => service::page(context, id, table_query)
                .or_else(|| services::group_page(context, id, table_query))?,
            Self::Jobs => jobs::list_page(context, table_query),
            Self::Job(id) => jobs::job_page(context, id, table_query)?,
            Self::JobRun { job, run } => runs::page(context, job, run)?,
            Self::Pools => pools::page(context, table_query),
            Self::Pool(name) => pool::page(context, name, table_query)?,
            Self::AgentGroups => agent_groups::page(context),
            Self::Volumes => volumes::page(context, table_query),
            Self::Roles => roles::page(context, table_query),
            Self::Offers => offers::page(context, table_query),
            Self::Maintenance => maintenance::page(context, table_query),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_page_is_found_at_its_path() {
        let unusual_id = "a b/<c>?é".to_owned();
        let sections = Page::NAVIGATION.map(|(page, _)| page).into_iter();
        let others = [
            Page::AgentGroups,
            Page::Volumes,
            Page::Pool("*".to_owned()),
            Page::Agent(unusual_id.clone()),
            Page::Service("/shop/web".to_owned()),
            Page::Framework(unusual_id.clone()),
            Page::Task {
                framework: "f".to_owned(),
                task: unusual_id,
            },
        ];
        for page in sections.chain(others) {
            assert_eq!(Page::from_path(&page.path()), Some(page));
        }
        assert_eq!(Page::from_path("/"), Some(Page::Overview));
        for path in ["/ui/nothing", "/ui/agents/a/b", "/state", "/ui/tasks/%ff/t"] {
            assert_eq!(Page::from_path(path), None, "{path}");
        }
    }
}
