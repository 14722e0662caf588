"""Runs a migration on throwaway nodes and a simulated WHOOSH, which are real processes on this machine."""

import asyncio
import secrets
import subprocess
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, closing
from dataclasses import replace
from functools import partial
from http import HTTPStatus
from random import Random
from typing import Any

import msgspec

from cluster.chaos.faults import RunAborted
from cluster.chaos.leftovers import get_leftovers_folder
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.local_faults import LocalFaultInjector
from cluster.chaos.migration.site import Freeze, Stage, build_call, call_whoosh
from cluster.chaos.migration.story import SMALL_WHOOSH, MigrationOutcome, MigrationStory, WhooshSize, fill_whoosh
from cluster.chaos.plan import FaultKind, FaultStep, FaultTarget
from cluster.chaos.programs import LOOPBACK, BackgroundProgram, ExpectationFailed, find_free_port, swoosh
from cluster.chaos.proxies import LinkProxies
from cluster.chaos.whoosh.history import HttpCall
from cluster.local_cluster.throwaway import create_throwaway_folder, drop_swoosh_variables
from cluster.runtime.children import build_swoosh_command
from cluster.runtime.clock import SystemClock
from swoosh.client import Accepted, ClientError
from swoosh.client.tokens import add_token
from swoosh.client.transport import HttpReply, HttpTransport, RequestNotSent, ResponseLost
from swoosh.proposal import CLUSTER

NODE_TIMEOUT_SECONDS = 3.0
"""After this time, a caller leaves its request at a silent node."""
PATIENT_TIMEOUT_SECONDS = 30.0
COPY_TIMEOUT_SECONDS = 3_600.0
CALM_SECONDS = 3.0
"""Each stage begins and ends with so many seconds without a fault."""

StageFaults = Mapping[Stage, Sequence[FaultStep]]


def _build_step(do: FaultKind, to: FaultTarget = FaultTarget.LEADER, hold: float = 6.0, times: int = 1) -> FaultStep:
    return FaultStep(do=do, to=to, after=CALM_SECONDS, hold=hold, times=times)


MIGRATION_FAULTS: StageFaults = {
    Stage.LEGACY: [_build_step(FaultKind.KILL, hold=2.0)],
    Stage.SHADOW: [_build_step(FaultKind.PAUSE), _build_step(FaultKind.KILL, FaultTarget.FOLLOWER, 2.0)],
    Stage.SWOOSH: [_build_step(FaultKind.KILL, hold=2.0)],
    Stage.BYPASS: [_build_step(FaultKind.PAUSE)],
    Stage.BACK: [_build_step(FaultKind.STOP, FaultTarget.IN_TURN, 1.0, times=3)],
    Stage.SWOOSH_AGAIN: [_build_step(FaultKind.ISOLATE), _build_step(FaultKind.PAUSE)],
}


