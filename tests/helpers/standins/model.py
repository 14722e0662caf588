"""A stand-in for the model that a real coding agent asks for each step.

It speaks the APIs of Anthropic, OpenAI and Google. It answers each request with the next of its fixed tool calls and
then with a few words, or with the error that the real service sends. It is also the proxy for all other addresses,
which it notes and does not reach.
"""

import asyncio
import json
import re
import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from itertools import count
from typing import Any, NamedTuple

from aiohttp import web

from tests.helpers.common.web import served

Json = dict[str, Any]
INPUT_TOKENS, CACHED_TOKENS, OUTPUT_TOKENS = 100, 40, 10
"""What each answer uses. The input includes the cached tokens."""


class Call(NamedTuple):
    """A tool call. ``namespace`` is that of an MCP server. ``{folder}`` stands for the folder that an earlier answer
    named."""

    name: str
    arguments: Json
    namespace: str = ""


class Script(NamedTuple):
    """What the model does in one conversation."""

    calls: Sequence[Call] = ()
    reply: str = "All is done."


class Failure(NamedTuple):
    """An error of the service: 401, 429 or 503. A limit lasts until ``reset``, in seconds since 1970. ``plan`` makes it
    that of a subscription instead of an API key."""

    status: int
    reset: int = 0
    plan: bool = False


