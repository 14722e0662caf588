"""`swoosh shim` and the client middleware with real nodes, for callers that send no key, clock value or window.

The leader is killed during their requests. Each request is applied once, and the worst answer is a 503.
"""

import json
from pathlib import Path

import aiohttp
import pytest

from chaos.live import BackgroundProgram, find_free_port, legacy
from chaos.live.failover import measure_faults_under_load
from chaos.live.legacy import PlainCallers, PlainRequest
from cluster.chaos.programs import SWOOSH_COMMAND
from swoosh.client.shim import Shim
from swoosh.hlc import HLC
from tests.system.conftest import Found, Start


def wish(caller: str, number: int) -> PlainRequest:
    """A proposal as v1.0.0 has it, without the members that a shim adds."""
    ask = legacy.build_proposal_request(caller, number)
    said = json.loads(ask.body)
    for added in ("idem_key", "hlc", "window_id"):
        del said[added]
    return ask._replace(body=json.dumps(said).encode())


@pytest.mark.extended
async def test_old_callers_do_not_notice_a_killed_leader(found: Found, start: Start, tmp_path: Path) -> None:
    cluster = found("--insecure-signers", "--windows", "tidal:60")
    port = find_free_port()
    cluster.start(environment={"SWOOSH_PROJECTS_PER_SIGNER": "0"})
    await cluster.wait_until_ready()
    command = (*SWOOSH_COMMAND, "shim", "--listen", f"127.0.0.1:{port}", *cluster.build_client_options())
    shim = start(BackgroundProgram(tmp_path / "shim.log", *command, ports=[port]))
    crowd = PlainCallers(f"http://127.0.0.1:{port}", wish, 8)
    result = await measure_faults_under_load(cluster, crowd, "kill", 1)
    assert result.violations == () and result.calls > 50

    async with cluster.open_client() as client:
        records = [record for call in crowd.calls async for record in client.wal(call.request.project)]
    created = [record for record in records if record["transition_name"] == "PROJECT_CREATED"]
    assert all(record["idem_key"].startswith("shim:") for record in created)
    assert len({record["hlc"] for record in created}) > 1 and all(HLC.parse(record["hlc"]).ms for record in created)
    assert any(record["window_id"].startswith("tidal:") for record in created)

    ask = wish("caller-0", 1)
    within = Shim(cluster.endpoints).middleware
    async with (
        aiohttp.ClientSession(middlewares=[within]) as session,
        session.post(cluster.endpoints[0] + ask.path, data=ask.body, headers=ask.headers) as answer,
    ):
        assert (await answer.json())["duplicate"] is True, "the same words, by the middleware, are the same operation"
    assert shim.signal_and_wait() == 0, shim.read_log()
