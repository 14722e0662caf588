"""What the commands say about tasks that were removed after the retention period."""

import json

import pytest

from tests.cli.boards import WORK, home, step
from tests.helpers.core.removal import remove_on_node
from tests.helpers.node.terminal import typed

__all__ = ["home", "step"]


@pytest.fixture
def removed(operator, step, home):
    """The task `parser` was merged, and is removed."""
    step("TASK_DONE", commit=WORK)
    step("TASK_JUDGED", by="operator", commit=WORK, verdict="approve")
    step("TASK_MERGED", by="operator", commit=WORK, merged="2" * 40)
    remove_on_node(operator.node, "default")


@pytest.mark.slow
async def test_lists_only_count_it_and_show_gives_its_outcome(removed):
    for words in (["tasks"], ["tasks", "--all"]):
        listed = await typed(*words)
        assert "parser" not in listed.output and "1 finished task was removed" in listed.output
    document = json.loads((await typed("tasks", "-o", "json")).stdout)
    assert (list(document["tasks"]), document["removed"]) == (["lexer"], 1)
    assert (await typed("task", "show", "parser")).stdout.startswith("Task parser was merged as 222222222222 on ")
    assert json.loads((await typed("task", "show", "parser", "-o", "json")).stdout)["Removed"] is True


async def test_every_command_that_would_change_it_says_that_it_was_removed(removed):
    with_text = ("reject", "answer", "message", "follow-up")
    for command in (*with_text, "approve", "allow-push", "retry", "drop", "stop", "release", "revert", "logs", "edit"):
        more = ["--title", "New"] if command == "edit" else ["text"] * (command in with_text)
        done = await typed("task", command, "parser", *more)
        assert done.exit_code and "removed after the retention period" in done.stderr, command