class Model:
    """The fixed model. ``decide`` gets the text of each request. ``answers`` are the results of the calls in the latest
    conversation, ``requests`` all that it was sent, and ``strays`` the other hosts that were asked for."""

    def __init__(self, decide: Callable[[str], Script | Failure]) -> None:
        self.decide = decide
        self.origin = self.url = self.proxy = ""
        self.answers: list[str] = []
        self.requests: list[str] = []
        self.strays: list[str] = []
        self._numbers = count()

    async def respond(self, request: web.Request) -> web.Response:
        """Any ``POST``."""
        if "count" in request.path.lower():
            return web.json_response({"input_tokens": INPUT_TOKENS, "totalTokens": INPUT_TOKENS})
        text = await request.text()
        sent = json.loads(text)
        api = Anthropic if "/messages" in request.path else OpenAi if "/responses" in request.path else Google
        self.requests.append(text)
        script = self.decide(text)
        if isinstance(script, Failure):
            body, headers = api.error(script, max(script.reset - int(time.time()), 1))
            return web.json_response(body, status=script.status, headers=headers)
        events = self.build_events(api, sent, script)
        if request.path.endswith(":generateContent"):
            return web.json_response(events[0])
        lines = ((f"event: {e['type']}\n" if "type" in e else "") + f"data: {json.dumps(e)}\n\n" for e in events)
        return web.Response(text="".join(lines), content_type="text/event-stream")

    def build_events(self, api: type[Anthropic | OpenAi | Google], sent: Json, script: Script) -> list[Json]:
        """Return the events with the next step of the conversation ``sent``."""
        step: Call | str = "A title"  # a request without tools is about something else than the task
        if sent.get("tools"):
            self.answers = [json.dumps(result) for result in api.results(sent)]
            done = len(self.answers)
            step = self._filled(script.calls[done]) if done < len(script.calls) else script.reply
        return api.events(step, next(self._numbers))

    def _filled(self, call: Call) -> Call:
        found = re.search(r"Work in ([^ ,]+),", "".join(self.answers))
        text = json.dumps(call.arguments).replace("{folder}", found[1] if found else "")
        return call._replace(arguments=json.loads(text))

    async def note(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Refuse what comes to the proxy."""
        self.strays.append((await reader.readline()).decode(errors="replace").strip())
        writer.write(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
        await writer.drain()
        writer.close()


class Anthropic:
    """The Messages API, for Claude Code and OpenCode."""

    @staticmethod
    def results(sent: Json) -> list[Any]:
        blocks = (block for each in sent["messages"] if isinstance(each["content"], list) for block in each["content"])
        return [block.get("content") for block in blocks if block["type"] == "tool_result"]

    @staticmethod
    def events(step: Call | str, number: int) -> list[Json]:
        block: Json
        if isinstance(step, Call):
            block = {"type": "tool_use", "id": f"toolu_{number}", "name": step.name, "input": {}}
            delta = {"type": "input_json_delta", "partial_json": json.dumps(step.arguments)}
            why = "tool_use"
        else:
            block = {"type": "text", "text": ""}
            delta = {"type": "text_delta", "text": step}
            why = "end_turn"
        read = {"input_tokens": INPUT_TOKENS - CACHED_TOKENS, "cache_read_input_tokens": CACHED_TOKENS}
        message = {"id": f"msg_{number}", "type": "message", "role": "assistant", "model": "claude-sonnet-4-5"}
        return [
            {"type": "message_start", "message": {**message, "content": [], "usage": {**read, "output_tokens": 1}}},
            {"type": "content_block_start", "index": 0, "content_block": block},
            {"type": "content_block_delta", "index": 0, "delta": delta},
            {"type": "content_block_stop", "index": 0},
            {"type": "message_delta", "delta": {"stop_reason": why}, "usage": {"output_tokens": OUTPUT_TOKENS}},
            {"type": "message_stop"},
        ]

    @staticmethod
    def error(failure: Failure, seconds: int) -> tuple[Json, dict[str, str]]:
        kind, message = {
            401: ("authentication_error", "invalid x-api-key"),
            429: ("rate_limit_error", "This request would exceed your account's rate limit. Please try again later."),
            503: ("overloaded_error", "Overloaded"),
        }[failure.status]
        headers = {"retry-after": str(seconds)} if failure.reset else {}
        if failure.plan:
            unified = {"status": "rejected", "reset": str(failure.reset), "representative-claim": "five_hour"}
            headers |= {f"anthropic-ratelimit-unified-{name}": value for name, value in unified.items()}
        return {"type": "error", "error": {"type": kind, "message": message}}, headers


class OpenAi:
    """The Responses API, for Codex, and for OpenCode with a ChatGPT login."""

    @staticmethod
    def results(sent: Json) -> list[Any]:
        return [item["output"] for item in sent["input"] if item.get("type", "").endswith("_call_output")]

    @staticmethod
    def events(step: Call | str, number: int) -> list[Json]:
        item: Json = {"id": f"item{number}", "status": "completed"}
        streamed: list[Json] = []
        if isinstance(step, Call):
            item |= {"type": "function_call", "call_id": f"call{number}", "name": step.name}
            item |= {"arguments": json.dumps(step.arguments)} | (
                {"namespace": step.namespace} if step.namespace else {}
            )
        else:
            content = [{"type": "output_text", "text": step, "annotations": []}]
            item |= {"type": "message", "role": "assistant", "content": content}
            streamed = [
                {"type": "response.output_item.added", "output_index": 0, "item": {**item, "content": []}},
                {"type": "response.output_text.delta", "item_id": item["id"], "delta": step},
            ]
        usage = {
            "input_tokens": INPUT_TOKENS,
            "input_tokens_details": {"cached_tokens": CACHED_TOKENS},
            "output_tokens": OUTPUT_TOKENS,
            "total_tokens": INPUT_TOKENS + OUTPUT_TOKENS,
        }
        return [
            {"type": "response.created", "response": {"id": f"r{number}"}},
            *streamed,
            {"type": "response.output_item.done", "output_index": 0, "item": item},
            {"type": "response.completed", "response": {"id": f"r{number}", "output": [item], "usage": usage}},
        ]

    @staticmethod
    def error(failure: Failure, seconds: int) -> tuple[Json, dict[str, str]]:
        if failure.plan:
            limit = {"type": "usage_limit_reached", "message": "The usage limit has been reached", "plan_type": "plus"}
            return {"error": {**limit, "resets_at": failure.reset}}, {}
        code, message = {
            401: ("invalid_api_key", "Incorrect API key provided: dummy."),
            429: ("rate_limit_exceeded", f"Rate limit reached for requests. Please try again in {seconds}s."),
            503: ("server_error", "The engine is currently overloaded, please try again later."),
        }[failure.status]
        headers = {"retry-after": str(seconds)} if failure.reset else {}
        return {"error": {"type": "requests", "code": code, "message": message}}, headers


class Google:
    """The Gemini API."""

    @staticmethod
    def results(sent: Json) -> list[Any]:
        parts = (part for each in sent["contents"] for part in each["parts"])
        return [part["functionResponse"] for part in parts if "functionResponse" in part]

    @staticmethod
    def events(step: Call | str, number: int) -> list[Json]:
        part: Json = {"functionCall": {"name": step.name, "args": step.arguments}} if isinstance(step, Call) else {}
        content = {"role": "model", "parts": [part or {"text": step}]}
        usage = {
            "promptTokenCount": INPUT_TOKENS,
            "cachedContentTokenCount": CACHED_TOKENS,
            "candidatesTokenCount": OUTPUT_TOKENS,
            "totalTokenCount": INPUT_TOKENS + OUTPUT_TOKENS,
        }
        return [{"candidates": [{"content": content, "finishReason": "STOP"}], "usageMetadata": usage}]

    @staticmethod
    def error(failure: Failure, seconds: int) -> tuple[Json, dict[str, str]]:
        status, message = {
            401: ("UNAUTHENTICATED", "Request had invalid authentication credentials."),
            429: ("RESOURCE_EXHAUSTED", f"You exceeded your current quota. Please retry in {seconds}s."),
            503: ("UNAVAILABLE", "The model is overloaded. Please try again later."),
        }[failure.status]
        details: list[Json] = []
        if failure.reset:
            details.append({"@type": "type.googleapis.com/google.rpc.RetryInfo", "retryDelay": f"{seconds}s"})
        if failure.plan:
            message = f"You have exhausted your capacity on this model. Your quota will reset after {seconds}s."
            about = {"reason": "QUOTA_EXHAUSTED", "domain": "cloudcode-pa.googleapis.com"}
            details.append({"@type": "type.googleapis.com/google.rpc.ErrorInfo", **about})
        return {"error": {"code": failure.status, "message": message, "status": status, "details": details}}, {}


@asynccontextmanager
async def serving(*calls: Call) -> AsyncIterator[Model]:
    """A model that makes these calls, on free ports of this machine. Set its ``decide`` for anything else."""
    model = Model(lambda _: Script(calls))
    app = web.Application(client_max_size=1 << 26)
    app.router.add_post("/{path:.*}", model.respond)
    async with served(app) as url, await asyncio.start_server(model.note, "127.0.0.1", 0) as proxy:
        model.origin, model.url = url, f"{url}/v1"
        model.proxy = f"http://127.0.0.1:{proxy.sockets[0].getsockname()[1]}"
        yield model
