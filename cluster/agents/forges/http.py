"""The HTTP that all forges share: the token, conditional requests, pages, pauses, redirects and the words for errors.

The token goes only to addresses that are built from the API's. Of a link to the next page only the query is used, and a
redirect is followed only within the API, or without the token. A write whose result is unknown is never sent again.
"""

from __future__ import annotations

import json
import math
import re
from collections import OrderedDict
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from urllib.parse import parse_qsl, urlencode, urljoin, urlsplit

from cluster.agents.forges.backoff import THROTTLED_SECONDS, Backoff, is_exhausted, is_throttled, seconds_asked, sent_ms
from cluster.agents.forges.documents import Document
from cluster.agents.forges.interface import Forbidden, ForgeAddress, ForgeError, NotFound, TokenRefused
from cluster.agents.forges.transport import NoAnswer, Request, Send
from cluster.agents.policy.text import short_line
from cluster.runtime.clock import Clock
from swoosh.client.transport import Reply

CACHE_BYTES_MAX, CACHE_ENTRIES_MAX = 32 << 20, 4_096
PAGES_MAX = 1_000
LOG_BYTES = 16 << 20
SERVER_ERRORS_MAX = 5
"""One HTTP 500 may be the fault of one item. After so many in a row, the forge counts as down."""
HEADERS = {"Accept": "application/json", "User-Agent": "swoosh"}
_REDIRECTS, _REDIRECTS_MAX = (301, 302, 303, 307, 308), 3
_NEXT_PAGE = re.compile(r'<([^>]*)>\s*;\s*rel="?next\b')

Token = Callable[[], Awaitable[str]]
"""Finds the current token. It is called before the first request, and again whenever the forge refuses the token."""
Query = Mapping[str, str | int]


class Rejected(ForgeError):
    """The forge has understood the request and refuses it, for example because the item exists already."""


@dataclass(frozen=True, slots=True)
class Dialect:
    """How a kind of forge uses HTTP.

    Attributes:
        name: what messages call it.
        rights: what a token needs, for messages.
        page_size: the name of the query parameter for the size of a page, and the largest value.
        links_pages: whether every page that has a next one says so.
        write_seconds: the time between two writes.
    """

    name: str
    rights: str
    authorization: Callable[[str], Mapping[str, str]]
    page_size: tuple[str, int]
    links_pages: bool = True
    write_seconds: float = 0.0
    headers: Mapping[str, str] = field(default_factory=dict)


class ReplyCache:
    """The latest answers that have an ETag, by URL. Those that were not used for the longest time are dropped."""

    def __init__(self) -> None:
        self._replies: OrderedDict[str, Reply] = OrderedDict()
        self._bytes = 0

    def get(self, url: str) -> Reply | None:
        """The answer that was kept."""
        return self._replies.get(url)

    def keep(self, url: str, reply: Reply) -> None:
        """Replace the answer for this URL."""
        if (old := self._replies.pop(url, None)) is not None:
            self._bytes -= len(old.body)
        if reply.status == 200 and "etag" in reply.headers:
            self._replies[url] = reply
            self._bytes += len(reply.body)
        while self._bytes > CACHE_BYTES_MAX or len(self._replies) > CACHE_ENTRIES_MAX:
            self._bytes -= len(self._replies.popitem(last=False)[1].body)


