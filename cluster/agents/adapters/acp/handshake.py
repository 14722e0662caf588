"""For `swoosh doctor`: finds out whether a command speaks the protocol, without a prompt and so without any tokens."""

from __future__ import annotations

import os
from pathlib import Path
from tempfile import TemporaryDirectory

import acp

from cluster.agents import process
from cluster.agents.adapters.acp.adapter import Acp
from cluster.agents.adapters.acp.client import Client
from cluster.agents.adapters.acp.conversation import START_SECONDS, AcpConversation
from cluster.agents.adapters.base import Access
from cluster.agents.adapters.conversation import Context, talking
from cluster.agents.interfaces import AgentIdentity, AgentJob, PreparedCommand, ShellAccess
from cluster.runtime.clock import Clock
from swoosh.state import AttemptRole


class _Handshake(AcpConversation):
    async def _work(self, agent: acp.Agent, client: Client, session: str, context: Context) -> None:
        """Send no prompt."""


async def why_unusable(adapter: Acp, clock: Clock) -> str | None:
    """Begin a session in an empty folder. Returns why that failed and what to do, or None if it worked.

    Raises:
        OSError: the program could not be started.
    """
    conversation = _Handshake(adapter.name, adapter.known, allows_commands=False)
    job = AgentJob(
        AttemptRole.REVIEW, AgentIdentity("doctor", "doctor"), task="", title="", prompt="", check="", log_name=""
    )

    def now_ms() -> int:
        return clock.wall_us() // 1_000

    def read(line: str) -> None:
        conversation.read(line, now_ms())

    with TemporaryDirectory() as name:
        folder = Path(name)
        output = process.OutputFile(folder / "output", read)
        async with talking(
            conversation, Context(job, "", Access(ShellAccess.NONE, folder), folder, clock, lambda _: None)
        ) as pipes:
            ended = await process.run_command(
                PreparedCommand(adapter.words, folder, {**os.environ, "PWD": name}),
                output=output,
                seconds=START_SECONDS,
                clock=clock,
                stdin=pipes,
                is_hopeless=lambda: conversation.is_hopeless(now_ms()),
            )
        run = conversation.conclude(ended, output.raw_tail(), now_ms())
    return run.unavailable.message if run.unavailable else None
