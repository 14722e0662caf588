"""Implements the HTTP handling for all forges: tokens, conditional requests, pagination, backoff and errors.

The token is sent only to URLs that are built from the API's address. From a link to the next page only the query is
used, and a redirect is followed only within the API, or without the token. A write whose outcome is unknown is never
sent again.
"""

import json
import math
import re
from collections import OrderedDict
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from dataclasses import dataclass, field, replace
from urllib.parse import parse_qsl, urlencode, urljoin, urlsplit

from cluster.agents.forges.backoff import (
    THROTTLED_PAUSE_SECONDS,
    ForgeBackoff,
    ForgeThrottled,
    is_rate_limit_exhausted,
    is_throttled,
    read_date_header_ms,
    read_retry_delay_seconds,
)
from cluster.agents.forges.interface import (
    ForgeAddress,
    ForgeError,
    ForgeItemNotFound,
    TokenLacksPermission,
    TokenRefused,
)
from cluster.agents.forges.transport import ForgeRequest, NoForgeResponse, SendRequest
from cluster.agents.policy.lenient_json import LenientJson
from cluster.common.text import to_short_line
from cluster.runtime.clock import Clock
from swoosh.client.transport import HttpReply

CACHE_BYTES_MAX = 32 << 20
CACHE_ENTRIES_MAX = 4_096
PAGES_MAX = 1_000
LOG_DOWNLOAD_BYTES_MAX = 16 << 20
SERVER_ERRORS_MAX = 5
"""Is the number of consecutive HTTP 5xx responses after which the forge counts as down.

A single HTTP 500 may be caused by just one broken item.
"""
DEFAULT_REQUEST_HEADERS = {"Accept": "application/json", "User-Agent": "swoosh"}
_REDIRECTS = (301, 302, 303, 307, 308)
_REDIRECTS_MAX = 3
_NEXT_PAGE_LINK_PATTERN = re.compile(r'<([^>]*)>\s*;\s*rel="?next\b')

TokenSource = Callable[[], Awaitable[str]]
"""Is the type of a function that returns the forge's current token.

The function is called before the first request, when the token's file has changed, and when the forge refuses it.
"""
TOKEN_FILE_SECONDS = 20.0
"""Sets how often the token's file is looked at while requests are paused."""
LocationCheck = Callable[[float], Awaitable[None]]
"""Finds out where the repository is now, unless it has done so within the given number of seconds."""
LOCATION_SECONDS = 60.0
Query = Mapping[str, str | int]


class RequestRejected(ForgeError):
    """The forge has understood a request and refuses it, for example because the item already exists."""


@dataclass(frozen=True, slots=True)
class ForgeHttpConventions:
    """Describes how a kind of forge uses HTTP.

    Attributes:
        name: the forge's name in messages.
        rights: the rights that a token needs, for messages.
        page_size: the name of the query parameter for the size of a page, and its largest value.
        links_pages: whether every page links to the next one, if there is one.
        write_seconds: the minimum time between two writes.
        takes_repository_id: whether every request can name the repository by its id.
    """

    name: str
    rights: str
    authorization: Callable[[str], Mapping[str, str]]
    page_size: tuple[str, int]
    links_pages: bool = True
    write_seconds: float = 0.0
    takes_repository_id: bool = True
    headers: Mapping[str, str] = field(default_factory=dict)


class ResponseCache:
    """Caches the latest response with an ETag for each URL.

    When the cache is full, it evicts the least recently used responses.
    """

    def __init__(self) -> None:
        self._replies: OrderedDict[str, HttpReply] = OrderedDict()
        self._bytes = 0

    def get(self, url: str) -> HttpReply | None:
        """Return the cached response for a URL, if there is one."""
        return self._replies.get(url)

    def put(self, url: str, reply: HttpReply) -> None:
        """Replace the cached response for a URL. Only a successful response with an ETag is stored."""
        if (old := self._replies.pop(url, None)) is not None:
            self._bytes -= len(old.body)
        if reply.status == 200 and "etag" in reply.headers:
            self._replies[url] = reply
            self._bytes += len(reply.body)
        while self._bytes > CACHE_BYTES_MAX or len(self._replies) > CACHE_ENTRIES_MAX:
            self._bytes -= len(self._replies.popitem(last=False)[1].body)


