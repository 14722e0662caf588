"""Chooses the next legal move that brings a project nearer to its next window.

There is one function per region, and it can start from any state. Tests use it to bring projects to a given state, and
to check that no state is a dead end. It prefers moves that need no operator, and only reads data that any caller can
read.
"""

from collections.abc import Callable, Mapping
from itertools import permutations
from typing import Any, NamedTuple

from chaos.workload.solo import ELECTORS, Solo
from swoosh import quorum, windows
from swoosh.member_submissions import list_planned_submissions
from swoosh.outcome import Accepted, Refused
from swoosh.state import Asset, Execution, Plan, ProjectRegions, Task

ROLES = ("lead", "build", "test")
AGENTS = ("alice", "bob", "carol", "dave")
ASSETS = ("vm-1", "vm-2")
TOOLS = {"git": "2.48"}
BEAT_MS = 1_000
STEPS_MAX = 200


class FactReport(NamedTuple):
    """Describes a fact that must be reported before a move."""

    kind: str
    subject: str
    body: Mapping[str, Any]


class Move(NamedTuple):
    """Describes the next proposal. The default signer has the first role that the statechart lists."""

    transition: str
    inputs: Mapping[str, Any] = {}
    signer: str | None = None
    facts: tuple[FactReport, ...] = ()


def drive(solo: Solo, until: Callable[[ProjectRegions], bool], *, seats: int = 3) -> list[Accepted]:
    """Make moves until the current project's regions satisfy ``until``. Return the outcomes.

    Raises:
        AssertionError: a move was refused, or the condition was not reached.
    """
    made: list[Accepted] = []
    while not until(solo.regions()):
        assert len(made) < STEPS_MAX, f"not there after {STEPS_MAX} moves"
        outcome = step(solo, seats=seats)
        assert isinstance(outcome, Accepted), f"the way is blocked: {outcome}"
        made.append(outcome)
    return made


def step(solo: Solo, *, seats: int = 3) -> Accepted | Refused:
    """Make the next move."""
    return make_move(solo, next_move(solo, seats))


def make_move(solo: Solo, move: Move) -> Accepted | Refused:
    """Wait for the move's window, report its facts, and propose it."""
    row = solo.chart.project.find_transition(move.transition)
    assert row is not None, f"the chart has no {move.transition}"
    window = None
    if row.window:
        await_window(solo, row.window)
    if row.name == "EXECUTION_NEXT_WINDOW":
        window = await_next_window(solo)
    for fact in move.facts:
        solo.fact(*fact)
    return solo.propose(move.transition, move.inputs, signer=move.signer, window=window)


def next_move(solo: Solo, seats: int = 3) -> Move:
    """Return the current project's next move: first lift holds, then prepare what execution needs, then execute."""
    regions = solo.regions()
    if regions.meta.phase == "ABSENT":
        return Move("PROJECT_CREATED", {"brief": "a walk", "repository": "", "planned_roles": ROLES[:seats]})
    held = _lift_holds(solo, regions)
    if held is not None:
        return held
    if regions.recovery.phase == "RECOVERY":
        return _choose_council_move(solo, regions, seats) or Move(
            "CONTROL_RECOVERED", facts=_build_presence_facts(solo, regions)
        )
    if regions.execution.plan is not None and regions.execution.phase != "PLAN":
        if regions.council.member_set_hash != regions.execution.plan.member_set_hash:
            return _choose_council_move(solo, regions, seats) or _recall_council(solo)
        return _MOVE_CHOOSER_BY_PHASE[regions.execution.phase](solo, regions)
    return (
        _choose_ingestion_move(solo, regions)
        or _choose_council_move(solo, regions, seats)
        or _choose_environment_move(solo, regions)
        or _choose_plan_move(solo, regions, seats)
    )


def list_moves(solo: Solo, seats: int = 3) -> list[Move]:
    """List the next move, and that of each region which can advance beside it."""
    regions = solo.regions()
    moves = (
        next_move(solo, seats),
        _choose_ingestion_move(solo, regions),
        _choose_council_move(solo, regions, seats),
        _choose_environment_move(solo, regions),
    )
    return [move for move in moves if move]


# --- holds ------------------------------------------------------------------------------------------------------------


