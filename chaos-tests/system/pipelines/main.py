"""Two stages of a shop, each with a pipeline of its own, in one cluster."""

import json
import sys
from concurrent.futures import ThreadPoolExecutor

from harness.local_cluster import LocalCluster
from harness.wait import until
from harness.workspace import workspace
from pipeline import HAS_CHANGES, PAUSED, Pipeline


def release(pipeline: Pipeline) -> None:
    """The second commit has a new tag and renames the job."""
    stage = pipeline.stage
    tag = f"{stage}-1.10"
    pipeline.replace("billing.yaml", ".billing", ".invoices")
    result = json.loads(pipeline.with_folder("apply", tag, "--prune", "--json", status=PAUSED).stdout)
    assert result["pendingJobs"] == [f"{stage}.invoices"], result
    assert pipeline.tags() == {f"/{stage}/db": "", f"/{stage}/web": tag, f"{stage}.billing": "0012"}
    pipeline.run("service", "promote", f"{stage}/web", "--if-version=v1", status=1)
    pipeline.run("service", "promote", f"{stage}/web", "--if-version", result["deployments"][0]["version"])
    pipeline.with_folder("apply", tag, "--prune")
    assert pipeline.tags() == {f"/{stage}/db": "", f"/{stage}/web": tag, f"{stage}.invoices": tag}
    pipeline.with_folder("plan", tag, "--prune")


def two_stages_through_a_failover(cluster: LocalCluster, pipelines: list[Pipeline]) -> None:
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda it: it.with_folder("apply", "0012", "--prune"), pipelines))
        leader = cluster.leader()
        releases = [pool.submit(release, it) for it in pipelines]
        until("a release has begun", lambda: cluster.get(leader, "/v2/deployments") or releases[0].done())
        cluster.kill(leader)
        for it in releases:
            it.result()


def one_takes_nothing_from_the_other(test: Pipeline, prod: Pipeline) -> None:
    before = prod.tags()
    stolen = test.folder / "stolen.yaml"
    for definition in ["{id: prod/web, cmd: ls}", "{id: prod, apps: []}", "{id: prod.invoices, run: {cmd: ls}}"]:
        stolen.write_text(definition)
        for verb in ("plan", "apply"):
            ran = test.with_folder(verb, "next", "--prune", status=1)
            assert "belongs to the application 'shop-prod'" in ran.stderr
    assert prod.tags() == before and "next" not in test.tags().values()
    test.with_folder("apply", "test-1.10", "--force")
    assert "prod.invoices" in test.tags()
    stolen.unlink()


def an_incomplete_folder_prunes_nothing(pipeline: Pipeline) -> None:
    before = pipeline.tags()
    folder = pipeline.folder

    def is_refused(reason: str) -> None:
        assert reason in pipeline.with_folder("apply", "test-1.10", "--prune", status=1).stderr

    (folder / "more").mkdir()
    (folder / "db.yaml").rename(folder / "more/db.yaml")
    is_refused("has a definition that was not read")
    (folder / "more/db.yaml").unlink()
    (folder / "db.yaml").symlink_to("missing.yaml")
    is_refused("db.yaml")
    (folder / "db.yaml").unlink()
    (folder / "db.yaml").touch()
    is_refused("defines no app or job")
    (folder / "db.yaml").unlink()
    files = [str(folder / name) for name in ("application.yaml", "web.yaml")]
    ran = pipeline.run("apply", *files, "--var=stage=test", "--var=tag=x", "--prune", status=1)
    assert "name the folder" in ran.stderr
    empty = folder / "more"
    pipeline.run("apply", str(empty), "--prune", status=1)
    (empty / "all.json").write_text('[{"application": "shop-test"}]')
    assert "would remove all" in pipeline.run("apply", str(empty), "--prune", status=1).stderr
    assert pipeline.tags() == before


def pruning_keeps_volumes_and_runs(pipeline: Pipeline) -> None:
    """The database and the stolen job have left the folder."""
    leftovers = json.loads(pipeline.with_folder("plan", "test-1.10", "--json").stdout)["leftovers"]
    assert leftovers == {"apps": ["/test/db"], "jobs": ["prod.invoices"]}, leftovers
    assert "as an orphan" in pipeline.with_folder("plan", "test-1.10", "--prune", status=HAS_CHANGES).stdout
    assert "kept without --prune: /test/db" in pipeline.with_folder("apply", "test-1.10").stderr

    pipeline.run("job", "run", "test.invoices", "--detach")
    billing = (pipeline.folder / "billing.yaml").read_text()
    (pipeline.folder / "billing.yaml").unlink()
    assert "unfinished runs of test.invoices" in pipeline.with_folder("apply", "test-1.10", "--prune", status=1).stderr
    [job] = pipeline.read("job", "list", "--application=shop-test")["jobs"]
    assert job["unfinishedRuns"] == 1 and not job["schedules"], job
    (pipeline.folder / "billing.yaml").write_text(billing)
    assert "test.invoices: changed; next due" in pipeline.with_folder("apply", "test-1.10").stdout
    (pipeline.folder / "billing.yaml").unlink()
    pipeline.run("job", "stop", "test.invoices")
    until("the run has ended", lambda: not pipeline.read("job", "status", "test.invoices")["unfinishedRuns"])
    pipeline.with_folder("apply", "test-1.10", "--prune")
    assert [it["id"] for it in pipeline.read("service", "list", "--application=shop-test")["apps"]] == ["/test/web"]
    states = {it["app"]: it["state"] for it in pipeline.read("volume", "list")["volumes"]}
    assert states["/test/db"] == "orphan" != states["/prod/db"], states


