//! Test of membership changes: operators add, replace and remove masters while frameworks subscribe.

use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::extra_masters::MasterSlots;
use regency_chaos_tests::operator::{Operator, text};
use regency_chaos_tests::writes::{Writes, framework_ids_at};
use regency_client::Http;
use regency_testkit::wait::{PATIENCE, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_master_becomes_three_and_members_are_replaced_and_removed_under_writes() {
    let dir = tempfile::tempdir().expect("a directory");
    let cluster = Cluster::start(&["--masters", "1", "--agents", "1"]).await;
    let all = MasterSlots::beside(&cluster);
    let addresses = [1, 2, 3, 4].map(|id| all.http(id));
    let operator = Operator::for_masters(addresses.clone());
    let writes = Writes::start(1, &addresses);

    // 1 -> 3. Two would be worse than one.
    let mut two = all.start(2, &[1], dir.path(), &[]);
    let mut three = all.start(3, &[1], dir.path(), &[]);
    all.wait_until_responding(2).await;
    all.wait_until_responding(3).await;
    operator.run_ok(&["add", &all.spec(2)]).await;
    operator.run_ok(&["add", &all.spec(3)]).await;
    let refused = operator.run_refused(&["promote", "2"]).await;
    assert!(refused.contains("--force=2"), "{refused}");
    let wrong = operator.run_refused(&["promote", "2", "--force=3"]).await;
    assert!(wrong.contains("--force=2"), "{wrong}");
    operator.run_ok(&["promote", "2", "3"]).await;
    assert_eq!(operator.voters().await, [1, 2, 3]);
    let health = operator.healthy().await;
    assert!(health.contains("failure tolerance 1 "), "{health}");
    for line in health.lines() {
        assert!(line.chars().count() <= 100, "{line}");
    }

    // The third loses its disk. It cannot come back as itself.
    three.kill();
    three.wipe();
    let mut wiped = all.start(3, &[1], dir.path(), &[]);
    until("the loss is noticed", || async {
        let output = operator.run(&["health"]).await;
        (output.status.code() == Some(1) && text(&output.stdout).contains("failure tolerance 0 "))
            .then_some(())
    })
    .await;
    until("the wiped master is refused under its old id", || async {
        // Until it serves, the reason is that it does not answer.
        let why = operator.run_refused(&["add", &all.spec(3)]).await;
        why.contains("never used before").then_some(())
    })
    .await;
    // Without it, one more loss would be one too many.
    let refused = operator.run_refused(&["remove", "2", "--force=2"]).await;
    assert!(refused.contains("1 of 2 voters"), "{refused}");
    let mut four = all.start(4, &[1], dir.path(), &[]);
    all.wait_until_responding(4).await;
    operator.run_ok(&["replace", "3", &all.spec(4)]).await;
    assert_eq!(operator.voters().await, [1, 2, 4]);
    operator.healthy().await;
    // The wiped master learns that its id cannot be reused; so does an operator who tries to add it again.
    assert_eq!(wiped.ended().await, Some(1), "{}", wiped.log());
    assert!(wiped.log().contains("never used before"), "{}", wiped.log());
    let refused = operator.run_refused(&["add", &all.spec(3)]).await;
    assert!(refused.contains("was used before"), "{refused}");

    // The leader leaves.
    operator.run_ok(&["transfer-leader", "2"]).await;
    let refused = operator.run_refused(&["remove", "2"]).await;
    assert!(refused.contains("--force=2"), "{refused}");
    operator.run_ok(&["remove", "2", "--force=2"]).await;
    assert_eq!(operator.voters().await, [1, 4]);
    assert_eq!(two.ended().await, Some(0), "{}", two.log());
    let said = two.log().matches("removed from the cluster by").count();
    assert_eq!(said, 1, "{}", two.log());
    // It stays out when it is started again.
    let mut two = all.start(2, &[1], dir.path(), &[]);
    assert_eq!(two.ended().await, Some(0), "{}", two.log());

    // What was acknowledged is known to the newest master, which takes reads of its own.
    writes.reach(11).await;
    let written = writes.stop().await;
    assert!(written.len() > 10, "{written:?}");
    let known = framework_ids_at(&all.http(4)).await;
    let lost: Vec<_> = written.difference(&known).collect();
    assert!(lost.is_empty(), "acknowledged and lost: {lost:?}");

    // Back to one.
    operator.run_ok(&["remove", "4", "--force=4"]).await;
    assert_eq!(four.ended().await, Some(0), "{}", four.log());
    operator.healthy().await;
    let refused = operator.run_refused(&["remove", "1"]).await;
    assert!(refused.contains("last master"), "{refused}");
    assert_eq!(operator.voters().await, [1]);
}

#[tokio::test]
async fn a_late_copy_of_a_transfer_deposes_no_later_leader() {
    let cluster = Cluster::start(&["--agents", "0"]).await;
    let operator = Operator::for_masters(cluster.masters());
    operator.healthy().await;
    let transfer = async |key: &str, body: String| {
        let leader = cluster.agreed_leader().await.node_id;
        let address = &cluster.info(Member::Master(leader)).http;
        let headers = [
            ("content-type", "application/json"),
            ("idempotency-key", key),
        ];
        let path = "/regency/members/transfer-leader";
        let http = Http::default();
        let answer = http.post(address, path, &headers, body.into(), PATIENCE);
        answer.await.expect("an answer").status.as_u16()
    };
    let first = cluster.agreed_leader().await.node_id;
    let to_next = format!(r#"{{"to": {}}}"#, first % 3 + 1);
    assert_eq!(transfer("named", to_next.clone()).await, 200);
    assert_eq!(transfer("any", "{}".to_owned()).await, 200);

    let last = cluster.agreed_leader().await;
    assert_eq!(transfer("any", "{}".to_owned()).await, 200);
    assert_eq!(transfer("named", to_next).await, 409);
    assert_eq!(cluster.agreed_leader().await.term, last.term);
}
