"""Defines the parts of WHOOSH's API that can be switched to SWOOSH separately, and decides whether WHOOSH or this
cluster answers a call.
"""

from typing import Literal, get_args

from swoosh import log_time
from swoosh.machine import Machine

WhooshPartName = Literal["council", "ingestion", "execution"]
WHOOSH_PARTS: tuple[WhooshPartName, ...] = get_args(WhooshPartName)

RoutingMode = Literal["legacy", "shadow", "swoosh"]
"""Says which system answers the calls of a part of WHOOSH's API.

With `legacy`, WHOOSH answers. With `shadow`, WHOOSH answers, and SWOOSH's result for the call is compared with
WHOOSH's. With `swoosh`, SWOOSH answers and forwards the change to WHOOSH, so that the switch can be undone.
"""

AGENT_PATH_PREFIX = "/api/v1/agents/"
"""Is the prefix of the routes for agents.

Changes on these routes go to both SWOOSH and WHOOSH, because either system may ask agents to join councils, and so must
know the agents.
"""

_PART_BY_PATH_PREFIX: tuple[tuple[str, WhooshPartName], ...] = (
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
"""Pairs each path prefix of WHOOSH's API with the part of the API that it belongs to. The first matching prefix
wins.
"""


def find_api_part_for_path(path: str) -> WhooshPartName | None:
    """Return the part of WHOOSH's API (council, ingestion or execution) to which ``path`` belongs.

    Return None for paths that SWOOSH does not replace, such as logins.
    """
    if path.endswith("/submissions"):
        return "execution"
    return next((part for begins, part in _PART_BY_PATH_PREFIX if path.startswith(begins)), None)


def get_routing_mode(machine: Machine, part: WhooshPartName | None, now_ms: int) -> RoutingMode:
    """Return the routing mode that says which system now answers the calls of ``part`` of WHOOSH's API.

    If ``part`` is None, WHOOSH answers.
    """
    if part is None:
        return "legacy"
    flag = machine.registry.cluster.flags.values.get(f"route.{part}")
    route: RoutingMode = "swoosh" if flag is None else flag.value  # type: ignore[assignment] # the guard flag_sound
    return "shadow" if route == "swoosh" and get_bypass_end_ms(machine, now_ms) else route


def get_bypass_end_ms(machine: Machine, now_ms: int) -> int:
    """Return the end of the current bypass, during which WHOOSH answers all calls, in milliseconds since 1970.

    Return 0 if no bypass is active.
    """
    flag = machine.registry.cluster.flags.values.get("bypass")
    if flag is None or flag.value != "on" or not log_time.has_clock_accepted_transition(machine.chart):
        return 0
    return flag.expires_ms if now_ms < flag.expires_ms else 0