def a_failed_migration_changes_no_job(pipeline: Pipeline) -> None:
    pipeline.with_folder("apply", "prod-1.10")
    ran = pipeline.with_folder("apply", "broken", "--var=migration=exit 1", status=1)
    assert "beforeDeploy failed" in ran.stderr and "the change of the job(s) prod.invoices" in ran.stderr, ran.stderr
    assert pipeline.tags()["prod.invoices"] == "prod-1.10"


def each_change_names_its_version(pipeline: Pipeline) -> None:
    """The web app is at v3."""
    for verb, *rest in [["scale", "1"], ["remove"], ["rollback"], ["rollback", "--to=v1"]]:
        ran = pipeline.run("service", verb, "prod/web", *rest, "--if-version=v2", "--force", status=1)
        assert "is at v3, not v2" in ran.stderr, ran.stderr
    assert "is at v3" in pipeline.with_folder("apply", "next", "--if-version=prod/web=v2", status=1).stderr
    pipeline.run("service", "rollback", "prod/web", "--if-version=v3")
    assert "is at v4" in pipeline.run("service", "restart", "prod/web", "--if-version=v3", status=1).stderr
    pipeline.with_folder("apply", "prod-1.10", "--if-version=prod/web=v4", "--if-version=prod/db=v1")


def an_export_is_the_application(pipeline: Pipeline) -> None:
    for flags in ([], ["--json"]):
        exported = pipeline.run("export", "--application=shop-prod", *flags).stdout
        assert "$${var.kept}" in exported
        assert pipeline.run("plan", "-", "--detailed-exit-status", text=exported).stdout == "no changes\n"


def an_app_that_is_called_is_pruned_only_by_force(pipeline: Pipeline) -> None:
    cache = pipeline.folder / "cache.yaml"
    cache.write_text("{id: test/cache, cmd: exec sleep 900, cpus: 0.1, labels: {REGENCY_MIN_UPTIME_SECONDS: 0}}")
    (pipeline.folder / "caller.yaml").write_text("{id: caller, run: {cmd: ls, upstreams: {C: '/test/cache:default'}}}")
    pipeline.with_folder("apply", "test-1.10")
    cache.unlink()
    assert "the job caller has it" in pipeline.with_folder("apply", "test-1.10", "--prune", status=1).stderr
    assert "pruned /test/cache" in pipeline.with_folder("apply", "test-1.10", "--prune", "--force").stdout


def an_overtaken_pipeline_changes_no_job(pipeline: Pipeline) -> None:
    """Two commits wait for one migration. The first renames the job, and the second takes that back."""
    gate = pipeline.folder.parent / "gate"
    migration = f"--var=migration=until test -e {gate}; do sleep 0.2; done"
    before = pipeline.read("export", "prod.invoices")
    pipeline.replace("web.yaml", "canary: {instances: 1}", "")
    pipeline.replace("billing.yaml", ".invoices", ".renamed")
    with ThreadPoolExecutor() as pool:
        first = pool.submit(pipeline.with_folder, "apply", "prod-1.10", migration, "--prune", status=1)
        until("the first has begun", lambda: str(gate) in pipeline.run("export", "prod/web").stdout or first.done())
        pipeline.replace("billing.yaml", ".renamed", ".invoices")
        pipeline.with_folder("apply", "prod-1.10", migration, "--detach")
        gate.touch()
        assert "was applied again" in first.result().stderr
    assert pipeline.read("export", "prod.invoices") == before and "prod.renamed" not in pipeline.tags()


def main(program: str) -> None:
    with workspace("pipelines") as (directory, _), LocalCluster(program, "--timing=wan") as cluster:
        cluster.leader()
        test, prod = (Pipeline(program, cluster, directory, stage) for stage in ("test", "prod"))
        for check, *arguments in [
            (two_stages_through_a_failover, cluster, [test, prod]),
            (one_takes_nothing_from_the_other, test, prod),
            (an_incomplete_folder_prunes_nothing, test),
            (pruning_keeps_volumes_and_runs, test),
            (a_failed_migration_changes_no_job, prod),
            (each_change_names_its_version, prod),
            (an_export_is_the_application, prod),
            (an_app_that_is_called_is_pruned_only_by_force, test),
            (an_overtaken_pipeline_changes_no_job, prod),
        ]:
            check(*arguments)
            print("ok ", check.__name__.replace("_", " "))


if __name__ == "__main__":
    main(*sys.argv[1:])
