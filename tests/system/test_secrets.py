"""Files, logs and answers of a real node contain none of its keys and tokens."""

import gzip
import os
import resource
import signal
from collections.abc import Iterator
from pathlib import Path

import aiohttp
import pytest

from chaos.live import LiveCluster
from cluster import config
from tests.helpers.needs import needs_linux
from tests.helpers.node.sealed import seal_for
from tests.system.conftest import Found

pytestmark = pytest.mark.fresh_processes

NODE = "node-1"
CANARY = "canary-3f9a77c1"


@pytest.fixture
def careless() -> Iterator[None]:
    """Core dumps are allowed in the environment that starts the nodes."""
    soft, hard = resource.getrlimit(resource.RLIMIT_CORE)
    resource.setrlimit(resource.RLIMIT_CORE, (hard, hard))
    yield
    resource.setrlimit(resource.RLIMIT_CORE, (soft, hard))


@pytest.fixture
async def guarded(found: Found, careless: None) -> LiveCluster:
    """A node that asks readers for a token."""
    cluster = found("--windows", "always_open", nodes=1)
    home = cluster.directory / NODE
    seal_for(home, "tokens.age", CANARY)
    text = (home / "swoosh.toml").read_text()
    (home / "swoosh.toml").write_text(text.replace("[http]\n", '[http]\nread_tokens = "tokens.age"\n'))
    cluster.start()
    await cluster.wait_until_nodes_respond(NODE)
    return cluster


def needles(cluster: LiveCluster) -> dict[str, bytes]:
    """All secrets that must not be found, by kind."""
    home = cluster.directory / NODE
    settings = config.load_config(home / "swoosh.toml", {})

    def middle(pem: bytes) -> bytes:
        return pem.splitlines()[1][8:56]

    identity = (home / "age.key").read_bytes().splitlines()[-1]
    return {
        "token": CANARY.encode(),
        "identity": identity,
        "key of the certificate": middle(settings.load_peer_credentials().key),
        "signing key": middle(settings.vault.decrypt_file(settings.key_path)),
    }


def haystack(cluster: LiveCluster) -> Iterator[tuple[Path, bytes]]:
    """Every file, including logs and store, except the identity itself."""
    for path in cluster.directory.rglob("*"):
        if path.is_file() and path.name != "age.key":
            yield path, path.read_bytes()


@needs_linux
async def test_answers_logs_and_files_of_a_node_contain_no_secret(guarded: LiveCluster) -> None:
    async with guarded.open_client("proposer") as client:
        assert await client.propose("PROJECT_CREATED", inputs={"brief": "b"}, project="p", decided_on="genesis")
    said = b""
    async with aiohttp.ClientSession(guarded.endpoints[0]) as session:
        for path in ("/health", "/metrics", "/state", "/wal", "/openapi.json", "/state?projection=%00"):
            for token in (CANARY, f"{CANARY}x", ""):
                async with session.get(path, headers={"Authorization": f"Bearer {token}"}) as reply:
                    said += repr(reply.headers).encode() + await reply.read()
        async with session.post("/transition", data=b"{", headers={"Authorization": f"Bearer {CANARY}"}) as reply:
            said += await reply.read()
    out = guarded.directory / "bundle"
    done = guarded.run_cluster_command("debug", "bundle", "--file", guarded.get_log_path(NODE), "--out", out, key="")
    assert done.returncode == 0, done.stderr
    said += gzip.decompress(out.read_bytes())
    [pid] = guarded.pids
    said += Path(f"/proc/{pid}/cmdline").read_bytes() + Path(f"/proc/{pid}/environ").read_bytes()
    guarded.stop(NODE)
    for what, needle in needles(guarded).items():
        assert needle not in said, what
        assert [path for path, data in haystack(guarded) if needle in data] == [], what


@needs_linux
async def test_a_crashed_node_leaves_no_core_dump(guarded: LiveCluster) -> None:
    [pid] = guarded.pids
    limits = Path(f"/proc/{pid}/limits").read_text()
    assert next(line for line in limits.splitlines() if line.startswith("Max core")).split()[4:6] == ["0", "0"]
    assert os.stat(f"/proc/{pid}/environ").st_uid == 0, "the memory of a process that cannot be dumped is root's"
    os.kill(pid, signal.SIGABRT)
    await guarded.wait_for_exit(NODE)
    assert [path for path, data in haystack(guarded) if data[:4] == b"\x7fELF"] == []
