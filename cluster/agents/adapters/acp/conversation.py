"""Conducts one run of an ACP agent: the handshake, a session, and a turn for each prompt.

The protocol has no way to add a message to a running turn. So the turn is cancelled between two tool calls, and the
message begins the next one. Some agents forget a cancelled turn altogether, so its prompt is sent again with the
message.
"""

import asyncio
import json
import logging
from typing import cast

import acp
from acp import RequestError, schema
from acp.connection import StreamDirection, StreamEvent

from cluster.agents import process
from cluster.agents.adapters.acp.client import CLIENT_CAPABILITIES, AcpClient, AgentTurnState
from cluster.agents.adapters.acp.transport import PipeTransport, is_protocol_message
from cluster.agents.adapters.conversation import Conversation, ConversationContext, format_person_messages
from cluster.agents.adapters.errors import classify_service_error, explain_unavailability, find_known_error
from cluster.agents.adapters.events import AgentEvent, ErrorEvent, PrintedLine
from cluster.agents.adapters.structured import CodingAgent
from cluster.agents.policy.runs import AgentUnavailability, CommandEndCause, CommandExit, FinishedAgentRun
from cluster.common import text
from cluster.runtime.clock import wait_for_future_or_deadline
from cluster.runtime.together import cancel_and_wait
from swoosh.state import AgentInputRequest, AttemptCause, Usage

SESSION_START_TIMEOUT_SECONDS = 180.0
"""Limits the time for the handshake and for creating the session. A command such as `npx` may first install the
agent.
"""
TOOL_CALL_WAIT_SECONDS = 30.0
"""Limits how long a person's message waits for a running tool call to end."""
EXIT_GRACE_SECONDS = 2.0
"""Limits how long the agent's program may take to exit by itself after its last turn."""
_NUDGES_MAX = 3
_ERROR_CHARS = 400
_CAUSES_BY_ERROR_CODE = {-32000: AttemptCause.LOGIN, -32003: AttemptCause.LIMIT, -32004: AttemptCause.OUTAGE}
_STOP_REASON_MESSAGES = {
    "refusal": "the model refused to go on",
    "max_tokens": "the model reached its limit of tokens",
    "max_turn_requests": "the agent reached its limit of requests for one prompt",
    "cancelled": "the agent cancelled its own work",
}
_CONTINUE_AFTER_DENIAL_PROMPT = "That was not permitted. Go on without it, and end as the task's instructions say."
_INTERRUPTION_NOTE = (
    "You were interrupted. If you have already worked on this, the files in this folder have that work."
)

# The SDK would print a traceback, with the agent's unscrubbed text, for each notification that it does not know.
logging.getLogger("acp").setLevel(logging.CRITICAL)


