"""A program written against a release keeps working: what it could use is still there, and nothing more is asked of it.

The release is in tests/released/recorded/. To record the present checkout as the next one:
`.venv/bin/python -m tests.released.surface`. The diff should only add lines.
"""

from __future__ import annotations

from collections.abc import Iterator
from pkgutil import resolve_name

import pytest

from tests.released.surface import NEEDS, PARTS, Part, recorded


def broken(released: Part, today: Part) -> Iterator[str]:
    """What of the release does not hold any more."""
    for subject, lines in released.items():
        if subject not in today:
            yield f"`{subject}` is gone"
            continue
        was, now = set(lines), set(today[subject])
        yield from (f"`{subject}` lost `{line}`" for line in sorted(was - now) if not line.startswith(NEEDS))
        yield from (f"`{subject}` now {line}" for line in sorted(now - was) if line.startswith(NEEDS))


@pytest.mark.slow
@pytest.mark.parametrize("part", PARTS)
def test_the_release_still_holds(part: str) -> None:
    released = recorded(part)
    assert released
    found = [f"{part}: {what}" for what in broken(released, PARTS[part]())]
    if found:
        pytest.fail("\n".join(found), pytrace=False)


def test_what_counts_as_broken() -> None:
    released = {"open": ["--to text", "needs --key"], "close": []}
    assert list(broken(released, released)) == []
    assert list(broken(released, {"open": ["--to text", "--fast"], "close": ["--now"], "new": ["needs --all"]})) == []
    today = {"open": ["needs --key", "needs --yes"]}
    assert list(broken(released, today)) == ["`open` lost `--to text`", "`open` now needs --yes", "`close` is gone"]


@pytest.mark.parametrize(
    "name",
    [
        "swoosh.budgets:day_spent",
        *(f"swoosh.client.tasks:Seen.{each}" for each in ("ready", "in_state", "count_in", "unfinished", "active")),
        "swoosh.client.tasks:Seen.removed",
        "swoosh.state:BoardTask.has_handled",
    ],
)
def test_a_name_that_a_release_documented_only_in_its_prose_stays(name: str) -> None:
    assert resolve_name(name)
