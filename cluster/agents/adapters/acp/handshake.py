"""Checks for `swoosh doctor` whether a command speaks ACP. It sends no prompt, and so uses no tokens."""

import os
from pathlib import Path
from tempfile import TemporaryDirectory

import acp

from cluster.agents import process
from cluster.agents.adapters.acp.adapter import AcpAdapter
from cluster.agents.adapters.acp.client import AcpClient
from cluster.agents.adapters.acp.conversation import SESSION_START_TIMEOUT_SECONDS, AcpConversation
from cluster.agents.adapters.base import AgentAccessGrant
from cluster.agents.adapters.conversation import ConversationContext, open_conversation
from cluster.agents.interfaces import AgentIdentity, AgentJob, PreparedCommand, ShellAccess
from cluster.runtime.clock import Clock
from swoosh.state import AttemptRole


class _HandshakeOnlyConversation(AcpConversation):
    async def _run_turns(self, agent: acp.Agent, client: AcpClient, session: str, context: ConversationContext) -> None:
        """Do nothing, because this conversation only tests the handshake and must send no prompt."""


async def diagnose_handshake_failure(adapter: AcpAdapter, clock: Clock) -> str | None:
    """Start a session in an empty folder. Return why that failed and what to do, or None if it worked.

    Raises:
        OSError: the program could not be started.
    """
    conversation = _HandshakeOnlyConversation(adapter.name, adapter.known, allows_commands=False)
    job = AgentJob(
        AttemptRole.REVIEW, AgentIdentity("doctor", "doctor"), task="", title="", prompt="", check="", log_name=""
    )

    def now_ms() -> int:
        return clock.wall_us() // 1_000

    def read(line: str) -> None:
        conversation.parse_line(line, now_ms())

    with TemporaryDirectory() as name:
        folder = Path(name)
        output = process.CommandOutputFile(folder / "output", read)
        async with open_conversation(
            conversation,
            ConversationContext(job, "", AgentAccessGrant(ShellAccess.NONE, folder), folder, clock, lambda _: None),
        ) as pipes:
            ended = await process.run_command(
                PreparedCommand(adapter.words, folder, {**os.environ, "PWD": name}),
                output=output,
                seconds=SESSION_START_TIMEOUT_SECONDS,
                clock=clock,
                stdin=pipes,
                is_hopeless=lambda: conversation.should_stop(now_ms()),
            )
        run = conversation.build_result(ended, output.read_raw_tail(), now_ms())
    return run.unavailable.message if run.unavailable else None
