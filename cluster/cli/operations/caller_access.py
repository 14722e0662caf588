"""Finds out whether callers can reach and trust a new node in the same ways as the cluster's current members.

Only a caller can find that out. So `swoosh member change` contacts each node from the operator's machine, in every way
that works for a current member: plain HTTP, TLS with the trusted authorities, and TLS with a pinned key. Where
only a balancer can be reached, it asks each new node through that, and compares only whether it offers TLS.
"""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from typing import Any

from cluster.cli.common.connection import CommandConnection
from cluster.cli.operations.health_survey import fetch_health_of_endpoints, fetch_health_of_members
from swoosh.client import Client, ClientError, Policy, Rejected, pins
from swoosh.outcome import Code

RESPONSE_TIMEOUT_SECONDS = 5.0
_PLAIN = "http://"
_TLS = "https://"


async def is_only_balancer_reachable(cluster_id: str, endpoints: Sequence[str], nodes: Sequence[str]) -> bool:
    """Return whether the cluster responds at ``endpoints``, but at none of the ``nodes``' own URLs in any way."""
    ways = _list_ways(endpoints, has_tls=True)
    if set(endpoints) & set(nodes) or any(await asyncio.gather(*(_fetch_health_responses(way, nodes) for way in ways))):
        return False
    return bool((await fetch_health_of_endpoints(endpoints, RESPONSE_TIMEOUT_SECONDS, cluster_id=cluster_id)).reports)


async def find_problems_behind_balancer(
    connection: CommandConnection, new: Collection[str], *, has_tls: bool
) -> dict[str, str]:
    """Return why a balancer could not use each of the ``new`` nodes like the present members, by node id."""
    found = await fetch_health_of_members(connection, with_joining=True)
    problems = {}
    for node in new:
        if node not in found.reports:
            problems[node] = found.silent.get(node, "it does not answer through the other nodes")
        elif has_tls and not found.reports[node].get("caller_certificate_until"):
            problems[node] = "unlike the present members, it has no certificate for callers"
    return problems


def _list_ways(endpoints: Collection[str], *, has_tls: bool) -> list[str]:
    pinned = [f"{_TLS}{pin}@" for pin in dict.fromkeys(map(pins.extract_pin, endpoints)) if pin]
    return [_PLAIN, *([_TLS, *pinned] if has_tls else ())]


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
    ways = _list_ways(endpoints, has_tls=has_tls)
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
