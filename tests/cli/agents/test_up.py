"""`swoosh up` before it starts anything. tests/system/test_up.py has the rest."""

import asyncio
import os
import shutil
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from cluster.agents.local.check_search import find_check_candidates
from cluster.agents.local.membership import ClusterJoinOptions, join_cluster
from cluster.agents.local.monitor import RunLog, RunMonitor
from cluster.agents.local.project import raise_if_target_ahead_of_new_base
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.agents.policy.reports.report import RunRecord
from cluster.cli.agents.local_server import LocalServer
from cluster.local_cluster.home import ClusterMembershipFile, RepositoryHome, find_repository_home
from cluster.local_cluster.node_ports import choose_base_port
from cluster.runtime.clock import ManualClock
from cluster.runtime.file_locks import try_lock_file
from cluster.runtime.together import run_until_first_ends_then_cancel_in_order
from swoosh.client import Board, Key, Unavailable
from swoosh.client.tasks import BoardSnapshot, FullBoardSnapshot
from swoosh.state import BoardTask, MergeQueue, ProjectUsage, TaskRules
from tests.helpers.agents.worker_world import PROJECT, World, sdk
from tests.helpers.common.gits import Repository
from tests.helpers.common.port_locks import UncontendedPortLock


async def test_repositories_have_different_ports_also_if_only_one_is_up(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))

    async def home(name: str) -> RepositoryHome:
        found = await find_repository_home(Repository(tmp_path / name).path)
        os.close(try_lock_file(found.up_lock_path) or 0)  # as `swoosh up` does first
        return found

    def choose_port(home: RepositoryHome) -> int:
        return choose_base_port(home, None, 1, LocalServer(), UncontendedPortLock())

    atlas = await home("atlas")
    other = await home("other")
    port = choose_port(atlas)
    assert choose_port(other) != port == choose_port(atlas)
    shutil.rmtree(atlas.top)
    assert choose_port(await home("third")) == port


async def test_a_board_that_once_does_not_answer_ends_nothing(tmp_path: Path) -> None:
    answers: list[BoardSnapshot | Unavailable] = [
        Unavailable("-"),
        BoardSnapshot(TaskRules(), {"parser": BoardTask("Write it")}),
    ]
    said = list[str]()

    class Shaky(Board):
        async def changes(self, *but: str) -> AsyncIterator[None]:
            while answers:
                yield
                await asyncio.sleep(0)

        async def snapshot(self) -> FullBoardSnapshot:
            answer = answers.pop(0)
            if isinstance(answer, Unavailable):
                raise answer
            return FullBoardSnapshot(answer, MergeQueue(), ProjectUsage())

    home, clock = RepositoryHome(tmp_path, tmp_path / "gone"), ManualClock()  # neither log nor record can be written
    record = RunRecord(project=PROJECT, as_of_ms=0, rules=TaskRules(), tasks={})
    log = RunLog(home, SimpleNamespace(say=said.append), clock)
    await RunMonitor(home, Shaky(sdk(World(), "op"), PROJECT), record, log, clock, list).report_board_changes()
    assert said == ["new task parser: Write it"]


async def test_a_cluster_of_its_own_is_left_only_by_moving_it_away(tmp_path: Path) -> None:
    home = await find_repository_home(Repository(tmp_path / "atlas").path)
    key = Key.generate()
    home.store_cluster_membership(ClusterMembershipFile(("http://127.0.0.1:9",), "atlas"), key)
    (home.folder / "cluster").mkdir()
    with pytest.raises(ValueError, match=r"move .*/atlas/.git/swoosh to a safe place, with all tasks"):
        await join_cluster(home, ClusterJoinOptions(("http://127.0.0.1:9",), key))


async def test_another_base_gets_no_commits_that_were_made_for_the_old_one(tmp_path: Path) -> None:
    atlas = Repository(tmp_path / "atlas")
    rules = TaskRules("main", DEFAULT_TARGET_BRANCH)
    atlas.commit({"readme": "hello"})
    atlas.git("branch", "release")
    home = await find_repository_home(atlas.path)
    await raise_if_target_ahead_of_new_base(home, rules, "release")
    atlas.commit({"half": "a thought"})
    atlas.git("branch", DEFAULT_TARGET_BRANCH)
    with pytest.raises(
        ValueError, match=f"has 1 commit that release lacks.*: git branch -m {DEFAULT_TARGET_BRANCH} OLD-NAME"
    ) as refusal:
        await raise_if_target_ahead_of_new_base(home, rules, "release")
    atlas.git("switch", "-c", "advised", "release")
    atlas.git(*str(refusal.value).split("`")[1].split()[1:])
    await raise_if_target_ahead_of_new_base(home, rules, "advised")
    atlas.git("branch", "--move", "main", "trunk")
    await raise_if_target_ahead_of_new_base(home, rules, "trunk")
    atlas.git("branch", "--move", DEFAULT_TARGET_BRANCH, "old")
    await raise_if_target_ahead_of_new_base(home, rules, "release")


async def test_the_check_is_found_in_committed_files_only(tmp_path: Path) -> None:
    atlas = Repository(tmp_path / "atlas")
    commit = atlas.commit({"tests/test_parser.py": "", "justfile/readme": "test:\n"})
    (atlas.path / "Makefile").write_text("test:\n")
    (found,) = (await find_check_candidates(await find_repository_home(atlas.path), commit)).detected
    assert (found.command, found.source) == ("python3 -m pytest", "tests/test_parser.py")


async def test_parts_are_stopped_one_after_the_other_and_the_first_error_is_raised() -> None:
    stopped = []

    async def part(name: str, turns: int) -> None:
        try:
            await asyncio.Event().wait()
        finally:
            for _ in range(turns):
                await asyncio.sleep(0)
            stopped.append(name)
            raise OSError(name)

    async def broken() -> None:
        raise KeyError("merger")

    with pytest.raises(KeyError):
        await run_until_first_ends_then_cancel_in_order(part("agents", 50), broken(), part("nodes", 0))
    assert stopped == ["agents", "nodes"]
