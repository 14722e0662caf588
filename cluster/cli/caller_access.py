"""Finds out whether callers can reach and trust a new node as they do the present members.

Only a caller can tell that, so `swoosh member change` asks each node from the operator's machine, in every way that
works for a present member: plain HTTP, TLS with the trusted authorities, and TLS with a pinned key.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping
from typing import Any

from swoosh.client import Client, ClientError, Policy, Rejected, pins
from swoosh.outcome import Code

ANSWER_SECONDS = 5.0
_PLAIN, _TLS = "http://", "https://"


async def find_access_problems(
    cluster_id: str, present: Collection[str], new: Mapping[str, str], endpoints: Collection[str], *, has_tls: bool
) -> dict[str, str]:
    """Return why callers could not use each new node that they could not use.

    Args:
        present: the URLs of the present members.
        new: the URL of each new node.
        endpoints: the addresses that the operator uses, which may have pins.
        has_tls: whether the present members have a certificate for callers.
    """
    pinned = [f"{_TLS}{pin}@" for pin in dict.fromkeys(map(pins.extract_pin, endpoints)) if pin]
    ways = [_PLAIN, *([_TLS, *pinned] if has_tls else ())]
    baselines = await asyncio.gather(*(_ask_all(way, present) for way in ways))
    working = {way: answers for way, answers in zip(ways, baselines, strict=True) if answers}
    if has_tls and working.keys() <= {_PLAIN}:
        working[_TLS] = []
    problems: dict[str, str] = {}
    for node, url in new.items():
        for way, expected in (working or {_PLAIN: []}).items():
            answer = await _ask(way, url)
            if isinstance(answer, Rejected) and expected and all(isinstance(each, Rejected) for each in expected):
                continue  # the present members do not answer to their own names either
            if isinstance(answer, ClientError):
                problems.setdefault(node, str(answer).removeprefix("no answer to /health: "))
            elif (answer.get("cluster_id"), answer.get("node")) != (cluster_id, node):
                problems.setdefault(node, f"another node answers at {url}")
    return problems


async def _ask_all(way: str, urls: Collection[str]) -> list[dict[str, Any] | Rejected]:
    """Return the responses of those nodes that can be reached in this way."""
    answers = await asyncio.gather(*(_ask(way, url) for url in urls))
    return [
        each
        for each in answers
        if isinstance(each, dict) or (isinstance(each, Rejected) and each.code == Code.NOT_AUTHORISED)
    ]


async def _ask(way: str, url: str) -> dict[str, Any] | ClientError:
    once = Policy(budget=ANSWER_SECONDS, attempt=ANSWER_SECONDS, pause_min=2 * ANSWER_SECONDS)
    async with Client(way + pins.strip_pin(url).partition("://")[2], policy=once) as client:
        try:
            return dict(await client.health())
        except ClientError as error:
            return error
