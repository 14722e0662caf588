"""A soak on real nodes, with all its visitors. It is too short to judge waiting times, so no test here does."""

import asyncio
from pathlib import Path

import msgspec
import pytest

from chaos import output
from chaos.live.run import HISTORY, RECORDS, RUN, judge_kept_run
from chaos.soak import background_clients, scenario
from cluster.chaos.checker import recording
from cluster.chaos.result import ChaosRun, RunVerdict, judge_chaos_run

TASKS = 2


@pytest.mark.extended
async def test_agents_work_until_a_soak_breaks_off_and_their_steps_are_judged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    served = background_clients._create_served_times()

    async def break_off(*_: object) -> None:
        while not all(served.values()) or len(served[background_clients.ClientKind.AGENTS]) < 3 * TASKS:
            await asyncio.sleep(0.1)
        raise OSError("no loop device")

    monkeypatch.setattr(background_clients, "_create_served_times", lambda: served)
    monkeypatch.setattr(background_clients, "TASKS", TASKS)
    monkeypatch.setattr(scenario, "CALM_SECONDS", 3.0)
    monkeypatch.setattr(scenario, "list_fault_steps", list)
    monkeypatch.setattr(scenario, "_spread_disruptions", break_off)
    monkeypatch.setattr(output, "OUT", tmp_path)
    assert await scenario.run_soak(1, 0, tmp_path, proxies=True) is not RunVerdict.HELD

    result = judge_kept_run(tmp_path)
    assert result.wrong == [] and "the run's own code failed: OSError('no loop device')" in result.thin
    assert background_clients.read_served_times(tmp_path) == served
    page = (tmp_path / "chaos/soak-0.html").read_text()
    assert all(words in page for words in ("waiting for a step", "callers of WHOOSH", "in break_off"))

    run = msgspec.json.decode((tmp_path / RUN).read_bytes(), type=ChaosRun)
    without_tasks = {
        node: {**dump, background_clients.BOARD: dump[background_clients.BOARD].splitlines()[0]}
        for node, dump in recording.read_node_dumps(tmp_path / RECORDS).items()
    }
    wrong = judge_chaos_run(run, recording.read_history(tmp_path / HISTORY), without_tasks).wrong
    assert wrong[0].startswith("board: acknowledged and lost")
