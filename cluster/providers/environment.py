"""Environments: the leader carries out committed saga steps through the effect receiver, and watches running
environments.

If committed state says REQUESTED or REVERTING, the leader sends the request to the receiver, again and again under the
same name, until the receiver answers with a receipt. It then proposes the receipt under the node's key. So the next
leader can continue at the same point, and a receiver that knows the name does nothing twice. Each call carries the term
and the log index at which the step was committed: a receiver refuses calls that are older than any it has seen
(docs/reference/effect-hooks.md).

The receiver is asked only about the health of assets. A project without assets is none of its business.

No answer means "unknown", and an answer outside the protocol is an error; neither counts as progress. This module must
never decide to provision or revert something: proposers sign those decisions.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import Any, Literal, TypeVar
from urllib.parse import quote

import msgspec

from cluster.network.outbound import Call, Outside, Reply
from cluster.providers import lenient
from cluster.providers.provider import OVERTAKEN, Leadership, Provider, fact_refused
from cluster.providers.system import Host, System, is_http_url
from cluster.providers.task_pool import TaskPool, Trouble
from cluster.runtime import exits
from cluster.runtime.randomness import Entropy
from cluster.runtime.section import AtLeastOne, SealedFile
from swoosh import canonical
from swoosh.catalog import Registry
from swoosh.errors import UNREADABLE
from swoosh.facts import Known
from swoosh.guards import asset_in_flight
from swoosh.hashing import digest
from swoosh.inputs import Count, check_hashes
from swoosh.outcome import Accepted, Refused
from swoosh.proposal import STEWARD_KEY
from swoosh.regions.environment import POOL
from swoosh.state import Asset, ProjectRegions

LOOK_SECONDS = 0.05
PROJECTS_AT_A_LOOK = 200
AGAIN_SECONDS = 1.0
"""The pause after "still in progress", and after a receipt that did not get into the log."""
FACT_LIFE_MS = 120_000
WITHDRAWN_FACT_LIFE_MS = 1_000
"""A fact cannot be deleted. To withdraw one, the leader reports it again with this short life."""
LOOKS_UNTIL_BELIEVED = 3
"""A changed health must be seen this many times in a row before it is reported, so that short changes are ignored."""

_ANSWERS = {"REQUESTED": "ENVIRONMENT_EFFECT_CONFIRMED", "REVERTING": "ENVIRONMENT_EFFECT_REVERTED"}
_ACTIONS = {"REQUESTED": "provision", "REVERTING": "revert"}
_CHECKED_PHASES = ("HEALTHCHECK", "READY", "DEGRADED")

T = TypeVar("T")
Job = Callable[[Leadership, str], Awaitable[float]]
"""Does something for one project, and returns the seconds until it may be due again."""


class Hook(System, frozen=True):
    """The effect receiver: your service that creates and removes a project's assets, such as virtual machines."""

    url: str = ""
    """URL of the effect receiver; without it, environments are not provisioned."""
    token: SealedFile = ""
    """Sealed file with the bearer token for the receiver."""
    timeout_ms: AtLeastOne = 5_000
    """Longest time one call to the receiver may take."""
    every_ms: AtLeastOne = 5_000
    """Time between two requests for the receiver's capacity and health."""
    cluster_id: str = ""
    """The `cluster_id` to send to the receiver; by default this cluster's. After a restore, set the old cluster's id,
    so that the receiver does not repeat its effects."""

    def faults(self) -> Iterator[str]:
        if self.url and not is_http_url(self.url):
            yield "environment.url: expected http(s)://host, without a password"

    def providers(self, host: Host) -> Iterator[Provider]:
        if self.url:
            yield Environments(self, host.outside, host.entropy)


class Receipt(msgspec.Struct, frozen=True):
    """A receiver's answer once an effect is in place, or reverted."""

    receipt: str

    def __post_init__(self) -> None:
        check_hashes("receipt", self.receipt)


class Free(msgspec.Struct, frozen=True):
    """The capacity that a receiver has left."""

    units_free: Count


class Condition(msgspec.Struct, frozen=True):
    """The health of a project's environment."""

    status: Literal["green", "amber", "red"]
    detail: str = ""


