"""Uses the pager, the colours and the editor that the user has chosen for git."""

import os
import signal
import sys
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster.git.command import build_inherited_environment
from cluster.runtime.children import ChildProcess, ProcessGroupMode, StdioTarget

_COMMAND_NOT_FOUND_EXIT_CODE = 127
"""A shell exits with this code if it does not find a command."""


def should_colour_diff() -> bool:
    """Return whether a diff should be printed in colour.

    Colour is used on a terminal, unless ``NO_COLOR`` or git's ``color.diff`` turns it off.
    """
    is_wanted = sys.stdout.isatty() and not build_inherited_environment().get("NO_COLOR")
    return is_wanted and _read_git_output("config", "--get-colorbool", "color.diff", "true") == "true"


def print_paged(text: str) -> None:
    """Print a text, through git's pager if on a terminal.

    The text must contain no escape sequences except SWOOSH's colours.
    """
    data = text.encode(errors="surrogateescape")
    pager = _read_git_output("var", "GIT_PAGER") if sys.stdout.isatty() else ""
    sys.stdout.flush()
    if not pager or _run_interactive_command(pager, data) == _COMMAND_NOT_FOUND_EXIT_CODE:
        sys.stdout.buffer.write(data)
        sys.stdout.flush()


def edit_in_git_editor(text: str, name: str = "review.txt") -> str:
    """Let the user edit ``text`` in git's editor, in a temporary file called ``name``. Return the edited text.

    Raises:
        OSError: There is no editor, or the editor failed.
    """
    editor = _read_git_output("var", "GIT_EDITOR")
    with TemporaryDirectory() as folder:
        file = Path(folder, name)
        file.write_text(text, encoding="utf-8")
        if not editor or _run_interactive_command(f'{editor} "$@"', None, str(file)):
            raise OSError(f"the editor {editor or 'of git'} failed; choose one with `git config --global core.editor`")
        return file.read_text(encoding="utf-8", errors="replace")


def _read_git_output(*words: str) -> str:
    done = ChildProcess(("git", *words), stdout=StdioTarget.PIPE, group=ProcessGroupMode.INHERITED).run_blocking()
    return os.fsdecode(done.stdout).strip()


def _run_interactive_command(command: str, data: bytes | None, *arguments: str) -> int:
    """Run a pager or editor ``command`` through the shell, as git does, and return its exit code.

    ``data`` is sent to its standard input. While the command runs, SWOOSH ignores Ctrl-C and leaves it to that program.
    """
    child = ChildProcess(
        ("/bin/sh", "-c", command, command, *arguments),
        environment={"LESS": "FRX", "LV": "-c", **build_inherited_environment()},
        stdin=StdioTarget.INHERITED if data is None else StdioTarget.PIPE,
        stdout=StdioTarget.INHERITED,
        stderr=StdioTarget.INHERITED,
        group=ProcessGroupMode.INHERITED,
    )
    with child.start_without_event_loop() as program:
        usual = signal.signal(signal.SIGINT, signal.SIG_IGN)
        try:
            with suppress(BrokenPipeError):
                program.communicate(data)
        finally:
            signal.signal(signal.SIGINT, usual)
    return program.returncode
