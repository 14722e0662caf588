"""A short-lived cache of responses, so that many open pages cost a node little more than one.

Each open page asks the same questions every few seconds. A reader that sends `Cache-Control: max-age=SECONDS` (RFC
9111) gets what another reader got at most so long ago, and never from before `min_index` or the present leadership.
Other readers always get a new answer.
"""

from __future__ import annotations

import asyncio
import re
from collections import OrderedDict
from typing import NamedTuple

from aiohttp import web

from cluster.http import access, responses
from cluster.http.request import NODE, Handler, context_of, number

SECONDS_MAX = 2
"""Older answers are not repeated, whatever a reader permits."""
ANSWERS_MAX = 64
BYTES_MAX = 256 * 1024
"""Longer answers are not kept. Together the kept ones take at most 16 MiB."""

_MAX_AGE = re.compile(r"\bmax-age=(\d{1,9})")


class CachedAnswer(NamedTuple):
    """An answer, with the monotonic time and the applied index at which its request arrived."""

    at: float
    applied: int
    answer: asyncio.Future[tuple[str, web.Response] | None]
    """The project and the response. None if it cannot be repeated."""


Answers = OrderedDict[tuple[object, ...], CachedAnswer]
ANSWERS = web.AppKey("answers", Answers)
"""The newest answers, by what was asked."""


@web.middleware
async def share(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Answer a read from the cache if its `Cache-Control` permits that. Streams are never cached."""
    permitted = _MAX_AGE.search(request.headers.get("Cache-Control", ""))
    if permitted is None or request.method != "GET" or request.path == "/watch" or access.is_of_whoosh(request.path):
        return await handler(request)
    node, answers = request.app[NODE], request.app[ANSWERS]
    now, index = node.clock.monotonic(), node.machine.position.index
    question = request.rel_url.without_query_params("min_index")
    key = (question, request.headers.get("Accept"), request.headers.get("Authorization"), node.raft.leader)
    cached = answers.get(key)
    oldest = now - min(int(permitted[1]), SECONDS_MAX)
    if cached is not None and cached.at > oldest and cached.applied >= number(request, "min_index", 0):
        shared = await asyncio.shield(cached.answer)
        if shared is None:
            return await handler(request)
        context_of(request).project = shared[0]
        return responses.copy(shared[1])
    answer = asyncio.get_running_loop().create_future()
    answers[key] = CachedAnswer(now, index, answer)
    answers.move_to_end(key)
    if len(answers) > ANSWERS_MAX:
        answers.popitem(last=False)
    try:
        response = await handler(request)
        if responses.can_repeat(response, BYTES_MAX):
            copy = responses.copy(response)
            copy.headers.setdefault(responses.INDEX, str(index))
            answer.set_result((context_of(request).project, copy))
        return response
    finally:
        if not answer.done():
            answer.set_result(None)
