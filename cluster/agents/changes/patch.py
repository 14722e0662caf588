"""A comparison as text for the terminal: git's own patch, and a summary of the files."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from cluster.agents.changes.comparison import Comparison
from cluster.agents.changes.files import ChangedFile, Status
from cluster.agents.changes.visible import invisible, spelled_out
from cluster.agents.git.command import Git

_BOLD, _RED, _GREEN, _CYAN, _REVERSE, _NOT_REVERSE, _RESET = (f"\x1b[{code}m" for code in (1, 31, 32, 36, 7, 27, ""))
_LINE_COLOURS = {"+": _GREEN, "-": _RED, "@": _CYAN}
_BAR_WIDTH, _NAME_WIDTH = 30, 60


async def patch(git: Git, comparison: Comparison, *, as_text: bool = False) -> str:
    """The exact patch. ``as_text`` also compares binary files line by line. ``git`` is an isolated repository."""
    options = ("--patch", "--find-renames", *["--text"] * as_text)
    text = await git("diff-tree", *options, comparison.old, comparison.head, "--")
    return text and f"{text}\n"


def for_pipe(text: str) -> str:
    """A patch with its invisible characters spelled out, since the end of a pipe is often a terminal.

    Line ends, byte order marks and other encodings than UTF-8 stay, so that most patches still apply.
    """
    lines = []
    for line in text.split("\n"):
        start = 2 if line[1:2] == "\ufeff" else 0
        end = len(line) - line.endswith("\r")
        lines.append(line[:start] + spelled_out(line[start:end], keep_bytes=True) + line[end:])
    return "\n".join(lines)


def for_terminal(text: str, *, colour: bool) -> str:
    """A patch with all invisible characters spelled out, in git's usual colours or without."""
    return "".join(f"{line}\n" for line in (_coloured if colour else _plain)(text.split("\n")[:-1]))


def _plain(lines: Sequence[str]) -> Iterator[str]:
    return map(spelled_out, lines)


def _coloured(lines: Sequence[str]) -> Iterator[str]:
    is_header = True
    for line in lines:
        is_header = line.startswith("diff ") or (is_header and not line.startswith("@@"))
        parts, start = [], 0
        for position, spelling in invisible(line):
            parts += [line[start:position], _REVERSE, spelling, _NOT_REVERSE]
            start = position + 1
        shown, colour = "".join(parts) + line[start:], _BOLD if is_header else _LINE_COLOURS.get(line[:1])
        yield f"{colour}{shown}{_RESET}" if colour else shown


def summary(files: Sequence[ChangedFile], *, colour: bool) -> str:
    """A line for each file and one for all, as `git diff --stat` prints them, with the notes on each file."""
    names = [
        f"{spelled_out(each.entry.old_path)} => {each.name}" if each.status == Status.RENAMED else each.name
        for each in files
    ]
    most = max((sum(each.counts) for each in files if each.counts), default=0)
    name_width, count_width = min(max(map(len, names), default=0), _NAME_WIDTH), max(len(str(most)), len("Bin"))
    lines = []
    for name, file in zip(names, files, strict=True):
        plus, minus = (-(-count * min(most, _BAR_WIDTH) // (most or 1)) for count in file.counts or (0, 0))
        bar = f"{_GREEN}{'+' * plus}{_RED}{'-' * minus}{_RESET}" if colour else "+" * plus + "-" * minus
        notes = [*[file.status.capitalize()] * (file.status in (Status.ADDED, Status.DELETED)), *file.notes]
        count = sum(file.counts) if file.counts else "Bin"
        line = f" {name:<{name_width}} | {count:>{count_width}} {bar}".rstrip()
        lines.append(f"{line} ({'; '.join(notes)})" if notes else line)
    added, removed = (sum(each.counts[side] for each in files if each.counts) for side in (0, 1))
    lines.append(f" {len(files)} file{'s' * (len(files) != 1)} changed, +{added} -{removed}")
    return "".join(f"{line}\n" for line in lines)
