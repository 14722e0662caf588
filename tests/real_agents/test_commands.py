"""The main job with each real agent, through the commands that a user types, inside the sandbox."""

import asyncio
import json
import subprocess
import time
from contextlib import asynccontextmanager

import pytest

from chaos.live import find_free_port
from tests.helpers.standins.model import INPUT_TOKENS, OUTPUT_TOKENS, Failure, Script
from tests.real_agents.programs import ACP, runs, subscribe, writes

pytestmark = [pytest.mark.system, pytest.mark.timeout(400)]
CHECK = "test -s README.md && sh check.sh"
CHECK_SCRIPT = 'echo "checked $(cat note.txt)" in sandbox: $(test -w "{top}" && echo no || echo yes)\n'


class Atlas:
    """A repository with a plan of one task, and unfinished work of its user."""

    def __init__(self, root):
        self.top = root / "atlas"
        self.top.mkdir()
        (self.top / "README.md").write_text("Atlas\n")
        (self.top / "check.sh").write_text(CHECK_SCRIPT.format(top=self.top))
        (self.top / "PLAN.md").write_text("- [ ] Note\n")
        for words in ("init -q -b main", "add .", "commit -qm Begin"):
            self.git(*words.split())
        (self.top / "README.md").write_text("Atlas, unfinished\n")
        self._before = self._users_things()

    def git(self, *words):
        return subprocess.check_output(["git", *words], cwd=self.top, text=True)

    def _users_things(self):
        status = self.git("status", "--short", "--branch", "-uall", "--ignored")
        return status, self.git("diff"), self.git("rev-parse", "HEAD"), (self.top / ".git" / "config").read_text()

    def check_merged(self):
        assert self.git("diff", "--name-status", "main", "swoosh/merged") == "A\tnote.txt\n"
        assert self._users_things() == self._before

    @asynccontextmanager
    async def started(self, *words):
        process = await asyncio.create_subprocess_exec(
            "swoosh", *words, cwd=self.top, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        )
        try:
            yield process
        finally:
            if process.returncode is None:
                process.terminate()
                print((await process.communicate())[0].decode())

    async def swoosh(self, *words, code=0):
        async with self.started(*words) as process:
            output = (await process.communicate())[0].decode()
        assert process.returncode == code, output
        return output

    @asynccontextmanager
    async def up(self, *words):
        """With one try, so that whatever costs a try ends the task."""
        async with self.started(*self.up_words(), "--tries", "1", *words) as process:
            said = b""
            while b"is ready" not in said:
                line = await process.stdout.readline()
                assert line, said.decode()
                said += line
            yield process

    def up_words(self):
        return "up", "--port", str(find_free_port()), "--tasks", "PLAN.md", "--check", CHECK

    async def task(self, holds=lambda _: True):
        """The task, once this holds of it."""
        while not holds(task := json.loads(await self.swoosh("task", "show", "note", "-o", "json"))):
            assert task["Failures"] == 0, task
            await asyncio.sleep(0.5)
        return task


@pytest.fixture
def atlas(root, model):
    return Atlas(root)


def diligent(name):
    """A model that writes the note and runs the check, and as a reviewer runs the check and approves."""
    work = Script([writes(name, "note.txt", "hello"), runs(name, CHECK)])
    review = Script([runs(name, CHECK)], "The check passes.\n\nAPPROVE")
    return lambda request: review if "Judge whether" in request else work


def outcomes(task):
    return [(each["Role"], each["Outcome"], each.get("Cause", "")) for each in task.get("Attempts", ())]


async def test_a_task_is_done_reviewed_checked_and_merged(name, model, atlas):
    model.decide = diligent(name)
    await atlas.swoosh(*atlas.up_words(), "--agent", name, "--until-done")
    atlas.check_merged()
    checked = {"Judge whether" in request for request in model.requests if "checked hello in sandbox: yes" in request}
    assert checked == {False, True}, "worker and reviewer have run the check"
    async with atlas.up():
        task = await atlas.task()
    assert task["State"] == "MERGED"
    assert outcomes(task) == [("work", "submitted", ""), ("review", "submitted", "")]
    for attempt, requests in zip(task["Attempts"], (3, 2), strict=True):
        used = attempt["Usage"]
        assert (used["InputTokens"], used["OutputTokens"]) == (requests * INPUT_TOKENS, requests * OUTPUT_TOKENS)
        assert attempt["Transcript"].startswith("sha256-")


