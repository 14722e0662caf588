"""`swoosh plan` and `swoosh up --goal` with real nodes and a scripted agent, on a pseudo-terminal and in a pipe."""

import asyncio
import json

import pytest

from cluster.agents.policy.plans.goals import NewGoal
from tests.helpers.standins import scripted_claude
from tests.helpers.system.page import Up
from tests.helpers.system.pseudo_terminal import Terminal

GOAL = "Build a shop"
NAME = NewGoal.from_text(GOAL).id
PLAN = [
    {"id": "cart", "title": "Cart", "acceptance": ["It adds up"]},
    {"id": "pay", "title": "Pay", "acceptance": ["It charges once"], "after": ["cart"]},
]
WORK = f"""\
if test -z "$SWOOSH_PLAN_FILE"; then {scripted_claude.WORK}
elif ! grep -q Green "$SWOOSH_TASK_FILE"; then echo 'QUESTION: Which tea?'
else echo '{json.dumps(PLAN)}' > "$SWOOSH_PLAN_FILE"; cat README.md; fi"""
EDITOR = """\
if grep -q nothing "$1"; then sed 's/nothing/cart/' "$1"
else sed 's/Cart/Basket/; /#pay/s/cart/nothing/' "$1"; fi > "$1.new"
mv "$1.new" "$1"
"""
"""It first renames a task and breaks a dependency, and the next time mends that."""


@pytest.fixture
def up(tmp_path):
    made = Up(tmp_path)
    scripted_claude.install(made.bin, work=WORK)
    scripted_claude.script(made.bin / "editor", EDITOR)
    made.variables |= {"GIT_EDITOR": "editor", "GIT_PAGER": "cat"}
    yield made
    made.stop()
    if made.home.is_swoosh_up_running:
        made.types("stop")


@pytest.mark.extended
async def test_a_goal_is_planned_without_up_and_its_edited_plan_is_then_merged(up):
    await asyncio.to_thread(up.start)
    await up.add("other")
    await asyncio.to_thread(up.stop)
    up.repository.commit({"README.md": "The newest commit.\n"})
    assert f"swoosh plan '{GOAL}' --agent claude" in up.types("plan", GOAL).stderr

    with Terminal(up, "plan", GOAL, "--agent", "claude") as terminal:
        assert "Which tea?" in await terminal.answers("[q]uit: ", "a")
        await terminal.answers("Your answer: ", "Green")
        shown = await terminal.answers("[l]ater: ", "r")
        assert all(words in shown for words in ("The newest commit.", "│ - It adds up", "2 ─── pay   ◀ cart")), shown
        await terminal.answers("What must change: ", "Make it nicer")
        await terminal.answers("[l]ater: ", "e")
        shown = await terminal.answers("[l]ater: ", "l")
        assert "pay waits for nothing, which is neither" in shown and "[a]ccept" not in shown
        await terminal.shows(f"Come back to it: swoosh plan {NAME}")
        assert (await terminal.ends(), up.home.is_swoosh_up_running) == (0, False)
    read = up.types("plan", NAME)
    assert "1. cart: Cart" in read.stdout and "is started for the planning" not in read.stderr, read.stderr

    await asyncio.to_thread(up.start, "--goal", GOAL)
    assert (await up.task(NAME)).claims == 3 and (await up.task("other")).claims == 0
    piped = up.types("plan", "-", answer=GOAL)
    assert "1. cart: Cart" in piped.stdout and f"swoosh task approve {NAME} --commit plan:3" in piped.stderr
    assert "2. pay: Pay" in up.types("task", "show", NAME).stdout
    with Terminal(up, "review") as terminal:
        await terminal.answers("[q]uit: ", "e")
        assert "1. cart: Basket" in await terminal.answers("[q]uit: ", "a")
        await terminal.shows("Nothing waits for you.")
    await asyncio.to_thread(up.stop)

    ended = up.types("up", "--agent", "claude", "--goal", GOAL, "--until-done")
    assert ended.returncode == 0 and "Tasks: 3 merged; 1 goal planned." in ended.stdout, ended.stderr
    assert up.repository.git("show", "swoosh/merged:cart.txt") == "Basket"