def _lift_holds(solo: Solo, regions: ProjectRegions) -> Move | None:
    if regions.policy.phase == "QUARANTINED":
        named = [{"rule": found.rule, "location": found.location} for found in regions.policy.findings]
        return Move("POLICY_QUARANTINE_RELEASED", {"reason": "looked at", "findings": named})
    if regions.pause.phase == "PAUSED":
        return Move("CONTROL_RESUMED", {"reason": "go on"})
    if regions.license.phase == "EXPIRED":
        return Move("LICENSE_RENEWED", facts=(license_fact(solo),))
    if regions.boot.phase == "UNINITIALIZED":
        return Move("BOOT_CONFIGURED", {"chart_hash": solo.chart.hash})
    if regions.boot.phase == "LICENSE_CHECK":
        return Move("BOOT_LICENSE_GRANTED", facts=(license_fact(solo),))
    if regions.tasks.rules.paused:
        return Move("AGENTS_RESUMED", signer="op")
    return None


def license_fact(solo: Solo, status: str = "active", lasts_ms: int = 3_600_000) -> FactReport:
    """Return the fact in which KACHING reports this cluster's license."""
    body = {"license_id": "lic-1", "status": status, "valid_until": solo.now_ms + lasts_ms}
    return FactReport("license", solo.machine.cluster_id, body)


def _build_presence_facts(solo: Solo, regions: ProjectRegions) -> tuple[FactReport, ...]:
    return tuple(FactReport("agent", member.principal, {"name": member.agent}) for member in regions.council.members)


# --- regions that execution needs -------------------------------------------------------------------------------------


def _choose_ingestion_move(solo: Solo, regions: ProjectRegions) -> Move | None:
    held = regions.ingestion
    match held.phase:
        case "DISCOVER":
            return Move("INGESTION_SOURCES_RESOLVED", {"sources": ["ucxl://corpus"]})
        case "FETCH":
            return Move("INGESTION_FETCHED", {"content_hash": solo.named(f"corpus-{held.latest_version + 1}")})
        case "VALIDATE":
            return Move("INGESTION_VALIDATED", {"outcomes": {"schema": "ok"}})
        case "INDEX":
            return Move("INGESTION_INDEXED", {"content_hash": held.candidate})
        case _:
            return None


def _choose_council_move(solo: Solo, regions: ProjectRegions, seats: int) -> Move | None:
    """Move towards a complete council. If a plan is locked, this must be the council it was locked on."""
    council = regions.council
    plan = _plan_in_force(regions.execution)
    wanted = _assign_roles(solo, plan, seats)
    if council.phase == "PLAN_ROLES" or (council.phase == "ELECT" and set(council.planned_roles) != set(wanted)):
        electorate = [solo.principals[name] for name in ELECTORS]
        return Move("COUNCIL_PROFILES_LOADED", {"roles": list(wanted), "electorate": electorate, "threshold": 2})
    if council.phase == "ELECT":
        return _choose_election_move(solo, regions, wanted)
    if plan is not None:
        return None
    if council.phase == "TOOLING_SYNC" or council.basis != regions.ingestion.content_hash:
        probes = tuple(
            FactReport("tool", tool, {"reachable": True, "version": version}) for tool, version in TOOLS.items()
        )
        return Move(
            "COUNCIL_TOOLING_SYNCED", {"content_hash": _get_content_hash(solo, regions), "pins": TOOLS}, facts=probes
        )
    return None


def _choose_election_move(solo: Solo, regions: ProjectRegions, wanted: Mapping[str, str]) -> Move:
    claims = {role: solo.names[claim.principal] for role, claim in regions.council.claims.items()}
    for role, name in claims.items():
        if wanted.get(role) != name:
            return Move("COUNCIL_ROLE_RELEASED", {"role": role}, signer=name)
    for role, name in wanted.items():
        if role not in claims:
            return Move("COUNCIL_ROLE_CLAIMED", {"role": role, "agent": name}, signer=name)
    return Move("COUNCIL_QUORUM_CERT", solo.ballots(ELECTORS[:2]) | {"threshold": regions.council.threshold})


def _recall_council(solo: Solo) -> Move:
    """Start a new election, because the current council is not the one that the plan was locked on."""
    return Move(
        "COUNCIL_REELECTION_CALLED", solo.ballots(ELECTORS[:2], quorum.REELECT_MOTION) | {"reason": "back to the plan"}
    )


def _assign_roles(solo: Solo, plan: Plan | None, seats: int) -> dict[str, str]:
    roles = ROLES[:seats]
    for names in permutations(AGENTS, seats):
        members = ((role, name, solo.principals[name]) for role, name in zip(roles, names, strict=True))
        if plan is None or quorum.member_set_hash(members) == plan.member_set_hash:
            return dict(zip(roles, names, strict=True))
    raise AssertionError("the plan was locked on a council that none of these agents can form")


