"""Simulates the outside systems: a license authority, a provisioner, a sink for Decision Records, and the archive.

The first two are the programs that users run. Faults of nodes do not affect these systems. Each system can have an
outage, and the authority can refuse the license. At the end of a run, the cluster's records are compared with what
these systems have received.
"""

import asyncio
import errno
from collections import Counter
from collections.abc import Callable, Iterator
from contextvars import Context
from typing import Any, Literal

import msgspec
from aiohttp import web as web_server
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from chaos.simulation.http import open_connection, start_app
from chaos.simulation.process import CURRENT
from chaos.simulation.virtual_time import VirtualLoop
from cluster.helper.receive import build_receiver_app
from cluster.helper.receiver import AssetEffectRequest, EffectReceiver
from cluster.providers.archive import ArchiveSettings
from cluster.providers.bubble import BubbleSettings
from cluster.providers.environment import EffectReceiverSettings
from cluster.providers.kaching import KachingSettings
from cluster.providers.system import OutsideSystemSettings
from cluster.runtime.clock import Clock
from cluster.security.node_key import NodeKey
from cluster.standins.kaching import SimulatedLicenseAuthority, build_authority_app
from cluster.storage.archive import ArchiveFile, MemoryArchiveFolder
from swoosh.hashing import compute_raw_sha256
from swoosh.machine import Machine
from swoosh.state import Asset, ProjectRegions

LICENSE = "lic"
SECRET = "a secret of the run"
SYSTEMS = ("kaching", "environment", "bubble")
URLS = {system: f"http://{system}.example" for system in SYSTEMS}
UNITS = 1_000
TOKEN_LIFE_MS = 6_000
ARCHIVE_WRITE_SECONDS = 0.05
ERASED = "PROJECT_ERASED"


class Assets:
    """Records which assets exist, and how often each one was really created and deleted."""

    def __init__(self) -> None:
        self.standing: set[tuple[str, str]] = set()
        self.changes: Counter[tuple[str, str, str]] = Counter()

    def create_asset(self, project: str, asset: str) -> None:
        self._count_change("build", project, asset)
        self.standing.add((project, asset))

    def clear(self, project: str, asset: str) -> None:
        self._count_change("clear", project, asset)
        self.standing.discard((project, asset))

    def find_asset_problem(self, project: str, asset: str) -> tuple[Literal["amber", "red"], str] | None:
        return None if (project, asset) in self.standing else ("red", "it is gone")

    def _count_change(self, what: str, project: str, asset: str) -> None:
        if ((project, asset) in self.standing) != (what == "build"):
            self.changes[what, project, asset] += 1


class DecisionRecordSink:
    """Records each project's Decision Records by sequence number. Only an erasure may leave a gap in the numbers."""

    def __init__(self) -> None:
        self.ids: dict[str, dict[int, str]] = {}
        self.errors: list[str] = []

    def store_record(self, record: dict[str, Any]) -> None:
        project = record["project"]
        seq = record["delivery"]["seq"]
        dr_id = record["dr_id"]
        held = self.ids.setdefault(project, {})
        if seq > 1 and seq - 1 not in held and record["transition"] != ERASED:
            self.errors.append(f"record {seq} of {project} came before {seq - 1}")
        elif held.setdefault(seq, dr_id) != dr_id:
            self.errors.append(f"record {seq} of {project} came as {held[seq]} and as {dr_id}")

    def build_app(self) -> web_server.Application:
        """Return the HTTP application, which takes one record per request."""

        async def post_record(request: web_server.Request) -> web_server.Response:
            self.store_record(msgspec.json.decode(await request.read()))
            return web_server.Response(status=201)

        app = web_server.Application()
        app.router.add_post("/records", post_record)
        return app


class SlowFolder(MemoryArchiveFolder):
    """Makes writes to the archive take time, so that a fault, an erasure or a new period can occur during a write."""

    async def write(self, cluster_id: str, file: ArchiveFile) -> None:
        writer = CURRENT.get()
        assert writer is not None, "only nodes write"
        await writer.clock.sleep(ARCHIVE_WRITE_SECONDS)
        await super().write(cluster_id, file)


class Ledger(list[bytes]):
    """Stands in for the file in which the provisioner records its effects."""


