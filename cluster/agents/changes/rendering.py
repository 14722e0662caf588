"""Makes the rows of files for the page. Colours and large files get a process of their own.

They take seconds, and a lexer may never finish with an unlucky file. The event loop of `swoosh up`
also sends the agents' heartbeats, so it only waits for the result. The process reads a ``Job`` and prints JSON.
"""

from __future__ import annotations

import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import accumulate

import msgspec

from cluster.agents.changes.lines import Source
from cluster.agents.changes.rows import Section, Side, mark_changed_words, sections, sides
from cluster.runtime.children import ChildProcess, Stream, python_command

FILE_SECONDS, JOB_SECONDS = 3.0, 8.0
"""The processor time for the colours of one file, and of all files of a job. What is left stays without colours."""
_QUICK_BYTES, _QUICK_LINES = 400_000, 10_000
"""So much is laid out without colours sooner than a process starts."""


class Job(msgspec.Struct):
    """Files to lay out. With ``colours``, they get syntax colours and their changed words are marked."""

    files: list[Source]
    colours: bool

    @property
    def is_quick(self) -> bool:
        """Whether the event loop can do it itself."""
        contents = [content for file in self.files for content in (file.old, file.new)]
        is_small = sum(map(len, contents)) <= _QUICK_BYTES
        return not self.colours and is_small and sum(each.count(b"\n") for each in contents) <= _QUICK_LINES


async def render(job: Job) -> bytes:
    """The sections of each file, as a JSON array. The process ends if the caller is cancelled.

    Raises:
        OSError: the process failed.
    """
    if job.is_quick:
        return _encoded(job)
    child = ChildProcess(python_command(__name__), stdin=Stream.PIPE, stdout=Stream.PIPE, stderr=Stream.PIPE)
    done = await child.run(msgspec.msgpack.encode(job))
    if done.returncode:
        why = done.stderr.decode(errors="replace").strip().rpartition("\n")[2] or f"exit code {done.returncode}"
        raise OSError(f"the lines could not be laid out ({why}); `swoosh task diff` shows them")
    return done.stdout


def _encoded(job: Job) -> bytes:
    return msgspec.json.encode(list(laid_out(job)))


def laid_out(job: Job) -> Iterator[list[Section]]:
    """The sections of each file. With colours this uses a timer signal, so it needs the main thread."""
    seconds_left = JOB_SECONDS
    for file in job.files:
        old, new = sides(file.old, file.new)
        if job.colours and seconds_left > 0:
            seconds = min(FILE_SECONDS, seconds_left)
            with suppress(TimeoutError), _processor_time(seconds):
                mark_changed_words(old, new, file.edits)
                _colour(new, file.name)
                if any(each.old_end > each.old_start for each in file.edits):
                    _colour(old, file.name)
                seconds -= signal.getitimer(signal.ITIMER_VIRTUAL)[0]
            seconds_left -= seconds
        yield sections(old, new, file.edits)


def _colour(side: Side, name: str) -> None:
    """Add syntax styles. The lexer gets the whole file, since strings and comments may span lines."""
    from cluster.agents.policy.views.highlight import LINE_CHARS_MAX, highlight

    code = "\n".join(line if len(line) <= LINE_CHARS_MAX else "" for line in side.lines)
    for index, tokens in enumerate(highlight(code, filename=name)):
        ends = accumulate(len(token.text) for token in tokens)
        parts = [(end - len(text), end, str(style)) for (style, text), end in zip(tokens, ends, strict=True) if style]
        side.styles.setdefault(index, []).extend(parts)


@contextmanager
def _processor_time(seconds: float) -> Iterator[None]:
    """Raises ``TimeoutError`` in the block once it has used this much. That also ends a regular expression."""

    def expire(*_: object) -> None:
        raise TimeoutError

    signal.signal(signal.SIGVTALRM, expire)
    signal.setitimer(signal.ITIMER_VIRTUAL, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)


if __name__ == "__main__":
    given = msgspec.msgpack.decode(sys.stdin.buffer.read(), type=Job)
    sys.stdout.buffer.write(_encoded(given))
