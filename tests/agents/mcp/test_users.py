"""`swoosh mcp --listen` serves only the user who started it, unless an option admits the others."""

import asyncio
import socket

import pytest

from cluster.agents.mcp.http import serve_over_http
from cluster.runtime.clock import SystemClock
from tests.helpers.needs import needs

pytestmark = [needs("curl"), pytest.mark.needs_root]
NOBODY = 65534


@pytest.mark.parametrize("admitted", [False, True])
async def test_another_user_is_refused_whatever_address_they_claim(tmp_path, admitted):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        serving = asyncio.ensure_future(serve_over_http(tmp_path, listener, SystemClock(), other_users=admitted))
        url = f"http://127.0.0.1:{listener.getsockname()[1]}/mcp"
        words = ("curl", "-q", "-s", "--noproxy", "*", "-H", "X-Forwarded-For: 127.0.0.2", url)
        curl = await asyncio.create_subprocess_exec(*words, stdout=asyncio.subprocess.PIPE, user=NOBODY, cwd="/")
        answer, _ = await curl.communicate()
        serving.cancel()
        await asyncio.wait([serving])
    assert (b"use for example /mcp/ada" if admitted else b"--allow-other-users") in answer
