"""What the stand-ins for GitHub and GitLab share: routes, tokens, pages, ETags, and a count of the requests.

A test reaches one over a socket (`served`), or without any (`client`), also on virtual time. Either way, SWOOSH's real
client talks to it.
"""

import hashlib
import json
import re
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from email.utils import formatdate
from urllib.parse import parse_qsl, unquote, urlencode, urlsplit

from aiohttp import web

from cluster.agents.forges.address import derive_forge_address
from cluster.agents.forges.registry import FORGES, create_forge_client
from cluster.agents.forges.transport import ForgeRequest, NoForgeResponse
from swoosh.client.transport import HttpReply
from tests.helpers.common.web import served
from tests.helpers.standins.forge_servers.model import ForgeModel


@dataclass
class Call:
    """A request that has reached its route."""

    user: str
    url: str
    query: dict[str, str]
    body: dict


class Answer(Exception):
    """Raised by a route, for any other answer than JSON with the status 200."""

    def __init__(self, status, body=None, **headers):
        self.reply = reply_of(status, body, **headers)


def reply_of(status, body=None, **headers):
    """`body` is bytes or JSON. Underscores in the names of headers stand for hyphens."""
    data = body if isinstance(body, bytes) else json.dumps(body).encode()
    return HttpReply(status, {name.replace("_", "-"): str(value) for name, value in headers.items()}, data)


def route(method, pattern):
    """Marks a method as a route. `~` stands for the repository, and each group becomes an argument."""

    def marked(function):
        function.route = (method, pattern)
        return function

    return marked


def time_of(ms, timespec="seconds"):
    return datetime.fromtimestamp(ms / 1000, UTC).isoformat(timespec=timespec).replace("+00:00", "Z")


def ms_of(text):
    return round(datetime.fromisoformat(text).timestamp() * 1000)


