"""Provisions and reverts the assets of project environments through the provisioner, and checks their health.

The provisioner is the operator's service that creates and removes assets. While the committed state of an asset is
REQUESTED or REVERTING, the leader keeps sending the request to the receiver under the same id, until the receiver
responds with a receipt. The leader then proposes the receipt under the node's key. So the next leader can continue at
the same point, and a receiver that knows the id does nothing twice. Each call carries the term and the log index at
which the step was committed, and a receiver refuses calls that are older than any call it has seen
(docs/reference/effect-hooks.md).

The receiver is asked about a project's health only if the project has assets.

A missing answer means "unknown", and an answer outside the protocol is an error. Neither counts as progress. This
module must never decide to provision or revert something, because proposers sign those decisions.
"""

from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import Any, Literal
from urllib.parse import quote

import msgspec

from cluster.common.received_text import sanitize_text
from cluster.network.outbound import OutboundCall, OutboundGateway, Reply
from cluster.providers.provider import CONFLICT_CODES, LeaderTermContext, Provider, describe_fact_refusal
from cluster.providers.system import OutsideSystemSettings, ProviderContext, is_http_url
from cluster.providers.task_pool import ProviderTaskError, ProviderTaskPool
from cluster.runtime import exits
from cluster.runtime.randomness import Entropy
from cluster.runtime.section import PositiveInt, SealedFile
from cluster.storage.project_summaries import RegionSummaries
from swoosh import canonical
from swoosh.catalog import SharedRegistry
from swoosh.errors import DECODE_OR_DEPTH_ERRORS
from swoosh.facts import StoredFact
from swoosh.guards import find_pending_asset
from swoosh.hashing import digest
from swoosh.inputs import Count, check_hashes
from swoosh.outcome import Accepted, Refused
from swoosh.proposal import STEWARD_KEY
from swoosh.regions.environment import DEFAULT_CAPACITY_POOL
from swoosh.state import Asset, ProjectRegions

POLL_SECONDS = 0.05
PROJECTS_PER_POLL = 200
RETRY_SECONDS = 1.0
"""The leader pauses for this many seconds before it repeats an effect request.

A request is repeated if the provisioner is still working, or if its receipt did not get into the log.
"""
FACT_LIFETIME_MS = 120_000
WITHDRAWN_FACT_LIFETIME_MS = 1_000
"""A fact cannot be deleted, so the leader withdraws a fact by recording it again with this short lifetime."""
HEALTH_CHANGE_THRESHOLD = 3
"""The provisioner must report a changed health status this many times in a row before the change is recorded,
so that brief changes are ignored.
"""

_RECEIPT_TRANSITIONS = {"REQUESTED": "ENVIRONMENT_EFFECT_CONFIRMED", "REVERTING": "ENVIRONMENT_EFFECT_REVERTED"}
_RECEIVER_ACTION_BY_ASSET_STATE = {"REQUESTED": "provision", "REVERTING": "revert"}
_HEALTH_CHECKED_PHASES = ("HEALTHCHECK", "READY", "DEGRADED")

ProjectJob = Callable[[LeaderTermContext, str], Awaitable[float]]
"""Runs one call to the provisioner, or one update of a fact, for a project.

It returns the seconds until the job may be due again.
"""


class EffectReceiverSettings(OutsideSystemSettings, frozen=True):
    """Configures the provisioner, which is your service that creates and removes a project's assets, such as
    virtual machines.
    """

    url: str = ""
    """URL of the provisioner; without it, environments are not provisioned."""
    token: SealedFile = ""
    """Sealed file with the bearer token for the provisioner."""
    timeout_ms: PositiveInt = 5_000
    """Longest time one call to the provisioner may take."""
    every_ms: PositiveInt = 5_000
    """Time between two requests for the provisioner's capacity and health."""
    cluster_id: str = ""
    """The `cluster_id` to send to the provisioner; by default this cluster's. After a restore, set the old id,
    so that the provisioner does not repeat its effects."""

    def faults(self) -> Iterator[str]:
        if self.url and not is_http_url(self.url):
            yield "environment.url: expected http(s)://host, without a password"

    def create_providers(self, host: ProviderContext) -> Iterator[Provider]:
        if self.url:
            yield EnvironmentProvisioner(self, host.outside, host.entropy)


