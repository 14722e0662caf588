"""Caches responses briefly, so that many open web pages cost a node little more than a single page.

Each open page sends the same requests every few seconds. A reader that sends `Cache-Control: max-age=SECONDS` (RFC
9111) may get a response that another reader got at most SECONDS ago. The cached response never predates the reader's
`min_index` or the current leader. Readers without that header always get a new response.
"""

import asyncio
import re
from collections import OrderedDict
from typing import NamedTuple

from aiohttp import web

from cluster.http import access, responses
from cluster.http.request import NODE_APP_KEY, Handler, get_request_context, parse_int_parameter

CACHE_AGE_SECONDS_MAX = 2
"""A cached response that is older than this many seconds is not reused, whatever `max-age` a reader permits."""
CACHED_RESPONSES_MAX = 64
CACHED_BODY_BYTES_MAX = 256 * 1024
"""A response whose body has more than this many bytes is not cached.

So all cached responses together take at most 16 MiB.
"""

_MAX_AGE_PATTERN = re.compile(r"\bmax-age=(\d{1,9})")


class CachedResponse(NamedTuple):
    """Holds a response, with the monotonic time and the applied index at which its request arrived."""

    at: float
    applied: int
    answer: asyncio.Future[tuple[str, web.Response] | None]
    """Resolves to the project and the response, or to None if the response cannot be reused."""


ResponseCache = OrderedDict[tuple[object, ...], CachedResponse]
RESPONSE_CACHE = web.AppKey("answers", ResponseCache)
"""Holds the newest responses, keyed by their request."""


@web.middleware
async def serve_from_cache(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Answer a read from the cache if its `Cache-Control` permits that. Streams are never cached."""
    permitted = _MAX_AGE_PATTERN.search(request.headers.get("Cache-Control", ""))
    if permitted is None or request.method != "GET" or request.path == "/watch" or access.is_whoosh_path(request.path):
        return await handler(request)
    node = request.app[NODE_APP_KEY]
    answers = request.app[RESPONSE_CACHE]
    now = node.clock.monotonic()
    index = node.machine.position.index
    question = request.rel_url.without_query_params("min_index")
    key = (question, request.headers.get("Accept"), get_request_context(request).scope, node.raft.leader)
    cached = answers.get(key)
    oldest = now - min(int(permitted[1]), CACHE_AGE_SECONDS_MAX)
    if cached is not None and cached.at > oldest and cached.applied >= parse_int_parameter(request, "min_index", 0):
        shared = await asyncio.shield(cached.answer)
        if shared is None:
            return await handler(request)
        get_request_context(request).project = shared[0]
        return responses.copy_response(shared[1])
    answer = asyncio.get_running_loop().create_future()
    answers[key] = CachedResponse(now, index, answer)
    answers.move_to_end(key)
    if len(answers) > CACHED_RESPONSES_MAX:
        answers.popitem(last=False)
    try:
        response = await handler(request)
        if responses.is_cacheable(response, CACHED_BODY_BYTES_MAX):
            copy = responses.copy_response(response)
            copy.headers.setdefault(responses.INDEX_HEADER, str(index))
            answer.set_result((get_request_context(request).project, copy))
        return response
    finally:
        if not answer.done():
            answer.set_result(None)