def _plan_in_force(execution: Execution) -> Plan | None:
    return execution.plan if execution.phase in ("WORK", "REVIEW", "REVERB") else None


def _get_content_hash(solo: Solo, regions: ProjectRegions) -> str:
    return regions.ingestion.content_hash or solo.named("corpus-1")


def _choose_environment_move(solo: Solo, regions: ProjectRegions) -> Move | None:
    held = regions.environment
    if held.phase == "ALLOCATE":
        wanted = [{"name": name, "kind": "vm", "units": 1} for name in ASSETS]
        return Move(
            "ENVIRONMENT_CAPACITY_ALLOCATED",
            {"assets": wanted},
            facts=(FactReport("capacity", "default", {"units_free": 9}),),
        )
    if held.phase in ("PROVISION", "DEGRADED"):
        step = _choose_effect_move(solo, regions)
        if step is not None:
            return step
    if held.phase == "PROVISION":
        return Move("ENVIRONMENT_PROVISIONED", {"environment_hash": solo.named(f"environment-{held.allocation}")})
    if held.phase != "READY" or held.basis != regions.ingestion.content_hash:
        green = FactReport("health", solo.project, {"status": "green"})
        signer = "op" if held.withdrawn_by else None
        return Move(
            "ENVIRONMENT_HEALTHY", {"content_hash": _get_content_hash(solo, regions)}, signer=signer, facts=(green,)
        )
    return None


def _choose_effect_move(solo: Solo, regions: ProjectRegions) -> Move | None:
    """Confirm the effect that is in flight, or request the next. Once one asset was reverted, revert all."""
    held = regions.environment
    in_state: dict[str, list[str]] = {}
    for name, asset in held.assets.items():
        in_state.setdefault(asset.state, []).append(name)
    for state, answer in (("REQUESTED", "CONFIRMED"), ("REVERTING", "REVERTED")):
        for name in in_state.get(state, []):
            return _build_receipt_move(solo, answer, name, held.assets[name])
    if "REVERTED" in in_state:
        for name in in_state.get("CONFIRMED", []):
            return Move(
                "ENVIRONMENT_EFFECT_REVERT_REQUESTED", {"asset": name, "effect": f"{name}/{held.allocation}/down"}
            )
        return Move("ENVIRONMENT_DEPROVISIONED", {"reason": "begin again"})
    for name in in_state.get("ALLOCATED", []):
        return Move("ENVIRONMENT_EFFECT_REQUESTED", {"asset": name, "effect": f"{name}/{held.allocation}/up"})
    return None


def _build_receipt_move(solo: Solo, answer: str, name: str, asset: Asset) -> Move:
    inputs = {"asset": name, "effect": asset.effect, "receipt": solo.named(f"receipt of {asset.effect}")}
    return Move(f"ENVIRONMENT_EFFECT_{answer}", inputs)


# --- execution --------------------------------------------------------------------------------------------------------


def collect_current_hashes(regions: ProjectRegions) -> dict[str, str]:
    """Return the current hashes of content, council and environment."""
    return {
        "content_hash": regions.ingestion.content_hash,
        "member_set_hash": regions.council.member_set_hash,
        "environment_hash": regions.environment.environment_hash,
    }


def _choose_plan_move(solo: Solo, regions: ProjectRegions, seats: int) -> Move:
    if regions.lifecycle.phase == "PROJECT_LIFECYCLE":
        return Move("EXECUTION_BEGUN", collect_current_hashes(regions))
    number = len(regions.execution.history) + 1
    tasks = {f"t{each + 1}": f"task {each + 1}" for each in range(seats)}
    return Move(
        "EXECUTION_PLAN_LOCKED",
        collect_current_hashes(regions) | {"plan_hash": solo.named(f"plan-{number}"), "tasks": tasks},
    )


def _choose_work_move(solo: Solo, regions: ProjectRegions) -> Move:
    """Give every member a task, if there are enough."""
    seated = [solo.names[member.principal] for member in regions.council.members]
    for position, (name, task) in enumerate(regions.execution.tasks.items()):
        if task.state == "OPEN":
            return Move("EXECUTION_TASK_CLAIMED", {"task": name}, signer=seated[position % len(seated)])
        if task.state == "CLAIMED":
            evidence = {"task": name, "evidence": f"ucxl://evidence/{name}"}
            return Move("EXECUTION_TASK_COMPLETED", evidence, signer=solo.names[task.owner])
    return Move("EXECUTION_REVIEW_OPENED")