class LiveMigrationSite:
    """Implements `cluster.chaos.migration.site.MigrationSite`.

    If ``via`` is set, the callers' requests go to that address, and otherwise to any node.
    """

    def __init__(self, injector: LocalFaultInjector, whoosh_url: str, token: str, faults: StageFaults) -> None:
        self.injector = injector
        self.cluster = injector.cluster
        self.clock = SystemClock()
        self.via: str | None = None
        self._elections_without_fault = 0
        self._whoosh_url = whoosh_url
        self._token = token
        self._faults = faults
        self._chance = Random(injector.seed)
        self._http = HttpTransport()
        self._term: int | None = None

    async def migrate(self) -> MigrationOutcome:
        """Take the site through a whole migration, and print its progress."""
        await self._count_elections()
        outcome = await MigrationStory(self, self.injector.seed, self.injector.teller.print_progress).run()
        await self._count_elections()
        return replace(outcome, elections_without_fault=self._elections_without_fault)

    async def close(self) -> None:
        await self._http.close()

    @property
    def freezes(self) -> list[Freeze]:
        offset = time.time() - time.monotonic()
        paused = (each for each in self.injector.faults if each.do is FaultKind.PAUSE)
        return [Freeze(int(1000 * (each.start + offset)), int(1000 * (each.end + offset))) for each in paused]

    async def send(self, call: HttpCall) -> HttpReply | None:
        if self.via:
            return await self._request(self.via, call, PATIENT_TIMEOUT_SECONDS)
        return await self._request(self._chance.choice(self.cluster.endpoints), call, NODE_TIMEOUT_SECONDS)

    async def _request(self, url: str, call: HttpCall, timeout: float) -> HttpReply | None:
        is_for_whoosh = call.path.startswith("/api/")
        headers = add_token(call.headers, self._token) if is_for_whoosh else call.headers
        try:
            return await self._http.request(
                call.method, url + call.path, headers=headers, body=call.body or None, timeout=timeout
            )
        except RequestNotSent, ResponseLost:
            return None

    async def ask_whoosh(self, call: HttpCall) -> HttpReply:
        if (reply := await self._request(self._whoosh_url, call, PATIENT_TIMEOUT_SECONDS)) is None:
            raise RunAborted("the simulated WHOOSH does not respond; run the test again on a machine with less load")
        return reply

    async def read_cluster(self, path: str) -> Any:
        async def read() -> Any:
            call = build_call("GET", path, headers={"X-Swoosh-Answered-By": "swoosh"})
            reply = await self._request(self._chance.choice(self.cluster.endpoints), call, PATIENT_TIMEOUT_SECONDS)
            return msgspec.json.decode(reply.body) if reply and reply.status == HTTPStatus.OK else None

        return await self.cluster.wait_for(f"a response to GET {path}", read)

    async def propose(self, transition: str, inputs: Mapping[str, Any]) -> Accepted | str:
        try:
            async with self.cluster.open_client("admin") as client:
                outcome = await client.propose(transition, inputs=inputs, project=CLUSTER, on_stale="resubmit")
        except ClientError as error:
            return str(error)
        return outcome if isinstance(outcome, Accepted) else str(outcome)

    async def copy_data(self, *, to_whoosh: bool) -> str | None:
        leader = await self.cluster.wait_until_ready()
        words = ("whoosh", "hand-back" if to_whoosh else "import", self._whoosh_url)
        options = self.cluster.build_client_options(via=[leader])
        try:
            done = await asyncio.to_thread(
                swoosh, *words, *options, timeout=COPY_TIMEOUT_SECONDS, SWOOSH_TOKEN=self._token
            )
        except subprocess.TimeoutExpired as error:
            raise ExpectationFailed(f"swoosh {words[0]} {words[1]} did not end within {error.timeout:.0f} s") from None
        refused = [line for line in done.stdout.splitlines() if "refused" in line]
        return " ".join([*refused[:1], *done.stderr.splitlines()[-1:]]) if done.returncode else None

    async def cause_faults(self, stage: Stage) -> None:
        for step in self._faults.get(stage, ()):
            for number in range(step.times):
                await asyncio.sleep(step.after)
                await self._count_elections()
                await self.injector.run_step_once(step, number)
                self._term = await self._read_term()
        await asyncio.sleep(CALM_SECONDS)

    async def _count_elections(self) -> None:
        """Count the elections since the end of the last fault."""
        term = await self._read_term()
        self._elections_without_fault += term - (self._term or term)
        self._term = term

    async def _read_term(self) -> int:
        leader = await self.cluster.wait_until_ready()
        term: int = (await self.cluster.fetch_status_report(leader))["consensus"]["term"]
        return term


@asynccontextmanager
async def start_migration_site(
    seed: int, faults: StageFaults = MIGRATION_FAULTS, size: WhooshSize = SMALL_WHOOSH
) -> AsyncIterator[LiveMigrationSite]:
    """Start a simulated WHOOSH and three nodes in front of it. Remove their processes and files afterwards.

    Raises:
        ExpectationFailed: Something does not start.
    """
    drop_swoosh_variables()
    async with AsyncExitStack() as stack:
        folder = stack.enter_context(create_throwaway_folder(get_leftovers_folder()))
        port = find_free_port()
        url = f"http://{LOOPBACK}:{port}"
        network = LinkProxies()
        made = LiveCluster.create_on_free_ports(folder, "--windows", "always_open", "--replaces", url)
        made.has_watchdog = True
        token = secrets.token_hex(16)
        made.write_encrypted_file_to_nodes("tokens.age", f"chaos admin {token}")
        made.append_config_section('tokens = "tokens.age"\nrate_per_minute = 0')  # the last table is [whoosh]
        for variables in made.environment.values():
            variables["SWOOSH_PROJECTS_PER_SIGNER"] = "0"
        command = build_swoosh_command("simulate", "whoosh", "--port", str(port))
        whoosh = BackgroundProgram(folder / "whoosh.log", *command, ports=[port], has_watchdog=True)
        await asyncio.to_thread(stack.enter_context(closing(whoosh)).start)
        cluster = network.attach(made)
        stack.push_async_callback(network.close)
        await network.open()
        stack.callback(cluster.close)
        site = LiveMigrationSite(LocalFaultInjector(cluster, network, seed), url, token, faults)
        stack.push_async_callback(site.close)
        await fill_whoosh(partial(call_whoosh, site, "POST"), size)
        cluster.start()
        await cluster.wait_until_ready()
        yield site