class AcpConversation(Conversation):
    """Exchanges Agent Client Protocol messages with the program ``name`` during one run.

    ``known`` is SWOOSH's dedicated adapter for that program, if there is such an adapter.
    """

    def __init__(self, name: str, known: CodingAgent | None, *, allows_commands: bool) -> None:
        self._known = known
        self._allows_commands = allows_commands
        self._title = known.title if known else name
        self._login = known.login if known else f"Start `{name}` yourself and log in, or give it a valid key."
        self._transport = PipeTransport()
        self.pipes = self._transport.pipes
        self._client: AcpClient | None = None
        self._messages: list[str] = []
        """Those that are accepted and not yet sent."""
        self._printed: list[str] = []
        """The last lines that were no part of the protocol."""
        self._has_session = self._is_finished = False
        self._error: ErrorEvent | None = None
        self._retrying: ErrorEvent | None = None
        """What the agent has logged since its last message, if it waits to try again."""
        self._turn_usage: object = None
        self._stop_ms: int | None = None
        """When the program is stopped if it has not ended by itself."""

    # --- for the launcher ---------------------------------------------------------------------------------------------

    async def exchange_messages(self, context: ConversationContext) -> None:
        """Send the task, and any messages from people, to the agent. Close the agent's input when it has finished."""
        is_gemini = self._known is not None and self._known.name == "gemini"
        client = self._client = AcpClient(context, allows_commands=self._allows_commands, is_gemini=is_gemini)
        agent = acp.connect_to_agent(
            cast("acp.Client", client),
            self._transport,
            use_unstable_protocol=True,
            observers=[self._capture_turn_usage],
        )
        self._stop_ms = _compute_deadline_ms(context, SESSION_START_TIMEOUT_SECONDS)
        try:
            session = await self._start_session(agent, context)
            self._has_session = True
            self._stop_ms = None
            await self._run_turns(agent, client, session, context)
        except RequestError as error:
            self._error = _convert_request_error(error, _compute_deadline_ms(context, 0))
        except ValueError as error:  # also the SDK's errors of validation
            self._error = ErrorEvent(
                f"its answer does not fit the protocol: {text.to_short_line(str(error), _ERROR_CHARS)}"
            )
        except ConnectionError:
            return  # the program has ended, and ``build_result`` says how
        finally:
            self._stop_ms = _compute_deadline_ms(context, EXIT_GRACE_SECONDS)
            self.pipes.close()
            await agent.close()
        self._is_finished = True
        if self._error:
            context.emit(self._error)

    def handle_program_exit(self) -> None:
        """End the stream of incoming messages, because the program has exited."""
        self._transport.end_incoming_messages()

    def send_message(self, text: str) -> bool:
        """Queue a person's message for the agent. Return False unless the agent is working."""
        if is_working := self._has_session and self.pipes.is_open:
            self._messages.append(text)
        return is_working

    @property
    def unread_messages(self) -> list[str]:
        """Return the messages from people that were queued for the agent but never sent, because the run failed."""
        return self._messages

    @property
    def pending_request(self) -> AgentInputRequest | None:
        """Return the request that the agent is waiting for a person to answer, if there is one."""
        return self._client.requests.current_request if self._client else None

    def answer_request(self, number: int, answer: str) -> str | None:
        """Pass a person's answer to the agent's pending request ``number``.

        Return the answer's text or label, or None if the answer does not fit the pending request.
        """
        return self._client.requests.answer_request(number, answer) if self._client else None

    @property
    def usage(self) -> Usage:
        """Return the run's usage so far."""
        return self._client.meter.usage if self._client else Usage()

    def parse_line(self, line: str, now_ms: int) -> list[AgentEvent]:
        """Convert a line of the program's output to events.

        Skip protocol messages, which have already come through the pipe.
        """
        if is_protocol_message(line):
            self._retrying = None
            return []
        self._printed = [*self._printed[-text.LINES :], line[:_ERROR_CHARS]]
        error = self._known.parse_logged_error(line, now_ms) if self._known else None
        self._retrying = error or self._retrying
        return [error or PrintedLine(line)]

    def should_stop(self, now_ms: int) -> bool:
        """Return whether the program has failed to start a session in time, or has not exited after finishing."""
        return self._stop_ms is not None and now_ms >= self._stop_ms

    def build_result(self, ended: CommandExit, tail: str, now_ms: int) -> FinishedAgentRun:
        """Build the result of the finished run. Ignore the exit code if the agent finished its conversation."""
        error = self._error
        printed = "\n".join(self._printed)
        if self._is_finished:
            ended = CommandExit(CommandEndCause.EXITED, int(error is not None), ended.seconds)
        else:
            error = self._retrying or find_known_error(printed, [self._known.messages] if self._known else [], now_ms)
        unavailable = explain_unavailability(error, self._title, self._login) if error else None
        error_message = text.sanitize_text_beginning(error.message) or "an error without a message" if error else None
        last = f" It printed: {last}" if (last := text.sanitize_last_lines(printed, 3, _ERROR_CHARS)) else ""
        if not self._has_session and unavailable is None:
            error_message = (
                f"{self._title} did not begin a session of the Agent Client Protocol: "
                f"{error_message or 'it gave no answer'}. "
                f"Check the command after `acp`; most agents need an argument such as --acp.{last}"
            )
            unavailable = AgentUnavailability(AttemptCause.UNKNOWN, error_message)
        elif not self._is_finished and error_message is None and ended.stop is CommandEndCause.EXITED:
            error_message = f"{self._title} {ended} before it had finished.{last}"
        return FinishedAgentRun(
            ended, self._client.turn.reply if self._client else "", True, error_message, unavailable, structured=True
        )

    # --- the protocol -------------------------------------------------------------------------------------------------

    async def _start_session(self, agent: acp.Agent, context: ConversationContext) -> str:
        """Perform the handshake, and return the id of a new session."""
        about = await agent.initialize(acp.PROTOCOL_VERSION, client_capabilities=CLIENT_CAPABILITIES)
        if about.protocol_version != acp.PROTOCOL_VERSION:
            raise ValueError(f"it speaks version {about.protocol_version}, and SWOOSH version {acp.PROTOCOL_VERSION}")
        return (await agent.new_session(cwd=str(context.access.folder), mcp_servers=[])).session_id

    async def _run_turns(self, agent: acp.Agent, client: AcpClient, session: str, context: ConversationContext) -> None:
        """Prompt the agent until a turn ends and no message is waiting."""
        prompt = context.prompt
        nudges = 0
        while True:
            reason, was_interrupted = await self._run_turn(agent, client, session, prompt, context)
            if was_interrupted:
                prompt = f"{prompt}\n\n{_INTERRUPTION_NOTE} {format_person_messages(*self._messages)}"
            elif reason != "end_turn" and not (reason == "cancelled" and client.turn.was_refused):
                self._error = ErrorEvent(_STOP_REASON_MESSAGES[reason])
                return
            elif self._messages:
                prompt = format_person_messages(*self._messages)
            elif client.turn.was_refused and not client.turn.reply.strip() and nudges < _NUDGES_MAX:
                # Some agents end their turn at a refusal, as if they were done.
                prompt = _CONTINUE_AFTER_DENIAL_PROMPT
                nudges = nudges + 1
            else:
                return
            self._messages = []

    async def _run_turn(
        self, agent: acp.Agent, client: AcpClient, session: str, prompt: str, context: ConversationContext
    ) -> tuple[str, bool]:
        """Run one turn. Return its stop reason, and whether it was cancelled to deliver a message."""
        clock = context.clock
        turn = AgentTurnState()
        self._turn_usage = None
        client.turn = turn
        waiting_since = None
        block = schema.TextContentBlock(type="text", text=prompt.encode(errors="replace").decode())
        answer = asyncio.ensure_future(agent.prompt(session_id=session, prompt=[block]))
        try:
            while not await wait_for_future_or_deadline(clock, clock.monotonic() + process.POLL_SECONDS, answer):
                if turn.is_cancelled or not self._messages or self.pending_request:
                    waiting_since = None
                    continue
                waiting_since = waiting_since or clock.monotonic()
                if (turn.has_begun and not turn.calls) or clock.monotonic() - waiting_since >= TOOL_CALL_WAIT_SECONDS:
                    turn.is_cancelled = True
                    await agent.cancel(session_id=session)
            reason = answer.result().stop_reason
        except RequestError as error:
            if not turn.is_cancelled or _convert_request_error(error, _compute_deadline_ms(context, 0)).cause:
                raise
            reason = "cancelled"  # some agents report the cancellation as an error
        finally:
            await cancel_and_wait([answer])
            client.meter.record_turn_usage(self._turn_usage, used_tools=turn.used_tools)
        return reason, turn.is_cancelled and reason in ("cancelled", "end_turn")

    def _capture_turn_usage(self, event: StreamEvent) -> None:
        """Save a turn's usage from the raw response. Agents report it in a field that the SDK leaves out."""
        match event.message:
            case {"result": {"stopReason": _, "usage": usage}} if event.direction is StreamDirection.INCOMING:
                self._turn_usage = usage
            case _:
                pass


def _convert_request_error(error: RequestError, now_ms: int) -> ErrorEvent:
    """Convert an agent's error response to an ``ErrorEvent``.

    Some agents use the HTTP status of the model's service as the error code.
    """
    message = f"{error} {json.dumps(error.data, ensure_ascii=False)}" if error.data else str(error)
    code = error.code if type(error.code) is int else 0
    return classify_service_error(
        message, now_ms, status=code if 400 <= code < 600 else None, cause=_CAUSES_BY_ERROR_CODE.get(code)
    )


def _compute_deadline_ms(context: ConversationContext, seconds: float) -> int:
    """Return the time ``seconds`` from now, in milliseconds since 1970."""
    return context.clock.wall_us() // 1_000 + round(seconds * 1_000)
