//! Test of access to sandboxes whose tasks the masters do not know.

use regency_chaos_tests::cluster::Member;
use regency_testkit::wait::until;

use crate::access::fixture::{Fixture, get, read};

#[tokio::test]
async fn a_forgotten_sandbox_is_found_and_read_with_the_rights_for_its_owner() {
    let world = Fixture::with_one_master().await;
    let master = &world.leader;
    let agent = read(
        &world.admin.for_agents(),
        &world.cluster.info(Member::Agent(1)).http,
        "/state",
    )
    .await;
    let id = agent["id"].as_str().unwrap();
    let work_dir = agent["flags"]["work_dir"].as_str().unwrap();
    let sandbox = "/frameworks/f/executors/old_1/runs/c";
    let directory = format!("{work_dir}/slaves/{id}{sandbox}");
    std::fs::create_dir_all(&directory).unwrap();
    std::fs::write(format!("{directory}/stdout"), "cause").unwrap();
    let search = format!("/regency/agents/{id}/files/browse?path=/frameworks/f/executors/old_*");
    let download = format!("/regency/agents/{id}/files/download?path={sandbox}/stdout");

    let found = read(&world.admin, master, &search).await;
    assert_eq!(found[0]["path"], sandbox);
    let owner = found[0]["uid"].as_str().unwrap();
    // The team begins with the rights to that user, as whom `.ci/readme` runs this test.
    if owner != "nobody" {
        assert_eq!(get(&world.team, master, &search).await, (200, "[]".into()));
        assert_eq!(get(&world.team, master, &download).await.0, 403);
    }

    world
        .allow_team(&[("access_sandboxes", "users", owner)])
        .await;
    until("the agent has read the ACLs, too", || async {
        (read(&world.team, master, &search).await == found).then_some(())
    })
    .await;
    assert_eq!(
        get(&world.team, master, &download).await,
        (200, "cause".into())
    );
}
