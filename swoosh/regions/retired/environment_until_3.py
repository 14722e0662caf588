"""Holds the environment's rules that no statechart after version 3 names. Never edit them."""

from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from swoosh import facts
from swoosh.catalog import Context, Verdict, passed, refused, retired
from swoosh.guards import said, signed_by_operator
from swoosh.merkle import MerkleMap

POOL = "default"


@retired("guard", until=2)
def health_facts_green(c: Context) -> Verdict:
    """Reads the project's health fact; refuses unless it is fresh and green."""
    fact = c.fresh("health", c.project)
    if fact is None:
        return refused(f"the health of {c.project} is unknown; wait for its probe to report")
    health = said(fact, facts.Health)
    if health.status != "green":
        return refused(
            f"the environment's health is {health.status[:40]}, not green: {health.detail[:200]}", facts=(fact.digest,)
        )
    return passed("health is green", facts=(fact.digest,))


@retired("guard", until=2)
def health_facts_amber_or_operator(c: Context) -> Verdict:
    """Reads the health fact and the signer; refuses if health is green or unknown, unless an operator signs."""
    if signed_by_operator(c):
        return passed("an operator takes the environment out of service")
    fact = c.fresh("health", c.project)
    if fact is None:
        return refused(
            f"the health of {c.project} is unknown; wait for its probe to report, or ask an operator to sign"
        )
    health = said(fact, facts.Health)
    if health.status == "green":
        return refused("the environment is healthy; only an operator can take it out of service", facts=(fact.digest,))
    return passed(f"health is {health.status[:40]}: {health.detail[:200]}", facts=(fact.digest,))


@retired("guard", until=3)
def assets_present_or_unneeded(c: Context) -> Verdict:
    """Reads assets, capacity, signer; refuses unless all are CONFIRMED, or none is needed or to be had."""
    held = c.regions.environment
    if held.assets:
        return _all_assets_present(c)
    if held.phase == "ALLOCATE" and c.fresh("capacity", POOL) is not None and not signed_by_operator(c):
        return refused(
            "an effect receiver provides assets here; allocate those of the project (`swoosh worker provision`), "
            "or let an operator say that it needs none"
        )
    return passed("the project needs no assets")


@retired("effect", until=2)
def record_health(c: Context) -> Mapping[str, Any]:
    """Record that the environment is healthy for the given content."""
    return _moved(c, health="green", basis=c.inputs.content_hash)


@retired("effect", until=2)
def record_degradation(c: Context) -> Mapping[str, Any]:
    """Record why the environment is out of service. It is then healthy for no content."""
    return _moved(c, health=c.inputs.reason, basis="")


@retired("effect", until=2)
def clear_environment(c: Context) -> Mapping[str, Any]:
    """Remove all assets. The reason is kept until the next allocation."""
    return _moved(c, assets=MerkleMap(), environment_hash="", health=c.inputs.reason, basis="")


def _all_assets_present(c: Context) -> Verdict:
    """Reads the assets; refuses unless there is at least one, and all are CONFIRMED."""
    return _all_in(c, ("CONFIRMED",), none_is_enough=False)


def _all_in(c: Context, states: tuple[str, ...], *, none_is_enough: bool) -> Verdict:
    assets = c.regions.environment.assets
    others = sorted(name for name, asset in assets.items() if asset.state not in states)
    if others:
        seen = f"{others[0]} is {assets[others[0]].state}"
        return refused(f"{len(others)} of {len(assets)} assets are not yet {' or '.join(states)}: {seen}")
    if not assets and not none_is_enough:
        return refused("the project has no assets; allocate them first")
    return passed(f"{len(assets)} assets are {' or '.join(states)}")


def _moved(c: Context, **changes: Any) -> Mapping[str, Any]:
    return {"environment": replace(c.regions.environment, **changes)}
