//! Tests of revocation: removing a credential or permission closes the streams that it opened, and no others. Also the
//! audit of log level changes.

use regency_chaos_tests::cluster::Member;
use regency_client::{Credentials, Http};
use regency_testkit::wait::{eventually, until, until_true};
use regency_tls::{Files, Identity, Mode, Tls};
use serde_json::{Value, json};

use crate::access::fixture::{Fixture, get, read};
use crate::access::raw::{Stream, Subscription, framework_info};

impl Fixture {
    fn edit(&self, name: &str, change: impl FnOnce(&mut Value)) {
        let path = self.cluster.dir().join("tls").join(name);
        let mut file = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
        change(&mut file);
        std::fs::write(path, file.to_string()).unwrap();
    }

    async fn subscription(&self, http: &Http, role: &str) -> Stream {
        let info = framework_info("nobody", &[role]);
        let masters = self.cluster.masters();
        Subscription::open(http, &masters, &info)
            .await
            .unwrap()
            .stream
    }

    /// Opens the stream of a framework, and the event streams.
    async fn streams(&self, http: &Http) -> Vec<Stream> {
        let mut streams = vec![self.subscription(http, "team").await];
        let subscribe = json!({"type": "SUBSCRIBE"});
        for (path, call) in [
            ("/api/v1", Some(&subscribe)),
            ("/v2/events", None),
            ("/ui/live?page=/ui", None),
        ] {
            streams.push(
                Stream::open(http, &self.follower, path, call)
                    .await
                    .unwrap(),
            );
        }
        streams
    }
}

async fn all_end(what: &str, streams: &[Stream]) {
    until_true(what, || streams.iter().all(Stream::has_ended)).await;
    assert!(
        !streams[0].text().contains("ERROR"),
        "drivers abort on an ERROR event"
    );
}

#[tokio::test]
async fn streams_end_with_their_token_role_or_certificate() {
    let world = Fixture::start().await;
    let authority = world.cluster.authority();
    let bystander = world.subscription(&world.admin, "ops").await;

    let anonymous = Tls::client(
        Mode::Require,
        Files {
            ca: authority.bundle(),
            own: None,
        },
    )
    .unwrap();
    let by_token = Http::new(&anonymous).with_credentials(&Credentials::bearer("t0ken").unwrap());
    world.edit("tokens.json", |file| {
        file["tokens"] = json!([{"principal": "team", "token": "t0ken"}])
    });
    for master in world.cluster.masters() {
        until("the token is valid", || async {
            (get(&by_token, &master, "/state").await.0 == 200).then_some(())
        })
        .await;
    }
    let of_token = world.streams(&by_token).await;
    let of_role = world.subscription(&world.team, "chaos").await;
    world.edit("tokens.json", |file| file["tokens"] = json!([]));
    all_end("the streams of the token end", &of_token).await;
    assert!(!of_role.has_ended());

    world.edit("acls.json", |file| {
        let entries = file["register_frameworks"].as_array_mut().unwrap();
        entries.retain(|entry| entry["roles"]["values"][0] != "chaos");
    });
    all_end("the stream of the role ends", &[of_role]).await;

    let of_certificate = world.streams(&world.team).await;
    let certificate = authority
        .files(&Identity::Client("team".into()))
        .own
        .unwrap()
        .cert;
    authority.revoke(&certificate).unwrap();
    let both =
        [authority.bundle(), authority.revocation_lists()].map(|it| std::fs::read(it).unwrap());
    std::fs::write(authority.bundle(), both.concat()).unwrap();
    all_end("the streams of the certificate end", &of_certificate).await;
    let patience = regency_testkit::wait::PATIENCE;
    world
        .team
        .get(&world.leader, "/health", patience)
        .await
        .unwrap_err();
    assert!(!bystander.has_ended());

    world.edit("acls.json", |file| file["register_agents"] = json!([]));
    let log = &world.cluster.info(Member::Agent(1)).log;
    until_true("the agent is detached and refused", || {
        std::fs::read_to_string(log)
            .unwrap()
            .contains("register_agents")
    })
    .await;
}

#[tokio::test]
async fn a_change_of_the_log_level_is_audited_at_any_master() {
    let world = Fixture::start().await;
    for (master, level) in [(&world.leader, 1), (&world.follower, 0)] {
        let toggle = format!("/logging/toggle?level={level}&duration=1secs");
        assert_eq!(get(&world.team, master, &toggle).await.0, 403);
        assert_eq!(get(&world.admin, master, &toggle).await.0, 200);
        // The response waits only a second for the commit of its record.
        eventually(async || {
            let audit = read(&world.admin, &world.leader, "/regency/audit").await;
            let last = audit["records"].as_array().unwrap().last().unwrap();
            assert_eq!(
                (&last["principal"], &last["action"]),
                (&json!("admin"), &json!("set_log_level"))
            );
            assert!(
                last["object"]
                    .as_str()
                    .unwrap()
                    .ends_with(&format!("level {level} for 1s")),
                "{last}"
            );
        })
        .await;
    }
}
