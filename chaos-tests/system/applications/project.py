"""A copy of docs/shop that a test may edit."""

import os
import shutil
from pathlib import Path

from harness import CHECKOUT


class Project:
    def __init__(self, directory: Path) -> None:
        self.folder = directory / "shop"
        shutil.copytree(CHECKOUT / "docs/shop", self.folder)
        if os.geteuid() == 0:
            self.replace("shop.yaml", "# user: nobody", "user: nobody")

    def replace(self, name: str, old: str, new: str) -> None:
        file = self.folder / name
        text = file.read_text()
        assert text.count(old) == 1, f"{name} has {old!r} {text.count(old)} times"
        file.write_text(text.replace(old, new))

    def append(self, name: str, text: str) -> None:
        with (self.folder / name).open("a") as file:
            file.write(text)
