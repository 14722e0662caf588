"""Finds out whether callers can reach and trust a new node in the same ways as the cluster's current members.

Only a caller can find that out. So `swoosh member change` contacts each node from the operator's machine, in every way
that works for a current member: plain HTTP, TLS with the trusted authorities, and TLS with a pinned key.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping
from typing import Any

from swoosh.client import Client, ClientError, Policy, Rejected, pins
from swoosh.outcome import Code

RESPONSE_TIMEOUT_SECONDS = 5.0
_PLAIN, _TLS = "http://", "https://"


async def find_caller_access_problems(
    cluster_id: str, present: Collection[str], new: Mapping[str, str], endpoints: Collection[str], *, has_tls: bool
) -> dict[str, str]:
    """Test whether callers can reach and trust each new node.

    Return the reason for each node that fails the test, by node id.

    Args:
        present: Lists the URLs of the cluster's current members.
        new: Maps each new node to its URL.
        endpoints: Lists the addresses that the operator uses, which may contain pinned keys.
        has_tls: Says whether the current members have a certificate for callers.
    """
    pinned = [f"{_TLS}{pin}@" for pin in dict.fromkeys(map(pins.extract_pin, endpoints)) if pin]
    ways = [_PLAIN, *([_TLS, *pinned] if has_tls else ())]
    baselines = await asyncio.gather(*(_fetch_health_responses(way, present) for way in ways))
    working = {way: answers for way, answers in zip(ways, baselines, strict=True) if answers}
    if has_tls and working.keys() <= {_PLAIN}:
        working[_TLS] = []
    problems: dict[str, str] = {}
    for node, url in new.items():
        for way, expected in (working or {_PLAIN: []}).items():
            answer = await _fetch_health_or_error(way, url)
            if isinstance(answer, Rejected) and expected and all(isinstance(each, Rejected) for each in expected):
                continue  # the present members do not answer to their own names either
            if isinstance(answer, ClientError):
                problems.setdefault(node, str(answer).removeprefix("the request failed: "))
            elif (answer.get("cluster_id"), answer.get("node")) != (cluster_id, node):
                problems.setdefault(node, f"another node answers at {url}")
    return problems


async def _fetch_health_responses(way: str, urls: Collection[str]) -> list[dict[str, Any] | Rejected]:
    """Request the health report of the nodes at ``urls``, and return the responses of the nodes that can be reached.

    ``way`` is the URL prefix to use, which selects plain HTTP, TLS, or TLS with a pinned key.
    """
    answers = await asyncio.gather(*(_fetch_health_or_error(way, url) for url in urls))
    return [
        each
        for each in answers
        if isinstance(each, dict) or (isinstance(each, Rejected) and each.code == Code.NOT_AUTHORISED)
    ]


async def _fetch_health_or_error(way: str, url: str) -> dict[str, Any] | ClientError:
    once = Policy(
        budget=RESPONSE_TIMEOUT_SECONDS, attempt=RESPONSE_TIMEOUT_SECONDS, pause_min=2 * RESPONSE_TIMEOUT_SECONDS
    )
    async with Client(way + pins.strip_pin(url).partition("://")[2], policy=once) as client:
        try:
            return dict(await client.health())
        except ClientError as error:
            return error