class Environments:
    """Works with one effect receiver, for all projects."""

    name = "environment"

    def __init__(self, hook: Hook, outside: Outside, entropy: Entropy) -> None:
        self._hook, self._outside, self._entropy = hook, outside, entropy
        self._unseen: list[str] = []
        self._doubts: dict[str, int] = {}
        self.trouble: str | None = None

    async def run(self, leadership: Leadership) -> None:
        """Carry out steps and check environments, until cancelled."""
        pool = TaskPool(leadership.clock, self._entropy)
        self._unseen, self._doubts = [], {}
        try:
            while True:
                pool.collect()
                if leadership.caught_up:  # before that, a step that is already done may look due
                    self._look(leadership, pool)
                self.trouble = pool.trouble
                await leadership.clock.sleep(LOOK_SECONDS)
        finally:
            pool.cancel()

    def _look(self, leadership: Leadership, pool: TaskPool) -> None:
        """Start the tasks that are due, for a few projects at a time."""
        pool.begin("capacity", partial(self._capacity, leadership))
        ids = self._unseen or leadership.machine.project_ids()
        self._unseen = ids[PROJECTS_AT_A_LOOK:]
        for project_id in ids[:PROJECTS_AT_A_LOOK]:
            regions = _alive(leadership, project_id)
            due = {
                f"effect of {project_id}": self._effect if regions and asset_in_flight(regions.environment) else None,
                f"health of {project_id}": self._health_job(leadership, project_id, regions) if regions else None,
            }
            for name, job in due.items():
                if job is None:
                    pool.forget(name)
                else:
                    pool.begin(name, partial(job, leadership, project_id))

    # --- effects ------------------------------------------------------------------------------------------------------

    async def _effect(self, leadership: Leadership, project_id: str) -> float:
        """Carry out the current step and propose its receipt."""
        step = _in_flight(leadership, project_id)
        if step is None:
            return 0.0
        exits.failpoint("effect.committed")
        receipt = await self._carry_out(leadership, project_id, *step)
        exits.failpoint("effect.answered")
        if receipt is None:
            return AGAIN_SECONDS
        answered = await self._propose(leadership, project_id, *step, receipt)
        exits.failpoint("effect.proposed")
        return 0.0 if answered else AGAIN_SECONDS

    async def _carry_out(self, leadership: Leadership, project_id: str, name: str, asset: Asset) -> str | None:
        """Ask the receiver to carry out the step. Returns the receipt, or None while the receiver is still working."""
        cluster_id = self._hook.cluster_id or leadership.machine.cluster_id
        request = {
            "cluster_id": cluster_id,
            "project": project_id,
            "asset": name,
            "kind": asset.kind,
            "units": asset.units,
            "effect": effect_id(cluster_id, project_id, name, asset),
            "action": _ACTIONS[asset.state],
            "term": leadership.term,
            "index": asset.index,
        }
        reply = await self._ask("POST", "/effects", project_id, canonical.encode(request))
        if reply.status == 202:
            return None
        if reply.status == 409:
            raise Trouble(f"asset {name} is fenced: a later leader has already called: {_text(reply)}")
        return _decode(reply, Receipt).receipt

    async def _propose(self, leadership: Leadership, project_id: str, name: str, asset: Asset, receipt: str) -> bool:
        """Propose a receipt. Returns whether it is in the log; if not, the same request and proposal are repeated."""
        project = leadership.machine.project(project_id)
        if project is None or _in_flight(leadership, project_id) != (name, asset):
            return True
        transition, epoch = _ANSWERS[asset.state], project.regions.epoch.get("Environment", 0)
        inputs = {"asset": name, "effect": asset.effect, "receipt": receipt}
        item = leadership.proposal(project, transition, inputs, key=f"{STEWARD_KEY}{transition}:{epoch}")
        (answer,) = await leadership.submit([item])
        if isinstance(answer, Refused) and answer.code not in OVERTAKEN:
            raise Trouble(f"{transition} for asset {name} is refused: {answer.code}: {'; '.join(answer.reasons)}")
        return isinstance(answer, Accepted)

    # --- capacity and health ------------------------------------------------------------------------------------------

    async def _capacity(self, leadership: Leadership) -> float:
        free = _decode(await self._ask("GET", "/capacity"), Free)
        return await self._say(leadership, "capacity", POOL, {"units_free": free.units_free})

    def _health_job(self, leadership: Leadership, project_id: str, regions: ProjectRegions) -> Job | None:
        """Choose what is to be done about a project's health, if anything."""
        if regions.environment.assets:
            return self._health if regions.environment.phase in _CHECKED_PHASES else None
        held = leadership.registry.fact("health", project_id)
        if held is not None and held.expires_at > leadership.now_ms and is_from_receiver(leadership.registry, held):
            return self._withdraw
        return None

    async def _withdraw(self, leadership: Leadership, project_id: str) -> float:
        """End what the receiver said about a project that has no assets now. Guards would go on reading it."""
        held = leadership.registry.fact("health", project_id)
        if held is not None:
            short = leadership.fact("health", project_id, held.body, lives_ms=WITHDRAWN_FACT_LIFE_MS)
            (answer,) = await leadership.submit([short])
            if (trouble := fact_refused("health", answer)) is not None:
                raise Trouble(trouble)
        return 2 * WITHDRAWN_FACT_LIFE_MS / 1000

    async def _health(self, leadership: Leadership, project_id: str) -> float:
        seen = _decode(await self._ask("GET", f"/health/{quote(project_id, safe='')}", project_id), Condition)
        body = {"status": seen.status, "detail": lenient.clean(seen.detail)[:200]}
        held = leadership.registry.fact("health", project_id)
        if held is not None and held.expires_at > leadership.now_ms:
            self._doubts[project_id] = 0 if held.body["status"] == seen.status else self._doubts.get(project_id, 0) + 1
            if 0 < self._doubts[project_id] < LOOKS_UNTIL_BELIEVED:
                return self._hook.every_ms / 1000
            if self._doubts[project_id] == 0:
                body = held.body  # only a change updates the detail, or each new wording would make an entry
        self._doubts.pop(project_id, None)
        return await self._say(leadership, "health", project_id, body)

    async def _say(self, leadership: Leadership, kind: str, subject: str, body: dict[str, Any]) -> float:
        answer = await leadership.observe(kind, subject, body, lives_ms=FACT_LIFE_MS)
        if (trouble := fact_refused(kind, answer)) is not None:
            raise Trouble(trouble)
        return self._hook.every_ms / 1000

    # --- the receiver -------------------------------------------------------------------------------------------------

    async def _ask(self, method: str, path: str, project: str | None = None, body: bytes | None = None) -> Reply:
        headers = {"Accept": "application/json"}
        if body is not None:
            headers["Content-Type"] = "application/json"
        if self._hook.token:
            headers["Authorization"] = f"Bearer {self._hook.token}"
        url = self._hook.url.rstrip("/") + path
        return await self._outside.request(
            Call("environment", method, url, body, headers, project, timeout=self._hook.timeout_ms / 1000)
        )


