"""Finds agents that listen for council offers and never register, at the addresses and DNS names in `whoosh.discover`.

The results are not replicated, so a new leader looks the names up again. An agent enters the replicated state only when
it claims a role or a task, because only then is its id known.

If DNS says that a name has no records, the agents at that name are dropped. If DNS does not answer, the agents that
were found before are kept.
"""

from collections.abc import Sequence
from functools import partial

import structlog

from cluster.network.outbound import HostNotFoundError, OutboundBlocked, OutboundClient, UnreachableError
from cluster.providers.task_pool import ProviderTaskPool
from cluster.providers.whoosh_settings import parse_base_url
from cluster.runtime.clock import Clock, run_with_timeout

REFRESH_SECONDS = 5.0
TIMEOUT_SECONDS = 15.0

_log = structlog.get_logger(__name__)


class AgentDiscovery:
    """Finds agents through DNS, and keeps their addresses while this node is the leader.

    ``endpoints`` lists the base URLs of the agents, sorted. ``lookup_errors`` holds the reason for each configured
    entry whose last lookup failed.
    """

    def __init__(self, entries: Sequence[str], outbound: OutboundClient) -> None:
        self._outbound = outbound
        self._endpoints_by_entry = {entry: [base] for entry in entries if (base := parse_base_url(entry))}
        self._names = [entry for entry in entries if entry not in self._endpoints_by_entry]
        self.endpoints: list[str] = []
        self.lookup_errors: dict[str, str] = {}
        self._update_endpoints()

    def start_due_lookups(self, pool: ProviderTaskPool, clock: Clock) -> None:
        """Start the DNS lookups that are due. Each runs in its own task, so that a slow lookup delays no other."""
        pool.remove_finished_tasks()
        for entry in self._names:
            pool.start_if_due(entry, partial(self._resolve_entry, entry, clock))

    async def _resolve_entry(self, entry: str, clock: Clock) -> float:
        """Resolve one `host:port` entry and update its agents. Return the seconds until the next lookup."""
        try:
            addresses = await run_with_timeout(clock, TIMEOUT_SECONDS, self._outbound.resolve_address(entry))
        except HostNotFoundError:
            self._endpoints_by_entry[entry] = []
            self._record_failure(entry, "the name does not resolve; start the agents, or correct whoosh.discover")
        except OutboundBlocked as error:
            self._record_failure(entry, str(error))
        except (UnreachableError, TimeoutError) as error:
            reason = str(error) or f"no answer within {TIMEOUT_SECONDS:g} s"
            self._record_failure(
                entry, f"the name cannot be resolved ({reason}); check whoosh.discover and this node's DNS"
            )
        else:
            self._endpoints_by_entry[entry] = [f"http://{address}" for address in addresses]
            self.lookup_errors.pop(entry, None)
        self._update_endpoints()
        return REFRESH_SECONDS

    def _record_failure(self, entry: str, reason: str) -> None:
        if entry not in self.lookup_errors:  # log an outage once, not at every lookup
            _log.warning("agents cannot be looked up", name=entry, reason=reason)
        self.lookup_errors[entry] = reason

    def _update_endpoints(self) -> None:
        current = {each for endpoints in self._endpoints_by_entry.values() for each in endpoints}
        previous = set(self.endpoints)
        if current != previous:
            _log.info(
                "agents discovered", total=len(current), new=sorted(current - previous), gone=sorted(previous - current)
            )
        self.endpoints = sorted(current)
        self._outbound.set_discovered_agents(self.endpoints)
