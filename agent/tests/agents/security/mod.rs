//! Tests of agents with TLS, principals, ACLs and executor tokens, and the fixture that they share.

mod authentication;
mod authorization;
mod tenants;
mod tls;
mod tokens;

use regency_testkit::wait::{PATIENCE, until};
use regency_wire::v1;
use reqwest::header::HeaderMap;
use serde_json::{Value as Json, json};

use crate::common::agent::Agent;
use crate::common::executor_client;
use crate::common::master::{FRAMEWORK, Master};
use crate::common::operator::client;
use crate::executors::launch_executor_as;

const AUTHENTICATE: [&str; 2] = [
    "--authenticate_http_readonly",
    "--authenticate_http_readwrite=true",
];
/// The password of all principals: `ops`, `alice` and `guest`.
const SECRET: &str = "open-sesame";
/// The bearer token of `ops`.
const TOKEN: &str = "0123456789abcdef0123456789abcdef";

/// The credentials of a request.
#[derive(Debug, Clone, Copy)]
enum Login<'a> {
    Anonymous,
    Basic(&'a str, &'a str),
    Bearer(&'a str),
}

const OPS: Login<'_> = Login::Basic("ops", SECRET);
const ALICE: Login<'_> = Login::Basic("alice", SECRET);
const GUEST: Login<'_> = Login::Basic("guest", SECRET);

#[derive(Debug)]
struct Answer {
    code: u16,
    headers: HeaderMap,
    text: String,
}

impl Answer {
    fn json(&self) -> Json {
        serde_json::from_str(&self.text).unwrap_or_else(|_| panic!("no JSON: {self:?}"))
    }

    async fn to(request: reqwest::RequestBuilder, login: Login<'_>) -> Self {
        let request = match login {
            Login::Anonymous => request,
            Login::Basic(principal, secret) => request.basic_auth(principal, Some(secret)),
            Login::Bearer(token) => request.bearer_auth(token),
        };
        let answer = request.timeout(PATIENCE).send().await.expect("an answer");
        Self {
            code: answer.status().as_u16(),
            headers: answer.headers().clone(),
            text: answer.text().await.expect("a body"),
        }
    }
}

/// An agent that has the test's principals, its master, and an HTTP client without TLS.
struct SecuredAgent {
    master: Master,
    agent: Agent,
    http: reqwest::Client,
}

impl SecuredAgent {
    fn start(flags: &[&str]) -> Self {
        let master = Master::leader();
        let agent = Agent::new(&[master.address.to_string()]);
        Self::with(master, agent, flags)
    }

    fn with(master: Master, mut agent: Agent, flags: &[&str]) -> Self {
        let credentials =
            ["ops", "alice", "guest"].map(|name| json!({"principal": name, "secret": SECRET}));
        for (name, list) in [
            ("credentials", json!(credentials)),
            ("tokens", json!([{"principal": "ops", "token": TOKEN}])),
        ] {
            let file = agent.folder.path().join(name);
            std::fs::write(&file, json!({ name: list }).to_string()).expect("written");
            agent.add_flags(&[&format!("--{name}={}", file.display())]);
        }
        agent.add_flags(flags);
        agent.start();
        let http = client();
        Self {
            master,
            agent,
            http,
        }
    }

    async fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.agent.address(&self.master).await)
    }

    async fn get(&self, login: Login<'_>, path: &str) -> Answer {
        Answer::to(self.http.get(self.url(path).await), login).await
    }

    async fn post(&self, path: &str, body: &Json) -> reqwest::RequestBuilder {
        let request = self.http.post(self.url(path).await);
        request
            .header("Content-Type", "application/json")
            .body(body.to_string())
    }

    /// A call of `/api/v1`; `part` is null if it has none.
    async fn call(&self, login: Login<'_>, kind: &str, part: Json) -> Answer {
        let mut call = json!({ "type": kind });
        if !part.is_null() {
            call[kind.to_lowercase()] = part;
        }
        let mut request = self.post("/api/v1", &call).await;
        if kind == "ATTACH_CONTAINER_INPUT" {
            call["attach_container_input"]["type"] = json!("CONTAINER_ID");
            request = self
                .http
                .post(self.url("/api/v1").await)
                .header("Content-Type", "application/recordio")
                .header("Message-Content-Type", "application/json")
                .body(regency_wire::recordio::frame(call.to_string().as_bytes()));
        }
        Answer::to(request, login).await
    }

    /// The answer to the SUBSCRIBE of an executor, whose events are not read.
    async fn subscribe(&self, executor: &str, token: Option<&str>) -> reqwest::Response {
        let call = json!({"type": "SUBSCRIBE", "subscribe": {},
            "framework_id": {"value": FRAMEWORK}, "executor_id": {"value": executor}});
        let mut request = self.post("/api/v1/executor", &call).await;
        if let Some(token) = token {
            request = request.bearer_auth(token);
        }
        request.send().await.expect("an answer")
    }

    /// Runs a task until the test ends; gives its generation and its container.
    async fn task(&self, id: &str, user: &str) -> (u64, Json) {
        let generation = self.master.launch_info(v1::TaskInfo {
            command: Some(v1::CommandInfo {
                value: Some("echo $MESOS_CONTAINER_ID; exec sleep 1000".to_owned()),
                user: Some(user.to_owned()),
                ..v1::CommandInfo::default()
            }),
            ..executor_client::task(id)
        });
        self.master.wait_for(id, generation, "TASK_RUNNING").await;
        (
            generation,
            json!({"value": self.agent.first_line(id).await}),
        )
    }

    /// Runs an executor with a task; the test speaks for it.
    async fn executor(&self, id: &str, user: Option<&str>) -> Executor {
        let earlier = self.agent.stdout(id).await;
        let script =
            "echo $$,$MESOS_CONTAINER_ID,$MESOS_EXECUTOR_AUTHENTICATION_TOKEN; exec sleep 1000";
        let instance = launch_executor_as(&self.master, id, script, Vec::new(), user);
        let task = executor_client::task(&format!("task-{instance}"));
        crate::executors::launch_task_in(&self.master, task, id, instance);
        let line = until("the executor's line", || async {
            Some(self.agent.stdout(id).await)
                .filter(|line| *line != earlier && line.ends_with('\n'))
        })
        .await;
        let words: Vec<&str> = line.trim().split(',').collect();
        Executor {
            pid: words[0].parse().expect("a number"),
            container: json!({"value": words[1]}),
            token: words[2].to_owned(),
        }
    }
}

/// The pid, container and token of a launched executor.
struct Executor {
    pid: i32,
    container: Json,
    /// Empty if it has none.
    token: String,
}

/// The part of any call about the container `id`; those that launch it run `script`.
fn container(id: &Json, script: &str, user: Option<&str>) -> Json {
    let mut part = json!({"container_id": id, "command": {"value": script}});
    if let Some(user) = user {
        part["command"]["user"] = json!(user);
    }
    part
}
