"""The pager, the colours and the editor that the user has chosen for git."""

from __future__ import annotations

import os
import signal
import sys
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster.agents.git.command import inherited_environment
from cluster.runtime.children import ChildProcess, ProcessGroup, Stream

_NOT_FOUND = 127
"""The exit code of a shell that does not find a command."""


def wants_colour() -> bool:
    """Whether a diff gets colours: on a terminal, unless ``NO_COLOR`` or git's ``color.diff`` says otherwise."""
    is_wanted = sys.stdout.isatty() and not inherited_environment().get("NO_COLOR")
    return is_wanted and _ask_git("config", "--get-colorbool", "color.diff", "true") == "true"


def show_paged(text: str) -> None:
    """Print a text, on a terminal through git's pager. It must have no escape sequences but our colours."""
    data = text.encode(errors="surrogateescape")
    pager = _ask_git("var", "GIT_PAGER") if sys.stdout.isatty() else ""
    sys.stdout.flush()
    if not pager or _run(pager, data) == _NOT_FOUND:
        sys.stdout.buffer.write(data)
        sys.stdout.flush()


def edited(text: str, name: str = "review.txt") -> str:
    """The text after the user has changed it in git's editor, in a file of this name.

    Raises:
        OSError: there is no editor, or it failed.
    """
    editor = _ask_git("var", "GIT_EDITOR")
    with TemporaryDirectory() as folder:
        file = Path(folder, name)
        file.write_text(text, encoding="utf-8")
        if not editor or _run(f'{editor} "$@"', None, str(file)):
            raise OSError(f"the editor {editor or 'of git'} failed; choose one with `git config --global core.editor`")
        return file.read_text(encoding="utf-8", errors="replace")


def _ask_git(*words: str) -> str:
    done = ChildProcess(("git", *words), stdout=Stream.PIPE, group=ProcessGroup.INHERITED).run_blocking()
    return os.fsdecode(done.stdout).strip()


def _run(command: str, data: bytes | None, *arguments: str) -> int:
    """Run a shell command as git runs pagers and editors. Ctrl-C is for that program while it runs."""
    child = ChildProcess(
        ("/bin/sh", "-c", command, command, *arguments),
        environment={"LESS": "FRX", "LV": "-c", **inherited_environment()},
        stdin=Stream.INHERITED if data is None else Stream.PIPE,
        stdout=Stream.INHERITED,
        stderr=Stream.INHERITED,
        group=ProcessGroup.INHERITED,
    )
    with child.start_blocking() as program:
        usual = signal.signal(signal.SIGINT, signal.SIG_IGN)
        try:
            with suppress(BrokenPipeError):
                program.communicate(data)
        finally:
            signal.signal(signal.SIGINT, usual)
    return program.returncode
