"""The command `swoosh take`, on what a real merger has merged. tests/agents/take/test_take.py has the obstacles."""

import asyncio
import json
import os
import pty
import shutil
import signal

import pytest

from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.chaos.programs import SWOOSH_COMMAND
from tests.helpers.node.terminal import typed
from tests.system.reverting import revert, story

__all__ = ["story"]


@pytest.fixture
async def atlas(story, monkeypatch):
    """Three merged tasks with entries in one changelog."""
    for name in "abc":
        await story.work(name, {name: "text", "NEWS": f"- {name}\n"}, note=f"I wrote {name}.")
    await story.merge()
    story.atlas.git("config", "user.name", "Pat")
    story.atlas.git("config", "user.email", "pat@example.org")
    monkeypatch.chdir(story.atlas.path)
    monkeypatch.setenv("SWOOSH_TRUST", " ".join(story.board(each).client.principal for each in ("op", "pam")))
    return story.atlas


async def result(*words):
    done = await typed(*words, "-o", "json")
    assert done.exit_code == 0, done.output
    return json.loads(done.stdout)


async def test_taken_work_is_verified_in_a_clone_and_can_be_reverted(story, atlas, monkeypatch):
    taken = await result("take")
    assert (taken["check"], atlas.git("diff", DEFAULT_TARGET_BRANCH)) == ("passed_in_queue", "")
    assert atlas.git("log", "--format=%an: %s", "-3").splitlines() == [f"Pat: Write {each}" for each in "cba"]
    await story.merge()
    await revert(story, "b")
    await story.merge()
    assert [each["task"] for each in (await result("take"))["commits"]] == ["revert-b"]
    assert (atlas.path / "NEWS").read_text() == "- a\n- c\n"

    monkeypatch.chdir(story.clone("clone", "--single-branch"))
    assert "swoosh receipts fetch" in (await typed("audit")).output
    assert (await typed("receipts", "fetch")).exit_code == 0
    found = await result("audit", "--strict", f"{story.base}..HEAD")
    assert [each["merge"]["task"] for each in found["changes"] if each["checked_at"]] == ["a", "b", "c", "revert-b"]


@pytest.mark.extended
async def test_a_squash_by_hand_and_taking_again_after_an_undo(story, atlas):
    atlas.git("merge", "--squash", f"{DEFAULT_TARGET_BRANCH}~2")
    atlas.git("commit", "-m", "My words")
    assert len((await result("audit", "--strict", "HEAD~..HEAD"))["changes"]) == 1
    taken = await result("take", "c")
    await story.merge()
    atlas.git(*taken["undo"].split()[1:])
    await story.merge()
    assert "--again" in (await typed("take", "--dry-run")).stderr
    assert sorted(each["task"] for each in (await result("take", "--again"))["commits"]) == ["b", "c"]
    await story.merge()
    assert not atlas.git("diff", DEFAULT_TARGET_BRANCH) and not (await result("take", "--again"))["commits"]


@pytest.mark.extended
@pytest.mark.parametrize("how", [signal.SIGINT, signal.SIGKILL])
async def test_a_kill_in_the_middle_changes_nothing(story, atlas, how):
    await story.rules("sleep 600")
    program = await asyncio.create_subprocess_exec(*SWOOSH_COMMAND, "take", stderr=asyncio.subprocess.PIPE)
    await program.stderr.readuntil(b"never checked together")
    program.send_signal(how)
    await program.communicate()
    assert (atlas.git("rev-parse", "HEAD"), atlas.git("status", "--short")) == (story.base, "")
    assert len((await result("take", "--no-check"))["commits"]) == 3


@pytest.mark.extended
@pytest.mark.skipif(not (shutil.which("ssh-keygen") and shutil.which("setsid")), reason="needs ssh-keygen and setsid")
async def test_a_key_can_ask_for_its_passphrase(atlas, tmp_path, monkeypatch):
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    words = ("ssh-keygen", "-q", "-t", "ed25519", "-N", "open sesame", "-f", tmp_path / "key")
    await (await asyncio.create_subprocess_exec(*words)).wait()
    atlas.git("config", "gpg.format", "ssh")
    atlas.git("config", "user.signingKey", str(tmp_path / "key"))
    own, theirs = pty.openpty()
    with os.fdopen(own, "r+b", buffering=0) as terminal:
        words = ("setsid", "--ctty", *SWOOSH_COMMAND, "take", "a", "--gpg-sign")
        program = await asyncio.create_subprocess_exec(*words, stdin=theirs, stdout=theirs, stderr=theirs)
        os.close(theirs)
        screen = b""
        while b"passphrase" not in screen:
            screen += await asyncio.to_thread(terminal.read, 4096)
        terminal.write(b"open sesame\n")
        assert await program.wait() == 0
    assert "BEGIN SSH SIGNATURE" in atlas.git("cat-file", "commit", "HEAD")
