"""A terminal, and the node that its commands use."""

import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from click.testing import Result
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from tests.helpers.node.terminal import listening, typed
from tests.helpers.node.unreplicated_node import KEYS, UnreplicatedNode


class Operator:
    """A terminal, and the node that the commands use."""

    def __init__(self, node: UnreplicatedNode, url: str, key: Path) -> None:
        self.node = node
        self.url = url
        self.key = key

    async def run(self, *words: object) -> Result:
        return await typed(*words, "--endpoint", self.url)

    async def explain(self, *words: str) -> Result:
        return await self.run("explain", *words, "--key", self.key)

    async def as_json(self, *arguments: str) -> dict[str, Any]:
        done = await self.explain(*arguments, "-o", "json")
        assert done.exit_code == 0, done.output
        found: dict[str, Any] = json.loads(done.stdout)
        return found


def key_file(directory: Path, name: str) -> Path:
    """One of the node's keys, as a file for --key."""
    path = directory / f"{name}.pem"
    path.write_bytes(KEYS[name].private.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    return path


@pytest.fixture
async def operator(tmp_path: Path) -> AsyncIterator[Operator]:
    node = UnreplicatedNode()
    async with listening(node) as url:
        yield Operator(node, url, key_file(tmp_path, "operator"))
