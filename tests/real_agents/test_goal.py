"""Each real agent turns a goal into a plan, first an invalid one and then a valid one, and its tasks are merged."""

import asyncio
import json
import os

import pytest

from chaos.live import find_free_port
from cluster.agents.local import records
from cluster.agents.policy.plans.goals import NewGoal
from cluster.agents.policy.plans.proposals import PROPOSAL_JSON_FILE
from tests.helpers.standins.model import Script
from tests.helpers.system.page import Up
from tests.real_agents.programs import writes

pytestmark = [pytest.mark.system, pytest.mark.timeout(400)]
GOAL = "Greet our guests"
HELLO = {"id": "hello", "title": "Say hello", "acceptance": ["hello.txt greets"], "files": ["hello.txt"]}
BYE = {"id": "bye", "title": "Say goodbye", "acceptance": ["bye.txt takes leave"], "after": ["hello"]}
INVALID = [{**HELLO, "after": ["bye"]}, {**BYE, "acceptance": []}]
FAULTS = ("tasks wait for each other: bye, hello", "task bye has no acceptance criteria")


def model_for(name):
    """It corrects its plan only if it is told both faults. Every agent resumes its session for that, so the correction
    is the second call of the same conversation."""
    invalid, valid = (
        writes(name, PROPOSAL_JSON_FILE, json.dumps({"tasks": tasks})) for tasks in (INVALID, [HELLO, BYE])
    )

    def decide(request):
        if "Do not carry it out" in request:
            return Script([invalid, valid] if all(each in request for each in FAULTS) else [invalid], "Two steps.")
        word = "bye" if "bye.txt takes leave" in request else "hello"
        return Script([writes(name, f"{word}.txt", word)])

    return decide


async def test_a_goal_becomes_a_valid_plan_and_then_merged_work(name, root, model):
    model.decide = model_for(name)
    up = Up(root / "work")
    (up.bin / "claude").unlink()
    up.variables["HOME"] = os.environ["HOME"]
    options = ("--agent", name, "--count", "1", "--approvals", "0", "--port", find_free_port())
    ended = await asyncio.to_thread(up.types, "up", *options, "--goal", GOAL, "--yes", "--until-done")

    assert ended.returncode == 0 and "Tasks: 2 merged; 1 goal planned." in ended.stdout, ended.stderr
    assert FAULTS[0] in ended.stderr
    goal = records.load_run_record(up.home).tasks[NewGoal.from_text(GOAL).id]
    assert (goal.claims, goal.failures, goal.goal.added) == (1, 0, ("hello", "bye"))
    assert goal.used.usage.tokens > 0 and goal.note == "Two steps."
    files = up.repository.git("ls-tree", "--name-only", "swoosh/merged").split()
    assert files == ["README.md", "bye.txt", "hello.txt"]
