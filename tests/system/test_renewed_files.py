"""A node takes up a changed policy, a renewed token, signing key and certificate, while it runs or starts."""

import asyncio
import os

import pytest
from aiohttp import web

from chaos.live import LiveCluster
from cluster.chaos.programs import run_swoosh_checked
from swoosh.client import Key
from swoosh.principal import NODE_ROLES
from tests.helpers.common.web import served
from tests.helpers.node.policy_file import POLICY
from tests.helpers.node.sealed import seal_for
from tests.system.conftest import Found, create


class Sink:
    """Takes records with the right token, and remembers every token it saw."""

    def __init__(self) -> None:
        self.seen: set[str] = set()
        self.taken = 0

    async def post(self, request: web.Request) -> web.Response:
        token = request.headers["Authorization"].removeprefix("Bearer ")
        self.seen.add(token)
        self.taken += token == "new"
        return web.Response(status=200 if token == "new" else 401)


async def signers(cluster: LiveCluster, project: str) -> set[str]:
    async with cluster.open_client() as client:
        return {record["signer"] async for record in client.wal(project)}


async def says(cluster: LiveCluster, text: str) -> None:
    await cluster.wait_for(f"the node to say {text!r}", lambda: text in cluster.get_log_path("node-1").read_text())


@pytest.mark.extended
async def test_what_is_renewed_needs_no_restart(found: Found) -> None:
    cluster = found(nodes=1)
    home = cluster.get_node_directory("node-1")
    key = Key.generate()
    sink = Sink()
    app = web.Application()
    app.router.add_post("/", sink.post)

    async with served(app) as url:
        seal_for(home, "bubble.age", "old")
        with (home / "swoosh.toml").open("a") as file:
            file.write(f'\n[bubble]\nurl = "{url}/"\ntoken = "bubble.age"\n')
        cluster.start()
        await cluster.wait_until_ready()
        (home / "policy.toml").write_text(POLICY)
        with (home / "swoosh.toml").open("a") as file:
            file.write('\n[policy]\nfile = "policy.toml"\n')
        await says(cluster, "changed configuration taken")
        async with cluster.open_client("proposer") as client:
            inputs = {"brief": "b"}
            await client.propose("PROJECT_CREATED", inputs=inputs, project="before", idem_key="acme_12345678")
        await says(cluster, "[REDACTED]")  # the answer leaves before the step is logged
        assert "acme_12345678" not in cluster.get_log_path("node-1").read_text(), "a new rule covers the log, too"
        await cluster.wait_for("the sink to refuse the old token", lambda: "old" in sink.seen)
        seal_for(home, "bubble.age", "new")
        seal_for(home, "node.pem.age", key.pem().decode())
        await cluster.wait_for("the sink to take a record", lambda: sink.taken > 0)
        await says(cluster, "no role node yet: swoosh identity add")
    roles = [option for role in NODE_ROLES for option in ("--role", role)]
    done = cluster.run_cluster_command("identity", "add", "node-1b", key.principal, *roles)
    assert done.returncode == 0, done.stderr
    await says(cluster, "renewed signing key taken")
    await create(cluster, "after")

    async def booted() -> set[str] | None:
        return {who for who in await signers(cluster, "after")} - {cluster.load_key("proposer").principal} or None

    assert await cluster.wait_for("the node to boot the project", booted) == {key.principal}


@pytest.mark.extended
async def test_what_changes_while_a_node_starts_is_taken_up(found: Found) -> None:
    """The node reads its signing key after its configuration and certificate. A pipe in its place holds it there."""
    cluster = found(nodes=1)
    home = cluster.get_node_directory("node-1")
    key = home / "node.pem.age"
    sealed = key.read_bytes()
    key.unlink()
    os.mkfifo(key)
    cluster.start()
    with await asyncio.to_thread(key.open, "wb") as pipe:
        key.unlink()
        seal_for(home, key.name, Key.generate().pem().decode())
        await asyncio.to_thread(run_swoosh_checked, "certs", "renew", home, "--authority", cluster.directory)
        with (home / "swoosh.toml").open("a") as file:
            file.write('\n[policy]\nfile = "policy.toml"\n')
        (home / "policy.toml").write_text(POLICY)
        pipe.write(sealed)
    await cluster.wait_until_ready()
    for text in ("renewed certificate taken", "changed configuration taken", "no role node yet"):
        await says(cluster, text)
