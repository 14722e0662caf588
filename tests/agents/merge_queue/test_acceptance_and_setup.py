"""An acceptance command holds on what is merged, and a failure of unknown cause only delays its task."""

import pytest

from cluster.agents.merging.recorded_checks import RETEST_SECONDS
from tests.helpers.agents.merging import MergeProject, sure
from tests.helpers.standins.scripted_claude import script

pytestmark = pytest.mark.system


@pytest.fixture
def story(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=":")
    return MergeProject(tmp_path)


async def submit(story, **commands):
    sure(await story.board().add({"id": name, "title": name, "acceptance": each} for name, each in commands.items()))
    for name in commands:
        await story.work(name, {name: "done"})


async def test_each_command_must_pass_on_the_merge_commit_of_its_own_task(story):
    await story.rules()
    await submit(story, a="test ! -e c", b="! ls a", c="test -e c")
    await story.merge()
    task = (await story.tasks())["b"]
    assert (story.merges(), task.state, task.failures) == (["a", "c"], "OPEN", 1)
    assert "fails the task's acceptance command: `! ls a`" in task.reasons[-1]
    assert not (await story.queue()).flaky


async def test_a_command_that_fails_once_is_repeated_and_the_batch_needs_one_check(story):
    await story.rules("true")
    await submit(story, a="test -e a", b="! mkdir ~/once")
    await story.merge()
    assert (story.merges(), len((await story.queue()).checks)) == (["a", "b"], 1)


@pytest.mark.parametrize(("setup", "command"), [("uv sync", "true"), ("", "echo >>~/runs; verify")])
async def test_an_unknown_result_delays_only_its_task_and_is_retried_after_a_pause(story, tmp_path, setup, command):
    story.clock.monotonic = lambda: story.clock.ahead
    script(tmp_path / "bin" / "uv", "test ! -e a || { echo >>~/runs; echo 502 Bad Gateway; verify; }")
    await story.rules(setup=setup)
    await submit(story, a=command, b="true")
    merger = await story.merger()
    for _ in range(2):  # the second time, the target has b
        await merger.process_pending_work()
    (tmp_path / "runs").unlink()
    await merger.process_pending_work()
    task = (await story.tasks())["a"]
    assert (story.merges(), task.state, task.failures) == (["b"], "ACCEPTED", 0)
    assert "swoosh task retry" in task.delay and not (tmp_path / "runs").exists()
    script(tmp_path / "bin" / "verify", "true")
    story.clock.ahead += RETEST_SECONDS
    await merger.process_pending_work()
    assert story.merges() == ["b", "a"]


@pytest.mark.parametrize(("more", "expected"), [({}, ("OPEN", 1)), ({"requirements.txt": "rich"}, ("ACCEPTED", 0))])
async def test_work_that_breaks_the_setup_goes_back_unless_it_changes_dependencies(story, tmp_path, more, expected):
    script(tmp_path / "bin" / "uv", "! cat a")
    await story.rules(setup="uv sync")
    sure(await story.board().add([{"id": "a", "title": "a"}]))
    await story.work("a", {"a": "invalid syntax", **more})
    await story.merge()
    task = (await story.tasks())["a"]
    assert (task.state, task.failures) == expected and "invalid syntax" in (task.delay or task.reasons[-1])
