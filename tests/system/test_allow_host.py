"""The node of `swoosh up` answers to a tunnel's name only if `--allow-host` admits it."""

import asyncio
import re
from contextlib import asynccontextmanager, suppress
from functools import partial
from urllib.parse import urlsplit

import pytest

from tests.helpers.system.page import Up

pytestmark = pytest.mark.system


@asynccontextmanager
async def tunnel(to):
    """The address of a tunnel whose requests reach the node with the name `tunnel.example`."""

    async def copy(reader, writer):
        with suppress(OSError):
            while data := await reader.read(1 << 16):
                writer.write(re.sub(rb"\r\nHost: [^\r]*", b"\r\nHost: tunnel.example", data))
        writer.close()

    async def connect(reader, writer):
        node_reader, node_writer = await asyncio.open_connection("127.0.0.1", urlsplit(to).port)
        await asyncio.gather(copy(reader, node_writer), copy(node_reader, writer))

    async with await asyncio.start_server(connect, "127.0.0.1", 0) as server:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"


@pytest.mark.extended
async def test_a_key_gets_in_and_a_caller_without_one_is_told_the_option(tmp_path):
    for name in ("pat", "sam"):
        (tmp_path / name).mkdir()
    pat = Up(tmp_path / "pat")
    sam = Up(tmp_path / "sam")
    try:
        pat.start()
        async with tunnel(pat.node_url) as address:
            join = ("--join", address, "--key", pat.home.folder / "key.pem", "--project", "sams")
            keyless = partial(asyncio.to_thread, pat.types, "projects", "--endpoint", address)
            refused = await keyless()
            assert refused.returncode and "swoosh up --allow-host tunnel.example" in refused.stderr
            await asyncio.to_thread(sam.start, *join)
            await asyncio.to_thread(sam.stop)
            pat.stop()
            pat.start("--allow-host", "tunnel.example")
            refused = await keyless()
            assert refused.returncode and "a read token" in refused.stderr and "--allow-host" not in refused.stderr
    finally:
        sam.stop()
        pat.stop()
