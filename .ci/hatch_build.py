"""Packs the files that `.ci/manifest` lists into the wheel and the source archive, and no others.

A checkout may also hold a cluster's private keys, under any name. Git cannot say which files are ours, because it is
absent from an image's build and from a downloaded archive.
"""

from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

TOP = Path(__file__).resolve().parents[1]
"""This is the top of the repository, also when the SDK is built from its own folder."""


class ManifestHook(BuildHookInterface):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if version == "editable":
            return
        for name in (TOP / ".ci/manifest").read_text(encoding="utf-8").splitlines():
            if any(fnmatchcase(name, pattern) for pattern in self.config.get("exclude", ())):
                continue
            for pattern, folder in self.config["folders"].items():
                if not fnmatchcase(name, pattern):
                    continue
                if not (TOP / name).is_file():
                    raise FileNotFoundError(f"{name} is missing. If you have removed it, run `make manifest`.")
                build_data["force_include"][str(TOP / name)] = Path(folder, name).as_posix()