class EffectReceipt(msgspec.Struct, frozen=True):
    """Holds the provisioner's response once it has applied or reverted an effect."""

    receipt: str

    def __post_init__(self) -> None:
        check_hashes("receipt", self.receipt)


class FreeCapacity(msgspec.Struct, frozen=True):
    """Holds the provisioner's report of how many units of capacity it has left."""

    units_free: Count


class EnvironmentHealth(msgspec.Struct, frozen=True):
    """Holds the provisioner's report of the health of a project's environment."""

    status: Literal["green", "amber", "red"]
    detail: str = ""


class EnvironmentProvisioner:
    """Calls the provisioner to provision and revert the assets of all projects, and records its capacity and
    health as facts. It runs as a provider on the leader.
    """

    name = "environment"

    def __init__(self, settings: EffectReceiverSettings, outside: OutboundGateway, entropy: Entropy) -> None:
        self._settings = settings
        self._outside = outside
        self._entropy = entropy
        self._unpolled_projects: list[str] = []
        self._changed_health_counts: dict[str, int] = {}
        self._has_assets = RegionSummaries(_is_open_with_assets)
        self.problem: str | None = None

    async def run(self, leadership: LeaderTermContext) -> None:
        """Carry out the requested effects and check capacity and health, until cancelled."""
        pool = ProviderTaskPool(leadership.clock, self._entropy)
        self._unpolled_projects = []
        self._changed_health_counts = {}
        try:
            while True:
                pool.remove_finished_tasks()
                if leadership.has_caught_up:  # before that, a step that is already done may look due
                    self._start_due_tasks(leadership, pool)
                self.problem = pool.problem
                await leadership.clock.sleep(POLL_SECONDS)
        finally:
            pool.cancel_running_tasks()

    def _start_due_tasks(self, leadership: LeaderTermContext, pool: ProviderTaskPool) -> None:
        """Start the effect requests and the capacity and health checks that are due, for a few projects at a time."""
        pool.start_if_due("capacity", partial(self._fetch_and_record_capacity, leadership))
        ids = self._unpolled_projects or leadership.machine.project_ids()
        self._unpolled_projects = ids[PROJECTS_PER_POLL:]
        for project_id in ids[:PROJECTS_PER_POLL]:
            has_assets = self._has_assets.read(leadership.machine, project_id)
            may_be_due = has_assets or leadership.registry.facts.get("health", project_id)
            regions = _get_regions_unless_terminated(leadership, project_id) if may_be_due else None
            due = {
                f"effect of {project_id}": self._run_pending_effect
                if regions and find_pending_asset(regions.environment)
                else None,
                f"health of {project_id}": self._choose_health_fact_job(leadership, project_id, regions)
                if regions
                else None,
            }
            for name, job in due.items():
                if job is None:
                    pool.forget(name)
                else:
                    pool.start_if_due(name, partial(job, leadership, project_id))

    # --- effects ------------------------------------------------------------------------------------------------------

    async def _run_pending_effect(self, leadership: LeaderTermContext, project_id: str) -> float:
        """Have the receiver carry out the project's pending effect, and propose the receipt.

        Return the seconds until the next attempt.
        """
        step = _find_pending_asset(leadership, project_id)
        if step is None:
            return 0.0
        exits.failpoint("effect.committed")
        receipt = await self._request_asset_change(leadership, project_id, *step)
        exits.failpoint("effect.answered")
        if receipt is None:
            return RETRY_SECONDS
        is_done = await self._propose_receipt(leadership, project_id, *step, receipt)
        exits.failpoint("effect.proposed")
        return 0.0 if is_done else RETRY_SECONDS

    async def _request_asset_change(
        self, leadership: LeaderTermContext, project_id: str, name: str, asset: Asset
    ) -> str | None:
        """Ask the receiver to provision or revert an asset. Return the receipt, or None while it is still working."""
        cluster_id = self._settings.cluster_id or leadership.machine.cluster_id
        request = {
            "cluster_id": cluster_id,
            "project": project_id,
            "asset": name,
            "kind": asset.kind,
            "units": asset.units,
            "effect": compute_effect_id(cluster_id, project_id, name, asset),
            "action": _RECEIVER_ACTION_BY_ASSET_STATE[asset.state],
            "term": leadership.term,
            "index": asset.index,
        }
        reply = await self._call_effect_receiver("POST", "/effects", project_id, canonical.encode(request))
        if reply.status == 202:
            return None
        if reply.status == 409:
            raise ProviderTaskError(
                f"asset {name} is fenced: a later leader has already called: {_format_body_excerpt(reply)}"
            )
        return _decode_response(reply, EffectReceipt).receipt

    async def _propose_receipt(
        self, leadership: LeaderTermContext, project_id: str, name: str, asset: Asset, receipt: str
    ) -> bool:
        """Propose the provisioner's ``receipt`` for an asset.

        Return True if the proposal was accepted or the asset is no longer pending. Return False if the request to the
        receiver and the proposal must be repeated.
        """
        project = await leadership.projects.load(project_id)
        if project is None or _find_pending_asset(leadership, project_id) != (name, asset):
            return True
        transition = _RECEIPT_TRANSITIONS[asset.state]
        epoch = project.regions.epoch.get("Environment", 0)
        inputs = {"asset": name, "effect": asset.effect, "receipt": receipt}
        item = leadership.sign_proposal(project, transition, inputs, key=f"{STEWARD_KEY}{transition}:{epoch}")
        (answer,) = await leadership.submit([item])
        if isinstance(answer, Refused) and answer.code not in CONFLICT_CODES:
            raise ProviderTaskError(
                f"{transition} for asset {name} is refused: {answer.code}: {'; '.join(answer.reasons)}"
            )
        return isinstance(answer, Accepted)

    # --- capacity and health ------------------------------------------------------------------------------------------

    async def _fetch_and_record_capacity(self, leadership: LeaderTermContext) -> float:
        free = _decode_response(await self._call_effect_receiver("GET", "/capacity"), FreeCapacity)
        return await self._record_fact(leadership, "capacity", DEFAULT_CAPACITY_POOL, {"units_free": free.units_free})

    def _choose_health_fact_job(
        self, leadership: LeaderTermContext, project_id: str, regions: ProjectRegions
    ) -> ProjectJob | None:
        """Return the job that checks or withdraws the project's health fact, or None if neither is needed."""
        if regions.environment.assets:
            return self._fetch_and_record_health if regions.environment.phase in _HEALTH_CHECKED_PHASES else None
        recorded = leadership.registry.get_newest_fact("health", project_id)
        if (
            recorded is not None
            and recorded.expires_at > leadership.now_ms
            and is_from_effect_receiver(leadership.registry, recorded)
        ):
            return self._withdraw_health_fact
        return None

    async def _withdraw_health_fact(self, leadership: LeaderTermContext, project_id: str) -> float:
        """Let the health fact of a project without assets expire soon, because guards would otherwise keep using it.

        Return the seconds until this job may be due again.
        """
        recorded = leadership.registry.get_newest_fact("health", project_id)
        if recorded is not None:
            short_lived = leadership.sign_fact("health", project_id, recorded.body, lives_ms=WITHDRAWN_FACT_LIFETIME_MS)
            (answer,) = await leadership.submit([short_lived])
            if (problem := describe_fact_refusal("health", answer)) is not None:
                raise ProviderTaskError(problem)
        return 2 * WITHDRAWN_FACT_LIFETIME_MS / 1000

    async def _fetch_and_record_health(self, leadership: LeaderTermContext, project_id: str) -> float:
        health = _decode_response(
            await self._call_effect_receiver("GET", f"/health/{quote(project_id, safe='')}", project_id),
            EnvironmentHealth,
        )
        body = {"status": health.status, "detail": sanitize_text(health.detail)[:200]}
        recorded = leadership.registry.get_newest_fact("health", project_id)
        if recorded is not None and recorded.expires_at > leadership.now_ms:
            self._changed_health_counts[project_id] = (
                0 if recorded.body["status"] == health.status else self._changed_health_counts.get(project_id, 0) + 1
            )
            if 0 < self._changed_health_counts[project_id] < HEALTH_CHANGE_THRESHOLD:
                return self._settings.every_ms / 1000
            if self._changed_health_counts[project_id] == 0:
                body = recorded.body  # only a change updates the detail, or each new wording would make an entry
        self._changed_health_counts.pop(project_id, None)
        return await self._record_fact(leadership, "health", project_id, body)

    async def _record_fact(self, leadership: LeaderTermContext, kind: str, subject: str, body: dict[str, Any]) -> float:
        answer = await leadership.record_fact_if_changed_or_due(kind, subject, body, lives_ms=FACT_LIFETIME_MS)
        if (problem := describe_fact_refusal(kind, answer)) is not None:
            raise ProviderTaskError(problem)
        return self._settings.every_ms / 1000

    # --- the receiver -------------------------------------------------------------------------------------------------

    async def _call_effect_receiver(
        self, method: str, path: str, project: str | None = None, body: bytes | None = None
    ) -> Reply:
        headers = {"Accept": "application/json"}
        if body is not None:
            headers["Content-Type"] = "application/json"
        if self._settings.token:
            headers["Authorization"] = f"Bearer {self._settings.token}"
        url = self._settings.url.rstrip("/") + path
        return await self._outside.send_request(
            OutboundCall("environment", method, url, body, headers, project, timeout=self._settings.timeout_ms / 1000)
        )


