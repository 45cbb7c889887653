//! Test of the rotation of certificates and CAs in a running cluster.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, UNIX_EPOCH};

use regency_chaos_tests::cluster::{Cluster, Member};
use regency_client::tls::ConnectError;
use regency_client::{Denial, Http};
use regency_testkit::wait::{PATIENCE, until_true};
use regency_tls::issue::{Authority, Validity};
use regency_tls::{Files, Identity, Status};

use crate::tls::common::{admin, authority, client, identity, issue, until_all, write};
use crate::tls::load::Load;

/// Far less than the second for which some members have the new files and others the old.
const BETWEEN_ROUNDS: Duration = Duration::from_millis(50);

/// Calls every member again and again. Each call has a new connection, since old ones would notice nothing.
async fn call_all(cluster: &Cluster, rounds: &AtomicU64, done: &AtomicBool) {
    while !done.load(Relaxed) {
        for member in cluster.members() {
            let http = cluster.http().with_own_connections();
            let address = &cluster.info(member).http;
            let answer = match member {
                Member::Master(_) => write(&http, address).await,
                Member::Agent(_) => http.for_agents().get(address, "/flags", PATIENCE).await,
            };
            let answer = answer.unwrap_or_else(|error| panic!("{member:?}: {error}"));
            assert!(
                matches!(answer.status.as_u16(), 200 | 307),
                "{member:?}: {answer:?}"
            );
        }
        rounds.fetch_add(1, Relaxed);
        tokio::time::sleep(BETWEEN_ROUNDS).await;
    }
}

/// Overwrites the files of all members and of the client in place, as `cp` does. Returns their expiry.
fn renew_all(cluster: &Cluster, from: &Authority, days: u16) -> Option<u64> {
    let validity = Validity::days(days);
    for who in cluster.members().into_iter().map(identity).chain([admin()]) {
        let new = issue(from, &who, validity).own?;
        let used = cluster.authority().files(&who).own?;
        for (new, used) in [(new.cert, used.cert), (new.key, used.key)] {
            std::fs::write(used, std::fs::read(new).expect("issued")).expect("written");
        }
    }
    Some(
        validity
            .not_after
            .duration_since(UNIX_EPOCH)
            .ok()?
            .as_secs()
            * 1000,
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_certificates_and_then_the_cas_change_without_a_failed_call() {
    // An election on a busy machine would fail calls for another reason.
    let mut cluster = Cluster::start_heavy(&["--tls", "--timing=wan"]).await;
    let old = cluster.authority();
    let new = authority(&cluster.dir().join("new"), "local");
    let [old_cas, new_cas] =
        [&old, &new].map(|it| std::fs::read_to_string(it.bundle()).expect("CAs"));
    let trust = |cas: &str| std::fs::write(old.bundle(), cas).expect("written");
    let left_behind = issue(
        &old,
        &Identity::Client("left".to_owned()),
        Validity::days(1),
    );
    let load = Load::start(&cluster).await;

    let rounds = AtomicU64::new(0);
    let done = AtomicBool::new(false);
    let settled = async |what: &str, holds: &dyn Fn(&Status) -> bool| {
        until_all(&cluster, what, holds).await;
        until_true(what, || holds(&cluster.http().tls().status())).await;
        let before = rounds.load(Relaxed);
        until_true("calls go on", || rounds.load(Relaxed) > before + 2).await;
    };
    let rotate = async {
        let expiry = renew_all(&cluster, &old, 100);
        settled("new certificates", &|tls| tls.expires_ms == expiry).await;

        trust(&old_cas[..old_cas.len() - 100]);
        settled("half a file is reported", &|tls| {
            tls.files_invalid.is_some()
        })
        .await;
        trust(&format!("{old_cas}{new_cas}"));
        settled("old and new CAs", &|tls| {
            tls.trusted_cas == 4 && tls.files_invalid.is_none()
        })
        .await;
        let expiry = renew_all(&cluster, &new, 200);
        settled("certificates of the new CAs", &|tls| {
            tls.expires_ms == expiry
        })
        .await;
        trust(&new_cas);
        settled("only the new CAs", &|tls| tls.trusted_cas == 2).await;
        done.store(true, Relaxed);
    };
    tokio::join!(call_all(&cluster, &rounds, &done), rotate);

    let stale = Http::new(&client(Files {
        ca: new.bundle(),
        ..left_behind
    }));
    let refused = write(&stale, &cluster.masters()[0]).await;
    assert_eq!(
        Denial::of(&refused),
        Some(Denial::Tls(ConnectError::Rejected)),
        "{refused:?}"
    );

    // Masters and agents that never restarted make new connections with what they reloaded.
    let leader = Member::Master(cluster.leader().await.node_id);
    load.restart(&mut cluster, leader, &[]).await;
    load.verify().await;
}
