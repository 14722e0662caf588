"""Looks up host names, and keeps the last good answer for each, so that a running program does not depend on DNS.

A lookup may hang for half a minute. So it runs in a daemon thread, where it delays neither the disk work in the event
loop's threads nor the program's exit. It goes on when its callers give up, and its answer serves their next attempt.
The whole process shares the answers, and runs at most one lookup for a name at a time.
"""

import asyncio
import os
import socket
import threading
import time
from concurrent.futures import Future
from contextlib import suppress
from functools import lru_cache
from ipaddress import ip_address
from typing import TYPE_CHECKING, NamedTuple, cast

if TYPE_CHECKING:
    from aiohttp.abc import AbstractResolver, ResolveResult

FIRST_ANSWER_SECONDS = 20.0
"""A name without known addresses is waited for this long, which is enough to get past two silent name servers."""
SLOW_ANSWER_SECONDS = 1.5
"""Once a lookup has taken this long, callers use the name's last known addresses."""
FRESH_ANSWER_SECONDS = 0.2
"""They wait only this long if the name's last lookup has failed, or was slower still."""
DENIED_SECONDS_MAX = 600.0
"""Once DNS has said for this long that a name does not exist, its addresses are given up: others may have them now."""
CACHE_SECONDS = 1
"""aiohttp may reuse addresses for this long. With its default, old ones would outlast a late answer by ten seconds."""
KEPT_NAMES_MAX = 16_384


class _Lookup(NamedTuple):
    started_at: float
    process: int
    finished: Future[None]

    @property
    def is_running(self) -> bool:
        """Return whether an answer may still come. A forked process does not inherit the lookup's thread."""
        return self.process == os.getpid() and not self.finished.done()


class _HostName:
    """Holds a name's last known addresses, its newest lookup, and the error of the last finished lookup."""

    def __init__(self, host: str) -> None:
        self._host = host
        self.addresses: tuple[str, ...] = ()
        self.error: Exception | None = None
        self.lookup: _Lookup | None = None
        self.was_answered_in_time = False
        self._denied_since: float | None = None

    def ensure_lookup(self) -> _Lookup:
        """Return the running lookup, and start one if there is none."""
        if self.lookup is None or not self.lookup.is_running:
            finished: Future[None] = Future()
            finished.set_running_or_notify_cancel()  # so that a caller who gives up cannot cancel it
            threading.Thread(target=self._look_up, args=[finished], name="swoosh-names", daemon=True).start()
            self.lookup = _Lookup(time.monotonic(), os.getpid(), finished)
        return self.lookup

    def _look_up(self, finished: Future[None]) -> None:
        started_at = time.monotonic()
        try:
            found = socket.getaddrinfo(self._host, 0, type=socket.SOCK_STREAM, flags=socket.AI_ADDRCONFIG)
            self.addresses = tuple(dict.fromkeys(_format_address(*each[4]) for each in found))
            self.error = None
            self._denied_since = None
        except Exception as error:
            self.error = error
            if is_name_denied(error):
                self._denied_since = self._denied_since or started_at
                if started_at - self._denied_since > DENIED_SECONDS_MAX:
                    self.addresses = ()
        self.was_answered_in_time = self.error is None and time.monotonic() - started_at < SLOW_ANSWER_SECONDS
        finished.set_result(None)


_get_name = lru_cache(KEPT_NAMES_MAX)(_HostName)


def _format_address(host: object, _port: object, _flow: object = 0, interface: object = 0) -> str:
    return f"{host}%{interface}" if interface else str(host)


def is_name_denied(error: Exception) -> bool:
    """Return whether a lookup has failed because DNS says that the name has no address."""
    return isinstance(error, OSError) and error.errno in (socket.EAI_NONAME, socket.EAI_NODATA)


async def resolve_host(
    host: str, first_answer_seconds: float = FIRST_ANSWER_SECONDS, *, is_urgent: bool = False
) -> list[str]:
    """Return the IP addresses of ``host``. If DNS is slow or fails, return the last known ones.

    ``is_urgent`` waits for no slow answer. It is for callers that verify whom they have reached, and soon try again.
    Raise as `socket.getaddrinfo` does if none are known, and none are found within ``first_answer_seconds``.
    """
    with suppress(ValueError):
        return [str(ip_address(host))]
    name = _get_name(host)
    lookup = name.ensure_lookup()
    patience = SLOW_ANSWER_SECONDS if name.was_answered_in_time and not is_urgent else FRESH_ANSWER_SECONDS
    seconds = lookup.started_at + patience - time.monotonic() if name.addresses else first_answer_seconds
    if seconds > 0:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await asyncio.wrap_future(lookup.finished)
    error = name.error
    if name.addresses:
        return list(name.addresses)
    raise error.with_traceback(None) if error else socket.gaierror(socket.EAI_AGAIN, "no name server has answered yet")


async def wait_for_first_answer(host: str) -> None:
    """Give the lookup of ``host`` its own time, before a request that is sent only once. That reports any failure."""
    with suppress(OSError, UnicodeError):
        await resolve_host(host)


async def look_up_current_addresses(host: str) -> list[str]:
    """Return the IP addresses that DNS has for ``host`` now. Raise as `socket.getaddrinfo` does."""
    name = _get_name(host)
    await asyncio.wrap_future(name.ensure_lookup().finished)
    if error := name.error:
        raise error
    return list(name.addresses)


def describe_lookup_error(host: str, error: Exception) -> str:
    """Say that the lookup of ``host`` has failed with ``error``, and what to do."""
    reason = getattr(error, "strerror", None) or error
    return f"the DNS lookup of {host} failed ({reason}); check the name and the name servers"


def add_lookup_problem(message: str, host: str) -> str:
    """Return the ``message`` of a failed connection to ``host``, and add a slow or failed lookup as a likely cause."""
    name = _get_name(host)
    if error := name.error:
        problem = describe_lookup_error(host, error)
    elif name.lookup is not None and name.lookup.is_running:
        problem = f"DNS has not answered for {host} yet; check the name servers"
    else:
        return message
    return f"{message}; its last known address was used, since {problem}" if name.addresses else f"{message}; {problem}"


def build_resolve_result(host: str, ip: str, port: int) -> ResolveResult:
    """Describe one address of ``host`` as aiohttp expects it from a resolver."""
    family = socket.AF_INET6 if ":" in ip else socket.AF_INET
    flags = socket.AI_NUMERICHOST | socket.AI_NUMERICSERV
    return {"hostname": host, "host": ip, "port": port, "family": family, "proto": 0, "flags": flags}


class _AiohttpResolver:
    """Implements aiohttp's `AbstractResolver` without inheriting from it, because loading aiohttp is slow."""

    async def resolve(self, host: str, port: int = 0, family: int = socket.AF_UNSPEC) -> list[ResolveResult]:
        results = [build_resolve_result(host, address, port) for address in await resolve_host(host)]
        return [each for each in results if family in (socket.AF_UNSPEC, each["family"])]

    async def close(self) -> None:
        """Do nothing, since the answers belong to the process."""


def build_dns_resolver() -> AbstractResolver:
    """Build a resolver for aiohttp that uses `resolve_host`."""
    return cast("AbstractResolver", _AiohttpResolver())
