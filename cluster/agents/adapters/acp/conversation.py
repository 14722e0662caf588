"""One run of an agent that speaks the protocol: the handshake, a session, and a turn for each prompt.

The protocol has no way to add a message to a running turn. So the turn is cancelled between two tool calls, and the
message begins the next one. Some agents forget a cancelled turn altogether, so its prompt is sent again with it.
"""

from __future__ import annotations

import asyncio
import json
import logging
from typing import cast

import acp
from acp import RequestError, schema
from acp.connection import StreamDirection, StreamEvent

from cluster.agents import process
from cluster.agents.adapters.acp.client import CAPABILITIES, Client, Turn
from cluster.agents.adapters.acp.transport import PipeTransport, is_message
from cluster.agents.adapters.conversation import Context, Conversation, introduced
from cluster.agents.adapters.errors import known_error, service_error, unavailability
from cluster.agents.adapters.events import Error, Event, Printed
from cluster.agents.adapters.structured import CodingAgent
from cluster.agents.policy import text
from cluster.agents.policy.runs import Exit, Run, Stop, Unavailability
from cluster.runtime.clock import done_by
from cluster.runtime.together import end_all
from swoosh.state import AgentRequest, AttemptCause, Usage

START_SECONDS = 180.0
"""For the handshake and the session. A command such as `npx` may first install the agent."""
TOOL_SECONDS = 30.0
"""How long a message waits for a running tool call to end."""
EXIT_SECONDS = 2.0
"""How long the program has to end by itself after the last turn."""
_NUDGES_MAX, _ERROR_CHARS = 3, 400
_CAUSES = {-32000: AttemptCause.LOGIN, -32003: AttemptCause.LIMIT, -32004: AttemptCause.OUTAGE}
_STOPS = {
    "refusal": "the model refused to go on",
    "max_tokens": "the model reached its limit of tokens",
    "max_turn_requests": "the agent reached its limit of requests for one prompt",
    "cancelled": "the agent cancelled its own work",
}
_GO_ON = "That was not permitted. Go on without it, and end as the task's instructions say."
_AGAIN = "You were interrupted. If you have already worked on this, the files in this folder have that work."

# The SDK would print a traceback, with the agent's unscrubbed text, for each notification that it does not know.
logging.getLogger("acp").setLevel(logging.CRITICAL)