class ForgeHttp:
    """Requests about one repository. A ``path`` is below the repository, unless it is a URL from ``api_url``.

    Attributes:
        now_ms: the forge's time at its latest answer.
        has_moved: whether the repository was found to have a new name or owner.
    """

    def __init__(
        self, address: ForgeAddress, root: str, dialect: Dialect, token: Token, clock: Clock, send: Send
    ) -> None:
        """``root`` is the repository's path in the API."""
        self._address, self._root, self._dialect = address, address.api + root, dialect
        self._find_token, self._clock, self._send = token, clock, send
        self._token: str | None = None
        self._backoff, self._cache = Backoff(clock), ReplyCache()
        self._next_write, self._server_errors = -math.inf, 0
        self.name = f"{dialect.name} at {address.host}"
        self.now_ms, self.has_moved = 0, False

    def api_url(self, path: str) -> str:
        """The address of something in the API that is not below the repository."""
        return self._address.api + path

    async def get(self, path: str, **query: str | int) -> Document:
        """Read one document."""
        return Document.parse((await self.request("GET", path, query)).body)

    async def write(self, method: str, path: str, **body: object) -> Document:
        """Change something, after the time that the forge wants between writes."""
        self._backoff.check()
        now = self._clock.monotonic()
        turn = max(now, self._next_write)
        self._next_write = turn + self._dialect.write_seconds
        if turn > now:
            await self._clock.sleep(turn - now)
        return Document.parse((await self.request(method, path, body=body)).body)

    async def items(self, path: str, query: Query | None = None, *, member: str | None = None) -> list[Document]:
        """All items of a list. See ``pages``."""
        return [item async for page in self.pages(path, query, member=member) for item in page]

    async def pages(
        self, path: str, query: Query | None = None, *, member: str | None = None
    ) -> AsyncIterator[list[Document]]:
        """The pages of a list, each item once. ``member`` has the items, if a page is an object.

        The first request names no page, for which Gitea sends some lists whole.
        """
        size_name, size = self._dialect.page_size
        asked: dict[str, str | int] = {size_name: size, **(query or {})}
        seen: set[str] = set()
        for number in range(1, PAGES_MAX + 1):
            reply = await self.request("GET", path, asked)
            document = Document.parse(reply.body)
            if member is None and not isinstance(document.value, list) and reply.body.strip() != b"null":
                raise self._not_the_api()
            page = (document[member] if member else document).objects
            new = {key: item for item in page if (key := _identity(item)) not in seen}
            seen.update(new)
            yield list(new.values())
            if link := _NEXT_PAGE.search(reply.headers.get("link", "")):
                asked = dict(parse_qsl(link[1].partition("?")[2]))
            elif new and self._may_go_on(path, reply, len(page), len(seen)):
                asked = {**asked, "page": number + 1}
            else:
                return
        raise ForgeError(f"{self.name} has more than {PAGES_MAX} pages of {path}, which is more than SWOOSH reads.")

    def _may_go_on(self, path: str, reply: Reply, on_page: int, so_far: int) -> bool:
        """Whether a page without a link to a next one may still have one."""
        if self._dialect.links_pages:
            is_link_unsure = reply.status == 304 and on_page >= self._dialect.page_size[1]  # an ETag covers the body
            return is_link_unsure or bool(reply.headers.get("x-next-page"))
        total = "" if path.endswith("/timeline") else reply.headers.get("x-total-count", "")  # it counts only the page
        return "link" not in reply.headers and not (total.isdecimal() and so_far >= int(total))

    async def log(self, path: str) -> str | None:
        """A log as it was written, or the end of a huge one. It may be stored on another host. None if it is gone,
        forbidden or too slow."""
        url = self._url(path)
        try:
            reply = await self._authorized(Request("GET", url, {"Accept": "*/*"}, tail_bytes=LOG_BYTES))
            self._judge_forge(reply)
            for _ in range(_REDIRECTS_MAX):
                if reply.status not in _REDIRECTS:
                    break
                url = urljoin(url, reply.headers.get("location", ""))
                if urlsplit(url).scheme not in ("https", urlsplit(self._address.api).scheme):
                    return None
                reply = await self._send(Request("GET", url, {"User-Agent": "swoosh"}, tail_bytes=LOG_BYTES))
        except (NoAnswer, ValueError):
            return None
        text = reply.body.decode(errors="replace")
        whole_lines = text.partition("\n")[2] if len(reply.body) >= LOG_BYTES else text
        return whole_lines if reply.status == 200 else None

    async def public(self, path: str) -> Document:
        """JSON from the forge's web pages, read without the token. Null if it is not public, or if the API is
        somewhere else, since the pages may then be out of reach."""
        if not self._address.api.startswith(f"{self._address.site}/"):
            return Document()
        self._backoff.check()
        try:
            reply = await self._send(Request("GET", self._address.site + path, HEADERS))
        except NoAnswer as error:
            raise self._unanswered(error) from None
        if reply.status == 429 or reply.status >= 500:
            self._judge_forge(reply)
            raise self._error(f"GET {path}", reply)
        return Document.parse(reply.body) if reply.status == 200 else Document()

    async def find(self, path: str) -> Document:
        """As ``get``, but null if it does not exist or the token may not see it."""
        reply = await self._exchange("GET", self._url(path))
        if reply.status in _REDIRECTS:
            await self._find_repository()
            reply = await self._exchange("GET", self._url(path))
        if reply.status >= 500:
            raise self._error(f"GET {urlsplit(self._url(path)).path}", reply)
        return Document.parse(reply.body) if reply.status in (200, 304) else Document()

    async def request(self, method: str, path: str, query: Query | None = None, body: object = None) -> Reply:
        """A successful answer. If its status is 304, it has the body of the earlier one."""
        url = self._url(path, query)
        reply = await self._exchange(method, url, body)
        if reply.status in (*_REDIRECTS, 404, 410):
            await self._find_repository()
            if self._url(path, query) != url:
                reply = await self._exchange(method, self._url(path, query), body)
        if reply.status < 300 or reply.status == 304:
            return reply
        raise self._error(f"{method} {urlsplit(url).path}", reply)

    def _url(self, path: str, query: Query | None = None) -> str:
        return (path if path.startswith("http") else self._root + path) + (f"?{urlencode(query)}" if query else "")

    async def _find_repository(self) -> None:
        """Follow the repository if it was renamed. This also tells a missing item from a missing repository."""
        reply = await self._exchange("GET", self._root)
        if reply.status in (404, 410):
            raise ForgeError(
                f"{self.name} has no repository {self._address.path} that the token can see. "
                f"Check the remote and --forge-api, and give the token {self._dialect.rights}."
            )
        if reply.status in _REDIRECTS:
            location, api = reply.headers.get("location", ""), urlsplit(self._address.api)
            moved = f"{api.scheme}://{api.netloc}{location}" if location.startswith("/") else location
            if not moved.startswith(f"{self._address.api}/"):
                raise ForgeError(
                    f"{self.name} redirects to {self._said(moved.partition('?')[0])}, where SWOOSH does not send the "
                    "token. If the repository has moved, correct the remote or --forge-api."
                )
            self._root, self.has_moved = moved.partition("?")[0].rstrip("/"), True
        elif reply.status >= 400:
            raise self._error(f"GET {urlsplit(self._root).path}", reply)

    async def _exchange(self, method: str, url: str, body: object = None) -> Reply:
        """The answer of a forge that is usable, from the cache if it has not changed."""
        cached = self._cache.get(url) if method == "GET" else None
        headers = {"If-None-Match": cached.headers["etag"]} if cached else {}
        if body is not None:
            headers["Content-Type"] = "application/json"
        data = None if body is None else json.dumps(body).encode()
        try:
            reply = await self._authorized(Request(method, url, headers, data))
        except NoAnswer as error:
            raise self._unanswered(error) from None
        self._judge_forge(reply)
        if cached and reply.status == 304:
            self._cache.keep(url, cached)
            return Reply(304, {**cached.headers, **reply.headers}, cached.body)
        if reply.status == 200 and reply.body.lstrip().startswith(b"<"):
            raise self._not_the_api()
        if method == "GET":
            self._cache.keep(url, reply)
        return reply

    async def _authorized(self, request: Request) -> Reply:
        """Send a request with the token, and once more if that is refused and there is a new one."""
        self._backoff.check()
        token = self._token or await self._renew_token()
        reply = await self._send(self._with_token(request, token))
        if reply.status == 401 and (renewed := await self._renew_token()) != token:
            reply = await self._send(self._with_token(request, renewed))
        return reply

    def _with_token(self, request: Request, token: str) -> Request:
        headers = {**HEADERS, **self._dialect.headers, **request.headers, **self._dialect.authorization(token)}
        return Request(request.method, request.url, headers, request.body, request.tail_bytes)

    async def _renew_token(self) -> str:
        token = (await self._find_token()).strip()
        if not (token and token.isascii() and token.isprintable()):
            text = f"The token for {self.name} is empty or has characters that no token has. Copy it again."
            raise self._backoff.begin(text, self._backoff.next_seconds(), TokenRefused)
        self._token = token
        return token

    def _judge_forge(self, reply: Reply) -> None:
        """Begin a pause if the answer calls for one, and raise ``ForgeUnusable`` if it is no answer to the request."""
        self.now_ms = sent_ms(reply) or self._clock.wall_us() // 1000
        self._server_errors = self._server_errors + 1 if reply.status >= 500 else 0
        asked = seconds_asked(reply, self.now_ms)
        if is_throttled(reply):
            raise self._backoff.begin(self._throttles(), asked or self._backoff.next_seconds(THROTTLED_SECONDS))
        if reply.status == 401:
            text = (
                f"{self.name} does not accept the token: it is wrong, has expired or was revoked. "
                f"Make a new one with {self._dialect.rights}."
            )
            raise self._backoff.begin(text, self._backoff.next_seconds(), TokenRefused)
        if reply.status == 407:
            text = f"{self.name} cannot be reached: the proxy wants a password. Put it into HTTP_PROXY."
            raise self._backoff.begin(text, self._backoff.next_seconds())
        if reply.status > 501 or self._server_errors >= SERVER_ERRORS_MAX:
            text = f"{self.name} is down (HTTP {reply.status}). Check the forge's status."
            raise self._backoff.begin(text, max(asked, self._backoff.next_seconds()))
        self._backoff.succeeded()
        if is_exhausted(reply):
            self._backoff.begin(self._throttles(), asked or THROTTLED_SECONDS[0])

    def _unanswered(self, error: NoAnswer) -> ForgeError:
        return self._backoff.begin(f"{self.name} {error}", self._backoff.next_seconds())

    def _throttles(self) -> str:
        return (
            f"{self.name} limits the token's requests, so none is sent for as long as it asks. "
            "If this happens often, use a token of an account that other programs do not use."
        )

    def _not_the_api(self) -> ForgeError:
        return ForgeError(
            f"{self._address.api} does not answer as the API of {self._dialect.name} does. "
            "Give the API's address with --forge-api, and check whether a proxy asks you to sign in."
        )

    def _error(self, request: str, reply: Reply) -> ForgeError:
        found = Document.parse(reply.body)
        parts = [found[name].value for name in ("message", "errors", "error_description", "error") if found[name]]
        said = self._said(" ".join(each if isinstance(each, str) else json.dumps(each) for each in parts))
        answer = f"HTTP {reply.status}: {said}" if said else f"HTTP {reply.status}"
        if reply.status == 403:
            named = self._said(reply.headers.get("x-accepted-github-permissions", ""))
            needed = f"the permission {named}" if named else self._dialect.rights
            return Forbidden(f"{self.name} does not allow the token {request} ({answer}). Give the token {needed}.")
        if reply.status == 404 and request.endswith(("/pulls", "/issues")):
            return ForgeError(
                f"{self.name} does not find {request}. Push a first commit if the repository is empty, "
                "and turn on issues and pull requests in its settings."
            )
        if reply.status in (*_REDIRECTS, 404, 410):
            return NotFound(f"{self.name} does not find {request} ({answer}). It may have been deleted or moved.")
        if reply.status >= 500:
            return ForgeError(
                f"{self.name} has failed at {request} ({answer}). If that continues, see the forge's log."
            )
        return Rejected(f"{self.name} refuses {request} ({answer}).")

    def _said(self, text: str) -> str:
        """Words of the forge, fit for a message. Some forges quote the token."""
        return short_line(text.replace(self._token, "[token]") if self._token else text, 300)


def _identity(item: Document) -> str:
    """What tells the items of a list apart. In GitHub's timelines, ids are unique only among events of one kind."""
    number = item["id"].number or item["number"].number
    return f"{item['event'].text} {number}" if number else repr(item.value)
