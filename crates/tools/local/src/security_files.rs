//! `regency local --tls`: certificates, secrets and ACLs that are made for one run. Also the masters' key for stored
//! secrets, which does not depend on TLS.
//!
//! The principal `admin` may do everything, by certificate, token or password. `demo` may run a framework.

use std::path::{Path, PathBuf};

use anyhow::Context;
use regency_acl::Action;
use regency_client::Http;
use regency_runtime::files::{OWNER_FILE, write_atomically};
use regency_tls::issue::{Authority, Validity};
use regency_tls::{Identity, Mode, Tls};
use serde_json::{Value, json};

use crate::flags::has_flag;
use crate::member::MemberKind;
use crate::ports::HOST;

pub(crate) const ADMIN: &str = "admin";
pub(crate) const DEMO: &str = "demo";
/// The subdirectory of the run that holds the files.
const DIR: &str = "tls";
/// The validity of all certificates.
const VALIDITY_DAYS: u16 = 365;

/// The certificate authority and the secret files of a run.
#[derive(Debug)]
pub(crate) struct SecurityFiles {
    dir: PathBuf,
    authority: Authority,
}

impl SecurityFiles {
    pub(crate) fn create(run_dir: &Path) -> anyhow::Result<Self> {
        let dir = run_dir.join(DIR);
        let authority = Authority::create(&dir, "local", Validity::days(VALIDITY_DAYS))?;
        let files = Self { dir, authority };
        for principal in [ADMIN, DEMO] {
            files.authority.issue(
                &client_identity(principal),
                &[],
                Validity::days(VALIDITY_DAYS),
            )?;
        }
        let token = random_secret();
        let credential = json!({"principal": ADMIN, "secret": random_secret()});
        files.write("credentials.json", json!({"credentials": [credential]}))?;
        files.write("admin.credential", credential)?;
        files.write(
            "tokens.json",
            json!({"tokens": [{"principal": ADMIN, "token": token}]}),
        )?;
        files.write("admin.token", token)?;
        files.write("acls.json", acls())?;
        let variables = [
            ("CA", "ca.pem"),
            ("CERT", "client-admin.pem"),
            ("KEY", "client-admin.key"),
        ]
        .map(|(name, file)| {
            format!(
                "export REGENCY_TLS_{name}={}",
                shell_quoted(&files.dir.join(file))
            )
        });
        files.write("admin.env", variables.join("\n"))?;
        Ok(files)
    }

    /// Makes the certificate of a member, and returns its flags except those in `user_flags`.
    pub(crate) fn issue_member_flags(
        &self,
        kind: MemberKind,
        id: u16,
        user_flags: &[String],
    ) -> anyhow::Result<Vec<String>> {
        let (identity, mut flags) = match kind {
            MemberKind::Master => (Identity::Master(id.into()), self.master_flags()),
            MemberKind::Agent => (Identity::Agent(id.to_string()), self.agent_flags(id)?),
            // The discovery is only a client. It gets an agent's certificate, which needs no ACL.
            MemberKind::Discovery => (Identity::Agent(kind.name().to_owned()), Vec::new()),
        };
        let hosts = [HOST, "localhost"].map(str::to_owned);
        flags.extend(
            self.authority
                .issue(&identity, &hosts, Validity::days(VALIDITY_DAYS))?
                .flags(),
        );
        flags.retain(|flag| !has_flag(user_flags, flag));
        Ok(flags)
    }

    fn master_flags(&self) -> Vec<String> {
        let mut flags = self.server_flags();
        flags.push("--authenticate-http-frameworks".to_owned());
        flags.push("--authenticate-agents".to_owned());
        flags
    }

    /// Also writes the key with which the agent signs the tokens of executors.
    fn agent_flags(&self, id: u16) -> anyhow::Result<Vec<String>> {
        let key = format!("agent-{id}.jwt");
        self.write(&key, random_secret() + &random_secret())?;
        let mut flags = self.server_flags();
        flags.push("--authenticate-http-executors".to_owned());
        flags.push(self.file_flag("jwt-secret-key", &key));
        Ok(flags)
    }

    fn server_flags(&self) -> Vec<String> {
        vec![
            "--tls=require".to_owned(),
            "--authenticate-http-readonly".to_owned(),
            "--authenticate-http-readwrite".to_owned(),
            self.file_flag("credentials", "credentials.json"),
            self.file_flag("tokens", "tokens.json"),
            self.file_flag("acls", "acls.json"),
        ]
    }

    fn file_flag(&self, flag: &str, name: &str) -> String {
        format!("--{flag}={}", self.dir.join(name).display())
    }

    fn write(&self, name: &str, content: impl std::fmt::Display) -> anyhow::Result<()> {
        let path = self.dir.join(name);
        let written = write_atomically(&path, format!("{content:#}\n").as_bytes(), OWNER_FILE);
        written.with_context(|| format!("cannot write {}", path.display()))
    }
}

/// Makes the key for the secrets of the run in `run_dir`. Returns the masters' flags for keys, without those in `user_flags`.
pub(crate) fn key_flags(
    run_dir: &Path,
    has_tls: bool,
    user_flags: &[String],
) -> anyhow::Result<Vec<String>> {
    let key = run_dir.join("secrets.key");
    write_atomically(
        &key,
        format!("{}{}\n", random_secret(), random_secret()).as_bytes(),
        OWNER_FILE,
    )
    .with_context(|| format!("cannot write {}", key.display()))?;
    let mut flags = vec![("--secrets-key-file", key)];
    if has_tls {
        flags.push(("--agent-ca-dir", run_dir.join(DIR)));
    }
    let missing = flags
        .into_iter()
        .filter(|(flag, _)| !has_flag(user_flags, flag));
    Ok(missing
        .map(|(flag, path)| format!("{flag}={}", path.display()))
        .collect())
}

/// A client with the certificate of `principal` of the run in `run_dir`.
pub(crate) fn http(run_dir: &Path, principal: &str) -> anyhow::Result<Http> {
    let files = Authority::at(&run_dir.join(DIR)).files(&client_identity(principal));
    Ok(Http::new(&Tls::client(Mode::Require, files)?))
}

/// The path of a certificate or secret of the run in `run_dir`, such as `admin.env`, quoted for a shell.
#[must_use]
pub fn quoted_tls_file(run_dir: &Path, name: &str) -> String {
    shell_quoted(&run_dir.join(DIR).join(name))
}

fn shell_quoted(path: &Path) -> String {
    let text = path.to_string_lossy();
    let is_plain = |it: char| it.is_alphanumeric() || "/._-".contains(it);
    if text.chars().all(is_plain) {
        text.into_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

fn client_identity(principal: &str) -> Identity {
    Identity::Client(principal.to_owned())
}

fn random_secret() -> String {
    format!("{:032x}", rand::random::<u128>())
}

fn acls() -> Value {
    let mut acls = json!({"permissive": false});
    for action in Action::ALL {
        let principals = match action {
            // The port for agents has demanded an agent's certificate already.
            Action::RegisterAgents => json!({"type": "ANY"}),
            Action::RegisterFrameworks | Action::RunTasks => json!({"values": [ADMIN, DEMO]}),
            _ => json!({"values": [ADMIN]}),
        };
        acls[action.list()] =
            json!([{"principals": principals, action.object_key(): {"type": "ANY"}}]);
    }
    acls
}