@pytest.mark.parametrize("name", ACP, indirect=True)
async def test_a_task_is_merged_through_acp(name, model, atlas):
    assert "has begun a session" in await atlas.swoosh("doctor", "--agent", ACP[name]) and model.requests == []
    model.decide = diligent(name)
    await atlas.swoosh(*atlas.up_words(), "--agent", ACP[name], "--until-done")
    atlas.check_merged()
    checked = {"Judge whether" in request for request in model.requests if "checked hello in sandbox: yes" in request}
    assert checked == {False, True}, "worker and reviewer have run the check"


@pytest.mark.parametrize("name", ACP, indirect=True)
async def test_a_permission_and_a_message_pass_through_the_board(name, model, atlas, monkeypatch):
    monkeypatch.setenv("OPENCODE_CONFIG_CONTENT", '{"permission": {"bash": "ask"}}')
    work = Script([runs(name, "touch note.txt")])
    review = Script(reply="APPROVE")
    told = Script([runs(name, "touch note.txt"), writes(name, "note.txt", "hoi")])
    model.decide = lambda request: review if "Judge whether" in request else told if "In Frisian" in request else work
    async with atlas.up("--agent", ACP[name]):
        task = await atlas.task(lambda task: "Request" in task)
        assert task["Request"]["Detail"].startswith("touch note.txt")
        await atlas.swoosh("task", "message", "note", "In Frisian")
        while task["State"] != "MERGED":
            if (request := task.get("Request")) and request.get("Answer") is None:
                await atlas.swoosh("task", "answer", "note", request["Choices"][0]["Label"])
            task = await atlas.task()
            assert task["Failures"] == 0, task
    assert outcomes(task) == [("work", "submitted", ""), ("review", "submitted", "")]
    assert atlas.git("show", "swoosh/merged:note.txt") == "hoi"


async def test_a_bad_key_and_a_question_cost_no_try(name, model, atlas):
    once = ("agent", "--agent", name, "--once")
    async with atlas.up():
        model.decide = lambda _: Failure(401)
        assert f"Run `{name}" in await atlas.swoosh(*once, code=1)
        model.decide = lambda _: Script(reply="I cannot tell.\nQUESTION: In which language?")
        await atlas.swoosh(*once, code=1)
        asked = await atlas.task()
        assert (asked["State"], asked["Wait"]["Reason"]) == ("STUCK", "In which language?")
        await atlas.swoosh("task", "answer", "note", "In Frisian")
        model.decide = diligent(name)
        await atlas.swoosh(*once)
        assert "In Frisian" in model.requests[-1]
        model.decide = lambda _: Failure(401)
        await atlas.swoosh(*once, "--review", code=1)
        model.decide = diligent(name)
        await atlas.swoosh(*once, "--review")
        task = await atlas.task(lambda task: task["State"] == "MERGED")
    assert task["Failures"] == 0
    assert outcomes(task) == [
        ("work", "unavailable", "login"),
        ("work", "question", ""),
        ("work", "submitted", ""),
        ("review", "unavailable", "login"),
        ("review", "submitted", ""),
    ]
    atlas.check_merged()


async def test_after_a_usage_limit_the_agents_go_on_by_themselves(name, model, atlas, monkeypatch):
    subscribe(name, monkeypatch)
    resets = []
    afterwards = diligent(name)

    def decide(request):
        if len(resets) == (6 if name == "opencode" else 1):  # it tries six times, whatever the limit
            return afterwards(request)
        now = int(time.time())
        soonest = {
            "codex": now + 65 - (now + 65) % 60,  # it tells the time in whole minutes
            "gemini": now + 35,  # for up to 30 seconds, it waits by itself
            "opencode": now + (1 if len(resets) < 5 else 15),
        }
        resets.append(soonest.get(name, now + 15))
        return Failure(429, resets[-1], plan=True)

    model.decide = decide
    async with atlas.up("--agent", name):
        task = await atlas.task(lambda task: task["State"] == "MERGED")
    assert outcomes(task) == [("work", "unavailable", "limit"), ("work", "submitted", ""), ("review", "submitted", "")]
    assert task["Failures"] == 0 and task["Attempts"][1]["StartedMs"] >= (resets[-1] - 1) * 1_000
    atlas.check_merged()