def effect_id(cluster_id: str, project_id: str, name: str, asset: Asset) -> str:
    """The name of a request at the receiver. Proposers may reuse a name in another allocation or project, so the log
    index makes it unique."""
    named = {"project": project_id, "asset": name, "effect": asset.effect, "index": asset.index}
    return digest("effect", {"cluster_id": cluster_id, **named})


def is_from_receiver(registry: Registry, health: Known) -> bool:
    """Whether a health fact is the receiver's answer, which a node signs, and not that of a probe with its own key."""
    provider = registry.cluster.identities.entries.get(health.provider)
    return provider is not None and "node" in provider.roles


def _alive(leadership: Leadership, project_id: str) -> ProjectRegions | None:
    """The regions of a project that can still accept a receipt."""
    project = leadership.machine.project(project_id)
    if project is None or not isinstance(project.regions, ProjectRegions):
        return None
    return None if project.regions.lifecycle.phase == "TERMINATED" else project.regions


def _in_flight(leadership: Leadership, project_id: str) -> tuple[str, Asset] | None:
    regions = _alive(leadership, project_id)
    name = None if regions is None else asset_in_flight(regions.environment)
    return None if regions is None or name is None else (name, regions.environment.assets[name])


def _decode(reply: Reply, kind: type[T]) -> T:
    """Decode the receiver's answer.

    Raises:
        Trouble: it does not follow the protocol.
    """
    if reply.status != 200:
        raise Trouble(f"the receiver answers {reply.status}: {_text(reply)}")
    try:
        return msgspec.json.decode(reply.body, type=kind)
    except UNREADABLE as error:
        raise Trouble(f"not an answer of an effect receiver: {error}") from None


def _text(reply: Reply) -> str:
    return reply.body[:200].decode("utf-8", "replace").strip() or "nothing more"
