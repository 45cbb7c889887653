//! Authorization of file reads, by the ACLs `access_sandboxes` and `access_mesos_logs`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use regency_auth::{AccessDenied, Action, Caller};

use crate::api::error::HttpError;
use crate::api::operator::context::OperatorContext;
use crate::os::process::user_name;
use crate::state::model::{self, user_or_default};

/// Decides which files one caller may read.
#[derive(Debug)]
#[cfg_attr(test, derive(Default))]
pub(super) struct FileAuthorizer {
    caller: Caller,
    /// The user of each executor that the agent remembers, by its sandbox.
    users_by_sandbox: BTreeMap<PathBuf, String>,
}

impl FileAuthorizer {
    pub(super) async fn new(
        operator: &OperatorContext,
        caller: &Caller,
    ) -> Result<Self, HttpError> {
        let mut users_by_sandbox = BTreeMap::new();
        if !caller.is_allowed_for_all_objects(Action::AccessSandboxes) {
            for framework in
                model::frameworks(&operator.view().await?, &operator.paths).into_values()
            {
                for executor in framework.executors.into_iter().chain(framework.completed) {
                    let user = user_or_default(executor.user(), &framework.info);
                    users_by_sandbox.insert(executor.directory, user);
                }
            }
        }
        let caller = caller.clone();
        Ok(Self {
            caller,
            users_by_sandbox,
        })
    }

    pub(super) fn authorize_log(&self) -> Result<(), AccessDenied> {
        self.caller.authorize(Action::AccessMesosLogs, None)
    }

    /// Whether a search shows this sandbox, whose directory belongs to `owner`.
    pub(super) fn may_list(&self, sandbox: &Path, owner: &str) -> bool {
        let user = self
            .users_by_sandbox
            .get(sandbox)
            .map_or(owner, String::as_str);
        self.caller.may(Action::AccessSandboxes, Some(user))
    }

    /// `sandbox` is the directory that was opened, not a link to it. If the agent has forgotten its executor, the ACL
    /// is checked for `uid`, the owner of the directory.
    pub(super) fn authorize_sandbox(&self, sandbox: &Path, uid: u32) -> Result<(), AccessDenied> {
        if self
            .caller
            .is_allowed_for_all_objects(Action::AccessSandboxes)
        {
            return Ok(());
        }
        let user = self
            .users_by_sandbox
            .get(sandbox)
            .cloned()
            .unwrap_or_else(|| user_name(Some(uid)));
        self.caller.authorize(Action::AccessSandboxes, Some(&user))
    }
}
