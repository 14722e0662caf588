"""Formats a comparison for the terminal, as git's own patch or as a summary of the files."""

from collections.abc import Iterator, Sequence

from cluster.agents.changes.comparison import WorkComparison
from cluster.agents.changes.files import ChangedFile, FileChangeStatus
from cluster.agents.changes.visible import escape_invisible_characters, find_invisible_characters
from cluster.git.command import Git

_BOLD, _RED, _GREEN, _CYAN, _REVERSE, _NOT_REVERSE, _RESET = (f"\x1b[{code}m" for code in (1, 31, 32, 36, 7, 27, ""))
_LINE_COLOURS = {"+": _GREEN, "-": _RED, "@": _CYAN}
_BAR_WIDTH = 30
_NAME_WIDTH = 60


async def read_raw_patch(git: Git, comparison: WorkComparison, *, as_text: bool = False) -> str:
    """Return git's unmodified patch for the comparison.

    With ``as_text``, also compare binary files line by line. ``git`` must be an isolated repository.
    """
    text_options = ["--text"] if as_text else []
    options = ("--patch", "--find-renames", *text_options)
    text = await git("diff-tree", *options, comparison.old, comparison.head, "--")
    return text and f"{text}\n"


def format_patch_for_pipe(text: str) -> str:
    """Escape the invisible characters of a patch, since a pipe often ends in a terminal.

    Line ends, byte order marks and encodings other than UTF-8 stay unchanged, so that most patches still apply.
    """
    lines = []
    for line in text.split("\n"):
        start = 2 if line[1:2] == "\ufeff" else 0
        end = len(line) - line.endswith("\r")
        lines.append(line[:start] + escape_invisible_characters(line[start:end], keep_bytes=True) + line[end:])
    return "\n".join(lines)


def format_patch_for_terminal(text: str, *, colour: bool) -> str:
    """Escape all invisible characters of a patch. With ``colour``, add git's usual colours."""
    return "".join(
        f"{line}\n" for line in (_format_coloured_lines if colour else _format_plain_lines)(text.split("\n")[:-1])
    )


def _format_plain_lines(lines: Sequence[str]) -> Iterator[str]:
    return map(escape_invisible_characters, lines)


def _format_coloured_lines(lines: Sequence[str]) -> Iterator[str]:
    is_header = True
    for line in lines:
        is_header = line.startswith("diff ") or (is_header and not line.startswith("@@"))
        parts = []
        start = 0
        for position, spelling in find_invisible_characters(line):
            parts += [line[start:position], _REVERSE, spelling, _NOT_REVERSE]
            start = position + 1
        shown = "".join(parts) + line[start:]
        colour = _BOLD if is_header else _LINE_COLOURS.get(line[:1])
        yield f"{colour}{shown}{_RESET}" if colour else shown


def format_diffstat(files: Sequence[ChangedFile], *, colour: bool) -> str:
    """Format one line per file and a total, like `git diff --stat`, and append each file's notes."""
    names = [
        f"{escape_invisible_characters(each.entry.old_path)} => {each.name}"
        if each.status == FileChangeStatus.RENAMED
        else each.name
        for each in files
    ]
    most = max((sum(each.counts) for each in files if each.counts), default=0)
    name_width = min(max(map(len, names), default=0), _NAME_WIDTH)
    count_width = max(len(str(most)), len("Bin"))
    lines = []
    for name, file in zip(names, files, strict=True):
        plus, minus = (-(-count * min(most, _BAR_WIDTH) // (most or 1)) for count in file.counts or (0, 0))
        bar = f"{_GREEN}{'+' * plus}{_RED}{'-' * minus}{_RESET}" if colour else "+" * plus + "-" * minus
        status_words = (
            [file.status.capitalize()] if file.status in (FileChangeStatus.ADDED, FileChangeStatus.DELETED) else []
        )
        notes = [
            *status_words,
            *file.notes,
        ]
        count = sum(file.counts) if file.counts else "Bin"
        line = f" {name:<{name_width}} | {count:>{count_width}} {bar}".rstrip()
        lines.append(f"{line} ({'; '.join(notes)})" if notes else line)
    added, removed = (sum(each.counts[side] for each in files if each.counts) for side in (0, 1))
    noun = "file" if len(files) == 1 else "files"
    lines.append(f" {len(files)} {noun} changed, +{added} -{removed}")
    return "".join(f"{line}\n" for line in lines)
