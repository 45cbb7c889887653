//! Tests of TLS on the agent's HTTP port and towards masters.

use std::net::Ipv4Addr;

use regency_http::server::TLS_REQUIRED;
use regency_tls::issue::{Authority, Validity};
use regency_tls::{Files, Identity, Mode, TlsFlags};
use serde_json::Value as Json;
use tempfile::TempDir;

use super::Login::{Anonymous, Bearer};
use super::{AUTHENTICATE, Answer, Login, OPS, SecuredAgent, container};
use crate::common::agent::Agent;
use crate::common::master::Master;
use crate::common::operator::{client_builder, nested};

struct Certificates {
    folder: TempDir,
    authority: Authority,
}

impl Certificates {
    fn new() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let authority = Authority::create(folder.path(), "test", Validity::days(30)).expect("CAs");
        Self { folder, authority }
    }

    fn issue(&self, identity: &Identity) -> Files {
        self.issue_for(identity, Ipv4Addr::LOCALHOST)
    }

    fn issue_for(&self, identity: &Identity, ip: Ipv4Addr) -> Files {
        let issued = self
            .authority
            .issue(identity, &[ip.to_string()], Validity::days(30));
        issued.expect("a certificate")
    }

    /// Its master takes only agents with a certificate.
    fn world(&self, mode: &str) -> SecuredAgent {
        let tls = TlsFlags::new(Mode::Require, self.issue(&Identity::Master(1))).for_master(1);
        let master = Master::leader_with(&tls.expect("good files"));
        let agent = Agent::new(&[master.address.to_string()]);
        let own = self
            .issue_for(&Identity::Agent("a1".to_owned()), agent.ip)
            .flags();
        let flags: Vec<&str> = own
            .iter()
            .map(String::as_str)
            .chain(AUTHENTICATE)
            .chain([mode])
            .collect();
        SecuredAgent::with(master, agent, &flags)
    }

    /// A request over TLS, by a client that is not ours and checks the host name.
    async fn request(
        &self,
        world: &SecuredAgent,
        identity: Option<Identity>,
        path: &str,
    ) -> reqwest::RequestBuilder {
        let read = |path| std::fs::read(path).expect("a file");
        let cas =
            reqwest::Certificate::from_pem_bundle(&read(self.authority.bundle())).expect("PEM");
        let mut client = cas.into_iter().fold(
            client_builder(),
            reqwest::ClientBuilder::add_root_certificate,
        );
        if let Some(own) = identity.and_then(|identity| self.issue(&identity).own) {
            let pem = [read(own.cert), read(own.key)].concat();
            client = client.identity(reqwest::Identity::from_pem(&pem).expect("PEM"));
        }
        client
            .build()
            .expect("a client")
            .get(world.url(path).await.replace("http:", "https:"))
    }

    async fn get(&self, world: &SecuredAgent, login: Login<'_>, path: &str) -> Answer {
        Answer::to(self.request(world, None, path).await, login).await
    }
}

#[tokio::test]
async fn under_require_only_executors_speak_plain() {
    let certificates = Certificates::new();
    let world = certificates.world("--tls=require");
    let executor = world.executor("e", None).await;
    let token = Bearer(&executor.token);
    for refused in [
        world.get(Anonymous, "/health").await,
        world.get(OPS, "/state").await,
        world.get(token, "/state").await,
        world.call(OPS, "GET_STATE", Json::Null).await,
    ] {
        assert_eq!((refused.code, refused.text.as_str()), (400, TLS_REQUIRED));
    }
    assert_eq!(world.subscribe("e", None).await.status(), 200);
    let part = container(&nested(&executor.container, "inner"), "true", None);
    assert_eq!(world.call(token, "LAUNCH_CONTAINER", part).await.code, 200);
    for (login, path, code) in [
        (Anonymous, "/health", 200),
        (Anonymous, "/state", 401),
        (OPS, "/state", 200),
    ] {
        assert_eq!(
            certificates.get(&world, login, path).await.code,
            code,
            "{path}"
        );
    }
}

#[tokio::test]
async fn under_offer_the_status_lists_who_would_be_refused() {
    let certificates = Certificates::new();
    let world = certificates.world("--tls=offer");
    let plain = || async {
        certificates
            .get(&world, OPS, "/regency/security")
            .await
            .json()["tls"]["plain_peers"]
            .to_string()
    };
    world.executor("e", None).await;
    assert_eq!(world.subscribe("e", None).await.status(), 200);
    assert_eq!(plain().await, "[]");
    assert_eq!(world.get(OPS, "/state").await.code, 200);
    assert!(plain().await.contains("127.0.0.1"));
}

#[tokio::test]
async fn a_client_certificate_is_a_principal_and_only_a_master_may_name_another() {
    let certificates = Certificates::new();
    let world = certificates.world("--tls=require");
    for (identity, code) in [
        (Some(Identity::Client("ops".to_owned())), 200),
        (Some(Identity::Master(2)), 200),
        (Some(Identity::Agent("ops".to_owned())), 401),
        (None, 401),
    ] {
        let request = certificates
            .request(&world, identity.clone(), "/state")
            .await;
        let answer = Answer::to(request.header("Regency-Principal", "ops"), Anonymous).await;
        assert_eq!(answer.code, code, "{identity:?}");
    }
}

#[tokio::test]
async fn a_task_inherits_nothing_of_the_agents_environment_and_learns_no_paths_of_secrets() {
    let certificates = Certificates::new();
    let world = certificates.world("--tls=require");
    let generation = world.master.launch("t", "env");
    world
        .master
        .wait_for("t", generation, "TASK_FINISHED")
        .await;
    let environment = world.agent.stdout("t").await;
    let folder = certificates.folder.path().display().to_string();
    for word in [&folder, "credentials", "token", "TOKEN", "SSL", "/meta/"] {
        assert!(!environment.contains(word), "{word} in {environment}");
    }
    // The agent runs in this process. These few are set for every task, or by its shell.
    let is_set = |name: &str| ["PATH", "PWD", "OLDPWD", "SHLVL", "_"].contains(&name);
    let names = environment
        .lines()
        .filter_map(|line| Some(line.split_once('=')?.0));
    let inherited: Vec<_> = names
        .filter(|name| !is_set(name) && std::env::var_os(name).is_some())
        .collect();
    assert_eq!(inherited, [""; 0]);
}
