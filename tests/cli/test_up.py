"""`swoosh up` before it starts anything. tests/system/test_up.py has the rest."""

from __future__ import annotations

import os
import shutil
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from cluster.agents.home import Home, Membership, home_of
from cluster.agents.merging.merger import TARGET
from cluster.agents.names import hold
from cluster.cli.up import Where, _check_target, _join, _open_items, _tell, choose_port
from swoosh.client import Board, Key, Unavailable
from swoosh.client.tasks import Seen
from swoosh.state import BoardTask, TaskRules
from tests.helpers.gits import Repository
from tests.helpers.worker_world import PROJECT, World, sdk


async def test_repositories_have_different_ports_also_if_only_one_is_up(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))

    async def home(name: str) -> Home:
        found = await home_of(Repository(tmp_path / name).path)
        os.close(hold(found.lock) or 0)  # as `swoosh up` does first
        return found

    atlas, other = await home("atlas"), await home("other")
    port = choose_port(atlas, None, 1)
    assert choose_port(other, None, 1) != port == choose_port(atlas, None, 1)
    shutil.rmtree(atlas.top)
    assert choose_port(await home("third"), None, 1) == port


async def test_a_board_that_once_does_not_answer_ends_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    answers: list[Seen | Unavailable] = [Unavailable("-"), Seen(TaskRules(), {"parser": BoardTask("Write it")})]
    said = list[str]()

    class Shaky(Board):
        async def changes(self, *but: str) -> AsyncIterator[None]:
            yield
            yield

        async def read(self) -> Seen:
            answer = answers.pop(0)
            if isinstance(answer, Unavailable):
                raise answer
            return answer

    monkeypatch.setattr("cluster.cli.up.say", said.append)
    await _tell(Shaky(sdk(World(), "op"), PROJECT), Seen(TaskRules(), {}))
    assert said == ["new task parser: Write it"]


async def test_a_cluster_of_its_own_is_left_only_by_moving_it_away(tmp_path: Path) -> None:
    home, key = await home_of(Repository(tmp_path / "atlas").path), Key.generate()
    home.join(Membership(("http://127.0.0.1:9",), "atlas"), key)
    (home.folder / "cluster").mkdir()
    with pytest.raises(ValueError, match=r"move .*/atlas/.git/swoosh to a safe place, with all tasks"):
        await _join(home, "http://127.0.0.1:9", key, Where(None, None, "", key, None, None))


async def test_another_base_gets_no_commits_that_were_made_for_the_old_one(tmp_path: Path) -> None:
    atlas, rules = Repository(tmp_path / "atlas"), TaskRules("main", TARGET)
    atlas.commit({"readme": "hello"})
    atlas.git("branch", "release")
    home = await home_of(atlas.path)
    await _check_target(home, rules, "release")
    atlas.commit({"half": "a thought"})
    atlas.git("branch", TARGET)
    with pytest.raises(ValueError, match=f"has 1 commits that release lacks.*: git branch -m {TARGET} OLD-NAME"):
        await _check_target(home, rules, "release")
    atlas.git("branch", "--move", "main", "trunk")
    await _check_target(home, rules, "trunk")
    atlas.git("branch", "--move", TARGET, "old")
    await _check_target(home, rules, "release")


async def test_a_list_without_open_items_is_refused_only_at_the_first_start(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    home, plan = await home_of(Repository(tmp_path / "atlas").path), tmp_path / "PLAN.md"
    plan.write_text("- [x] Write the parser\n")
    with pytest.raises(ValueError, match="has no open item"):
        _open_items(plan, home)
    home.join(Membership(("http://127.0.0.1:9",), "atlas"), Key.generate())
    assert _open_items(plan, home) == []
    assert "PLAN.md are ticked off" in capsys.readouterr().err
    plan.write_text("hello\n")
    with pytest.raises(ValueError, match="has no open item"):
        _open_items(plan, home)
