"""Makes a caller's read tokens from its key, and adds them to requests.

No token is made until a node asks for one, so a cluster with open reads costs nothing. A token's end follows the node's
clock, because the caller's may be wrong.
"""

from collections.abc import AsyncIterator, Callable, Mapping
from typing import NamedTuple

from swoosh.client.signing import Key
from swoosh.client.stamps import parse_date_header_ms
from swoosh.client.transport import (
    CLUSTER_HEADER,
    PROBE_PATH,
    ClientClock,
    HttpReply,
    StreamRefused,
    SystemClientClock,
    Transport,
)
from swoosh.read_tokens import DENIED_STATUSES, TOKEN_SECONDS, TOKEN_SECONDS_HEADER, create_read_token

_SECONDS_HEADER = TOKEN_SECONDS_HEADER.lower()
_PROPOSAL_PATHS = ("/transition", "/transitions")


class TokenTerms(NamedTuple):
    """Says which tokens a node has asked for. ``ahead_s`` is how far its clock is ahead of the caller's."""

    cluster_id: str
    seconds: int
    ahead_s: int


class SignedToken(NamedTuple):
    """Holds a token that was made at ``made_at``, by the caller's clock."""

    text: str
    made_at: int
    terms: TokenTerms


class KeyTokens:
    """Makes and renews the tokens of one key. Several clients may share it.

    ``load_key`` is first called when a node asks for a token. It returns None if the caller has no key.
    """

    def __init__(self, load_key: Callable[[], Key | None], clock: ClientClock | None = None) -> None:
        self._load_key = load_key
        self._clock = clock or SystemClientClock()
        self._key: Key | None = None
        self._current: SignedToken | None = None

    def get_current(self) -> str | None:
        """Return the token to send, which is renewed after half of its time. Return None until a node has asked."""
        current = self._current
        if current and self._key and self._now_s - current.made_at >= current.terms.seconds / 2:
            current = self._current = self._sign(self._key, current.terms)
        return None if current is None else current.text

    def answer(self, reply: HttpReply, cluster_id: str | None = None) -> SignedToken | None:
        """Return a new token if ``reply`` asks for one. By default, it is for the cluster that has responded."""
        seconds = reply.headers.get(_SECONDS_HEADER, "")
        cluster_id = cluster_id or reply.headers.get(CLUSTER_HEADER)
        if not cluster_id or not seconds.isdecimal():
            return None
        self._key = self._key or self._load_key()
        if self._key is None:
            return None
        node_ms = parse_date_header_ms(reply)
        ahead_s = 0 if node_ms is None else node_ms // 1000 - self._now_s
        return self._sign(self._key, TokenTerms(cluster_id, min(int(seconds[:9]), TOKEN_SECONDS), ahead_s))

    def keep(self, token: SignedToken) -> None:
        """Send a token that a node has accepted with later requests too."""
        self._current = token

    @property
    def _now_s(self) -> int:
        return self._clock.wall_us() // 1_000_000

    def _sign(self, key: Key, terms: TokenTerms) -> SignedToken:
        now_s = self._now_s
        return SignedToken(
            create_read_token(key, terms.cluster_id, now_s + terms.ahead_s + terms.seconds), now_s, terms
        )


ReadCredential = str | KeyTokens | None
"""Is what a caller reads with: a token that it was given, its key's tokens, or nothing."""


def prefer_given_token(credential: ReadCredential, key: Key | None) -> ReadCredential:
    """Return ``credential`` if it is a given token or there is no ``key``, and otherwise the tokens of that key."""
    is_given = isinstance(credential, str) and credential
    return credential if is_given or key is None else KeyTokens(lambda: key)


def get_current_token(credential: ReadCredential) -> str | None:
    """Return the token that a request should carry now, if any."""
    return credential.get_current() if isinstance(credential, KeyTokens) else credential


def add_token(headers: Mapping[str, str], token: str | None) -> Mapping[str, str]:
    """Return a request's headers with the token, if there is one."""
    return {**headers, "Authorization": f"Bearer {token}"} if token else headers


class AuthorisedTransport:
    """Adds a credential to the requests of another transport, and repeats one once if a node asks for a key's token.

    ``cluster_id`` is the only cluster to sign for, if the caller has named one.
    """

    def __init__(
        self,
        inner: Transport,
        credential: ReadCredential,
        clock: ClientClock | None = None,
        cluster_id: str | None = None,
    ) -> None:
        self._inner = inner
        self._credential = credential
        self._clock = clock or SystemClientClock()
        self._cluster_id = cluster_id

    async def request(
        self, method: str, url: str, *, headers: Mapping[str, str], body: bytes | None, timeout: float
    ) -> HttpReply:
        tokens = self._credential
        is_read = method == "GET"
        if not isinstance(tokens, KeyTokens):
            return await self._inner.request(
                method, url, headers=add_token(headers, tokens), body=body, timeout=timeout
            )
        if url.endswith(PROBE_PATH if is_read else _PROPOSAL_PATHS):  # these need no token
            return await self._inner.request(method, url, headers=headers, body=body, timeout=timeout)
        deadline = self._clock.monotonic() + timeout
        sent = tokens.get_current()
        reply = await self._inner.request(method, url, headers=add_token(headers, sent), body=body, timeout=timeout)
        may_repeat = is_read or (reply.status in DENIED_STATUSES and _SECONDS_HEADER in reply.headers)
        if not may_repeat or (new := self._answer(tokens, reply)) is None or new.text == sent:
            return reply
        timeout = max(0.01, deadline - self._clock.monotonic())
        reply = await self._inner.request(method, url, headers=add_token(headers, new.text), body=body, timeout=timeout)
        if reply.status not in DENIED_STATUSES:
            tokens.keep(new)
        return reply

    async def lines(self, url: str, *, headers: Mapping[str, str], idle: float) -> AsyncIterator[bytes]:
        tokens = self._credential
        try:
            async for line in self._inner.lines(url, headers=add_token(headers, get_current_token(tokens)), idle=idle):
                yield line
        except StreamRefused as refusal:
            if not isinstance(tokens, KeyTokens) or (new := self._answer(tokens, refusal.reply)) is None:
                raise
        else:
            return
        is_kept = False
        async for line in self._inner.lines(url, headers=add_token(headers, new.text), idle=idle):
            if not is_kept:
                tokens.keep(new)
                is_kept = True
            yield line

    async def close(self) -> None:
        await self._inner.close()

    def _answer(self, tokens: KeyTokens, reply: HttpReply) -> SignedToken | None:
        responder = reply.headers.get(CLUSTER_HEADER)
        if responder and self._cluster_id not in (None, responder):
            return None
        return tokens.answer(reply, self._cluster_id)