def compute_effect_id(cluster_id: str, project_id: str, name: str, asset: Asset) -> str:
    """Return the id by which the provisioner recognises a repeated request for ``asset``.

    Proposers may reuse an effect's name in another allocation or project, so the id also covers the log index.
    """
    named = {"project": project_id, "asset": name, "effect": asset.effect, "index": asset.index}
    return digest("effect", {"cluster_id": cluster_id, **named})


def is_from_effect_receiver(registry: SharedRegistry, health: StoredFact) -> bool:
    """Return whether the fact ``health`` came from the provisioner.

    A node signs the facts from the provisioner. An outside probe signs with its own key instead.
    """
    provider = registry.cluster.identities.entries.get(health.provider)
    return provider is not None and "node" in provider.roles


def _is_open_with_assets(regions: ProjectRegions) -> bool:
    return regions.lifecycle.phase != "TERMINATED" and bool(regions.environment.assets)


def _get_regions_unless_terminated(leadership: LeaderTermContext, project_id: str) -> ProjectRegions | None:
    """Return a project's regions, or None if the project does not exist or is terminated."""
    project = leadership.machine.read_outline(project_id)
    if project is None or not isinstance(project.regions, ProjectRegions):
        return None
    return None if project.regions.lifecycle.phase == "TERMINATED" else project.regions


def _find_pending_asset(leadership: LeaderTermContext, project_id: str) -> tuple[str, Asset] | None:
    regions = _get_regions_unless_terminated(leadership, project_id)
    name = None if regions is None else find_pending_asset(regions.environment)
    return None if regions is None or name is None else (name, regions.environment.assets[name])


def _decode_response[T](reply: Reply, kind: type[T]) -> T:
    """Decode the body of the provisioner's response as the given type.

    Raises:
        ProviderTaskError: the response does not follow the protocol.
    """
    if reply.status != 200:
        raise ProviderTaskError(f"the provisioner returned {reply.status}: {_format_body_excerpt(reply)}")
    try:
        return msgspec.json.decode(reply.body, type=kind)
    except DECODE_OR_DEPTH_ERRORS as error:
        raise ProviderTaskError(f"invalid response from the provisioner: {error}") from None


def _format_body_excerpt(reply: Reply) -> str:
    return reply.body[:200].decode("utf-8", "replace").strip() or "nothing more"
