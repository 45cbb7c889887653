"""Check of Markdown pages: their links, and the paths that they name."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator
from pathlib import Path

# Only paths that begin with one of these, or that end in `.rs`, are taken for paths of the checkout.
TOP_LEVEL = (
    ".ci/",
    "agent/",
    "chaos-tests/",
    "crates/",
    "deploy/",
    "docs/",
    "grafana/",
    "master/",
    "proto/",
    "raft-store/",
)
# Mesos' metric keys and our certificate names also begin with `master/` and `agent/`.
NOT_A_PATH = re.compile(r"(master|agent)/(?!src\b|tests\b|examples\b|assets\b|Cargo\.toml)")
FENCE = re.compile(r"^ *```.*?^ *```", re.MULTILINE | re.DOTALL)


def anchors(text: str) -> set[str]:
    """The anchors of the headings, as GitHub makes them."""
    headings = re.findall(r"^#+ (.*)", FENCE.sub("", text), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading.strip().lower()).replace(" ", "-") for heading in headings}


def broken_links(root: Path, page: str, text: str) -> Iterator[str]:
    prose = re.sub(r"`[^`\n]*`", "", FENCE.sub("", text))
    for link in re.findall(r"\]\((?!\w+:)([^)\s]+)\)", prose):
        file, _, anchor = link.partition("#")
        target = root / posixpath.normpath(posixpath.join(posixpath.dirname(page), file)) if file else root / page
        if not target.exists() or (anchor and anchor not in anchors(target.read_text(encoding="utf-8"))):
            yield link


def missing_paths(text: str, existing: set[str]) -> Iterator[str]:
    """Paths in the text that are neither a path of the checkout nor, for Rust files, the end of one."""
    for word in re.findall(r"(?<![\w./<>*{}$:-])[\w.][\w./*{}<>$,-]*", text):
        path = word.rstrip(".,/")
        if re.search(r"[*{}<>$]|\b[A-Z]{2,}(/|$)", path):
            continue
        if path.endswith(".rs") and not path.startswith(("..", "docs.rs")):
            if not any(f"/{known}".endswith(f"/{path}") for known in existing):
                yield path
        elif path.startswith(TOP_LEVEL) and not NOT_A_PATH.match(path) and path not in existing:
            yield path


def check(root: Path, files: list[str]) -> Iterator[str]:
    existing = {str(path) for file in files for path in (Path(file), *Path(file).parents)}
    for page in files:
        if not page.endswith(".md"):
            continue
        text = (root / page).read_text(encoding="utf-8")
        for link in broken_links(root, page, text):
            yield f"{page}: the link to {link} leads nowhere"
        for path in sorted(set(missing_paths(text, existing))):
            yield f"{page}: the path {path} does not exist"
