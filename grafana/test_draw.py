"""Tests of grafana/draw: python3 -m unittest discover -s grafana"""

import json
import subprocess
import sys
import tempfile
import threading
import unittest
import urllib.parse
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from drawing.model import fill_in

DRAW = Path(__file__).resolve().parent / "draw"


class Values(unittest.TestCase):
    def test_variables(self):
        values = {"job": "a", "jobs": "b"}
        self.assertEqual(fill_in("$job ${job:raw} $jobs ${__data.fields.where} $other", values),
                         "a a b ${__data.fields.where} $other")


class Answers(BaseHTTPRequestHandler):
    """A Prometheus that knows the metric `known`, and `never` without a value."""

    def do_GET(self):
        expr = urllib.parse.parse_qs(urllib.parse.urlparse(self.path).query)["query"][0]
        values = {"known": [[0, "1"]], "never": [[0, "NaN"]]}.get(expr)
        if expr == "wrong(":
            status, body = 400, {"status": "error", "error": "parse error: unclosed"}
        else:
            result = [{"metric": {}, "values": values}] if values else []
            status, body = 200, {"status": "success", "data": {"resultType": "matrix", "result": result}}
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_):
        pass


class Check(unittest.TestCase):
    def setUp(self):
        self.server = HTTPServer(("127.0.0.1", 0), Answers)
        threading.Thread(target=self.server.serve_forever).start()
        self.addCleanup(self.server.server_close)
        self.addCleanup(self.server.shutdown)

    def check(self, *exprs, more=(), **defaults):
        panel = {
            "type": "stat",
            "title": "Things",
            "targets": [{"refId": chr(65 + i), "expr": expr} for i, expr in enumerate(exprs)],
            "fieldConfig": {"defaults": defaults},
        }
        with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
            json.dump({"title": "Test", "templating": {"list": []}, "panels": [panel]}, file)
            file.flush()
            url = f"http://127.0.0.1:{self.server.server_port}"
            command = [sys.executable, DRAW, "--prometheus", url, "--check", *more, file.name]
            return subprocess.run(command, capture_output=True, text=True)

    def test_data_everywhere(self):
        done = self.check("known", "known")
        self.assertEqual((done.returncode, done.stdout), (0, "2 queries: 0 wrong, 0 without data, as in a healthy cluster\n"))

    def test_names_the_panel_and_the_query(self):
        for expr, reason in (("missing", "no data"), ("never", "no data"), ("wrong(", "parse error: unclosed")):
            done = self.check("known", expr)
            self.assertEqual(done.returncode, 1)
            self.assertIn(f"Things: query B: {reason}\n    {expr}\n", done.stdout)

    def test_a_panel_may_say_why_it_is_empty(self):
        done = self.check("missing", noValue="No things yet")
        self.assertEqual(done.returncode, 0)
        self.assertIn("no data (No things yet)", done.stdout)
        self.assertEqual(self.check("missing", more=["--strict"], noValue="No things yet").returncode, 1)
        self.assertEqual(self.check("wrong(", noValue="No things yet").returncode, 1)

    def test_a_strict_check_allows_only_the_named_empty_panels(self):
        flags = ["--strict", "--allow-empty", "No peers"]
        self.assertEqual(self.check("missing", more=flags, noValue="No peers").returncode, 0)
        self.assertEqual(self.check("missing", more=flags, noValue="No things yet").returncode, 1)
        self.assertEqual(self.check("wrong(", more=flags, noValue="No peers").returncode, 1)


if __name__ == "__main__":
    unittest.main()
