"""Takes the empty nodes of a cluster through a bootstrap, for `swoosh bootstrap`.

The stores are recorded before any node gets an order, and all are prepared before any is committed. Every step can be
repeated, so the same procedure also finishes a bootstrap that was interrupted.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from http import HTTPStatus
from pathlib import Path
from typing import NamedTuple

import msgspec
from humanize import naturalsize

from cluster.network.node_list import TARGET_NODE_HEADER
from cluster.node.waiting import BOOTSTRAP_PATH, BootstrapOrder, BootstrapStep, EmptyDiskStatus, StorePhase
from cluster.runtime.clock import Clock
from cluster.runtime.paths import exists
from cluster.runtime.together import cancel_and_wait
from cluster.storage.bootstrap import Bootstrap
from cluster.storage.snapshot_install import read_file_chunk
from swoosh import genesis as genesis_document
from swoosh.client import Key
from swoosh.client.transport import RequestNotSent, ResponseLost, Transport
from swoosh.errors import DECODE_OR_DEPTH_ERRORS
from swoosh.genesis import Genesis

PAUSE_SECONDS = 0.25
REQUEST_SECONDS = 15.0
PROGRESS_SECONDS = 5.0
REMINDER_SECONDS = 60.0
PIECE_BYTES = 180 << 10
"""In Base64, this much of a backup still fits into a request that one node passes on to another."""
WAYS_ON = (
    "If the cluster's disks still exist, mount them. If one is lost and the others have a leader, run `swoosh member "
    "replace`. If most are lost, run `swoosh restore`."
)


class BootstrapRefused(Exception):
    """Says why the cluster must not be bootstrapped, and what to do."""


class BootstrapUnfinished(Exception):
    """Says which nodes did not answer in time. Repeating the bootstrap finishes it."""


class _Health(msgspec.Struct):
    node: str
    cluster_id: str
    missing: list[str]
    empty_disk: EmptyDiskStatus | None = None
    bootstrap: str | None = None


class _Refusal(msgspec.Struct):
    error: str


class _NoAnswer(NamedTuple):
    reason: str


@dataclass(kw_only=True)
class Bootstrapper:
    """Bootstraps the cluster of ``genesis`` through any of ``endpoints``.

    Attributes:
        recorded: Is the bootstrap that the cluster's directory remembers, and ``record`` stores one there durably.
        backup: Holds the data of a restored cluster.
        patience: A node may be silent for this many seconds.
    """

    genesis: Genesis
    key: Key
    recorded: Bootstrap | None
    record: Callable[[Bootstrap], None]
    backup: Path | None
    endpoints: Sequence[str]
    transport: Transport
    clock: Clock
    patience: float
    report: Callable[[str], None]
    _failures: dict[str, int] = field(default_factory=dict)
    _last_reports: dict[str, tuple[float, str]] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self._cluster_id = genesis_document.cluster_id(self.genesis)

    async def run(self) -> list[str]:
        """Give each waiting node its store, and return those nodes. May raise the two errors above."""
        found, silent = await self._find_nodes()
        empty = {node: each.empty_disk.store for node, each in found.items() if each.empty_disk}
        if silent and not self._has_begun(found):
            raise BootstrapUnfinished(f"a bootstrap needs every node, so nothing was changed. {_list_reasons(silent)}")
        bootstrap = self.recorded or Bootstrap(self._cluster_id, empty)
        named = [node for node, store in empty.items() if bootstrap.stores.get(node) == store]
        if named and self.backup and not exists(self.backup):
            raise BootstrapRefused(f"the data of the restore, {self.backup}, is missing. Repeat `swoosh restore`.")
        if self.recorded is None:
            self.record(bootstrap)
        for goal in (StorePhase.PREPARED, StorePhase.COMMITTED):
            await self._advance_nodes(named, bootstrap, goal)
        if others := self._list_other_stores(found):
            raise BootstrapRefused(f"the cluster has begun, but with another store on {', '.join(others)}. {WAYS_ON}")
        if silent:
            raise BootstrapUnfinished(f"the cluster has begun, but perhaps not on all nodes. {_list_reasons(silent)}")
        return named

    async def wait_until_ready(self) -> None:
        """Wait for all nodes to serve. Raise BootstrapUnfinished if some do not in time."""
        deadline = self.clock.monotonic() + self.patience
        while True:
            found, silent = await self._survey_nodes()
            unready = silent | {node: "; ".join(each.missing) for node, each in found.items() if each.missing}
            if not unready:
                return
            if self.clock.monotonic() >= deadline:
                raise BootstrapUnfinished(f"all nodes have their stores, but not all serve. {_list_reasons(unready)}")
            await self.clock.sleep(PAUSE_SECONDS)

    # --- whether the bootstrap is allowed -----------------------------------------------------------------------------

    async def _find_nodes(self) -> tuple[dict[str, _Health], dict[str, str]]:
        """Wait for every node to answer, and refuse if one has a store that rules the bootstrap out.

        A recorded bootstrap is not refused before then, since it may have begun on a node that has not answered yet.
        """
        deadline = self.clock.monotonic() + self.patience
        while True:
            found, silent = await self._survey_nodes()
            is_last_survey = not silent or self.clock.monotonic() >= deadline
            if self.recorded is None or (is_last_survey and not self._has_begun(found)):
                self._refuse_other_stores(found)
            if is_last_survey:
                return found, silent
            for node, reason in silent.items():
                self._report_progress(node, f"waiting for it: {reason}")
            await self.clock.sleep(4 * PAUSE_SECONDS)

    def _has_begun(self, found: Mapping[str, _Health]) -> bool:
        return self.recorded is not None and self.recorded.hash in (each.bootstrap for each in found.values())

    def _list_other_stores(self, found: Mapping[str, _Health]) -> list[str]:
        """List the nodes that neither wait for the recorded bootstrap, nor have come from it."""
        if (recorded := self.recorded) is None:
            return []
        return [
            node
            for node, each in found.items()
            if each.bootstrap != recorded.hash
            and not (each.empty_disk and each.empty_disk.store == recorded.stores.get(node))
        ]

    def _refuse_other_stores(self, found: Mapping[str, _Health]) -> None:
        if with_data := [node for node, each in found.items() if not each.empty_disk]:
            raise BootstrapRefused(
                f"the cluster already has data on {', '.join(with_data)}, so nothing was changed. An interrupted "
                f"bootstrap can be finished only from the copy of the directory that began it. {WAYS_ON}"
            )
        if others := self._list_other_stores(found):
            raise BootstrapRefused(
                f"this cluster has begun before, with another store on {', '.join(others)}, so nothing was changed. "
                f"{WAYS_ON} Only if it has never held anything, delete bootstrap.json and run this command again."
            )

    # --- the steps of one node ----------------------------------------------------------------------------------------

    async def _advance_nodes(self, nodes: Collection[str], bootstrap: Bootstrap, goal: StorePhase) -> None:
        tasks = [asyncio.ensure_future(self._advance_node(node, bootstrap, goal)) for node in nodes]
        try:
            await asyncio.gather(*tasks)
        finally:
            await cancel_and_wait(tasks)

    async def _advance_node(self, node: str, bootstrap: Bootstrap, goal: StorePhase) -> None:
        """Send a node the orders that it still needs. A node that has restarted is prepared again."""
        has_ordered = False
        deadline = self.clock.monotonic() + self.patience
        answer: _Health | EmptyDiskStatus | _NoAnswer = await self._fetch_health(node)
        while True:
            if isinstance(answer, _NoAnswer):
                if self.clock.monotonic() >= deadline:
                    raise BootstrapUnfinished(f"the bootstrap is unfinished. {node}: {answer.reason}.")
                self._report_progress(node, f"waiting for it: {answer.reason}")
            elif isinstance(answer, _Health) and answer.bootstrap == bootstrap.hash:
                return
            else:
                status = answer.empty_disk if isinstance(answer, _Health) else answer
                if status is None or status.store != bootstrap.stores[node]:
                    raise BootstrapRefused(f"{node} got another store during the bootstrap. Run this command again.")
                if status.phase is StorePhase.FAILED and has_ordered:
                    raise BootstrapRefused(
                        f"{node} cannot make its store: {status.problem}. Correct that, and run this command again."
                    )
                if status.phase in (goal, StorePhase.COMMITTED):
                    return
                if status is answer or status.phase is StorePhase.PREPARING:  # a node may answer, and take no order
                    deadline = self.clock.monotonic() + self.patience
                if status.phase is not StorePhase.PREPARING:
                    answer = await self._send_next_order(node, bootstrap, status)
                    has_ordered = True
                    continue
                if self.backup:
                    self._report_progress(node, "is checking the data and making its store, which can take minutes")
            await self.clock.sleep(PAUSE_SECONDS)
            answer = await self._fetch_health(node)

    async def _send_next_order(
        self, node: str, bootstrap: Bootstrap, status: EmptyDiskStatus
    ) -> EmptyDiskStatus | _NoAnswer:
        step = BootstrapStep.PREPARE
        data = b""
        if status.phase is StorePhase.PREPARED:
            step = BootstrapStep.COMMIT
        elif self.backup and status.received_bytes < (size := self.backup.stat().st_size):
            step = BootstrapStep.DATA
            data = await read_file_chunk(self.backup, status.received_bytes, PIECE_BYTES)
            percent = 100 * status.received_bytes // size
            self._report_progress(node, f"has received {percent} % of {naturalsize(size, binary=True)}")
        order = BootstrapOrder(step, bootstrap.stores, self.key.principal, offset=status.received_bytes, data=data)
        signature = self.key.sign_order(order.list_signed_fields(), self._cluster_id)["signature"]
        body = msgspec.json.encode(msgspec.structs.replace(order, signature=signature))
        return await self._request(node, BOOTSTRAP_PATH, EmptyDiskStatus, body)

    def _report_progress(self, node: str, text: str) -> None:
        """Report on a node at most once in a few seconds, and without news only once in a minute."""
        now = self.clock.monotonic()
        last = self._last_reports.get(node)
        if last is None or now - last[0] >= (REMINDER_SECONDS if text == last[1] else PROGRESS_SECONDS):
            self._last_reports[node] = (now, text)
            self.report(f"{node}: {text}")

    # --- requests -----------------------------------------------------------------------------------------------------

    async def _survey_nodes(self) -> tuple[dict[str, _Health], dict[str, str]]:
        """Return the health of the nodes that answer, and for each other node, why it does not."""
        nodes = self.genesis.nodes
        answers = dict(zip(nodes, await asyncio.gather(*map(self._fetch_health, nodes)), strict=True))
        return (
            {node: each for node, each in answers.items() if isinstance(each, _Health)},
            {node: each.reason for node, each in answers.items() if isinstance(each, _NoAnswer)},
        )

    async def _fetch_health(self, node: str) -> _Health | _NoAnswer:
        answer = await self._request(node, "/health", _Health)
        if isinstance(answer, _NoAnswer) or (answer.node, answer.cluster_id) == (node, self._cluster_id):
            return answer
        self._failures[node] = self._failures.get(node, 0) + 1
        if answer.cluster_id == self._cluster_id:
            return _NoAnswer(f"{answer.node} answers in its place, so a proxy drops the header {TARGET_NODE_HEADER}")
        return _NoAnswer(
            f"it runs {answer.cluster_id}, and this directory describes {self._cluster_id}. Check the address, and "
            "that the directory is your newest copy and has been applied"
        )

    async def _request[T](self, node: str, path: str, kind: type[T], body: bytes | None = None) -> T | _NoAnswer:
        """Send one request for ``node``. After a failure, the next one uses the next endpoint."""
        endpoint = self.endpoints[self._failures.get(node, 0) % len(self.endpoints)]
        headers = {TARGET_NODE_HEADER: node, "Content-Type": "application/json"}
        try:
            reply = await self.transport.request(
                "POST" if body else "GET", endpoint + path, headers=headers, body=body, timeout=REQUEST_SECONDS
            )
            if reply.status == HTTPStatus.OK:
                return msgspec.json.decode(reply.body, type=kind)
            reason = msgspec.json.decode(reply.body, type=_Refusal).error
            if reply.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
                raise BootstrapRefused(f"{node} refuses the bootstrap: {reason}")
        except (RequestNotSent, ResponseLost) as error:
            reason = str(error)
        except DECODE_OR_DEPTH_ERRORS:
            reason = f"{endpoint} answers, but not as a node does"
        self._failures[node] = self._failures.get(node, 0) + 1
        return _NoAnswer(reason)


def _list_reasons(silent: Mapping[str, str]) -> str:
    return " ".join(f"{node}: {reason}." for node, reason in silent.items())
