//! Switching to the user and groups that a command runs as.

use std::ffi::CString;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::LazyLock;

use nix::unistd::{
    Gid, Uid, User, getgrouplist, getgroups, setegid, seteuid, setgid, setgroups, setuid,
};

/// A user with all groups, as this machine knows them.
#[derive(Debug, Clone)]
pub(crate) struct Identity {
    user: Uid,
    group: Gid,
    groups: Vec<Gid>,
}

impl Identity {
    /// That user and group, with the other groups that the user is in.
    ///
    /// # Errors
    /// When the users and groups of this machine cannot be read.
    pub(crate) fn look_up((user, group): (u32, u32)) -> io::Result<Self> {
        let user = Uid::from_raw(user);
        let group = Gid::from_raw(group);
        let groups = groups(user, group)?;
        Ok(Self {
            user,
            group,
            groups,
        })
    }

    /// Switches this process to the user and its groups for good. Only root can do that.
    ///
    /// # Errors
    /// Any I/O error.
    pub(crate) fn assume(&self) -> io::Result<()> {
        setgroups(&self.groups)?;
        setgid(self.group)?;
        setuid(self.user)?;
        Ok(())
    }

    /// Runs `work` with this user's file permissions. Only for a single-threaded root process.
    ///
    /// # Errors
    /// Any I/O error; the process must not continue after one.
    pub(crate) fn with_rights<T>(&self, work: impl FnOnce() -> T) -> io::Result<T> {
        let user = Uid::effective();
        let group = Gid::effective();
        let groups = getgroups()?;
        setgroups(&self.groups)?;
        setegid(self.group)?;
        // Leaving the effective user 0 clears the effective capabilities, and returning restores them: capabilities(7).
        seteuid(self.user)?;
        let result = work();
        seteuid(user)?;
        setegid(group)?;
        setgroups(&groups)?;
        Ok(result)
    }
}

/// Has `command` run as that user and group, and with the other groups that the user is in.
///
/// # Errors
/// When the users and groups of this machine cannot be read.
pub(crate) fn run_as(command: &mut Command, owner: (u32, u32)) -> io::Result<()> {
    run_with(command, Identity::look_up(owner)?);
    Ok(())
}

/// The name of a user, or its number if it has none. `None` is the user that the agent runs as.
pub(crate) fn user_name(uid: Option<u32>) -> String {
    static OWN: LazyLock<String> = LazyLock::new(|| user_name(Some(Uid::effective().as_raw())));
    let Some(uid) = uid else {
        return OWN.clone();
    };
    let user = User::from_uid(Uid::from_raw(uid)).ok().flatten();
    user.map_or_else(|| uid.to_string(), |user| user.name)
}

/// The primary `group` of a user, and the supplementary ones.
fn groups(user: Uid, group: Gid) -> io::Result<Vec<Gid>> {
    let Some(user) = User::from_uid(user)? else {
        return Ok(vec![group]);
    };
    Ok(getgrouplist(&CString::new(user.name)?, group)?)
}

#[allow(
    unsafe_code,
    reason = "the standard library drops supplementary groups when it changes the user, and has no \
              stable way to set them"
)]
fn run_with(command: &mut Command, identity: Identity) {
    let change = move || identity.assume();
    // SAFETY: after the fork this makes three system calls with what was made before it. It neither
    // allocates nor waits for a lock that another thread may have held.
    unsafe {
        command.pre_exec(change);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_has_all_groups_of_its_user_and_no_others() {
        let mut command = Command::new("id");
        command.arg("-G");
        let groups = [7_001, 7_002, 7_003].map(Gid::from_raw);
        let identity = Identity {
            user: Uid::from_raw(7_000),
            group: groups[0],
            groups: groups.into(),
        };
        run_with(&mut command, identity);
        match (nix::unistd::geteuid().is_root(), command.output()) {
            (true, output) => {
                let output = output.expect("root may become anybody").stdout;
                assert_eq!(String::from_utf8_lossy(&output), "7001 7002 7003\n");
            }
            (false, output) => {
                let error = output.expect_err("only root can become others");
                assert_eq!(error.kind(), io::ErrorKind::PermissionDenied);
            }
        }
    }

    #[test]
    fn the_groups_of_a_user_are_those_that_the_machine_knows() {
        let root = groups(Uid::from_raw(0), Gid::from_raw(0)).expect("readable groups");
        assert!(root.contains(&Gid::from_raw(0)));
        let unknown_user = Uid::from_raw(u32::MAX - 7);
        let own = Gid::from_raw(7_001);
        assert_eq!(groups(unknown_user, own).expect("readable users"), [own]);
    }
}
