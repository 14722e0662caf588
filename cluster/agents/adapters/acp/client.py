"""Implements the client side of the Agent Client Protocol: it handles an agent's updates and answers its requests.

It offers neither files nor terminals. SWOOSH runs outside the sandbox, so the agent has to use its own tools.
"""

from typing import Any

from acp import RequestError, schema

from cluster.agents.adapters.acp.calls import AcpToolCall, ToolCallReport
from cluster.agents.adapters.acp.forms import ask_person_to_fill_form
from cluster.agents.adapters.acp.permissions import ToolPermissionPolicy
from cluster.agents.adapters.acp.requests import AgentRequestQueue
from cluster.agents.adapters.acp.usage import UsageMeter
from cluster.agents.adapters.conversation import ConversationContext
from cluster.agents.adapters.events import CommandDenied, MessageEvent, NoteEvent, ThinkingEvent, ToolCall, ToolResult
from cluster.agents.adapters.structured import REPLY_CHARS_MAX
from cluster.agents.adapters.tools import extract_content_text
from cluster.agents.interfaces import ShellAccess
from swoosh.state import AttemptRole, RequestKind

CLIENT_CAPABILITIES = schema.ClientCapabilities(
    elicitation=schema.ElicitationCapabilities(form=schema.ElicitationFormCapabilities())
)
_CANCELLED_RESPONSE = schema.RequestPermissionResponse(outcome=schema.DeniedOutcome(outcome="cancelled"))
_PERMISSION_OPTION_ORDER = ("allow_once", "allow_always", "reject_once", "reject_always")
_PLAN_STATUS_MARKS = {"pending": "[ ]", "in_progress": "[>]", "completed": "[x]"}
_ACTION_PHRASES_BY_KIND = {
    "execute": "run this command",
    "read": "read this",
    "search": "search this",
    "edit": "make this change",
    "delete": "delete this",
    "move": "move this",
    "fetch": "fetch this",
}


class AgentTurnState:
    """Tracks what an agent has done since it was last prompted."""

    def __init__(self) -> None:
        self.reply = ""
        """What it has said since its last tool call."""
        self.has_begun = self.used_tools = self.is_cancelled = False
        self.was_refused = False
        """Its latest request for permission was denied, and it has begun no tool call since."""
        self.calls: dict[str, AcpToolCall] = {}
        """The tool calls that have no result yet."""
        self.shown: set[str] = set()
        """The ids of the tool calls that are in the transcript."""
        self.speaking: tuple[type, str | None] | None = None
        """The kind and id of the message or thought that the next chunk may continue."""


