"""The script of docs/reference/hashes.md finds the hash of what `GET /state` serves, and needs nothing else."""

import json
import subprocess
import sys

import aiohttp
import pytest

from chaos.workload.solo import Solo, the_chart
from chaos.workload.steer import collect_current_hashes, drive
from cluster.storage.project_loader import ProjectLoader
from tests.docs.pages import DOCS
from tests.helpers.node.terminal import listening
from tests.helpers.node.unreplicated_node import UnreplicatedNode

SCRIPT = DOCS / "reference" / "state_hash.py"


async def answer(solo: Solo, project: str) -> bytes:
    """What `GET /state` serves of a project, whole."""
    node = UnreplicatedNode()
    node.machine = solo.machine
    node.projects = ProjectLoader(solo.machine, node.clock)
    async with listening(node) as url, aiohttp.request("GET", f"{url}/state?project={project}") as reply:
        return await reply.read()


def recomputed(served: bytes) -> str:
    done = subprocess.run([sys.executable, str(SCRIPT)], input=served, capture_output=True, check=True)
    return done.stdout.decode().strip()


@pytest.fixture(scope="module")
def solo() -> Solo:
    """A project at work on more tasks than fit one leaf, with text that JSON has to escape."""
    solo = Solo(the_chart(), settings={"window_source": "always_open"})
    drive(solo, lambda r: r.execution.phase == "PLAN")
    tasks = {f"task-{number}": f'caf\u00e9 "{number}"\n\u2028\U0001f600\x7f\x01' for number in range(400)}
    solo.propose(
        "EXECUTION_PLAN_LOCKED",
        collect_current_hashes(solo.regions()) | {"plan_hash": solo.named("plan"), "tasks": tasks},
    )
    assert len(solo.regions().execution.tasks) == 400
    return solo


@pytest.mark.slow
@pytest.mark.parametrize("project", ["default", "@cluster"])
async def test_the_script_finds_the_hash_of_the_answer(solo: Solo, project: str) -> None:
    assert recomputed(await answer(solo, project)) == solo.head(project)


async def test_the_script_finds_another_hash_when_one_letter_is_another(solo: Solo) -> None:
    served = json.loads(await answer(solo, "default"))
    served["projection"]["Execution"]["Tasks"]["task-7"]["Title"] += "!"
    assert recomputed(json.dumps(served).encode()) != solo.head("default")


def test_the_script_needs_only_the_standard_library() -> None:
    lines = [line for line in SCRIPT.read_text(encoding="utf-8").splitlines() if line.strip()]
    assert {line for line in lines if line.startswith("import")} == {"import hashlib", "import json", "import sys"}
