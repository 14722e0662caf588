"""Defines the parts of WHOOSH that are switched separately, and decides whether WHOOSH or this cluster answers a
call.
"""

from __future__ import annotations

from typing import Literal, get_args

from swoosh import log_time
from swoosh.machine import Machine

PartName = Literal["council", "ingestion", "execution"]
WHOOSH_PARTS: tuple[PartName, ...] = get_args(PartName)

RoutingMode = Literal["legacy", "shadow", "swoosh"]
"""With `legacy`, WHOOSH answers.

With `shadow`, WHOOSH answers and the call is compared. With `swoosh`, SWOOSH answers and forwards the change to WHOOSH,
so that the switch can be undone.
"""

_PART_BY_PATH_PREFIX: tuple[tuple[str, PartName], ...] = (
    ("/api/v1/tasks/ingest", "ingestion"),
    ("/webhooks/", "ingestion"),
    ("/api/v1/tasks", "execution"),
    ("/api/v1/projects", "council"),
    ("/api/v1/opportunities/", "council"),
    ("/api/v1/councils/", "council"),
    ("/api/v1/teams/", "council"),
    ("/api/v1/agents", "council"),
    ("/api/v1/bootstrap-peers", "council"),
    ("/api/v1/topology", "council"),
    ("/api/v1/assignments/", "council"),
)
"""Pairs each path prefix with the part that it belongs to. The first match wins."""


def find_part_for_path(path: str) -> PartName | None:
    """Return the part that a path of WHOOSH belongs to.

    Return None for paths that SWOOSH does not replace, such as logins.
    """
    if path.endswith("/submissions"):
        return "execution"
    return next((part for begins, part in _PART_BY_PATH_PREFIX if path.startswith(begins)), None)


def get_routing_mode(machine: Machine, part: PartName | None, now_ms: int) -> RoutingMode:
    """Return how the calls of a part are routed now. Calls that belong to no part stay with WHOOSH."""
    if part is None:
        return "legacy"
    flag = machine.registry.cluster.flags.values.get(f"route.{part}")
    route: RoutingMode = "swoosh" if flag is None else flag.value  # type: ignore[assignment] # the guard flag_sound
    return "shadow" if route == "swoosh" and get_bypass_end_ms(machine, now_ms) else route


def get_bypass_end_ms(machine: Machine, now_ms: int) -> int:
    """Return the time until which all calls go to WHOOSH, in milliseconds since 1970. Return 0 if there is no
    bypass.
    """
    flag = machine.registry.cluster.flags.values.get("bypass")
    if flag is None or flag.value != "on" or not log_time.has_clock_accepted_transition(machine.chart):
        return 0
    return flag.expires_ms if now_ms < flag.expires_ms else 0
