"""Tests of the dashboards themselves."""

import json
import re
import unittest
from pathlib import Path

from dashboards.problems import PROBLEMS

HERE = Path(__file__).resolve().parent
RUNBOOKS = HERE.parent / "deploy" / "runbooks"


class Dashboards(unittest.TestCase):
    def setUp(self):
        self.dashboards = {path.name: json.loads(path.read_text()) for path in HERE.glob("*.json")}

    def panels(self):
        for name, dashboard in self.dashboards.items():
            for panel in dashboard["panels"]:
                yield f"{name}: {panel['title']}", panel

    def test_links_lead_to_dashboards_that_exist(self):
        known = {dashboard["uid"] for dashboard in self.dashboards.values()}
        self.assertEqual(len(known), 4)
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

    def test_runbooks_exist(self):
        named = {problem.runbook for problem in PROBLEMS}
        for _, panel in self.panels():
            named |= set(re.findall(r"\$\{runbooks:raw\}/([\w-]+)\.md", panel.get("description", "")))
        self.assertEqual({name for name in named if not (RUNBOOKS / f"{name}.md").exists()}, set())


if __name__ == "__main__":
    unittest.main()
