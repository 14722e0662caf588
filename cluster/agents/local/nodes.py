"""The nodes of a cluster that `swoosh up` runs on this machine, each a process of its own."""

from __future__ import annotations

import asyncio
import json
import os
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from cluster.agents.connecting import RUNNING_LOCK
from cluster.agents.forges.registry import TOKEN_VARIABLES
from cluster.agents.local.sharing import Address, local_endpoint, node_variables
from cluster.agents.names import wait_for_lock
from cluster.agents.policy.notices import Notice, NoticeKind
from cluster.agents.workspace.resources import shortage
from cluster.runtime.clock import Clock, done_by
from cluster.runtime.exits import ExitCode
from cluster.runtime.together import until_one_ends
from cluster.runtime.watchdog import PACKAGES, Watchdog, killing

STOP_SECONDS = 15.0
PAUSE_SECONDS = 1.0
QUICK_SECONDS, QUICK_ENDS_MAX = 10.0, 3
LOG_BYTES_MAX = 10 << 20


class NodeFailed(Exception):
    """A node does not stay up; the text has the reason from its log."""


class LocalNodes:
    """Runs the nodes that the file ``summary`` lists, and restarts any that ends by itself.

    With ``waits_for_room``, a node that ends on a full disk is started again once there is room, however long that
    takes. The nodes answer only to localhost, IP addresses and the names in ``hosts``. With ``listen``, they serve
    callers at that address in place of their own, and every read needs a token. ``variables`` are further settings.
    """

    def __init__(
        self,
        summary: Path,
        clock: Clock,
        say: Callable[[str], None],
        hosts: Sequence[str] = (),
        listen: Address | None = None,
        *,
        waits_for_room: bool = True,
        variables: Mapping[str, str] | None = None,
    ) -> None:
        self._folder, self._clock, self._say = summary.parent, clock, say
        self._waits_for_room = waits_for_room
        self.notices: dict[str, Notice] = {}
        """By node: why it is not running."""
        document = json.loads(summary.read_text())
        self.cluster_id: str = document["cluster_id"]
        nodes = document["nodes"]
        self.endpoints: tuple[str, ...] = tuple(local_endpoint(node["http"], listen) for node in nodes)
        shared = {"SWOOSH_HTTP_HOSTS": ",".join(["localhost", *hosts]), **(variables or {})}
        self._variables = {node["id"]: shared | node_variables(node["http"], listen) for node in nodes}
        self.names: tuple[str, ...] = tuple(node["id"] for node in nodes)
        self._configs: dict[str, Path] = {node["id"]: self._folder / node["config"] for node in nodes}

    async def run(self) -> None:
        """Keep all nodes running until this is cancelled; then stop them, so that they hand over and end cleanly.

        Raises:
            NodeFailed: one ended several times right after its start.
        """
        lock = wait_for_lock(self._folder / RUNNING_LOCK)
        try:
            await until_one_ends(*map(self._keep, self._configs))
        finally:
            os.close(lock)

    async def _keep(self, node: str) -> None:
        quick = 0
        while True:
            began = self._clock.monotonic()
            with killing() as watchdog:
                process = await self._start(node, watchdog)
                try:
                    code = await process.wait()
                finally:
                    await self._stop(process)
            if code == ExitCode.DISK and (why := shortage([self._folder])):
                if not self._waits_for_room:
                    raise NodeFailed(why)
                text = f"{node} has stopped, and starts again once there is room: {why}"
                self.notices[node] = Notice(NoticeKind.MACHINE, text, about=node)
                self._say(text)
                while shortage([self._folder]):
                    await self._clock.sleep(PAUSE_SECONDS)
                del self.notices[node]
                continue
            quick = quick + 1 if self._clock.monotonic() - began < QUICK_SECONDS else 0
            why = f"{_last_reason(self._log(node))} (its log: {self._log(node)})"
            if quick >= QUICK_ENDS_MAX:
                raise NodeFailed(f"{node} ended {quick} times with code {code}: {why}")
            self._say(f"{node} ended with code {code} and starts again" + (f": {why}" if code > 0 else ""))
            await self._clock.sleep(PAUSE_SECONDS)

    async def _start(self, node: str, watchdog: Watchdog) -> asyncio.subprocess.Process:
        log = self._log(node)
        if log.exists() and log.stat().st_size > LOG_BYTES_MAX:
            log.replace(log.with_suffix(".log.1"))
        variables = {name: value for name, value in os.environ.items() if name not in TOKEN_VARIABLES}
        variables |= self._variables[node]
        with log.open("ab") as file:
            return await asyncio.create_subprocess_exec(
                *(sys.executable, "-m", "cluster", "serve", "--config", str(self._configs[node])),
                stdin=asyncio.subprocess.DEVNULL, stdout=file, stderr=file, start_new_session=True,
                preexec_fn=lambda: watchdog.watch(os.getpid()), cwd=PACKAGES, env=variables,
            )  # fmt: skip

    async def _stop(self, process: asyncio.subprocess.Process) -> None:
        if process.returncode is not None:
            return
        process.terminate()
        ended = asyncio.ensure_future(process.wait())
        if not await done_by(self._clock, self._clock.monotonic() + STOP_SECONDS, ended):
            process.kill()
        await ended

    def _log(self, node: str) -> Path:
        return self._folder / f"{node}.log"


def _last_reason(log: Path) -> str:
    """The reason in the last line of a node's log."""
    lines = log.read_text(errors="replace").splitlines()
    try:
        said = json.loads(lines[-1])
        return str(said.get("reason") or said.get("event"))
    except (IndexError, ValueError):
        return lines[-1] if lines else "it said nothing"
