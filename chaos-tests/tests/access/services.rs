//! Test of `regency service` under ACLs, for a principal that has one role and one user.

use regency_chaos_tests::operator::{Operator, text};
use regency_testkit::wait::until;
use regency_tls::Identity;

use crate::access::fixture::Fixture;

const APP: &str = "id: /shop/web\nrole: team\nuser: nobody\ncpus: 0.1\nmem: 32\ninstances: 2\ncmd: echo first; exec sleep 1000\n";

#[tokio::test]
async fn an_app_is_deployed_scaled_rolled_back_and_removed_within_the_acls() {
    let world = Fixture::start().await;
    let file = world.cluster.dir().join("app.yaml").display().to_string();
    let typed_by = async |principal: &str, line: &str, succeeds: bool| {
        let flags = world
            .cluster
            .authority()
            .files(&Identity::Client(principal.into()))
            .flags();
        let args: Vec<&str> = line
            .split(' ')
            .map(|word| if word == "FILE" { &file } else { word })
            .collect();
        let output = Operator::for_masters([world.follower.clone()])
            .with_flags(flags)
            .regency("service", &args)
            .await;
        let said = text(&output.stderr) + &text(&output.stdout);
        assert_eq!(output.status.success(), succeeds, "{line}: {said}");
        said
    };
    let check = async |line: &str, succeeds: bool, expected: &str| {
        let said = typed_by("team", line, succeeds).await;
        assert!(said.contains(expected), "{line}: {said}");
    };
    let comes = async |line: &str, expected: &str| {
        until(expected, || async {
            typed_by("team", line, true)
                .await
                .contains(expected)
                .then_some(())
        })
        .await;
    };
    let save = |from: &str, to: &str| std::fs::write(&file, APP.replace(from, to)).unwrap();

    save("0.1", "-1");
    check("apply FILE", false, "/cpus: ").await;
    save("nobody", "root");
    check("apply FILE", false, "the user 'root'").await;
    save("/shop/web\nrole: team\nuser: nobody", "/payroll");
    typed_by("admin", "apply FILE", true).await;
    assert!(!typed_by("team", "list", true).await.contains("payroll"));
    typed_by("team", "remove payroll", false).await;

    save("", "");
    check("apply FILE", true, "deployed").await;
    check("scale shop/web 3", true, "deployed").await;
    check("list", true, "3/3").await;
    save("0.1", "1000");
    check("apply FILE --timeout 1s", false, "still in progress").await;
    comes("list --json", "none has 1000 cpus free").await;
    check("scale shop/web 1", false, "--force").await;
    check("rollback shop/web", true, "deployed").await;

    save("first", "second");
    check("deploy FILE", true, "deployed").await;
    comes("logs shop/web", "second").await;
    check("rollback shop/web", true, "deployed").await;
    check("restart shop/web --json", true, "deploymentId").await;
    comes("logs shop/web", "first").await;
    check("remove shop/web", true, "removed").await;
    check("versions shop/web", false, "does not exist").await;
}
