//! Directories and command lines of the members of a local cluster: its masters, agents and discovery server.

use std::path::{Path, PathBuf};

use anyhow::Context;

use crate::config::Config;
use crate::flags::flag_value;
use crate::member::{Member, MemberKind};
use crate::ports::{HOST, Ports};
use crate::process::LaunchSpec;
use crate::security_files::SecurityFiles;

/// The inputs of the command lines.
pub(crate) struct Layout<'a> {
    pub(crate) dir: &'a Path,
    pub(crate) config: &'a Config,
    pub(crate) ports: &'a Ports,
    pub(crate) security_files: Option<&'a SecurityFiles>,
}

impl Layout<'_> {
    pub(crate) fn master(&self, id: u16) -> anyhow::Result<Member> {
        let http = self.ports.master_http(id);
        let raft = self.ports.master_raft(id);
        let agents = self.ports.master_agents(id);
        let host = self.config.netns.host(id);
        let (dir, mut launch) = self.create_dir_and_base_command(MemberKind::Master, id)?;
        launch
            .argv
            .splice(0..0, self.config.netns.nsenter_prefix(id));
        launch.argv.extend(
            [
                ["--id", &id.to_string()],
                ["--data-dir", &dir.to_string_lossy()],
                ["--ip", host],
                ["--port", &http.to_string()],
                ["--raft-port", &raft.to_string()],
                ["--agent-port", &agents.to_string()],
                ["--peers", &self.peers_flag()],
            ]
            .concat()
            .into_iter()
            .map(str::to_owned),
        );
        launch.argv.push("--bootstrap".to_owned());
        let log = launch.log.to_string_lossy().into_owned();
        launch.argv.extend(["--external-log-file".to_owned(), log]);
        let zk = self.config.zk_facade.then(|| self.ports.master_zk(id));
        if let Some(port) = zk {
            let port = port.to_string();
            launch.argv.extend(["--zk-facade-port".to_owned(), port]);
        }
        launch.argv.extend(self.config.timing_flags.clone());
        launch.argv.extend(self.tls_and_user_flags(
            MemberKind::Master,
            id,
            &self.config.master_flags,
        )?);
        Ok(Member {
            tls: self.config.tls,
            kind: MemberKind::Master,
            id,
            http: format!("{host}:{http}"),
            grpc: Some(format!("{host}:{agents}")),
            raft: Some(format!("{host}:{raft}")),
            zk: zk.map(|port| format!("{host}:{port}")),
            dns: None,
            dir,
            launch,
            process: None,
        })
    }

    /// The value of `--peers`: `ID=HOST:RAFT_PORT:HTTP_PORT:AGENT_PORT` for each master. A proxy's port replaces the
    /// master's own.
    fn peers_flag(&self) -> String {
        let peers: Vec<String> = (1..=self.config.masters)
            .map(|id| {
                let proxy = self.config.raft_proxies.get(usize::from(id) - 1).copied();
                let name = self.config.master_names.get(usize::from(id) - 1);
                format!(
                    "{id}={}:{}:{}:{}",
                    name.map_or(self.config.netns.host(id), String::as_str),
                    proxy.unwrap_or_else(|| self.ports.master_raft(id)),
                    self.ports.master_http(id),
                    self.advertised_agent_port(id)
                )
            })
            .collect();
        peers.join(",")
    }

    /// The port at which agents reach a master.
    fn advertised_agent_port(&self, id: u16) -> u16 {
        let proxy = self.config.agent_proxies.get(usize::from(id) - 1).copied();
        proxy.unwrap_or_else(|| self.ports.master_agents(id))
    }

    /// The value of `--resources`. A range of task ports is added if it is a plain list that has no ports.
    fn agent_resources(&self, id: u16) -> String {
        let configured = self.config.agent_resources.trim().trim_end_matches(';');
        let is_json_or_file = configured.starts_with(['[', '/']) || configured.starts_with("file:");
        if configured.is_empty() || configured.contains("ports") || is_json_or_file {
            return self.config.agent_resources.clone();
        }
        // If another local cluster offers the usual task ports, these come from this cluster's own block of ports.
        let ports = if self.config.has_neighbour {
            self.ports.block_task_ports(id, self.config.agents)
        } else {
            self.ports.task_ports(id, self.config.agents)
        };
        format!("{configured};ports:[{}-{}]", ports.start(), ports.end())
    }

    pub(crate) fn agent(&self, id: u16) -> anyhow::Result<Member> {
        let n_masters = self.config.masters + self.config.spare_masters;
        let masters: Vec<String> = (1..=n_masters)
            .map(|id| {
                let host = self.config.netns.host(id);
                format!("{host}:{}", self.advertised_agent_port(id))
            })
            .collect();
        let host = self.config.agent_ip.as_str();
        let http = self.ports.agent_http(id);
        let (dir, mut launch) = self.create_dir_and_base_command(MemberKind::Agent, id)?;
        launch.argv.extend(
            [
                ["--master", &masters.join(",")],
                ["--work-dir", &dir.to_string_lossy()],
                ["--ip", host],
                ["--port", &http.to_string()],
                ["--resources", &self.agent_resources(id)],
            ]
            .concat()
            .into_iter()
            .map(str::to_owned),
        );
        launch.argv.extend(self.tls_and_user_flags(
            MemberKind::Agent,
            id,
            &self.config.agent_flags,
        )?);
        Ok(Member {
            tls: self.config.tls,
            kind: MemberKind::Agent,
            id,
            http: format!("{host}:{http}"),
            grpc: None,
            raft: None,
            zk: None,
            dns: None,
            dir,
            launch,
            process: None,
        })
    }

    pub(crate) fn discovery(&self) -> anyhow::Result<Member> {
        let masters: Vec<String> = (1..=self.config.masters)
            .map(|id| {
                format!(
                    "{}:{}",
                    self.config.netns.host(id),
                    self.ports.master_http(id)
                )
            })
            .collect();
        let user_flags = &self.config.discovery_flags;
        let (dir, mut launch) = self.create_dir_and_base_command(MemberKind::Discovery, 1)?;
        let mut user_value_or_add_default =
            |flag: &str, default: String| match flag_value(user_flags, flag) {
                Some(value) => value.to_owned(),
                None => {
                    launch.argv.extend([flag.to_owned(), default.clone()]);
                    default
                }
            };
        user_value_or_add_default("--masters", masters.join(","));
        let dir = user_value_or_add_default("--work-dir", dir.to_string_lossy().into_owned());
        let ips = user_value_or_add_default("--ip", HOST.to_owned());
        let dns = user_value_or_add_default("--dns-port", self.ports.discovery_dns().to_string());
        let http =
            user_value_or_add_default("--http-port", self.ports.discovery_http().to_string());
        let ip = ips.split(',').next().unwrap_or_default();
        let host = if ip.contains(':') {
            format!("[{ip}]")
        } else {
            ip.to_owned()
        };
        launch
            .argv
            .extend(self.tls_and_user_flags(MemberKind::Discovery, 1, user_flags)?);
        Ok(Member {
            tls: false,
            kind: MemberKind::Discovery,
            id: 1,
            http: format!("{host}:{http}"),
            grpc: None,
            raft: None,
            zk: None,
            dns: Some(format!("{host}:{dns}")),
            dir: dir.into(),
            launch,
            process: None,
        })
    }

    fn tls_and_user_flags(
        &self,
        kind: MemberKind,
        id: u16,
        user_flags: &[String],
    ) -> anyhow::Result<Vec<String>> {
        let mut flags = match self.security_files {
            Some(security_files) => security_files.issue_member_flags(kind, id, user_flags)?,
            None => Vec::new(),
        };
        flags.extend_from_slice(user_flags);
        Ok(flags)
    }

    fn create_dir_and_base_command(
        &self,
        kind: MemberKind,
        id: u16,
    ) -> anyhow::Result<(PathBuf, LaunchSpec)> {
        let name = format!("{}-{id}", kind.name());
        let dir = self.dir.join(&name);
        std::fs::create_dir_all(&dir)
            .with_context(|| format!("cannot create {}", dir.display()))?;
        let format = self.config.log_format.to_string();
        let argv = [
            path_as_utf8(&self.config.program)?,
            "--log-format",
            &format,
            "--log-filter",
            &self.config.log_filter,
            kind.name(),
        ];
        let launch = LaunchSpec {
            argv: argv.map(str::to_owned).to_vec(),
            log: self.dir.join(format!("{name}.log")),
        };
        Ok((dir, launch))
    }
}

pub(crate) fn path_as_utf8(program: &Path) -> anyhow::Result<&str> {
    let text = program.to_str();
    text.with_context(|| format!("the path {} is not UTF-8", program.display()))
}

#[cfg(test)]
mod tests {
    use crate::{Cluster, Config};

    #[test]
    fn the_discovery_gets_all_masters_a_certificate_and_the_flags_of_the_user() {
        let dir = tempfile::tempdir().unwrap();
        let config = Config {
            tls: true,
            has_discovery: true,
            discovery_flags: vec!["--dns-port=5353".to_owned()],
            ..Config::new("regency")
        };
        let info = Cluster::new(dir.path(), &config).unwrap().info();
        let discovery = info.discovery.unwrap();
        let line = discovery.argv.join(" ");
        assert!(
            info.masters.iter().all(|it| line.contains(&it.http)),
            "{line}"
        );
        assert!(
            line.contains("--tls-cert=") && !line.contains("--acls"),
            "{line}"
        );
        assert_eq!(line.matches("--dns-port").count(), 1);
        assert_eq!(discovery.dns.unwrap(), "127.0.0.1:5353");
    }
}
