//! The parts of a request to `/v2`, from its path and parameters.

use axum::http::Method;
use regency_services::request::{KillMode, Request, RollbackScope, TaskSelection, UpdateMode};
use regency_services::{Error, PathId, Version};

use super::RequestContext;
use super::read::ReadRequest;

impl RequestContext {
    pub(in crate::api) fn app_id(&self) -> Result<PathId, Error> {
        path_id(self.path_value("app"))
    }

    /// The group in the path; the root group if there is none.
    pub(in crate::api) fn group_id(&self) -> Result<PathId, Error> {
        path_id(self.path_value("group"))
    }

    /// A read of one app, or with `GROUP/*` of all in a group.
    pub(in crate::api) fn app_or_wildcard(
        &self,
        read_app: fn(PathId) -> ReadRequest,
        read_group: fn(PathId) -> ReadRequest,
    ) -> Result<ReadRequest, Error> {
        let id = self.path_value("app");
        match id.rsplit_once('/').unwrap_or(("", id)) {
            (group, "*") => path_id(group).map(read_group),
            _ => path_id(id).map(read_app),
        }
    }

    pub(in crate::api) fn version(&self) -> Result<Version, Error> {
        self.path_value("version")
            .parse::<Version>()
            .map_err(|error| Error::Parameter(error.to_string()))
    }

    pub(in crate::api) fn update_mode(&self) -> Result<UpdateMode, Error> {
        let is_partial = self.parameters.bool_or("partialUpdate", true)?;
        Ok(if self.head.method == Method::PATCH {
            UpdateMode::Patch
        } else if is_partial {
            UpdateMode::Merge
        } else {
            UpdateMode::Replace
        })
    }

    pub(in crate::api) fn kill_request(&self, tasks: TaskSelection) -> Result<Request, Error> {
        let flag = |name| self.parameters.bool_or(name, false);
        let mode = match (flag("scale")?, flag("wipe")?) {
            (false, false) => KillMode::Replace,
            (true, false) => KillMode::Scale,
            (false, true) => KillMode::Wipe,
            (true, true) => {
                return Err(Error::Parameter(
                    "'scale' and 'wipe' cannot be combined".to_owned(),
                ));
            }
        };
        Ok(Request::Kill(tasks, mode))
    }

    pub(in crate::api) fn app_rollback(&self) -> Result<Request, Error> {
        let scope = match self.parameters.bool_or("only", false)? {
            true => RollbackScope::Only,
            false => RollbackScope::Usual,
        };
        Ok(Request::RollBackApp(self.app_id()?, scope))
    }

    pub(in crate::api) fn deployment_removal(&self) -> Result<Request, Error> {
        let id = self.path_value("id").to_owned();
        Ok(if self.parameters.bool_or("force", false)? {
            Request::Cancel(id)
        } else {
            Request::RollBack(id)
        })
    }
}

/// Parses an id from a URL. `.` and `..` are refused: `DELETE /v2/groups/a/..` must not delete everything.
fn path_id(path: &str) -> Result<PathId, Error> {
    if path.split('/').any(|part| matches!(part, "." | "..")) {
        return Err(Error::invalid(
            "/id",
            "an id in a URL must not contain '.' or '..'",
        ));
    }
    PathId::new(path).map_err(|reason| Error::invalid("/id", reason))
}