class ForgeHttpClient:
    """Sends the API requests for one repository at a forge.

    A ``path`` is relative to the repository's URL in the API, unless it is a full URL from ``build_api_url``.

    Attributes:
        now_ms: the forge's time at its latest response.
        has_moved: whether the repository has turned out to have a new name or owner.
        check_location: makes sure that the repository is still where it was, unless that was seen a moment ago.
        on_token_change: is called when the token is replaced, perhaps by that of another account.
    """

    def __init__(
        self,
        address: ForgeAddress,
        root: str,
        dialect: ForgeHttpConventions,
        token: TokenSource,
        clock: Clock,
        send: SendRequest,
    ) -> None:
        """Create the HTTP client. ``root`` is the repository's path in the API."""
        self._address = address
        self._root = address.api + root
        self._dialect = dialect
        self._find_token = token
        self._clock = clock
        self._send = send
        self._token: str | None = None
        self._backoff = ForgeBackoff(clock)
        self._cache = ResponseCache()
        self._next_write = -math.inf
        self._server_errors = 0
        self.name = f"{dialect.name} at {address.host}"
        self.now_ms = 0
        self.has_moved = False
        self.check_location: LocationCheck | None = None
        self.on_token_change: Callable[[], None] = lambda: None
        self._read_token_file: Callable[[], str] | None = None
        self._read_hashes: dict[str, int] = {}

    def watch_token_file(self, read: Callable[[], str]) -> None:
        """Notice a new token without waiting for a 401. GitHub responds with 404 once a token's owner has left."""
        self._read_token_file = read
        self._backoff.caller_wait_seconds_max = TOKEN_FILE_SECONDS

    def move_to(self, root: str) -> None:
        """Make ``root`` the repository's path in the API."""
        self.has_moved |= self._root != self.build_api_url(root)
        self._root = self.build_api_url(root)

    async def look_up_repository(self, root: str) -> LenientJson | None:
        """Return the repository to which the path ``root`` in the API leads, or None if the token sees none there."""
        reply = await self._send_with_cache("GET", self.build_api_url(root))
        for _ in range(_REDIRECTS_MAX):
            if reply.status in _REDIRECTS:
                reply = await self._send_with_cache("GET", self._read_redirect_within_api(reply))
        if reply.status in (404, 410):
            return None
        if reply.status not in (200, 304):
            raise self._build_error_from_response(f"GET {root}", reply)
        return LenientJson.from_json_bytes(reply.body)

    @property
    def repository_url(self) -> str:
        """This is the repository's current URL in the API."""
        return self._root

    def build_api_url(self, path: str) -> str:
        """Return the full URL of an API ``path`` that does not belong to the repository, such as ``/user``."""
        return self._address.api + path

    async def get(self, path: str, **query: str | int) -> LenientJson:
        """Send a GET request, and return its JSON body."""
        return LenientJson.from_json_bytes((await self.request("GET", path, query)).body)

    async def write(self, method: str, path: str, **body: object) -> LenientJson:
        """Send a request that changes something, after waiting for the time that the forge requires between writes."""
        await self._follow_token_file()
        self._backoff.raise_if_paused()
        now = self._clock.monotonic()
        turn = max(now, self._next_write)
        self._next_write = turn + self._dialect.write_seconds
        if turn > now:
            await self._clock.sleep(turn - now)
        return LenientJson.from_json_bytes((await self.request(method, path, body=body)).body)

    async def list_all_items(
        self, path: str, query: Query | None = None, *, member: str | None = None
    ) -> list[LenientJson]:
        """Return the items from all pages of a list. See ``iterate_pages``."""
        return [item async for page in self.iterate_pages(path, query, member=member) for item in page]

    async def iterate_pages(
        self, path: str, query: Query | None = None, *, member: str | None = None
    ) -> AsyncIterator[list[LenientJson]]:
        """Yield the pages of a list from the forge's API, without repeating an item.

        If a page is a JSON object, its field ``member`` holds the items.

        The first request has no page number, because Gitea then sends some lists in full.
        """
        size_name, size = self._dialect.page_size
        parameters: dict[str, str | int] = {size_name: size, **(query or {})}
        item_keys: set[str] = set()
        for number in range(1, PAGES_MAX + 1):
            reply = await self.request("GET", path, parameters)
            document = LenientJson.from_json_bytes(reply.body)
            if member is None and not isinstance(document.value, list) and reply.body.strip() != b"null":
                raise self._build_wrong_api_error()
            page = (document[member] if member else document).as_objects
            new = {key: item for item in page if (key := _build_deduplication_key(item)) not in item_keys}
            item_keys.update(new)
            yield list(new.values())
            if link := _NEXT_PAGE_LINK_PATTERN.search(reply.headers.get("link", "")):
                parameters = dict(parse_qsl(link[1].partition("?")[2]))
            elif new and self._may_have_next_page(path, reply, len(page), len(item_keys)):
                parameters = {**parameters, "page": number + 1}
            else:
                return
        raise ForgeError(f"{self.name} has more than {PAGES_MAX} pages of {path}, which is more than SWOOSH reads.")

    def _may_have_next_page(self, path: str, reply: HttpReply, on_page: int, so_far: int) -> bool:
        """Return whether more pages may follow a page that has no link to a next one."""
        if self._dialect.links_pages:
            # an ETag covers only the body
            is_link_unsure = reply.status == 304 and on_page >= self._dialect.page_size[1]
            return is_link_unsure or bool(reply.headers.get("x-next-page"))
        total = "" if path.endswith("/timeline") else reply.headers.get("x-total-count", "")  # it counts only the page
        return "link" not in reply.headers and not (total.isdecimal() and so_far >= int(total))

    async def download_log(self, path: str) -> str | None:
        """Download a CI job's log, or only the end of a huge log. The log may be stored on another host.

        Return None if the log is gone, forbidden or too slow to download.
        """
        url = self._build_request_url(path)
        try:
            reply = await self._send_with_token(
                ForgeRequest("GET", url, {"Accept": "*/*"}, tail_bytes=LOG_DOWNLOAD_BYTES_MAX)
            )
            self._update_backoff(reply)
            for _ in range(_REDIRECTS_MAX):
                if reply.status not in _REDIRECTS:
                    break
                url = urljoin(url, reply.headers.get("location", ""))
                if urlsplit(url).scheme not in ("https", urlsplit(self._address.api).scheme):
                    return None
                reply = await self._send(
                    ForgeRequest("GET", url, {"User-Agent": "swoosh"}, tail_bytes=LOG_DOWNLOAD_BYTES_MAX)
                )
        except NoForgeResponse, ValueError:
            return None
        text = reply.body.decode(errors="replace")
        whole_lines = text.partition("\n")[2] if len(reply.body) >= LOG_DOWNLOAD_BYTES_MAX else text
        return whole_lines if reply.status == 200 else None

    async def download_start(self, url: str, size: int, *, with_token: bool, accept: str = "*/*") -> HttpReply:
        """Return the response for ``url`` with the first ``size`` bytes of its body, and follow no redirect.

        A failure pauses no other request, since it may concern only this file.
        """
        request = ForgeRequest("GET", url, {"Accept": accept, "User-Agent": "swoosh"}, head_bytes=size)
        try:
            return await (self._send_with_token if with_token else self._send)(request)
        except NoForgeResponse as error:
            raise ForgeError(f"{self.name} {error}") from None

    async def get_json_without_token(self, path: str) -> LenientJson:
        """Read JSON from the forge's web pages, without the token.

        Return null if the page is not public, or if the API is at another site, since the pages may then be
        unreachable.
        """
        if not self._address.api.startswith(f"{self._address.site}/"):
            return LenientJson()
        self._backoff.raise_if_paused()
        try:
            reply = await self._send(ForgeRequest("GET", self._address.site + path, DEFAULT_REQUEST_HEADERS))
        except NoForgeResponse as error:
            raise self._pause_after_no_response(error) from None
        if reply.status == 429 or reply.status >= 500:
            self._update_backoff(reply)
            raise self._build_error_from_response(f"GET {path}", reply)
        return LenientJson.from_json_bytes(reply.body) if reply.status == 200 else LenientJson()

    async def get_json_if_exists(self, path: str) -> LenientJson:
        """Send a GET request, and return its JSON body, or null if the item is missing or hidden from the token."""
        reply = await self._send_to_repository("GET", path)
        if reply.status in _REDIRECTS:
            await self._follow_repository_move()
            reply = await self._send_to_repository("GET", path)
        if reply.status >= 500:
            raise self._build_error_from_response(f"GET {urlsplit(self._build_request_url(path)).path}", reply)
        return LenientJson.from_json_bytes(reply.body) if reply.status in (200, 304) else LenientJson()

    async def request(self, method: str, path: str, query: Query | None = None, body: object = None) -> HttpReply:
        """Send a request, and return the response or raise ``ForgeError``. A 304 response gets the cached body."""
        url = self._build_request_url(path, query)
        reply = await self._send_to_repository(method, path, query, body)
        if reply.status in (*_REDIRECTS, 404, 405, 410):  # GitLab redirects only reads, and refuses a write with 405
            await self._follow_repository_move()
            if self._build_request_url(path, query) != url:
                reply = await self._send_to_repository(method, path, query, body)
        if reply.status < 300 or reply.status == 304:
            return reply
        raise self._build_error_from_response(f"{method} {urlsplit(url).path}", reply)

    async def _send_to_repository(
        self, method: str, path: str, query: Query | None = None, body: object = None
    ) -> HttpReply:
        """Send a request. If it has to name the repository, make sure that no other one has just taken that name.

        That is checked before a write, and after a read with a new result.
        """
        check = self.check_location
        is_by_name = not self._dialect.takes_repository_id
        if check:
            await check(0.0 if is_by_name and method != "GET" else LOCATION_SECONDS)
        reply = await self._send_with_cache(method, url := self._build_request_url(path, query), body)
        if check and is_by_name and method == "GET" and self._read_hashes.get(url) != hash(reply.body):
            await check(0.0)
            if url != self._build_request_url(path, query):
                return await self._send_to_repository(method, path, query)
            if len(self._read_hashes) >= CACHE_ENTRIES_MAX:
                self._read_hashes.clear()
            self._read_hashes[url] = hash(reply.body)
        return reply

    def _build_request_url(self, path: str, query: Query | None = None) -> str:
        return (path if path.startswith("http") else self._root + path) + (f"?{urlencode(query)}" if query else "")

    async def _follow_repository_move(self) -> None:
        """Look up the repository, and switch to its new URL if it was renamed.

        Raise ``ForgeError`` if it is missing, which distinguishes a missing repository from a missing item.
        """
        if self.check_location:
            return await self.check_location(0.0)
        reply = await self._send_with_cache("GET", self._root)
        if reply.status in (404, 410):
            raise ForgeError(
                f"{self.name} has no repository {self._address.path} that the token can see. "
                f"Check the remote and --forge-api, and give the token {self._dialect.rights}."
            )
        if reply.status in _REDIRECTS:
            self._root = self._read_redirect_within_api(reply)
            self.has_moved = True
        elif reply.status >= 400:
            raise self._build_error_from_response(f"GET {urlsplit(self._root).path}", reply)

    def _read_redirect_within_api(self, reply: HttpReply) -> str:
        location = reply.headers.get("location", "")
        api = urlsplit(self._address.api)
        moved = f"{api.scheme}://{api.netloc}{location}" if location.startswith("/") else location
        if not moved.startswith(f"{self._address.api}/"):
            raise ForgeError(
                f"{self.name} redirects to {self._shorten_and_redact_token(moved.partition('?')[0])}, "
                "where SWOOSH does not send "
                "the token. If the repository has moved, correct the remote or --forge-api."
            )
        return moved.partition("?")[0].rstrip("/")

    async def _send_with_cache(self, method: str, url: str, body: object = None) -> HttpReply:
        """Send a request, conditionally if its response is cached. Raise ``ForgeUnusable`` if the forge is unusable."""
        await self._follow_token_file()
        cached = self._cache.get(url) if method == "GET" else None
        headers = {"If-None-Match": cached.headers["etag"]} if cached else {}
        if body is not None:
            headers["Content-Type"] = "application/json"
        data = None if body is None else json.dumps(body).encode()
        try:
            reply = await self._send_with_token(ForgeRequest(method, url, headers, data))
        except NoForgeResponse as error:
            raise self._pause_after_no_response(error) from None
        self._update_backoff(reply)
        if cached and reply.status == 304:
            self._cache.put(url, cached)
            return HttpReply(304, {**cached.headers, **reply.headers}, cached.body)
        if reply.status == 200 and reply.body.lstrip().startswith(b"<"):
            raise self._build_wrong_api_error()
        if method == "GET":
            self._cache.put(url, reply)
        return reply

    async def _send_with_token(self, request: ForgeRequest) -> HttpReply:
        """Send a request with the token.

        If the forge refuses the token and a renewed token is available, send the request once more.
        """
        self._backoff.raise_if_paused()
        token = self._token or await self._renew_token()
        reply = await self._send(self._add_auth_headers(request, token))
        if reply.status == 401 and (renewed := await self._renew_token()) != token:
            reply = await self._send(self._add_auth_headers(request, renewed))
        return reply

    def _add_auth_headers(self, request: ForgeRequest, token: str) -> ForgeRequest:
        headers = {
            **DEFAULT_REQUEST_HEADERS,
            **self._dialect.headers,
            **request.headers,
            **self._dialect.authorization(token),
        }
        return replace(request, headers=headers)

    async def _follow_token_file(self) -> None:
        if self._read_token_file and self._read_token_file() != self._token:
            await self._renew_token()

    async def _renew_token(self) -> str:
        token = (await self._find_token()).strip()
        if not (token and token.isascii() and token.isprintable()):
            text = f"The token for {self.name} is empty or has characters that no token has. Copy it again."
            raise self._backoff.pause_requests(text, self._backoff.record_failure_and_get_pause(), TokenRefused)
        if self._token not in (None, token):
            self._backoff.end_pause()
            self._cache = ResponseCache()
            self.on_token_change()
        self._token = token
        return token

    def _update_backoff(self, reply: HttpReply) -> None:
        """Pause further requests if ``reply`` shows that the forge is down, throttles requests or refuses the token.

        Raise ``ForgeUnusable`` if the forge has not handled this request for one of those reasons.
        """
        self.now_ms = read_date_header_ms(reply) or self._clock.wall_us() // 1000
        self._server_errors = self._server_errors + 1 if reply.status >= 500 else 0
        retry_delay = read_retry_delay_seconds(reply, self.now_ms)
        if is_throttled(reply):
            raise self._backoff.pause_requests(
                self._format_throttled_message(),
                retry_delay or self._backoff.record_failure_and_get_pause(THROTTLED_PAUSE_SECONDS),
                ForgeThrottled,
            )
        if reply.status == 401:
            text = (
                f"{self.name} does not accept the token: it is wrong, has expired or was revoked. "
                f"Make a new one with {self._dialect.rights}."
            )
            raise self._backoff.pause_requests(text, self._backoff.record_failure_and_get_pause(), TokenRefused)
        if reply.status == 407:
            text = f"{self.name} cannot be reached: the proxy wants a password. Put it into HTTP_PROXY."
            raise self._backoff.pause_requests(text, self._backoff.record_failure_and_get_pause())
        if reply.status > 501 or self._server_errors >= SERVER_ERRORS_MAX:
            text = f"{self.name} is down (HTTP {reply.status}). Check the forge's status."
            raise self._backoff.pause_requests(text, max(retry_delay, self._backoff.record_failure_and_get_pause()))
        self._backoff.reset_failures()
        if is_rate_limit_exhausted(reply):
            self._backoff.pause_requests(
                self._format_throttled_message(), retry_delay or THROTTLED_PAUSE_SECONDS[0], ForgeThrottled
            )

    def _pause_after_no_response(self, error: NoForgeResponse) -> ForgeError:
        return self._backoff.pause_requests(f"{self.name} {error}", self._backoff.record_failure_and_get_pause())

    def _format_throttled_message(self) -> str:
        return (
            f"{self.name} limits the token's requests, so none is sent for as long as it asks. "
            "If this happens often, use a token of an account that other programs do not use."
        )

    def _build_wrong_api_error(self) -> ForgeError:
        return ForgeError(
            f"{self._address.api} does not answer as the API of {self._dialect.name} does. "
            "Give the API's address with --forge-api, and check whether a proxy asks you to sign in."
        )

    def _build_error_from_response(self, request: str, reply: HttpReply) -> ForgeError:
        body = LenientJson.from_json_bytes(reply.body)
        parts = [body[name].value for name in ("message", "errors", "error_description", "error") if body[name]]
        message = self._shorten_and_redact_token(
            " ".join(each if isinstance(each, str) else json.dumps(each) for each in parts)
        )
        status = f"HTTP {reply.status}: {message}" if message else f"HTTP {reply.status}"
        if reply.status in (403, 423) and "archived" in message.lower():
            return TokenLacksPermission(f"{self._address.url} is archived, and so read-only. Unarchive it to go on.")
        if reply.status == 403:
            named = self._shorten_and_redact_token(reply.headers.get("x-accepted-github-permissions", ""))
            needed = f"the permission {named}" if named else self._dialect.rights
            return TokenLacksPermission(
                f"{self.name} does not allow the token {request} ({status}). Give the token {needed}."
            )
        if reply.status == 404 and request.endswith(("/pulls", "/issues")):
            return ForgeError(
                f"{self.name} does not find {request}. Push a first commit if the repository is empty, "
                "and turn on issues and pull requests in its settings."
            )
        if reply.status in (*_REDIRECTS, 404, 410):
            return ForgeItemNotFound(
                f"{self.name} does not find {request} ({status}). It may have been deleted or moved."
            )
        if reply.status >= 500:
            return ForgeError(
                f"{self.name} has failed at {request} ({status}). If that continues, see the forge's log."
            )
        return RequestRejected(f"{self.name} refuses {request} ({status}).")

    def _shorten_and_redact_token(self, text: str) -> str:
        """Shorten a text from the forge for a message, and remove the token, which some forges quote."""
        return to_short_line(text.replace(self._token, "[token]") if self._token else text, 300)


def _build_deduplication_key(item: LenientJson) -> str:
    """Return a key that distinguishes the items of a list from the forge.

    The key includes the kind of event, because the ids in GitHub's timelines are unique only within one kind.
    """
    number = item["id"].number or item["number"].number
    return f"{item['event'].text} {number}" if number else repr(item.value)
