"""Finds agents that listen for offers and never register, at the addresses and DNS names in `whoosh.discover`.

What is found is not replicated: a new leader looks the names up again. An agent enters the state only when it claims
something, because only then is its id known.

If DNS says that a name has no records, its agents are gone. If DNS does not answer, the agents found before are kept.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

import structlog

from cluster.network.outbound import Blocked, NoSuchName, Outbound, Unreachable
from cluster.providers.task_pool import TaskPool
from cluster.providers.whoosh_settings import base_of
from cluster.runtime.clock import Clock, within

REFRESH_SECONDS, TIMEOUT_SECONDS = 5.0, 15.0

_log = structlog.get_logger(__name__)


class AgentDiscovery:
    """The agents that one leader has found.

    Attributes:
        endpoints: their base URLs, sorted.
        faults: why the last lookup failed, for each entry where it did.
    """

    def __init__(self, entries: Sequence[str], outbound: Outbound) -> None:
        self._outbound = outbound
        self._found = {entry: [base] for entry in entries if (base := base_of(entry))}
        self._names = [entry for entry in entries if entry not in self._found]
        self.endpoints: list[str] = []
        self.faults: dict[str, str] = {}
        self._publish()

    def refresh(self, pool: TaskPool, clock: Clock) -> None:
        """Start the lookups that are due. Each runs by itself, so that a slow one delays no other."""
        pool.collect()
        for entry in self._names:
            pool.begin(entry, partial(self._look_up, entry, clock))

    async def _look_up(self, entry: str, clock: Clock) -> float:
        """Update the agents of one `host:port`. Returns the seconds until the next lookup."""
        try:
            addresses = await within(clock, TIMEOUT_SECONDS, self._outbound.resolve(entry))
        except NoSuchName:
            self._found[entry] = []
            self._failed(entry, "the name does not resolve; start the agents, or correct whoosh.discover")
        except Blocked as error:
            self._failed(entry, str(error))
        except (Unreachable, TimeoutError) as error:
            reason = str(error) or f"no answer within {TIMEOUT_SECONDS:g} s"
            self._failed(entry, f"the name cannot be resolved ({reason}); check whoosh.discover and this node's DNS")
        else:
            self._found[entry] = [f"http://{address}" for address in addresses]
            self.faults.pop(entry, None)
        self._publish()
        return REFRESH_SECONDS

    def _failed(self, entry: str, reason: str) -> None:
        if entry not in self.faults:  # log an outage once, not at every lookup
            _log.warning("agents cannot be looked up", name=entry, reason=reason)
        self.faults[entry] = reason

    def _publish(self) -> None:
        now, before = {each for found in self._found.values() for each in found}, set(self.endpoints)
        if now != before:
            _log.info("agents discovered", total=len(now), new=sorted(now - before), gone=sorted(before - now))
        self.endpoints = sorted(now)
        self._outbound.allow_agents(self.endpoints)
