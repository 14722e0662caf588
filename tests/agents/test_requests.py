"""Accepted work becomes one pull request per task, and is merged when the forge says so."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from pathlib import Path

import pytest

from cluster.agents.forges.pull_requests import KINDS, ForgeError, forge_of
from cluster.agents.git.branches import Branches
from cluster.agents.home import home_of
from cluster.agents.merging.pull_requests import Requester
from cluster.agents.merging.repository import GitMergeRepository
from swoosh.client.transport import HttpTransport, Reply
from tests.helpers.forge import TOKEN, Forge
from tests.helpers.gits import Repository
from tests.helpers.merging import Story

ADDRESS = "git@forge.example:ada/atlas.git"


class Asked(Story):
    """A story whose repository lies at a forge. The helper has a clone."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.forge, self.place, self.api = Forge("github", self.atlas), self.clone("clone"), ""
        self.transport = HttpTransport()

    async def ask(self) -> None:
        """What a helper does that has just started."""
        forge = forge_of(self.forge.kind, ADDRESS, TOKEN, api=self.api, transport=self.transport)
        home = await home_of(self.place)
        repository, branches = GitMergeRepository(home, self.clock), Branches(home.git_folder, home.remote)
        helper = Requester(self.board("pam"), repository, branches, forge, self.clock, self.said.append)
        await helper.catch_up()


@pytest.fixture
async def story(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Asked]:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    made = Asked(tmp_path)
    async with made.forge.served() as made.api:
        yield made
        await made.transport.close()


async def test_a_request_is_opened_once_and_its_merge_reported(story: Asked) -> None:
    await story.rules("sh ./check")
    commit = await story.work("parser", {"parser": "text"}, title="Write the\nparser", note="Done\n/merge")
    await story.work("bad", {"check": "exit 1"})
    for _ in range(3):
        await story.ask()
    (request,) = story.forge.requests
    assert (request["head"], request["base"], request["title"]) == (
        "swoosh/tasks/parser", "main", "task parser: Write the parser",
    )  # fmt: skip
    assert request["text"] == "    Done\n    /merge\n\nTask: parser\nDone-by: ada (alice)\nApproved-by: bob"
    assert await story.states() == {"parser": "ACCEPTED", "bad": "OPEN"}
    assert "parser waits to be merged at https://forge.example/ada/atlas/" in (await story.tasks())["parser"].delay
    merged = story.forge.merge()
    await story.ask()
    task = (await story.tasks())["parser"]
    assert (task.state, task.commit, task.merged) == ("MERGED", commit, merged)


async def test_a_squashed_request_is_merged_and_a_closed_one_opens_the_task_again(story: Asked) -> None:
    await story.rules()
    await story.work("parser", {"parser": "text"})
    await story.ask()
    story.forge.close()
    await story.ask()
    (reason,) = (await story.tasks())["parser"].reasons
    assert reason.startswith("its pull request was closed and not merged: https://forge.example/")
    await story.work("parser", {"parser": "better text"})
    await story.ask()
    assert len(story.forge.requests) == 2
    merged = story.forge.merge(squash=True)
    await story.ask()
    task = (await story.tasks())["parser"]
    assert (task.state, task.merged) == ("MERGED", merged)


async def test_work_that_no_longer_fits_goes_back_and_keeps_its_request(story: Asked) -> None:
    await story.rules()
    await story.work("parser", {"readme": "1\ntwo\nthree\n"})
    await story.ask()
    story.atlas.commit({"readme": "eins\ntwo\nthree\n"})
    await story.ask()
    assert await story.states() == {"parser": "OPEN"}
    await story.work("parser", {"readme": "eins (1)\ntwo\nthree\n"}, after="main")
    await story.ask()
    assert len(story.forge.requests) == 1
    story.forge.merge()
    await story.ask()
    assert await story.states() == {"parser": "MERGED"}


@pytest.mark.parametrize("kind", KINDS)
async def test_every_forge_tells_the_same_of_a_request(kind: str, tmp_path: Path) -> None:
    atlas, branches = Repository(tmp_path / "atlas"), ["swoosh/tasks/parser", "swoosh/tasks/lexer", "swoosh/tasks/docs"]
    atlas.commit({"readme": "text"})
    for branch in branches:
        atlas.git("switch", "--quiet", "--create", branch, "main")
        atlas.commit({branch: "text"})
    atlas.git("switch", "--quiet", "main")
    served, transport = Forge(kind, atlas), HttpTransport()
    async with served.served() as api:
        forge = forge_of(kind, ADDRESS, TOKEN, api=api, transport=transport)
        assert await forge.find(branches[0], "main") is None
        opened = [await forge.open(branch, "main", "a title", "a text") for branch in branches]
        assert [await forge.find(branch, "main") for branch in branches] == opened
        assert {request.state for request in opened} == {"open"}
        assert [request.head for request in opened] == [atlas.git("rev-parse", branch) for branch in branches]
        merged = served.merge()
        assert await forge.find(branches[2], "main") == opened[2]._replace(state="merged", merged=merged)
        await forge.open(branches[2], "main", "again", "")
        served.close()
        found = await forge.find(branches[2], "main")
        assert found and (found.state, found.page == opened[2].page) == ("closed", False)
        stranger = forge_of(kind, ADDRESS, "wrong", api=api, transport=transport)
        with pytest.raises(ForgeError, match=r"GET http.* HTTP 401 .*Bad credentials"):
            await stranger.find(branches[0], "main")
    await transport.close()


class Recorder(HttpTransport):
    """Sends nothing, and remembers where to."""

    asked = ""

    async def request(
        self, method: str, url: str, *, headers: Mapping[str, str], body: bytes | None, timeout: float
    ) -> Reply:
        self.asked = url.partition("?")[0]
        return Reply(200, {}, b"[]")


@pytest.mark.parametrize(
    ("kind", "address", "asked"),
    [
        ("github", "https://github.com/ada/atlas.git", "https://api.github.com/repos/ada/atlas/pulls"),
        ("github", "git@git.example:ada/atlas.git", "https://git.example/api/v3/repos/ada/atlas/pulls"),
        ("gitea", "http://ada@git.example:3000/a/b", "http://git.example:3000/api/v1/repos/a/b/pulls"),
        ("gitlab", "ssh://git@git.example:22/a/b/c", "https://git.example/api/v4/projects/a%2Fb%2Fc/merge_requests"),
    ],
)
async def test_the_interface_is_found_by_the_address_of_the_repository(kind: str, address: str, asked: str) -> None:
    recorder = Recorder()
    assert await forge_of(kind, address, TOKEN, transport=recorder).find("swoosh/tasks/parser", "main") is None
    assert recorder.asked == asked


@pytest.mark.parametrize("address", ["file:///srv/ada/atlas", "https://git.example/atlas", "/srv/ada/atlas"])
def test_a_repository_at_no_forge_is_named(address: str) -> None:
    with pytest.raises(ValueError, match="is at no forge"):
        forge_of("github", address, TOKEN)
