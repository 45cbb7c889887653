"""A dashboard as a picture: page.js shows its panels with Grafana's components, and Chromium photographs that."""

import functools
import html
import json
import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from .model import DashboardError, events, fill_in, step_values

HERE = Path(__file__).resolve().parent
ENVIRONMENT = HERE.parent.parent / "chaos-tests/support/environment"

# In pixels, as in Grafana.
LAYOUT = {"width": 1600, "header": 40, "cell": 30, "gap": 8}
BROWSERS = ["chromium", "chromium-browser", "google-chrome", "chrome"]


def draw(dashboard, prometheus, values, start, end, step, picture):
    values = values | step_values(step)

    def answer(query):
        expr = fill_in(query.expr, values)
        found = prometheus.instant(expr, end) if query.is_instant else prometheus.range(expr, start, end, step)
        return [{"labels": one.labels, "points": one.points} for one in found]

    shown = {
        "dashboard": dashboard.fields,
        "answers": [[answer(query) for query in panel.queries] for panel in dashboard.panels],
        "events": [event for it in dashboard.annotations for event in events(it, prometheus, values, start, end, step)],
        "instance": values.get("instance", ""),
        "start": start,
        "end": end,
        "step": step,
        "layout": LAYOUT,
    }
    rows = max(place["y"] + place["h"] for place in (panel.fields["gridPos"] for panel in dashboard.panels))
    height = LAYOUT["header"] + rows * (LAYOUT["cell"] + LAYOUT["gap"])
    # Read as JavaScript, which has NaN and Infinity.
    data = json.dumps(shown).replace("<", "\\u003c")
    bundle = _bundle()
    page = f"""<!doctype html><meta charset="utf-8"><link rel="stylesheet" href="{bundle.as_uri()}/page.css">
<body style="margin: 0"><div id="root"></div><script>window.shown = {data}</script><script src="{bundle.as_uri()}/page.js"></script>"""
    _photograph(page, height, picture)


@functools.cache
def _bundle():
    """The folder with page.js and all that it needs in one file. The packages are installed once."""
    try:
        environment = Path(subprocess.check_output([ENVIRONMENT, HERE], text=True).strip())
        packages = environment / "node_modules"
        command = [packages / ".bin" / "esbuild", HERE / "page.js", "--bundle", "--log-level=error", "--loader:.ttf=empty",
                   f"--outdir={environment / 'bundle'}", '--define:process.env.NODE_ENV="production"']
        subprocess.run(command, env=os.environ | {"NODE_PATH": str(packages)}, check=True)
    except subprocess.CalledProcessError as error:
        raise DashboardError(f"cannot prepare Grafana's libraries: {Path(error.cmd[0]).name} failed") from error
    return environment / "bundle"


def _photograph(page, height, picture):
    browser = os.environ.get("CHROMIUM") or next(filter(None, map(shutil.which, BROWSERS)), None)
    if browser is None:
        raise DashboardError(f"no browser to draw with: install one of {', '.join(BROWSERS)}, or set CHROMIUM")
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "page.html"
        path.write_text(page, encoding="utf-8")
        command = [
            browser, "--headless", "--disable-gpu", "--no-first-run", "--disable-background-networking",
            "--disable-component-update", "--disable-sync", "--hide-scrollbars", f"--user-data-dir={folder}/profile",
            "--virtual-time-budget=5000", "--dump-dom",
            f"--window-size={LAYOUT['width']},{height}", f"--screenshot={picture.resolve()}", path.as_uri(),
        ]
        # Chromium has no sandbox for root.
        if os.geteuid() == 0:
            command.insert(1, "--no-sandbox")
        done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    if done.returncode != 0 or not picture.exists():
        raise DashboardError(f"{browser} failed with status {done.returncode}: {done.stderr.strip()[-500:]}")
    outcome = re.search(r'<body[^>]* data-outcome="([^"]*)"', done.stdout)
    if outcome is None or outcome[1] != "drawn":
        raise DashboardError(f"{picture.name} is incomplete: {html.unescape(outcome[1]) if outcome else 'no result'}")