class ForgeServer(ForgeModel):
    """A repository with an API in front of it.

    Attributes:
        requests: method and URL of each that has arrived.
        tokens: the token of each person.
        page_size_max: the most items on a page, whatever is asked for.
        interfere: gets each request first. It may return a reply instead of the forge's, or raise `NoResponse`.
        is_down: whether no connection can be made.
        lose_answers: how many of the next writes take effect without an answer.
        former_paths: the names before each renaming, which redirect.
        other: another repository at the same forge, which may have taken one of those names.
    """

    kind = root = id = other = None

    def __init__(self, clock=None, git=None, *, site="https://forge.example", path="ada/atlas"):
        super().__init__(clock, git)
        self.site = site
        self.path = path
        self.former_paths = []
        self.tokens = {name: f"token-of-{name}-0123456789" for name in ("ada", "grace", "eve")}
        self.requests = []
        self.page_size_max = 100
        self.interfere, self.is_down, self.lose_answers = lambda request: None, False, 0
        self._routes = [each for name in dir(type(self)) if hasattr(each := getattr(type(self), name), "route")]

    @property
    def url(self):
        return f"{self.site}/{self.path}"

    @property
    def remote(self):
        return f"{self.url}.git"

    @property
    def api(self):
        return self.site + FORGES[self.kind].api_path

    @property
    def writes(self):
        """The requests that were meant to change something."""
        return [each for each in self.requests if each[0] != "GET" and not each[1].endswith("/graphql")]

    def rename(self, path):
        self.former_paths.append(self.path)
        self.path = path

    def create_other(self, path):
        self.other = type(self)(self.clock, site=self.site, path=path)
        self.other.id += 100
        return self.other

    def client(self, user="ada", token=None, remote=None):
        """SWOOSH's client, with this person's token. It does not wait between writes."""

        async def find_token():
            return token or self.tokens[user]

        address = derive_forge_address(self.kind, remote or self.remote, self.api)
        clock = _WithoutSleep(self.clock)
        is_served = self.site.startswith("http://127.0.0.1:")
        return (
            create_forge_client(address, find_token, clock)
            if is_served
            else create_forge_client(address, find_token, clock, self.send)
        )

    @asynccontextmanager
    async def served(self):
        """Listen on loopback. `site`, `remote` and `api` then have that address."""

        async def handle(asked):
            request = ForgeRequest(asked.method, self.site + asked.raw_path, asked.headers, await asked.read())
            try:
                reply = await self.send(request)
            except NoForgeResponse:
                asked.transport.abort()
                return web.Response()
            return web.Response(status=reply.status, headers=reply.headers, body=reply.body)

        app = web.Application()
        app.router.add_route("*", "/{path:.*}", handle)
        async with served(app) as self.site:
            yield self

    async def send(self, request):
        """As `transport.SendRequest`."""
        if self.is_down:
            raise NoForgeResponse("cannot be reached.")
        self.requests.append((request.method, request.url))
        reply = self.interfere(request) or self._answer(request)
        if self.lose_answers and self.writes[-1:] == self.requests[-1:]:
            self.lose_answers -= 1
            raise NoForgeResponse("has not answered in time.")
        body = reply.body[-request.tail_bytes :] if request.tail_bytes else reply.body
        return HttpReply(reply.status, {"date": formatdate(self.now_ms // 1000, usegmt=True), **reply.headers}, body)

    def _answer(self, request):
        headers = {name.lower(): value for name, value in request.headers.items()}
        parts = urlsplit(request.url)
        path = request.url.partition("?")[0].removeprefix(self.site)
        if self.other and re.match(f"{self.other.root}(/|$)", path):
            return self.other._answer(request)
        if self.git:
            self.follow_branches()
        try:
            call = Call(self.caller(path, headers), self.site + path, dict(parse_qsl(parts.query)), {})
            for former in {each.lower() for each in self.former_paths} - {self.path.lower()}:
                root = FORGES[self.kind].api_path + FORGES[self.kind].build_repository_api_path(former)
                if f"{path}/".startswith(f"{root}/"):
                    raise self.answer_for_old_name(request.method, path.removeprefix(root))
            call.body = json.loads(request.body or "{}")
            reply = reply_of(200, self._routed(request.method, path, call))
        except Answer as answer:
            reply = answer.reply
        if request.method != "GET" or reply.status != 200:
            return reply
        etag = f'W/"{hashlib.sha1(reply.body).hexdigest()}"'
        if headers.get("if-none-match") == etag:
            return HttpReply(304, {"etag": etag}, b"")
        return HttpReply(200, {**reply.headers, "etag": etag}, reply.body)

    def _routed(self, method, path, call):
        for function in self._routes:
            pattern = function.route[1].replace("~", self.root)
            if function.route[0] == method and (found := re.fullmatch(pattern, path)):
                return function(self, call, *map(unquote, found.groups()))
        raise Answer(404, {"message": "Not Found"})

    def caller(self, path, headers):
        """Whose token a request has. Raises `Answer` if it is refused."""
        raise NotImplementedError

    def owner_of(self, token):
        return next((name for name, each in self.tokens.items() if each == token), None)

    def item(self, number, *, is_pull=None):
        found = self.items.get(int(number))
        if found is None or is_pull not in (None, bool(found.branch)):
            raise Answer(404, {"message": "Not Found"})
        return found

    def paged(self, call, items, document=None, member=None):
        """Answer with the page that was asked for, each item made into a `document`."""
        items = list(items)
        page = int(call.query.get("page", 1))
        size = min(int(call.query.get("per_page", 20)), self.page_size_max)
        shown = [document(each) if document else each for each in items[(page - 1) * size : page * size]]
        following = f'<{call.url}?{urlencode(call.query | {"page": page + 1})}>; rel="next"'
        headers = {"link": following} if page * size < len(items) else {}
        raise Answer(200, {"total_count": len(items), member: shown} if member else shown, **headers)

    def require_writer(self, call, message):
        if call.user not in self.writers:
            raise Answer(403, {"message": message})

    def open_between(self, branch, base):
        own = (each for each in self.pulls() if each.is_open and not each.is_from_fork)
        return next((each for each in own if (each.branch, each.base) == (branch, base)), None)

    def edit_comment(self, items, comment, text):
        """The comment with this id, with its new text."""
        for entry in (entry for item in items for entry in item.history):
            if (entry.what, entry.id) == ("comment", int(comment)):
                entry.text, entry.edited_ms = text, self.now_ms
                return entry
        raise Answer(404, {"message": "Not Found"})

    def delete_comment(self, items, comment):
        entry = self.edit_comment(items, comment, "")
        for item in items:
            item.history = [each for each in item.history if each is not entry]
        raise Answer(204, b"")


class _WithoutSleep:
    def __init__(self, clock):
        self.monotonic = clock.monotonic
        self.wall_us = clock.wall_us

    async def sleep(self, seconds):
        pass