class AcpConversation(Conversation):
    """Talks with the program ``name``. ``known`` is its own adapter, if SWOOSH has one."""

    def __init__(self, name: str, known: CodingAgent | None, *, allows_commands: bool) -> None:
        self._known, self._allows_commands = known, allows_commands
        self._title = known.title if known else name
        self._login = known.login if known else f"Start `{name}` yourself and log in, or give it a valid key."
        self._transport = PipeTransport()
        self.pipes = self._transport.pipes
        self._client: Client | None = None
        self._messages: list[str] = []
        """Those that are accepted and not yet sent."""
        self._printed: list[str] = []
        """The last lines that were no part of the protocol."""
        self._has_session = self._is_finished = False
        self._error: Error | None = None
        self._retrying: Error | None = None
        """What the agent has logged since its last message, if it waits to try again."""
        self._turn_usage: object = None
        self._stop_ms: int | None = None
        """When the program is stopped if it has not ended by itself."""

    # --- for the launcher ---------------------------------------------------------------------------------------------

    async def talk(self, context: Context) -> None:
        """Give the agent its task and people's messages, and close its input when it has finished."""
        is_gemini = self._known is not None and self._known.name == "gemini"
        client = self._client = Client(context, allows_commands=self._allows_commands, is_gemini=is_gemini)
        agent = acp.connect_to_agent(
            cast("acp.Client", client), self._transport, use_unstable_protocol=True, observers=[self._observe]
        )
        self._stop_ms = _in_ms(context, START_SECONDS)
        try:
            session = await self._begin(agent, context)
            self._has_session, self._stop_ms = True, None
            await self._work(agent, client, session, context)
        except RequestError as error:
            self._error = _refusal(error, _in_ms(context, 0))
        except ValueError as error:  # also the SDK's errors of validation
            self._error = Error(f"its answer does not fit the protocol: {text.short_line(str(error), _ERROR_CHARS)}")
        except ConnectionError:
            return  # the program has ended, and ``conclude`` says how
        finally:
            self._stop_ms = _in_ms(context, EXIT_SECONDS)
            self.pipes.close()
            await agent.close()
        self._is_finished = True
        if self._error:
            context.emit(self._error)

    def hang_up(self) -> None:
        """The program has ended."""
        self._transport.end()

    def tell(self, text: str) -> bool:
        """Accept a message while the agent works."""
        if is_working := self._has_session and self.pipes.is_open:
            self._messages.append(text)
        return is_working

    @property
    def unread(self) -> list[str]:
        """The messages that were not sent, because the run has failed."""
        return self._messages

    @property
    def request(self) -> AgentRequest | None:
        """What the agent waits for a person to answer, if anything."""
        return self._client.requests.first if self._client else None

    def answer(self, number: int, answer: str) -> str | None:
        """Pass on the answer to a request."""
        return self._client.requests.answer(number, answer) if self._client else None

    @property
    def usage(self) -> Usage:
        """What the run has used so far."""
        return self._client.meter.usage if self._client else Usage()

    def read(self, line: str, now_ms: int) -> list[Event]:
        """A line of the program's output. The messages of the protocol have already come through the pipe."""
        if is_message(line):
            self._retrying = None
            return []
        self._printed = [*self._printed[-text.LINES :], line[:_ERROR_CHARS]]
        error = self._known.logged_error(line, now_ms) if self._known else None
        self._retrying = error or self._retrying
        return [error or Printed(line)]

    def is_hopeless(self, now_ms: int) -> bool:
        """Whether the program has not begun in time, or stays although all is done."""
        return self._stop_ms is not None and now_ms >= self._stop_ms

    def conclude(self, ended: Exit, tail: str, now_ms: int) -> Run:
        """What is known about the finished run. Once the agent has finished, its exit code means nothing."""
        error, printed = self._error, "\n".join(self._printed)
        if self._is_finished:
            ended = Exit(Stop.EXITED, int(error is not None), ended.seconds)
        else:
            error = self._retrying or known_error(printed, [self._known.messages] if self._known else [], now_ms)
        unavailable = unavailability(error, self._title, self._login) if error else None
        said = text.head(error.message) or "an error without a message" if error else None
        last = f" It printed: {last}" if (last := text.tail(printed, 3, _ERROR_CHARS)) else ""
        if not self._has_session and unavailable is None:
            said = (
                f"{self._title} did not begin a session of the Agent Client Protocol: {said or 'it gave no answer'}. "
                f"Check the command after `acp`; most agents need an argument such as --acp.{last}"
            )
            unavailable = Unavailability(AttemptCause.UNKNOWN, said)
        elif not self._is_finished and said is None and ended.stop is Stop.EXITED:
            said = f"{self._title} {ended} before it had finished.{last}"
        return Run(ended, self._client.turn.reply if self._client else "", True, said, unavailable, structured=True)

    # --- the protocol -------------------------------------------------------------------------------------------------

    async def _begin(self, agent: acp.Agent, context: Context) -> str:
        """Shake hands, and return the id of a new session."""
        about = await agent.initialize(acp.PROTOCOL_VERSION, client_capabilities=CAPABILITIES)
        if about.protocol_version != acp.PROTOCOL_VERSION:
            raise ValueError(f"it speaks version {about.protocol_version}, and SWOOSH version {acp.PROTOCOL_VERSION}")
        return (await agent.new_session(cwd=str(context.access.folder), mcp_servers=[])).session_id

    async def _work(self, agent: acp.Agent, client: Client, session: str, context: Context) -> None:
        """Prompt the agent until a turn ends and no message waits."""
        prompt, nudges = context.prompt, 0
        while True:
            reason, was_interrupted = await self._turn(agent, client, session, prompt, context)
            if was_interrupted:
                prompt = f"{prompt}\n\n{_AGAIN} {introduced(*self._messages)}"
            elif reason != "end_turn" and not (reason == "cancelled" and client.turn.was_refused):
                self._error = Error(_STOPS[reason])
                return
            elif self._messages:
                prompt = introduced(*self._messages)
            elif client.turn.was_refused and not client.turn.reply.strip() and nudges < _NUDGES_MAX:
                prompt, nudges = _GO_ON, nudges + 1  # some agents end their turn at a refusal, as if they were done
            else:
                return
            self._messages = []

    async def _turn(
        self, agent: acp.Agent, client: Client, session: str, prompt: str, context: Context
    ) -> tuple[str, bool]:
        """Returns why the turn has stopped, and whether it was cancelled for a message."""
        clock, turn, self._turn_usage = context.clock, Turn(), None
        client.turn, told = turn, None
        block = schema.TextContentBlock(type="text", text=prompt.encode(errors="replace").decode())
        answer = asyncio.ensure_future(agent.prompt(session_id=session, prompt=[block]))
        try:
            while not await done_by(clock, clock.monotonic() + process.POLL_SECONDS, answer):
                if turn.is_cancelled or not self._messages or self.request:
                    told = None
                    continue
                told = told or clock.monotonic()
                if (turn.has_begun and not turn.calls) or clock.monotonic() - told >= TOOL_SECONDS:
                    turn.is_cancelled = True
                    await agent.cancel(session_id=session)
            reason = answer.result().stop_reason
        except RequestError as error:
            if not turn.is_cancelled or _refusal(error, _in_ms(context, 0)).cause:
                raise
            reason = "cancelled"  # some agents report the cancellation as an error
        finally:
            await end_all([answer])
            client.meter.end_turn(self._turn_usage, used_tools=turn.used_tools)
        return reason, turn.is_cancelled and reason in ("cancelled", "end_turn")

    def _observe(self, event: StreamEvent) -> None:
        """Agents report the usage of a turn in a member that the SDK leaves out."""
        match event.message:
            case {"result": {"stopReason": _, "usage": usage}} if event.direction is StreamDirection.INCOMING:
                self._turn_usage = usage
            case _:
                pass


def _refusal(error: RequestError, now_ms: int) -> Error:
    """An agent's answer that is an error. Some agents pass the service's HTTP status on as its code."""
    message = f"{error} {json.dumps(error.data, ensure_ascii=False)}" if error.data else str(error)
    code = error.code if type(error.code) is int else 0
    return service_error(message, now_ms, status=code if 400 <= code < 600 else None, cause=_CAUSES.get(code))


def _in_ms(context: Context, seconds: float) -> int:
    """The time in so many seconds, in milliseconds since 1970."""
    return context.clock.wall_us() // 1_000 + round(seconds * 1_000)