class AcpClient:
    """Handles the updates and requests that an agent sends over the Agent Client Protocol.

    The protocol's SDK calls the public methods.

    ``is_gemini`` says that the agent is Gemini CLI, which puts the command of a shell call into the call's title.
    """

    def __init__(self, context: ConversationContext, *, allows_commands: bool, is_gemini: bool) -> None:
        job = context.job
        access = context.access
        self.turn = AgentTurnState()
        self.requests = AgentRequestQueue()
        self.meter = UsageMeter(reports_each_request=is_gemini)
        self._emit = context.emit
        self._is_gemini = is_gemini
        self._can_ask = job.role is AttemptRole.WORK
        tools = access.command_prefixes
        if access.shell is ShellAccess.TOOLS and job.acceptance:
            tools += (job.acceptance,)
        allows_commands = allows_commands or access.shell is ShellAccess.ANY
        self._permissions = ToolPermissionPolicy(
            job.role, job.check, (access.folder, context.scratch), allows_commands, tools
        )
        self._plans = 0

    async def session_update(self, session_id: str, update: object, **_: Any) -> None:
        """Convert a session update from the agent, such as a text chunk or a tool call, into transcript events or
        usage.
        """
        match update:
            case schema.AgentMessageChunk() | schema.AgentThoughtChunk():
                self._handle_text_chunk(update)
            case schema.ToolCallStart() | schema.ToolCallProgress():
                self._handle_tool_update(update)
            case schema.AgentPlanUpdate(entries=entries):
                self._plans += 1
                name = f"swoosh-plan-{self._plans}"
                self.turn.speaking = None
                steps = "\n".join(f"{_PLAN_STATUS_MARKS[each.status]} {each.content}" for each in entries)
                current = next((each.content for each in entries if each.status == "in_progress"), "")
                self._emit(ToolCall("plan", current, name))
                self._emit(ToolResult(name, steps))
            case schema.UsageUpdate():
                self.meter.record_usage_update(update)
            case _:
                pass

    async def request_permission(
        self, session_id: str, tool_call: schema.ToolCallUpdate, options: list[schema.PermissionOption], **_: Any
    ) -> schema.RequestPermissionResponse:
        """Answer the agent's request for permission to make a tool call.

        Allow the call once if the permission policy allows it. Otherwise ask a person if the agent is a worker, and
        deny the call if the agent is a reviewer.
        """
        turn = self.turn
        if turn.is_cancelled:
            return _CANCELLED_RESPONSE
        call = self._get_or_create_call(tool_call).copy_with_update(tool_call)
        self._emit_call_event_once(call)
        offered = sorted(options, key=lambda each: _PERMISSION_OPTION_ORDER.index(each.kind))
        once = {each.kind: each for each in reversed(offered)}
        command = call.command or (call.title if self._is_gemini else None)
        chosen = once.get("allow_once") if self._permissions.is_tool_call_allowed(call, command) else None
        if chosen is None and self._can_ask and offered:
            choices = [(each.name, each.kind.startswith("allow")) for each in offered]
            text = f"May the agent {_ACTION_PHRASES_BY_KIND.get(call.kind, 'do this')}?"
            chosen = offered[
                await self.requests.ask_person_to_choose(
                    RequestKind.PERMISSION, text, _format_permission_detail(call), choices
                )
            ]
        elif chosen is None:
            self._emit(
                NoteEvent("SWOOSH has denied this, because it needs a person's permission and cannot ask for it.")
            )
            self._emit(CommandDenied(call.id))
            chosen = once.get("reject_once")
        turn.was_refused = chosen is None or chosen.kind.startswith("reject")
        if chosen is None:
            return _CANCELLED_RESPONSE
        outcome = schema.AllowedOutcome(outcome="selected", option_id=chosen.option_id)
        return schema.RequestPermissionResponse(outcome=outcome)

    async def create_elicitation(
        self, message: str, mode: object, **_: Any
    ) -> schema.AcceptElicitationResponse | schema.DeclineElicitationResponse:
        """Pass a worker's questions to a person. Decline a reviewer's questions, and any request to open a URL."""
        values = None
        if self._can_ask and isinstance(mode, schema.ElicitationFormSessionMode | schema.ElicitationFormRequestMode):
            values = await ask_person_to_fill_form(self.requests, message, mode.requested_schema)
        else:
            self._emit(NoteEvent(f"SWOOSH cannot pass this question on, and has declined it: {message}"))
        if values is None:
            return schema.DeclineElicitationResponse(action="decline")
        return schema.AcceptElicitationResponse(action="accept", content=values)

    async def create_terminal(self, **_: Any) -> None:
        """Refuse the agent's request to create a terminal.

        The SDK's default implementation would respond as if a command had been started.
        """
        raise RequestError.method_not_found("terminal/create")

    def _handle_text_chunk(self, chunk: schema.AgentMessageChunk | schema.AgentThoughtChunk) -> None:
        turn = self.turn
        text = extract_content_text(chunk.content.model_dump())
        speaking = (type(chunk), chunk.message_id)
        continues = turn.speaking == speaking
        turn.speaking = speaking
        turn.has_begun = True
        kind = ThinkingEvent if isinstance(chunk, schema.AgentThoughtChunk) else MessageEvent
        if not continues:
            self._emit(kind(""))  # ends the one before
        self._emit(kind(text, fragment=True))
        if kind is MessageEvent:
            turn.reply = (turn.reply + ("" if continues or not turn.reply else "\n") + text)[-REPLY_CHARS_MAX:]

    def _get_or_create_call(self, part: ToolCallReport) -> AcpToolCall:
        return self.turn.calls.get(part.tool_call_id) or AcpToolCall(part.tool_call_id)

    def _handle_tool_update(self, part: ToolCallReport) -> None:
        """Apply an update to a tool call.

        Show the call only once it starts to run, because its arguments may still be missing while it is pending.
        """
        turn = self.turn
        if part.tool_call_id in turn.shown and part.tool_call_id not in turn.calls:
            return  # a late word about a call that is over
        call = turn.calls[part.tool_call_id] = self._get_or_create_call(part).copy_with_update(part)
        turn.has_begun = True
        if call.status != "pending" or call.command:
            self._emit_call_event_once(call)
        if call.is_finished:
            del turn.calls[call.id]
            turn.speaking = None
            self._emit(call.to_result_event())

    def _emit_call_event_once(self, call: AcpToolCall) -> None:
        turn = self.turn
        if call.id not in turn.shown:
            turn.shown.add(call.id)
            turn.calls.setdefault(call.id, call)
            turn.reply = ""
            turn.speaking = None
            turn.was_refused = False
            turn.has_begun = True
            turn.used_tools = True
            self._emit(call.to_call_event())


def _format_permission_detail(call: AcpToolCall) -> str:
    """Describe a tool call in enough detail for a person to decide whether to permit it."""
    event = call.to_call_event()
    others = [path for path in call.paths if path not in event.subject and call.kind != "execute"]
    return "\n".join(filter(None, (event.subject, *others, event.detail, event.diff)))
