"""Describes what a project awaits from outside the cluster: its members' presence, its assets, and their health."""

import shlex

from swoosh import quorum
from swoosh.catalog import SharedRegistry
from swoosh.facts import StoredFact
from swoosh.guards import find_pending_asset
from swoosh.hashing import digest
from swoosh.state import Council, EnvironmentRegion
from swoosh.status.wait_reasons import (
    ResponsibleParty,
    SuggestedCommand,
    WaitReason,
    format_propose_command,
    format_shortened_name_list,
)


def is_key_revoked(registry: SharedRegistry, principal: str) -> bool:
    """Return whether ``principal`` was registered and then revoked."""
    identity = registry.cluster.identities.entries.get(principal)
    return identity is not None and identity.revoked


def find_absent_majority(
    project: str, council: Council, registry: SharedRegistry, now_ms: int, step: str | None
) -> WaitReason | None:
    """Name the absent members, if an elected council needs some of them for its majority."""
    absent = {}
    for member in council.members:
        if is_key_revoked(registry, member.principal):
            absent[member.role] = f"{member.agent} ({member.role}, revoked)"
        elif not _find_fresh_fact(registry, "agent", member.principal, now_ms):
            absent[member.role] = f"{member.agent} ({member.role})"
    lacking = quorum.majority(len(council.members)) - (len(council.members) - len(absent))
    if council.formation or not absent or lacking <= 0:
        return None
    what = (
        f"a majority of its council to be present, which needs {lacking} of the absent members: "
        f"{format_shortened_name_list([*absent.values()])}. A member keeps reporting the fact `agent`, "
        "with its own principal as the subject"
    )
    eject = format_propose_command("COUNCIL_MEMBER_EJECTED", project, {"role": next(iter(absent)), "reason": "absent"})
    reelect = format_propose_command("COUNCIL_REELECTION_CALLED", project, {"reason": "members are absent"})
    remedies = (
        SuggestedCommand("If a member will not return, an operator ejects it", eject),
        SuggestedCommand("To elect a whole new council", reelect),
    )
    return WaitReason(what, ResponsibleParty.MEMBERS, step, remedies)


def find_missing_health(
    project: str, environment: EnvironmentRegion, registry: SharedRegistry, now_ms: int, *, is_plan_running: bool
) -> WaitReason | None:
    """Describe the report that the environment needs before it can be put into service, if it needs one."""
    fact = _find_fresh_fact(registry, "health", project, now_ms)
    if fact.body["status"] == "green" if fact else not environment.assets:
        return None
    what = (
        f"a report that its environment is healthy: the fact `health`, with the subject {project} and the status green"
    )
    if fact:
        what += f". The last one says {' '.join((fact.body['status'], fact.body.get('detail', ''))).strip()[:200]}"
    remedies: tuple[SuggestedCommand, ...] = ()
    if environment.assets and is_plan_running:
        drop = format_propose_command("EXECUTION_PLAN_CHANGED", project, {"reason": "the environment is broken"})
        remedies = (
            SuggestedCommand("If it cannot be repaired, an operator drops the running plan", drop),
            _suggest_teardown("Then remove it", project),
        )
    elif environment.assets:
        remedies = (_suggest_teardown("If it cannot be repaired, remove it", project),)
    return WaitReason(what, ResponsibleParty.PROVISIONER, "ENVIRONMENT_HEALTHY", remedies)


def build_asset_wait_reason(
    project: str, environment: EnvironmentRegion, *, is_plan_running: bool = False
) -> WaitReason:
    """Describe the next step of creating or removing the assets. Once one is removed, all must be."""
    names: dict[str, list[str]] = {}
    for name, asset in sorted(environment.assets.items()):
        names.setdefault(asset.state, []).append(name)
    removed = [*names.get("REVERTED", ()), *names.get("REVERTING", ())]
    who = ResponsibleParty.OPERATOR
    remedy = _suggest_teardown("To finish the removal", project)
    by_hand: tuple[SuggestedCommand, ...] = ()
    if removed and is_plan_running:
        step = "EXECUTION_PLAN_CHANGED"
        what = f"its plan to be dropped, since the cycle runs without its assets: {format_shortened_name_list(removed)}"
        remedy = SuggestedCommand("To drop it", format_propose_command(step, project, {"reason": "assets are removed"}))
    elif pending := find_pending_asset(environment):
        asset = environment.assets[pending]
        who = ResponsibleParty.PROVISIONER
        step = "ENVIRONMENT_EFFECT_CONFIRMED" if asset.state == "REQUESTED" else "ENVIRONMENT_EFFECT_REVERTED"
        what = f"the receipt for the effect {asset.effect} on its asset {pending}"
        effect = {"asset": pending, "effect": asset.effect}
        confirm = format_propose_command(step, project, effect | {"receipt": digest("environment", effect)})
        action = "create" if asset.state == "REQUESTED" else "remove"
        by_hand = (SuggestedCommand(f"If the nodes have no provisioner, {action} it yourself, and confirm", confirm),)
    elif removed and "CONFIRMED" in names:
        step = "ENVIRONMENT_EFFECT_REVERT_REQUESTED"
        what = f"the removal of its other assets: {format_shortened_name_list(names['CONFIRMED'])}"
    elif removed:
        step = "ENVIRONMENT_DEPROVISIONED"
        what = "its environment to be given up, since its assets are removed"
    elif "ALLOCATED" in names:
        step = "ENVIRONMENT_EFFECT_REQUESTED"
        who = ResponsibleParty.PROVISIONER
        what = f"its assets to be created: {format_shortened_name_list(names['ALLOCATED'])}"
    else:
        step = "ENVIRONMENT_PROVISIONED"
        what = "the hash of its finished environment"
        who = ResponsibleParty.PROVISIONER
    if not removed:
        assets = (f"--asset={name}:{each.kind}:{each.units}" for name, each in sorted(environment.assets.items()))
        command = shlex.join(("swoosh", "worker", "provision", *assets, "--project", project))
        remedy = SuggestedCommand("If no worker creates them, start one", command)
    return WaitReason(what, who, step, (*by_hand, remedy))


def _suggest_teardown(purpose: str, project: str) -> SuggestedCommand:
    return SuggestedCommand(purpose, shlex.join(("swoosh", "worker", "provision", "--teardown", "--project", project)))


def _find_fresh_fact(registry: SharedRegistry, kind: str, subject: str, now_ms: int) -> StoredFact | None:
    fact = registry.get_newest_fact(kind, subject)
    return fact if fact is not None and now_ms < fact.expires_at else None
