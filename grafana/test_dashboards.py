"""Tests of the dashboards themselves."""

import json
import re
import subprocess
import sys
import tempfile
import unittest
import urllib.parse
from pathlib import Path

from dashboards.problems import PAGE, PROBLEMS, TICKET

HERE = Path(__file__).resolve().parent
RUNBOOKS = HERE.parent / "deploy" / "runbooks"


def variable(dashboard, name):
    return next(one for one in dashboard["templating"]["list"] if one["name"] == name)


class Dashboards(unittest.TestCase):
    def setUp(self):
        self.dashboards = {path.name: json.loads(path.read_text()) for path in HERE.glob("*.json")}

    def panels(self):
        for name, dashboard in self.dashboards.items():
            for panel in dashboard["panels"]:
                yield f"{name}: {panel['title']}", panel

    def test_links_lead_to_dashboards_that_exist(self):
        known = {dashboard["uid"] for dashboard in self.dashboards.values()}
        self.assertEqual(len(known), 10)
        # Released: bookmarks lead there.
        self.assertEqual(self.dashboards["regency.json"]["uid"], "regency-overview")
        linked = set(re.findall(r"/d/([\w-]+)", json.dumps(list(self.dashboards.values()))))
        self.assertEqual((linked | {problem.open for problem in PROBLEMS if problem.open}) - known, set())

    def test_every_panel_says_what_healthy_looks_like(self):
        for place, panel in self.panels():
            if panel["type"] != "row":
                self.assertIn("Healthy: ", panel["description"], place)

    def test_rates_of_agents_do_not_take_the_interval_of_masters(self):
        for place, panel in self.panels():
            for target in panel.get("targets", []):
                self.assertNotRegex(target["expr"], r"regency_agent_\w+\{[^}]*\}\[\$__rate_interval\]", place)

    def test_the_window_of_an_annotation_covers_any_step(self):
        annotations = [it for dashboard in self.dashboards.values() for it in dashboard["annotations"]["list"]]
        self.assertEqual({window for it in annotations for window in re.findall(r"\[(.*?)\]", it["expr"])}, {"$__rate_interval"})

    def test_a_value_from_a_list_is_not_read_as_a_pattern(self):
        # Grafana escapes only variables with several values (`interpolateQueryExpr` of @grafana/prometheus), so the
        # role `*` would be a syntax error.
        for name, dashboard in self.dashboards.items():
            listed = {it["name"] for it in dashboard["templating"]["list"] if it["type"] == "query"}
            patterns = " ".join(re.findall(r'[=!]~\\"(.*?)\\"', json.dumps(dashboard)))
            self.assertEqual(listed & set(re.findall(r"\$\{?(\w+)", patterns)), set(), name)

    def test_runbooks_exist(self):
        named = {problem.runbook for problem in PROBLEMS}
        for _, panel in self.panels():
            named |= set(re.findall(r"\$\{runbooks:raw\}/([\w-]+)\.md", panel.get("description", "")))
        self.assertEqual({name for name in named if not (RUNBOOKS / f"{name}.md").exists()}, set())

    def test_what_is_wrong_has_a_row_for_every_alert(self):
        rules = (HERE / "alerts.yml").read_text().split("- alert: ")[1:]
        severities = {"critical": PAGE, "warning": TICKET}
        alerts = {
            (re.search(r"runbook_url: .*/([\w-]+)\.md", rule)[1], severities[re.search(r"severity: (\w+)", rule)[1]])
            for rule in rules
        }
        self.assertEqual(len(alerts), len(rules))
        self.assertEqual({(problem.runbook, problem.severity) for problem in PROBLEMS}, alerts)

    def test_ages_are_not_negative_when_clocks_differ(self):
        for place, panel in self.panels():
            for target in panel.get("targets", []):
                self.assertNotRegex(target["expr"], r"(?<!clamp_min\()time\(\) - ", place)

    def test_the_provisioned_source_is_chosen(self):
        name = re.search(r"- name: (.+)", (HERE / "provisioning/datasources/regency.yml").read_text())[1]
        for dashboard in self.dashboards.values():
            self.assertEqual(variable(dashboard, "source")["current"]["text"], name)

    def test_links_pass_on_the_variables_that_all_dashboards_have(self):
        names = [{one["name"] for one in dashboard["templating"]["list"]} for dashboard in self.dashboards.values()]
        links = re.findall(r'"(/d/[^"]+)"', json.dumps(list(self.dashboards.values())))
        self.assertTrue(links)
        for link in links:
            self.assertEqual(set(re.findall(r"\$\{(\w+):queryparam\}", link)), set.intersection(*names), link)

    def test_the_address_of_the_runbooks_is_absolute_and_can_be_set(self):
        for dashboard in self.dashboards.values():
            self.assertTrue(urllib.parse.urlparse(variable(dashboard, "runbooks")["query"]).netloc)
        with tempfile.TemporaryDirectory() as out:
            generate = [sys.executable, HERE / "generate", "--out", out, "--runbooks"]
            subprocess.run([*generate, "https://wiki.example/runbooks/"], check=True)
            for name in self.dashboards:
                runbooks = variable(json.loads((Path(out) / name).read_text()), "runbooks")
                self.assertEqual({runbooks["query"], runbooks["current"]["value"]}, {"https://wiki.example/runbooks"})
            refused = subprocess.run([*generate, "deploy/runbooks"], capture_output=True, text=True)
            self.assertIn("does not begin with http", refused.stderr)


if __name__ == "__main__":
    unittest.main()
