"""Checks the path to which a command is asked to write. A command replaces only a file of the kind that it writes."""

import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import click

from cluster.runtime.paths import is_dir, is_file

_HEAD_BYTES = 1 << 20


@dataclass(frozen=True, slots=True)
class OutputKind:
    """Describes what a command writes. ``pattern`` matches the beginning of such a file."""

    name: str
    pattern: bytes

    def explain_refusal(self, path: Path) -> str | None:
        """Return why such a file must not be written to ``path``, or None if it may."""
        try:
            if not is_dir(path.parent):
                return f"there is no folder {path.parent}; make it first"
            if not is_file(path):
                return None
            with path.open("rb") as file:
                head = file.read(_HEAD_BYTES)
        except OSError as error:
            return f"{path} cannot be read ({error.strerror}); choose another name"
        if not head or re.match(self.pattern, head, re.DOTALL):
            return None
        return f"{path} exists and is no {self.name}, so it is not overwritten; choose another name, or delete it"


class OutputFile(click.Path):
    """Is the type of a parameter that names the file to write. It refuses a path before the command does any work."""

    def __init__(self, kind: OutputKind) -> None:
        super().__init__(dir_okay=False, readable=False, writable=True, path_type=Path)
        self._kind = kind

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """Return the path. Raise ``click.BadParameter`` if writing there would fail, or destroy another file."""
        path = super().convert(value, param, ctx)
        if refusal := self._kind.explain_refusal(Path(value)):
            self.fail(refusal, param, ctx)
        return path
