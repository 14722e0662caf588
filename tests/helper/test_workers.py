"""The workers finish a project, even if any of them is killed at any time."""

from itertools import count
from pathlib import Path
from typing import Any

import pytest

from chaos.workload.steer import TOOLS
from cluster.helper.common import WorkerDone
from cluster.helper.corpus import Corpus
from cluster.helper.ingest import IngestionWorker
from cluster.helper.repository import RepositoryLimits
from cluster.helper.run import ExecutionSettings, ExecutionWorker
from cluster.network.repositories import parse_repository_address
from tests.helpers.agents.worker_world import Killed, World
from tests.helpers.common.gits import Repository, git

BRIEF = "# Demo\n\n- [ ] Design it {#design}\n- [ ] Build it\n- [x] Wish for it\n- [ ] Test it\n"
INGESTED = ["SOURCES_RESOLVED", "FETCHED", "VALIDATED", "INDEXED"]
EXECUTED = ["BEGUN", "PLAN_LOCKED", "REVIEW_OPENED", "APPROVED", "SUBMITTED", "NEXT_WINDOW"]
WHOLE = [
    *(f"INGESTION_{name}" for name in INGESTED),
    "COUNCIL_TOOLING_SYNCED",
    *(f"EXECUTION_{name}" for name in EXECUTED),
]


@pytest.fixture(scope="module")
def upstream(tmp_path_factory: pytest.TempPathFactory) -> Repository:
    made = Repository(tmp_path_factory.mktemp("git") / "upstream")
    made.commit({"BRIEF.md": BRIEF, "src/main.py": "print('hello')\n"})
    return made


async def carry(
    world: World, repository: Repository, work: Path, *, bounds: RepositoryLimits | None = None
) -> WorkerDone:
    """Both workers, one after the other, as a shell script would call them."""
    corpus = Corpus(work)
    address = parse_repository_address(str(repository.path))
    await world.run("ivy", lambda client: IngestionWorker(client, git(bounds), corpus, repository=address))
    orders = ExecutionSettings(TOOLS, terms={"claim_beats": 8})
    return await world.run("pam", lambda client: ExecutionWorker(client, "default", corpus, orders, world))


@pytest.mark.slow
@pytest.mark.parametrize("windows", ["always_open", "tidal", "backbeat"])
async def test_a_repository_becomes_a_submission_and_the_next_window(
    upstream: Repository, tmp_path: Path, windows: str
) -> None:
    world = World(windows=windows)
    done = await carry(world, upstream, tmp_path)
    assert [name for name, _ in world.applied()] == WHOLE
    execution = world.regions.execution
    assert execution.phase == "PLAN" and "was delivered" in done.what
    (submission,) = execution.submissions
    assert execution.history == (submission.plan_hash,)
    delivery = Corpus(tmp_path).read_document(submission.artifacts[0].removeprefix("sha256-"))
    assert b'"build-it":{"evidence":"ucxl://evidence/build-it"' in delivery
    steps = [record for record in world.wal() if record["transition_name"].startswith("EXECUTION")]
    assert {step["transition_name"] for step in steps if not step["window_id"]} == {"EXECUTION_TASK_COMPLETED"}


@pytest.mark.slow
async def test_a_busy_board_does_not_hold_up_the_workers(upstream: Repository, tmp_path: Path) -> None:
    """Somebody adds a task between every look of a worker and its proposal."""
    world = World()
    numbers = count()
    judge = world.answer

    def busy(method: str, url: str, body: bytes | None) -> tuple[int, dict[str, Any]]:
        if method == "POST" and world.regions.boot.phase == "LICENSED":
            world.busy = False
            world.solo.propose("TASKS_ADDED", {"tasks": [{"id": f"t-{next(numbers)}", "title": "more"}]})
        elif method == "GET":
            world.busy = True
        return judge(method, url, body)

    world.answer = busy  # type: ignore[method-assign]
    await carry(world, upstream, tmp_path)
    assert [name for name, _ in world.applied()] == WHOLE


@pytest.mark.extended
async def test_workers_killed_at_any_proposal_continue_from_the_state_of_the_project(
    upstream: Repository, tmp_path: Path
) -> None:
    """The worker is killed before the cluster gets the proposal, or before the answer arrives."""
    whole = World()
    await carry(whole, upstream, tmp_path / "whole")
    for moment in range(len(whole.sent)):
        for heard in (False, True):
            world = World()
            world.dies = (moment, heard)
            with pytest.raises(Killed):
                await carry(world, upstream, tmp_path / "killed")
            world.dies = None
            await carry(world, upstream, tmp_path / "killed")
            assert world.applied() == whole.applied(), f"killed at proposal {moment}, heard: {heard}"


async def test_a_worker_killed_between_two_files_finishes_its_work(
    upstream: Repository, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    keep = Corpus.store_document
    left = iter([True, False])

    def dying(corpus: Corpus, data: bytes) -> str:
        if next(left, True):
            return keep(corpus, data)
        raise Killed

    monkeypatch.setattr(Corpus, "store_document", dying)
    world = World()
    with pytest.raises(Killed):
        await carry(world, upstream, tmp_path)
    await carry(world, upstream, tmp_path)
    assert [name for name, _ in world.applied()] == WHOLE
