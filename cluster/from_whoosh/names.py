"""WHOOSH's ids of the projects and tasks that have another id here.

A project may be called `Atlas Three` at WHOOSH. That is no project id, so SWOOSH makes one
(`lenient.derive_project_id`), and callers who got it use it from then on. WHOOSH only knows its own, so calls that go
there are translated. The same holds for the task of an issue, to which each side gives an id of its own.
"""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Any
from urllib.parse import quote, unquote

from cluster.from_whoosh import legacy
from cluster.from_whoosh.legacy import ListedTask, Read, Unread, pages
from cluster.from_whoosh.task_matching import counterparts
from cluster.http.whoosh import tasks
from cluster.node.node import Node
from cluster.providers import lenient
from cluster.runtime.clock import Clock, within
from swoosh.errors import Malformed

LOOK_SECONDS = 2.0
"""How long a look at WHOOSH's list may take, because a caller waits."""
LOOK_AGAIN_SECONDS = 5.0
_TASK_PATH = re.compile(r"/api/v1/tasks/([^/?]+)(.*)")
_WORD = re.compile(r"[a-z0-9._-]+")
_MADE = re.compile(rf"[a-z0-9][a-z0-9._-]*-[0-9a-f]{{{lenient.TAG_DIGITS}}}")


class LegacyNames:
    """The ids that WHOOSH has given, as far as they are needed.

    Args:
        is_project: whether this cluster holds a project with an id.
        read: reads a path of WHOOSH.
    """

    def __init__(self, is_project: Callable[[str], bool], read: Read, clock: Clock) -> None:
        self._is_project, self._read, self._clock = is_project, read, clock
        self._theirs: dict[str, str] = {}
        self._looked_at = -LOOK_AGAIN_SECONDS

    async def translated(self, path: str, body: bytes) -> tuple[str, bytes]:
        """A request's path and body with WHOOSH's ids."""
        # Word by word: a search through the whole text would take minutes for a long word, and block the node.
        words = set(_WORD.findall(f"{path} {body.decode(errors='replace')}"))
        made = {found[0] for word in words if (found := _MADE.match(word)) and self._is_project(found[0])}
        if made - self._theirs.keys() and self._clock.monotonic() - self._looked_at >= LOOK_AGAIN_SECONDS:
            await self._look()
        for ours in made & self._theirs.keys():
            theirs = self._theirs[ours]
            path = path.replace(ours, quote(theirs, safe=""))
            body = body.replace(ours.encode(), json.dumps(theirs)[1:-1].encode())
        return path, body

    async def _look(self) -> None:
        self._looked_at = self._clock.monotonic()
        try:
            listed = await within(self._clock, LOOK_SECONDS, pages(self._read, "projects"))
        except (Unread, TimeoutError):
            return  # the call goes on as it is, and a change that WHOOSH does not take is counted
        for document in listed:
            for ours in _ids_of(document):
                self._theirs.setdefault(ours, legacy.written_id(document, *legacy.PROJECT_IDS))


class LegacyTasks:
    """The ids that WHOOSH has given to the tasks on this cluster's boards. ``read`` reads a path of WHOOSH."""

    def __init__(self, node: Node, read: Read) -> None:
        self._node, self._read = node, read
        self._theirs: dict[str, str] = {}
        self._looking = asyncio.Lock()

    async def translated(self, path: str) -> str | None:
        """A path with WHOOSH's id of its task. None if it names no task that both sides have."""
        named = _TASK_PATH.fullmatch(path)
        found = None if named is None else tasks.find(self._node, unquote(named[1]))
        if named is None or found is None or found.name not in found.regions.tasks.entries:
            return None
        ours = f"{found.project}.{found.name}"
        if ours not in self._theirs:
            with suppress(Unread, TimeoutError):  # a change that WHOOSH then does not take is counted
                await within(self._node.clock, LOOK_SECONDS, self._look(ours, found))
        return f"/api/v1/tasks/{quote(self._theirs[ours], safe='')}{named[2]}" if ours in self._theirs else None

    async def _look(self, ours: str, found: tasks.Found) -> None:
        """Learn the ids of all tasks of a project, unless a look that was under way has found this one."""
        async with self._looking:
            if ours in self._theirs:
                return
            projects, known = await pages(self._read, "projects"), set(self._theirs.values())
            rows = [row for row in await pages(self._read, "tasks") if legacy.written_id(row, "id") not in known]
            listed = legacy.tasks_by_project(projects, rows)
            ids = (legacy.written_id(each, *legacy.PROJECT_IDS) for each in projects if found.project in _ids_of(each))
            new = [
                ListedTask(task_id, name, task.title, task.source)
                for name, task in found.regions.tasks.entries.entries()
                if not task.removed and (task_id := f"{found.project}.{name}") not in self._theirs
            ]
            matched = counterparts(new, [task for project in ids for task in listed.get(project, ())])
            self._theirs |= {task_id: task.id for task_id, task in matched.items()}


def _ids_of(project: Mapping[str, Any]) -> Iterator[str]:
    """The ids that a project of WHOOSH may have here: that made of its id, and that made of its name."""
    for name in (legacy.written_id(project, *legacy.PROJECT_IDS), lenient.get_text(project, "name", "project_name")):
        with suppress(Malformed):
            yield lenient.derive_project_id(name)
