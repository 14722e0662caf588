"""`swoosh worker` with real nodes: a receiver makes directories, and a worker builds an environment and takes it down.

tests/node/test_saga.py shows what happens if one of them dies at any step.
"""

from pathlib import Path

import pytest

from chaos.live import BackgroundProgram, find_free_port
from chaos.live.scripted import CONTENT, PROJECT, ScriptedProject, boot, ingest
from cluster.chaos.programs import SWOOSH_COMMAND
from tests.system.conftest import Found, Start

ASSETS = ("db", "vm-1", "vm-2")


@pytest.mark.extended
async def test_an_environment_is_built_and_taken_down(found: Found, start: Start, tmp_path: Path) -> None:
    cluster = found("--windows", "always_open")
    port = find_free_port()
    root = tmp_path / "receiver"
    address = f"127.0.0.1:{port}"
    command = (*SWOOSH_COMMAND, "worker", "receive", "--listen", address, "--root", root)
    receiver = start(BackgroundProgram(tmp_path / "receiver.log", *command, ports=[port]))
    told = {"SWOOSH_ENVIRONMENT_URL": f"http://{address}", "SWOOSH_ENVIRONMENT_EVERY_MS": "500"}
    cluster.start(environment=told)
    project = ScriptedProject(cluster)

    async def provisioned(key: str, *options: str) -> tuple[str, list[str]]:
        """Run the worker to its end. Returns the phase of the environment, and the directories."""
        worker = start("worker", "provision", "--project", PROJECT, *options, *cluster.build_client_options(key))
        await cluster.wait_for("the worker to end", lambda: worker.exit_code is not None, 90.0)
        assert worker.exit_code == 0, worker.read_log()
        standing = sorted(path.name for path in (root / "assets" / PROJECT).iterdir())
        return (await project.read_region("Environment"))["Phase"], standing

    try:
        await project.connect_to_followers()
        await boot(project)
        await ingest(project)
        wanted = (part for name in ASSETS for part in ("--asset", f"{name}:vm:1"))
        assert await provisioned("proposer", *wanted) == ("READY", list(ASSETS))
        assert (await project.read_region("Environment"))["Basis"] == CONTENT
        assert await provisioned("operator", "--teardown") == ("ALLOCATE", [])
        receiver.close()

        async def noticed() -> bool:
            trouble = (await cluster.fetch_status_report(project.leader))["providers"]["environment"]
            return trouble is not None and address in trouble

        await cluster.wait_for("the provider's word in /health", noticed)
    finally:
        await project.close()