def _choose_review_move(solo: Solo, regions: ProjectRegions) -> Move:
    """Reject tasks that are not done; if all are done, approve them."""
    tasks = regions.execution.tasks
    undone = {name: task for name, task in tasks.items() if task.state != "DONE"}
    word, about = ("reject", undone) if undone else ("approve", dict(tasks))
    for reviewer in _list_reviewers(solo, regions):
        named = [name for name, task in about.items() if _lacks_verdict(task, solo.principals[reviewer], word)]
        if named:
            reason = {"reason": "not done"} if undone else {}
            return Move("EXECUTION_APPROVAL_RECORDED", {"verdict": word, "tasks": named, **reason}, signer=reviewer)
    return Move("EXECUTION_REVIEW_REJECTED" if undone else "EXECUTION_APPROVED")


def _list_reviewers(solo: Solo, regions: ProjectRegions) -> list[str]:
    seated = [solo.names[member.principal] for member in regions.council.members]
    return seated if len(seated) > 1 else ["op"]


def _lacks_verdict(task: Task, principal: str, word: str) -> bool:
    given = task.verdicts.get(principal)
    return task.owner != principal and (given is None or given.verdict != word)


def _choose_reverb_move(solo: Solo, regions: ProjectRegions) -> Move:
    held = regions.execution
    plan = regions.execution.plan
    assert plan is not None, "a plan is in force in REVERB"
    if list_planned_submissions(held):
        return Move("EXECUTION_SUBMISSION_FORWARDED", signer="pam")
    if any((each.plan_hash, each.window_id) == (plan.plan_hash, held.active_window_id) for each in held.submissions):
        return Move("EXECUTION_NEXT_WINDOW")
    made = {"plan_hash": plan.plan_hash, "artifacts": [solo.named(f"artifact-{len(held.history) + 1}")]}
    return Move("EXECUTION_SUBMITTED", made, signer="pam")


_MOVE_CHOOSER_BY_PHASE: dict[str, Callable[[Solo, ProjectRegions], Move]] = {
    "WORK": _choose_work_move,
    "REVIEW": _choose_review_move,
    "REVERB": _choose_reverb_move,
}


# --- windows ----------------------------------------------------------------------------------------------------------


def await_window(solo: Solo, window_class: str) -> None:
    """Move the clock, or send beats, until the window is open for this class."""
    board = solo.machine.registry
    source = board.setting("window_source")
    if source == "tidal":
        wait = windows.compute_ms_until_tide_opens(board.setting("tidal_schedule"), window_class, solo.now_ms)
        if not _is_open(solo, window_class):
            assert wait is not None, f"the tide never opens {window_class}"
            solo.tick(wait)
    elif source == "backbeat":
        for _ in range(8):
            if _is_open(solo, window_class):
                return
            report_next_beat(solo, "review" if window_class == "review" else "plan")
        raise AssertionError(f"no beat opens {window_class}")


def await_next_window(solo: Solo) -> str:
    """Move the clock, or send beats, until a new window begins. Return that window."""
    active = solo.regions().execution.active_window_id
    if solo.machine.registry.setting("window_source") == "always_open":
        return f"{active}+"[-64:]
    while solo.window("plan") in ("", active):
        if solo.machine.registry.setting("window_source") == "tidal":
            solo.tick(solo.machine.registry.setting("tidal_schedule")["period_ms"])
        else:
            report_next_beat(solo, "plan")
    return solo.window("plan")


def report_next_beat(solo: Solo, phase: str) -> None:
    """Move the clock by one beat, and report its frame. A bar has the phases plan and review; plan begins a new bar."""
    solo.tick(BEAT_MS)
    frame = solo.machine.registry.get_newest_fact("beat", windows.BEAT_FACT_SUBJECT)
    index = frame.body["beat_index"] + 1 if frame else 1
    bar = int(frame.body["window_id"].removeprefix("bar-")) if frame else 1
    if frame and frame.body["phase"] == "review":
        bar += 1
    body = {
        "cluster_id": "beats",
        "beat_index": index,
        "downbeat": False,
        "phase": phase,
        "deadline_at": solo.now_ms + BEAT_MS,
        "tempo_mbpm": 60_000_000 // BEAT_MS,
        "window_id": f"bar-{bar}",
    }
    solo.fact("beat", windows.BEAT_FACT_SUBJECT, body)


def _is_open(solo: Solo, window_class: str) -> bool:
    named = solo.window(window_class)
    active = solo.regions().execution.active_window_id
    return windows.verdict(window_class, named, active, solo.machine.registry, solo.now_ms).ok