class OutsideSystems:
    """Runs all outside systems of one cluster."""

    def __init__(self, loop: VirtualLoop, clock: Clock) -> None:
        self._loop = loop
        self._clock = clock
        key = NodeKey.from_private_key(
            Ed25519PrivateKey.from_private_bytes(compute_raw_sha256(b"the license authority"))
        )
        self.authority = SimulatedLicenseAuthority(key, LICENSE, SECRET, clock)
        self.restore_license_behaviour()
        self.ledger = Ledger()
        self.assets = Assets()
        self.sink = DecisionRecordSink()
        self.archive = SlowFolder()
        self._protocol_factories: dict[str, Callable[[], asyncio.Protocol]] = {}
        self._outages: Counter[str] = Counter()

    async def start_servers(self) -> None:
        """Start every system."""
        apps = {
            "kaching": build_authority_app(self.authority, self._clock),
            "environment": build_receiver_app(EffectReceiver(self.ledger, self.assets, UNITS)),
            "bubble": self.sink.build_app(),
        }
        self._protocol_factories = {system: (await start_app(app))[1] for system, app in apps.items()}

    # --- for the nodes ------------------------------------------------------------------------------------------------

    def build_settings(self) -> tuple[OutsideSystemSettings, ...]:
        """Return the settings with which nodes reach these systems."""
        return (
            KachingSettings(URLS["kaching"], LICENSE, SECRET, self.authority.public_key),
            EffectReceiverSettings(URLS["environment"], timeout_ms=2_000, every_ms=2_000),
            BubbleSettings(url=f"{URLS['bubble']}/records"),
            ArchiveSettings(path="/archive"),
        )

    def has_received_all_records(self, machine: Machine) -> bool:
        """Return whether the sink has received the newest record of every project."""
        projects = (machine.read_outline(name) for name in machine.project_ids())
        return all(each is None or max(self.sink.ids.get(each.id, ()), default=0) == each.seq for each in projects)

    # --- outages ------------------------------------------------------------------------------------------------------

    def begin_outage(self, system: str) -> None:
        """Refuse connections to a system, or writes to the archive, until `end_outage` has been called as often."""
        self._outages[system] += 1
        self._set_archive_error()

    def end_outage(self, system: str) -> None:
        self._outages[system] = max(0, self._outages[system] - 1)
        self._set_archive_error()

    def _set_archive_error(self) -> None:
        self.archive.error = OSError(errno.ENOSPC, "No space left on device") if self._outages["archive"] else None

    def end_outages(self) -> None:
        """End all outages, and make the license active."""
        self._outages.clear()
        self._set_archive_error()
        self.restore_license_behaviour()

    def restore_license_behaviour(self) -> None:
        """Let the authority issue a short-lived license to whoever requests one."""
        self.authority.update_behaviour({"status": "active", "retry_after_s": 0, "life_ms": TOKEN_LIFE_MS})

    # --- requests -----------------------------------------------------------------------------------------------------

    def send_request(self, system: str, raw: bytes) -> asyncio.Future[bytes]:
        """Send a request to a system.

        The future's result is the bytes of the response. These are empty if the system is down. The system finishes its
        work even if the process that has sent the request ends.
        """
        answer: asyncio.Future[bytes] = self._loop.create_future()
        if self._outages[system]:
            answer.set_result(b"")
        else:
            Context().run(open_connection, self._protocol_factories[system](), raw, answer, None)
        return answer

    # --- the end ------------------------------------------------------------------------------------------------------

    def find_effect_errors(self, machine: Machine) -> Iterator[str]:
        """Describe each record that contradicts what these systems saw, and each effect that happened twice."""
        yield from self.sink.errors
        confirmed = set[tuple[str, str]]()
        reverted = set[tuple[str, str]]()
        for project, name, asset in list_assets(machine):
            if asset.state == "CONFIRMED":
                confirmed.add((project, name))
            elif asset.state == "REVERTED":
                reverted.add((project, name))
        for place in sorted(confirmed - self.assets.standing):
            yield f"{place} is confirmed, but does not exist"
        for place in sorted(self.assets.standing & reverted):
            yield f"{place} is reverted, but exists"
        asked = [msgspec.json.decode(line, type=AssetEffectRequest) for line in self.ledger]
        for (effect, action), times in Counter((each.effect, each.action) for each in asked).items():
            if times > 1:
                yield f"effect {effect} was taken {times} times ({action})"
        for (what, project, name), times in self.assets.changes.items():
            action = "provision" if what == "build" else "revert"
            wanted = sum((each.project, each.asset, each.action) == (project, name, action) for each in asked)
            if times > wanted:
                yield f"{what} of {project} {name} happened {times} times, but was requested {wanted} times"


def list_assets(machine: Machine) -> Iterator[tuple[str, str, Asset]]:
    """Yield the project, the name and the state of each asset in a state machine."""
    for project_id in machine.project_ids():
        project = machine.read_outline(project_id)
        if project is not None and isinstance(project.regions, ProjectRegions):
            for name, asset in project.regions.environment.assets.items():
                yield project_id, name, asset
