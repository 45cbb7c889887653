//! Test of the stored data of releases, as `chaos-tests/support/fixtures/record` archives it: this build opens it whole.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::UNIX_EPOCH;

use regency_chaos_tests::binary;
use regency_chaos_tests::cluster::{Cluster, Member};
use regency_testkit::wait::{PATIENCE, eventually};
use serde_json::Value;

const RELEASES: [&str; 3] = ["0.3.0", "0.4.0", "0.5.0"];
const MASTER: Member = Member::Master(1);
const AGENT: Member = Member::Agent(1);

#[tokio::test]
async fn a_cluster_continues_from_the_directories_of_each_release() {
    for release in RELEASES {
        let mut cluster = Cluster::start(&["--masters=1", "--agents=1"]).await;
        cluster.kill_all(&[MASTER, AGENT]).await;
        let files = cluster.dir().to_owned();
        unpack(release, &files);
        for (member, name) in [(MASTER, "master"), (AGENT, "agent")] {
            let dir = &cluster.info(member).dir;
            fs::remove_dir_all(dir).expect("the directory of a member");
            fs::rename(files.join(name), dir).expect("a directory of the archive");
        }
        let mut verify = Command::new(binary::regency());
        verify
            .args(["snapshot", "verify"])
            .arg(files.join("backup"));
        let verified = verify.output().expect("the program runs");
        assert!(verified.status.success(), "{verified:?}");

        // The archive has also replaced the cluster's `secrets.key`.
        cluster.restart_with(MASTER, |argv| {
            argv.push(format!("--tokens={}", files.join("tokens").display()));
            argv.push(format!(
                "--machine-program={}",
                files.join("machines").display()
            ));
            argv.extend(["--cluster=fixture", "--agent-group-interval=1s"].map(String::from));
        });
        assert_recorded_answers(&cluster).await;

        cluster.restart_with(AGENT, |argv| {
            let resources = argv
                .iter()
                .position(|it| it == "--resources")
                .expect("the flag")
                + 1;
            argv[resources] = "cpus:4;mem:4096;disk:8192;ports:[31000-32000]".to_owned();
            argv.push("--hostname=localhost".to_owned());
        });
        let volumes = cluster.info(AGENT).dir.join("volumes/roles/shop");
        let volume = fs::read_dir(volumes)
            .expect("the role")
            .next()
            .expect("its volume");
        let rows = volume.expect("a readable directory").path().join("rows");
        eventually(async || {
            // Only the agent's checkpoints had this end.
            let job = get(&cluster, "/regency/jobs/unreported", "admin.token").await;
            assert_eq!(job["runs"][0]["exitStatus"], 7, "{job}");
            // The app starts again, with its volume and its secret.
            assert_eq!(
                fs::read_to_string(&rows).expect("the file"),
                "swordfish\nswordfish\n"
            );
        })
        .await;
    }
}

fn unpack(release: &str, dir: &Path) {
    let path =
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("support/fixtures/{release}.tar.zst"));
    let tar = zstd::Decoder::new(File::open(path).expect("the archive")).expect("a decoder");
    tar::Archive::new(tar)
        .unpack(dir)
        .expect("an intact archive");
}

async fn assert_recorded_answers(cluster: &Cluster) {
    let text = fs::read(cluster.dir().join("answers.json")).expect("a file of the archive");
    let mut answers: Value = serde_json::from_slice(&text).expect("JSON");
    // A token lives for ten years at most.
    let tokens = answers["/regency/tokens"]["tokens"]
        .as_array_mut()
        .expect("tokens");
    let now_ms = UNIX_EPOCH.elapsed().expect("a time after 1970").as_millis();
    tokens.retain(|it| it["expires_ms"].as_u64().map(u128::from) > Some(now_ms));
    let has_valid_token = !tokens.is_empty();
    for (route, recorded) in answers.as_object().expect("answers by route") {
        eventually(async || {
            assert_includes(&get(cluster, route, "admin.token").await, recorded, route)
        })
        .await;
    }
    if has_valid_token {
        assert_eq!(
            get(cluster, "/regency/identity", "ci.token").await["principal"],
            "ci"
        );
    }
}

async fn get(cluster: &Cluster, route: &str, token_file: &str) -> Value {
    let token = fs::read_to_string(cluster.dir().join(token_file)).expect("a file of the archive");
    let bearer = format!("Bearer {}", token.trim());
    let headers = [("authorization", bearer.as_str())];
    let http = cluster.http();
    let response = http.request(
        "GET".parse().expect("a method"),
        &cluster.info(MASTER).http,
        route,
        &headers,
        bytes::Bytes::new(),
        PATIENCE,
    );
    let response = response.await.expect("a response");
    assert_eq!(response.status, 200, "{route}: {}", response.text());
    serde_json::from_slice(&response.body).expect("JSON")
}

/// Asserts that two values are equal, except for fields that later releases have added.
fn assert_includes(actual: &Value, recorded: &Value, path: &str) {
    match recorded {
        Value::Object(fields) => {
            for (name, value) in fields {
                assert_includes(&actual[name], value, &format!("{path}.{name}"));
            }
        }
        Value::Array(items) => {
            assert_eq!(
                actual.as_array().map(Vec::len),
                Some(items.len()),
                "{path}: {actual}"
            );
            for (index, item) in items.iter().enumerate() {
                assert_includes(&actual[index], item, &format!("{path}[{index}]"));
            }
        }
        // jq has written 1.0 as 1.
        Value::Number(number) => assert_eq!(actual.as_f64(), number.as_f64(), "{path}"),
        _ => assert_eq!(actual, recorded, "{path}"),
    }
}
