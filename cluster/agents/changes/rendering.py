"""Renders the diff rows of files for the web page. Syntax highlighting and large files are handled in a child process.

Such work takes seconds, and a lexer may never finish on some files. The event loop of `swoosh up` also sends the
agents' heartbeats, so it must not do that work itself. The child process reads a ``DiffRenderJob`` and prints JSON.
"""

import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import accumulate

import msgspec

from cluster.agents.changes.lines import FileDiffSource
from cluster.agents.changes.rows import DiffSection, DiffSide, build_diff_sections, build_diff_sides, mark_changed_words
from cluster.runtime.children import ChildProcess, StdioTarget, build_python_command

FILE_SECONDS, JOB_SECONDS = 3.0, 8.0
"""The processor time for the colours of one file, and of all files of a job. What is left stays without colours."""
_QUICK_BYTES, _QUICK_LINES = 400_000, 10_000
"""So much is laid out without colours sooner than a process starts."""


class DiffRenderJob(msgspec.Struct):
    """Holds the files whose diff is to be rendered.

    If ``colours`` is set, the files get syntax highlighting, and their changed words are marked.
    """

    files: list[FileDiffSource]
    colours: bool

    @property
    def is_small_enough_for_event_loop(self) -> bool:
        """Return whether the job is small enough to run on the event loop."""
        contents = [content for file in self.files for content in (file.old, file.new)]
        is_small = sum(map(len, contents)) <= _QUICK_BYTES
        return not self.colours and is_small and sum(each.count(b"\n") for each in contents) <= _QUICK_LINES


async def render_diff_json(job: DiffRenderJob) -> bytes:
    """Render the sections of each file as a JSON array. If the caller is cancelled, the child process ends.

    Raises:
        OSError: The child process failed.
    """
    if job.is_small_enough_for_event_loop:
        return _build_sections_as_json(job)
    child = ChildProcess(
        build_python_command(__name__), stdin=StdioTarget.PIPE, stdout=StdioTarget.PIPE, stderr=StdioTarget.PIPE
    )
    done = await child.run(msgspec.msgpack.encode(job))
    if done.returncode:
        why = done.stderr.decode(errors="replace").strip().rpartition("\n")[2] or f"exit code {done.returncode}"
        raise OSError(f"the lines could not be laid out ({why}); `swoosh task diff` shows them")
    return done.stdout


def _build_sections_as_json(job: DiffRenderJob) -> bytes:
    return msgspec.json.encode(list(build_sections_per_file(job)))


def build_sections_per_file(job: DiffRenderJob) -> Iterator[list[DiffSection]]:
    """Yield the diff sections of each file in the job.

    If the job asks for colours, a timer signal limits the highlighting, so this function must then run in the main
    thread.
    """
    seconds_left = JOB_SECONDS
    for file in job.files:
        old, new = build_diff_sides(file.old, file.new)
        if job.colours and seconds_left > 0:
            seconds = min(FILE_SECONDS, seconds_left)
            with suppress(TimeoutError), _limit_cpu_time(seconds):
                mark_changed_words(old, new, file.edits)
                _add_syntax_styles(new, file.name)
                if any(each.old_end > each.old_start for each in file.edits):
                    _add_syntax_styles(old, file.name)
                seconds -= signal.getitimer(signal.ITIMER_VIRTUAL)[0]
            seconds_left -= seconds
        yield build_diff_sections(old, new, file.edits)


def _add_syntax_styles(side: DiffSide, name: str) -> None:
    """Add syntax styles. The lexer gets the whole file, since strings and comments may span lines."""
    from cluster.agents.policy.views.highlight import HIGHLIGHTED_LINE_CHARS_MAX, highlight_code

    code = "\n".join(line if len(line) <= HIGHLIGHTED_LINE_CHARS_MAX else "" for line in side.lines)
    for index, tokens in enumerate(highlight_code(code, filename=name)):
        ends = accumulate(len(token.text) for token in tokens)
        parts = [(end - len(text), end, str(style)) for (style, text), end in zip(tokens, ends, strict=True) if style]
        side.styles.setdefault(index, []).extend(parts)


@contextmanager
def _limit_cpu_time(seconds: float) -> Iterator[None]:
    """Raise ``TimeoutError`` in the ``with`` block once the block has used ``seconds`` of CPU time.

    The timeout also interrupts a running regular expression match.
    """

    def expire(*_: object) -> None:
        raise TimeoutError

    signal.signal(signal.SIGVTALRM, expire)
    signal.setitimer(signal.ITIMER_VIRTUAL, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)


if __name__ == "__main__":
    given = msgspec.msgpack.decode(sys.stdin.buffer.read(), type=DiffRenderJob)
    sys.stdout.buffer.write(_build_sections_as_json(given))
