"""Random legal moves on the real chart, whether they help the project or not.

One function per transition makes inputs that have a good chance to be accepted in the state at hand. Refused moves are
not part of a walk. The moves do not avoid bad states, because the property test looks for these.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from random import Random
from typing import Any, NamedTuple

from chaos.workload.solo import ELECTORS, FACT_LIFE_MS, START_MS, Solo, the_chart
from chaos.workload.steer import (
    AGENTS,
    ROLES,
    TOOLS,
    FactReport,
    Move,
    await_window,
    collect_current_hashes,
    license_fact,
    next_move,
)
from swoosh import quorum
from swoosh.chart import Transition
from swoosh.outcome import Accepted
from swoosh.regions.board.removal import iter_removable_tasks
from swoosh.state import MergeQueue
from tests.helpers.core.removal import PERIOD

CALLER = "whoosh:ada"
STEPS = 200
ENDS = ("PROJECT_CLOSED", "BOOT_LICENSE_FAILED", "POLICY_BLOCK_CONFIRMED", "PROJECT_ERASED")

Edge = tuple[str, str]
"""An accepted transition, and the phase that its region left."""


class At(NamedTuple):
    """The state a move starts from, and the source of random choices."""

    solo: Solo
    rng: Random
    seats: int

    @property
    def r(self) -> Any:
        """The project's regions."""
        return self.solo.regions()

    def one_of(self, names: Any, otherwise: str) -> str:
        """Any of these, or the name of something that does not exist."""
        listed = list(names)
        return str(self.rng.choice(listed)) if listed else otherwise

    def fresh_name(self, what: str) -> str:
        """A new hash."""
        return self.solo.named(f"{what}-{self.rng.randrange(10**9)}")


def random_move(at: At, row: Transition) -> Move:
    """A random attempt at this transition."""
    make = MOVES.get(row.name)
    return make(at) if make else next_move(at.solo, at.seats)


def _profiles(at: At) -> Move:
    electorate = [at.solo.principals[name] for name in ELECTORS]
    return Move("COUNCIL_PROFILES_LOADED", {"roles": ROLES[: at.seats], "electorate": electorate, "threshold": 2})


def _claim(at: At) -> Move:
    role = at.rng.choice(ROLES[: at.seats])
    name = at.rng.choice(AGENTS)
    return Move("COUNCIL_ROLE_CLAIMED", {"role": role, "agent": name}, signer=name)


def _release(at: At) -> Move:
    role = at.one_of(at.r.council.claims, "lead")
    return Move("COUNCIL_ROLE_RELEASED", {"role": role}, signer="op")


def _certify(at: At) -> Move:
    return Move("COUNCIL_QUORUM_CERT", at.solo.ballots(ELECTORS[1:]) | {"threshold": 2})


def _tools(at: At) -> Move:
    probes = tuple(FactReport("tool", tool, {"reachable": True, "version": version}) for tool, version in TOOLS.items())
    content = at.r.ingestion.content_hash or at.fresh_name("other")
    return Move("COUNCIL_TOOLING_SYNCED", {"content_hash": content, "pins": TOOLS}, facts=probes)


def _eject(at: At) -> Move:
    role = at.one_of((member.role for member in at.r.council.members), "lead")
    if at.rng.random() < 0.5:
        return Move("COUNCIL_MEMBER_EJECTED", {"role": role, "reason": "absent"}, signer="op")
    votes = at.solo.ballots(ELECTORS[:2], f"eject:{role}")
    return Move("COUNCIL_MEMBER_EJECTED", votes | {"role": role, "reason": "absent"})


def _reelect(at: At) -> Move:
    if at.rng.random() < 0.5:
        return Move("COUNCIL_REELECTION_CALLED", {"reason": "anew"}, signer="op")
    return Move("COUNCIL_REELECTION_CALLED", at.solo.ballots(ELECTORS[:2], quorum.REELECT_MOTION) | {"reason": "anew"})


def _saga_step(name: str) -> Callable[[At], Move]:
    def make(at: At) -> Move:
        assets = at.r.environment.assets
        asset = at.one_of(assets, "vm-1")
        asked = name.endswith("REQUESTED")
        effect = f"{asset}/{at.rng.randrange(10**9)}" if asked or asset not in assets else assets[asset].effect
        inputs = {"asset": asset, "effect": effect or "none"}
        return Move(name, inputs if asked else inputs | {"receipt": at.fresh_name("receipt")})

    return make


def _healthy(at: At) -> Move:
    content = at.r.ingestion.content_hash if at.rng.random() < 0.5 else ""
    green = FactReport("health", at.solo.project, {"status": "green"})
    return Move("ENVIRONMENT_HEALTHY", {"content_hash": content or at.fresh_name("other")}, facts=(green,))


def _lock(at: At) -> Move:
    plan = {"plan_hash": at.fresh_name("plan"), "tasks": {f"t{n}": "work" for n in range(at.seats)}}
    bounds = {"plan_ms": at.rng.choice([0, 30_000]), "claim_ms": at.rng.choice([0, 10_000])}
    return Move("EXECUTION_PLAN_LOCKED", collect_current_hashes(at.r) | plan | bounds)


def _task(name: str, signer: Callable[[At, str], str], **more: str) -> Callable[[At], Move]:
    def make(at: At) -> Move:
        task = at.one_of(at.r.execution.tasks, "t0")
        return Move(name, {"task": task, **more}, signer=signer(at, task))

    return make


def _owner(at: At, task: str) -> str:
    held = at.r.execution.tasks.get(task)
    return at.solo.names.get(held.owner if held else "", "op")


def _member(at: At, _task: str = "") -> str:
    return at.solo.names.get(at.one_of((member.principal for member in at.r.council.members), ""), "alice")


def _verdict(at: At) -> Move:
    word = at.rng.choice(["approve", "reject", "reject"])
    name = _member(at) if at.seats > 1 else "op"
    others = [task for task, held in at.r.execution.tasks.items() if held.owner != at.solo.principals[name]]
    inputs = {"verdict": word, "tasks": others or ["t0"], "reason": "looked at"}
    return Move("EXECUTION_APPROVAL_RECORDED", inputs, signer=name)


def _reject_review(at: At) -> Move:
    """Each member rejects the others' tasks first, since random verdicts seldom add up to a rejection."""
    for member in at.r.council.members:
        others = [task for task, held in at.r.execution.tasks.items() if held.owner != member.principal]
        inputs = {"verdict": "reject", "tasks": others, "reason": "looked at"}
        at.solo.propose("EXECUTION_APPROVAL_RECORDED", inputs, signer=at.solo.names[member.principal])
    return Move("EXECUTION_REVIEW_REJECTED")


def _submit(at: At) -> Move:
    plan = at.r.execution.plan
    made = {"plan_hash": plan.plan_hash if plan else at.fresh_name("plan"), "artifacts": [at.fresh_name("artifact")]}
    return Move("EXECUTION_SUBMITTED", made, signer="pam")


def _silence(at: At) -> Move:
    at.solo.tick(FACT_LIFE_MS + 1)
    return Move("EXECUTION_QUORUM_LOST")


def _presence(at: At) -> Move:
    there = tuple(FactReport("agent", m.principal, {"name": m.agent}) for m in at.r.council.members)
    return Move("CONTROL_RECOVERED", facts=there)


def _breach(name: str) -> Callable[[At], Move]:
    def make(at: At) -> Move:
        finding = {"rule": "secret", "severity": "quarantine", "value_hash": at.fresh_name("value")}
        return Move(name, {"rationale": "a key in the text", "findings": [finding]})

    return make


def _policy(at: At) -> Move:
    forbids = at.rng.choice([[], ["secret"]])
    return Move("POLICY_UPDATED", {"policy_version": "2", "policy": "ucxl://policy", "quarantines": forbids})


def _reason(name: str) -> Callable[[At], Move]:
    return lambda at: Move(name, {"reason": "because"})


def _license(name: str, status: str) -> Callable[[At], Move]:
    return lambda at: Move(name, facts=(license_fact(at.solo, status),))


def _denied(at: At) -> Move:
    return Move("BOOT_LICENSE_FAILED", {"reason": "denied"}, facts=(license_fact(at.solo, "denied"),))


def _degrade(at: At) -> Move:
    if at.rng.random() < 0.5:
        return Move("ENVIRONMENT_DEGRADED", {"reason": "maintenance"}, signer="op")
    return Move(
        "ENVIRONMENT_DEGRADED", {"reason": "r"}, facts=(FactReport("health", at.solo.project, {"status": "red"}),)
    )


def _new_tasks(at: At) -> Move:
    after = [at.one_of(at.r.tasks.entries, "t-0")] if at.rng.random() < 0.3 else []
    return Move("TASKS_ADDED", {"tasks": [{"id": f"t-{at.rng.randrange(40)}", "title": "work", "after": after}]})


def _on_board(name: str, state: str, before: str, by: str = "", /, **more: Any) -> Callable[[At], Move]:
    """A move about a task in this state, signed by its owner or ``by``. If there is none, the move that leads there."""

    def make(at: At) -> Move:
        board = at.r.tasks.entries
        fitting = [task for task, held in board.items() if held.state == state]
        if not fitting:
            return MOVES[before](at)
        task = at.rng.choice(fitting)
        signer = by or at.solo.names.get(board[task].owner) or at.rng.choice(AGENTS)
        names_commit = name in ("TASK_JUDGED", "TASK_DELAYED", "TASK_MERGED", "TASK_CHANGES_REQUESTED")
        known = {"commit": board[task].commit} if names_commit else {}
        return Move(name, {"task": task, **known, **more}, signer=signer)

    return make


def _unpushed(name: str, **more: Any) -> Callable[[At], Move]:
    """A move about a submission that has just been handed in without its push."""

    def make(at: At) -> Move:
        claim = _claim_task(at)
        if claim.transition != "TASK_CLAIMED":
            return claim
        work = {"task": claim.inputs["task"], "commit": "1" * 40}
        unpushed = {"machine": "laptop", "cause": "refused", "reason": "Authentication failed"}
        at.solo.propose("TASK_CLAIMED", claim.inputs, signer="op")
        at.solo.propose("TASK_DONE", {**work, "unpushed": unpushed}, signer="op")
        return Move(name, work | more, signer="op")

    return make


def _complete_late(at: At) -> Move:
    """The result of a member whose claim has just been released."""
    task = at.one_of(at.r.execution.tasks, "t0")
    member = _member(at)
    for name in ("EXECUTION_TASK_CLAIMED", "EXECUTION_TASK_RELEASED"):
        at.solo.propose(name, {"task": task}, signer=member)
    return Move("EXECUTION_TASK_COMPLETED_LATE", {"task": task, "evidence": "ucxl://late"}, signer=member)


def _finish_late(at: At) -> Move:
    """The result of a caller of WHOOSH's routes that has just given its task back."""
    claim = _claim_task(at)
    if claim.transition != "TASK_CLAIMED":
        return claim
    task = claim.inputs["task"]
    at.solo.propose("TASK_CLAIMED", claim.inputs, signer="n1", behalf=CALLER)
    at.solo.propose("TASK_RETURNED", {"task": task, "reason": "silent"}, signer="n1", behalf=CALLER)
    return Move("TASK_DONE_LATE", {"task": task, "commit": "1" * 40}, signer="n1")


def _revise(at: At) -> Move:
    revision = {"id": at.one_of(at.r.tasks.entries, "t-0"), "priority": at.rng.randrange(5)}
    if at.rng.random() < 0.3:
        revision["acceptance"] = at.rng.choice(["make test", ""])
    return Move("TASKS_REVISED", {"tasks": [revision]}, signer="op") if at.r.tasks.entries else _new_tasks(at)


def _claim_task(at: At) -> Move:
    if at.r.tasks.rules.paused:
        return MOVES["AGENTS_RESUMED"](at)
    return _on_board("TASK_CLAIMED", "OPEN", "TASKS_ADDED", agent="ada", lease_ms=60_000)(at)


def _answer(at: At) -> Move:
    """Answer a question. If no task waits for an answer, the move that leads there."""
    asking = [name for name, task in at.r.tasks.entries.items() if task.wait and task.wait.outcome == "question"]
    if not asking:
        return _on_board("TASK_RETURNED", "CLAIMED", "TASK_CLAIMED", outcome="question", reason="which one?")(at)
    return Move("TASK_ANSWERED", {"task": at.rng.choice(asking), "answer": "the first"}, signer="op")


def _answer_request(at: At) -> Move:
    """Answer a running agent. If none waits for that, the move that leads there."""
    for name, task in at.r.tasks.entries.items():
        if request := task.open_request:
            inputs = {"task": name, "attempt": task.claims, "number": request.number, "answer": "yes"}
            return Move("TASK_REQUEST_ANSWERED", inputs, signer="op")
    return MOVES["TASK_REQUEST_MADE"](at)


def _check(at: At) -> Move:
    rules = at.r.tasks.rules
    accepted = [{"task": name, "commit": "1" * 40} for name, task in at.r.tasks.iter_unfinished_tasks() if task.commit]
    result = {"tree": "3" * 40, "outcome": at.rng.choice(["passed", "failed"]), "submissions": accepted}
    return Move("CHECK_FINISHED", {"purpose": "batch", "command": rules.check, "setup": rules.setup or "", **result})


def _target(at: At) -> dict[str, Any]:
    recorded = (at.r.tasks.queue or MergeQueue()).commit
    return {"branch": "swoosh/merged", "commit": f"{at.rng.randrange(10**9):040x}", "previous": recorded}


def _report_runner(at: At) -> Move:
    if not (at.r.tasks.queue or MergeQueue()).runners:
        return Move("RUNNERS_ENABLED")
    return Move("RUNNER_REPORTED", {"lease_ms": 1_000, "active": True, "ready": at.rng.random() < 0.5}, signer="op")


def _expire_lease(at: At) -> Move:
    if any(pool.first_heartbeat_due_ms for pool in (at.r.tasks.pools or {}).values()):
        return Move("LEASES_EXPIRED")
    return Move("AGENTS_PRESENT", {"kind": "sh", "role": "work", "lease_ms": 1, "heartbeats": True}, signer="op")


def _move_target(at: At) -> Move:
    return Move("TARGET_MOVED", _target(at) | {"resets": (at.r.tasks.queue or MergeQueue()).resets})


def _reset(at: At) -> Move:
    lost = {"discarded": "2" * 40, "tasks": list(at.r.tasks.entries), "reason": "a bad night"}
    return Move("TARGET_RESET", _target(at) | lost)


def _following(step: str, at: At, **inputs: Any) -> Move:
    following = (at.r.tasks.queue or MergeQueue()).following
    return Move(step, {**inputs, "version": following.version if following else 0})


def _locate(at: At) -> Move:
    work = [{"task": name, "merge": "2" * 40, "commit": "4" * 40} for name in at.r.tasks.entries]
    return _following("WORK_LOCATED", at, **{at.rng.choice(["taken", "carried"]): work})


def _request_rebuild(at: At) -> Move:
    choice = at.rng.choice(["keep", "taken", "redo", "drop"])
    answers = [{"task": name, "commit": "2" * 40, "choice": choice} for name in at.r.tasks.entries]
    return _following("TARGET_REBUILD_REQUESTED", at, answers=answers)


def _deliver(at: At) -> Move:
    move = _on_board("TASK_DELIVERED", "ACCEPTED", "TASK_JUDGED", "op")(at)
    if move.transition != "TASK_DELIVERED":
        return move
    number = at.rng.randrange(1, 10**6)
    commit = at.r.tasks.entries[move.inputs["task"]].commit
    return Move(
        "TASK_DELIVERED", {**move.inputs, "number": number, "url": "https://x.example", "commit": commit}, signer="op"
    )


def _on_pull_request(name: str, **more: Any) -> Callable[[At], Move]:
    """A move about an open pull request. If there is none, the move that leads there."""

    def make(at: At) -> Move:
        for task, held in at.r.tasks.iter_unfinished_tasks():
            if pull := held.open_pull_request:
                return Move(name, {"task": task, "number": pull.number, **more}, signer="op")
        return _deliver(at)

    return make


def _steer(at: At) -> Move:
    said = {"action": "message", "by": "gitea:grace", "reason": "use TOML", "events": {f"c-{at.rng.random()}": 1}}
    return _on_board("TASK_STEERED", "OPEN", "TASKS_ADDED", "op", **said)(at)


def _remove_tasks(at: At) -> Move:
    """Remove a finished task. If there is none, the move that leads there."""
    name = at.one_of((name for name, _ in iter_removable_tasks(at.r.tasks)), "")
    if not name:
        return MOVES["TASK_DROPPED"](at)
    _let_period_pass(at)
    return Move("TASKS_REMOVED", {"tasks": [name]})


def _remove_results(at: At) -> Move:
    """Remove a council's finished task. If there is none, a plan ends."""
    name = at.one_of(at.r.results.entries, "")
    if not name:
        return MOVES["EXECUTION_NEXT_WINDOW"](at)
    _let_period_pass(at)
    return Move("RESULTS_REMOVED", {"tasks": [name]})


def _remove_records(at: At) -> Move:
    """Remove one more record. Guards do not see records, so its hashes are made up."""
    _let_period_pass(at)
    removed = at.r.retention.removed
    last = {"seq": removed.seq + 1 if removed else 1, "index": 2, "stamp_ms": START_MS, "hlc": at.r.hlc_last.hlc}
    hashes = ("record_hash", "decision", "state_hash", "ledger_digest")
    return Move("RECORDS_REMOVED", last | {name: at.fresh_name(name) for name in hashes})


def _let_period_pass(at: At) -> None:
    at.solo.propose("RETENTION_SET", PERIOD)
    at.solo.tick(PERIOD["period_ms"])


def _erase(at: At) -> Move:
    return Move("PROJECT_ERASED") if at.r.lifecycle.phase == "TERMINATED" else MOVES["PROJECT_CLOSED"](at)


_SAGA = tuple(f"ENVIRONMENT_EFFECT_{name}" for name in ("REQUESTED", "CONFIRMED", "REVERT_REQUESTED", "REVERTED"))
_REASONED = (
    *("INGESTION_FAILED", "INGESTION_REINDEX_REQUESTED", "INGESTION_INDEX_ROLLED_BACK", "ENVIRONMENT_DEPROVISIONED"),
    *("EXECUTION_PLAN_CHANGED", "CONTROL_PAUSED", "CONTROL_RESUMED", "PROJECT_CLOSED", "POLICY_BLOCK_CONFIRMED"),
)
# Other transitions are attempted as chaos/workload/steer.py does, because there is only one way to do them.
MOVES: dict[str, Callable[[At], Move]] = {
    **{name: _reason(name) for name in _REASONED},
    **{name: _saga_step(name) for name in _SAGA},
    "BOOT_LICENSE_FAILED": _denied,
    "LICENSE_RENEWED": _license("LICENSE_RENEWED", "active"),
    "LICENSE_GRACE": _license("LICENSE_GRACE", "expired"),
    "LICENSE_EXPIRED": _license("LICENSE_EXPIRED", "denied"),
    "INGESTION_REJECTED": _breach("INGESTION_REJECTED"),
    "COUNCIL_PROFILES_LOADED": _profiles,
    "COUNCIL_ROLE_CLAIMED": _claim,
    "COUNCIL_ROLE_RELEASED": _release,
    "COUNCIL_QUORUM_CERT": _certify,
    "COUNCIL_TOOLING_SYNCED": _tools,
    "COUNCIL_MEMBER_EJECTED": _eject,
    "COUNCIL_REELECTION_CALLED": _reelect,
    "COUNCIL_BOARD_SET": lambda _: Move("COUNCIL_BOARD_SET", {"on_board": False}),
    "ENVIRONMENT_TRIAL_RECORDED": lambda at: Move(
        "ENVIRONMENT_TRIAL_RECORDED", {"setup": at.r.tasks.rules.setup or "", "passed": at.rng.random() < 0.5}
    ),
    "TASK_BRANCHES_SET": lambda _: Move("TASK_BRANCHES_SET", {"base": "main"}, signer="pam"),
    "ENVIRONMENT_HEALTHY": _healthy,
    "ENVIRONMENT_DEGRADED": _degrade,
    "EXECUTION_PLAN_LOCKED": _lock,
    "EXECUTION_TASK_CLAIMED": _task("EXECUTION_TASK_CLAIMED", _member),
    "EXECUTION_TASK_COMPLETED": _task("EXECUTION_TASK_COMPLETED", _owner, evidence="ucxl://evidence"),
    "EXECUTION_TASK_COMPLETED_LATE": _complete_late,
    "EXECUTION_TASK_RELEASED": _task("EXECUTION_TASK_RELEASED", _owner),
    "EXECUTION_REVIEW_OPENED": lambda at: Move("EXECUTION_REVIEW_OPENED"),
    "EXECUTION_APPROVAL_RECORDED": _verdict,
    "EXECUTION_REVIEW_REJECTED": _reject_review,
    "EXECUTION_SUBMITTED": _submit,
    "EXECUTION_SUBMISSION_RECEIVED": lambda at: Move(
        "EXECUTION_SUBMISSION_RECEIVED",
        {"artifacts": [at.fresh_name("result")], "evidence": "ucxl://result"},
        signer=_member(at),
    ),
    "EXECUTION_SUBMISSION_FORWARDED": lambda _: Move("EXECUTION_SUBMISSION_FORWARDED", signer="n1"),
    "EXECUTION_NEXT_WINDOW": lambda at: Move("EXECUTION_NEXT_WINDOW"),
    "EXECUTION_QUORUM_LOST": _silence,
    "CONTROL_RECOVERED": _presence,
    "TASKS_ADDED": _new_tasks,
    "TASKS_REVISED": _revise,
    "AGENTS_PRESENT": lambda at: Move("AGENTS_PRESENT", {"kind": "sh", "role": "work", "lease_ms": 1_000}, signer="op"),
    "RUNNERS_ENABLED": lambda _: Move("RUNNERS_ENABLED"),
    "RUNNER_REPORTED": _report_runner,
    "LEASES_EXPIRED": _expire_lease,
    "TASKS_CONFIGURED": lambda at: Move("TASKS_CONFIGURED", {"approvals": at.rng.randrange(3)}, signer="op"),
    "TASK_RULES_CHANGED": lambda at: Move("TASK_RULES_CHANGED", {"setup": f"make {at.rng.randrange(3)}"}, signer="op"),
    "TASK_EDITED": _on_board("TASK_EDITED", "OPEN", "TASKS_ADDED", "op", title="other work"),
    "TASK_CLAIMED": _claim_task,
    "TASK_RENEWED": _on_board("TASK_RENEWED", "CLAIMED", "TASK_CLAIMED", lease_ms=60_000),
    "TASK_SENT_BACK": _on_board("TASK_SENT_BACK", "CLAIMED", "TASK_CLAIMED", reason="a test fails"),
    "TASK_DONE": _on_board("TASK_DONE", "CLAIMED", "TASK_CLAIMED", commit="1" * 40),
    "TASK_RETURNED": _on_board("TASK_RETURNED", "CLAIMED", "TASK_CLAIMED", reason="no idea", failed=True),
    "TASK_ATTEMPT_RECORDED": _on_board(
        "TASK_ATTEMPT_RECORDED",
        "DONE",
        "TASK_DONE",
        "op",
        role="review",
        agent="olga",
        outcome="unavailable",
        started_ms=0,
        attempt={"number": 1},
    ),
    "TASK_DONE_LATE": _finish_late,
    "TASK_HELD": _unpushed("TASK_HELD", holds=["it changes protected paths"]),
    "TASK_PUSH_ALLOWED": _unpushed("TASK_PUSH_ALLOWED"),
    "TASK_PUSHED": _unpushed("TASK_PUSHED", branch="swoosh/tasks/t0"),
    "TASK_PUSH_FAILED": _unpushed("TASK_PUSH_FAILED", reason="the hook declines it", failed=True),
    "TASK_ANSWERED": _answer,
    "TASK_JUDGED": _on_board("TASK_JUDGED", "DONE", "TASK_DONE", "op", verdict="approve"),
    "TASK_DELAYED": _on_board("TASK_DELAYED", "ACCEPTED", "TASK_JUDGED", "pam", reason="the target is checked out"),
    "TASK_MERGED": _on_board("TASK_MERGED", "ACCEPTED", "TASK_JUDGED", "pam", merged="2" * 40),
    "TASK_REOPENED": _on_board("TASK_REOPENED", "DONE", "TASK_DONE", "op", reason="again"),
    "TASK_ISSUE_CHANGED": _on_board("TASK_ISSUE_CHANGED", "OPEN", "TASKS_ADDED", "op", text="more work", version={}),
    "TASK_DROPPED": _on_board("TASK_DROPPED", "OPEN", "TASKS_ADDED", "op", reason="not wanted"),
    "TASK_STOPPED": _on_board("TASK_STOPPED", "CLAIMED", "TASK_CLAIMED", "op", reason="not this way"),
    "TASK_MESSAGED": _on_board("TASK_MESSAGED", "OPEN", "TASKS_ADDED", "op", text="use TOML"),
    "TASK_REQUEST_MADE": _on_board("TASK_REQUEST_MADE", "CLAIMED", "TASK_CLAIMED", kind="question", text="which one?"),
    "TASK_REQUEST_ANSWERED": _answer_request,
    "BUDGETS_SET": lambda at: Move("BUDGETS_SET", {"day": {"tokens": at.rng.randrange(1, 1_000)}}, signer="op"),
    "AGENTS_PAUSED": lambda at: Move("AGENTS_PAUSED", signer="op"),
    "AGENTS_RESUMED": lambda at: Move("AGENTS_RESUMED", signer="op"),
    "CHECK_STARTED": lambda at: Move("CHECK_STARTED", {"purpose": "target", "timeout_ms": 60_000}),
    "CHECK_FINISHED": _check,
    "TARGET_MOVED": _move_target,
    "MERGE_WARNING_RAISED": lambda _: Move("MERGE_WARNING_RAISED", {"code": "base_missing", "text": "main is gone"}),
    "MERGE_WARNING_CLEARED": lambda _: Move("MERGE_WARNING_CLEARED", {"code": "base_missing"}),
    "TARGET_RESET": _reset,
    "BASE_FOLLOWED": lambda at: _following("BASE_FOLLOWED", at, branch="main", commit="4" * 40),
    "WORK_LOCATED": _locate,
    "TARGET_REBUILD_REQUESTED": _request_rebuild,
    "TARGET_REBUILT": lambda at: _following("TARGET_REBUILT", at, base="4" * 40, **_move_target(at).inputs),
    "REPOSITORY_IDENTIFIED": lambda at: Move(
        "REPOSITORY_IDENTIFIED", {"id": "7", "address": f"https://git.example/ada/{at.rng.choice('ab')}"}, signer="op"
    ),
    "TASK_DELIVERY_SET": lambda at: Move("TASK_DELIVERY_SET", {"forge": at.rng.choice(["gitea", ""])}, signer="op"),
    "TASK_DELIVERED": _deliver,
    "TASK_CHANGES_REQUESTED": _on_board(
        "TASK_CHANGES_REQUESTED", "ACCEPTED", "TASK_JUDGED", "op", by="gitea:grace", reason="use tabs"
    ),
    "TASK_DECLINED": _on_pull_request("TASK_DECLINED", reason="we do not want this"),
    "TASK_MERGED_AT_FORGE": _on_pull_request("TASK_MERGED_AT_FORGE", merged="2" * 40),
    "TASK_MERGE_MISSED": _on_pull_request("TASK_MERGE_MISSED", reason="main lacks its change"),
    "TASK_STEERED": _steer,
    "POLICY_BREACHED": _breach("POLICY_BREACHED"),
    "POLICY_UPDATED": _policy,
    "RETENTION_SET": lambda _: Move("RETENTION_SET", PERIOD),
    "RECORDS_REMOVED": _remove_records,
    "TASKS_REMOVED": _remove_tasks,
    "RESULTS_REMOVED": _remove_results,
    "PROJECT_ERASED": _erase,
}


# --- walks ------------------------------------------------------------------------------------------------------------


def taken(solo: Solo, move: Move) -> Edge | None:
    """The edge the move took, or None when it was refused."""
    row = the_chart().project.find_transition(move.transition)
    assert row is not None
    for said in move.facts:
        solo.fact(*said)
    source = getattr(solo.regions(), row.region).phase
    window = "a-new-one" if row.name == "EXECUTION_NEXT_WINDOW" else None
    behalf = CALLER if row.name == "TASK_DONE_LATE" else None
    outcome = solo.propose(move.transition, move.inputs, signer=move.signer, window=window, behalf=behalf)
    return (row.name, source) if isinstance(outcome, Accepted) else None


def walk(at: At) -> Iterator[Edge]:
    """A walk of accepted moves: half of them useful ones, half of them random. The rarest attempts come first."""
    attempts: Counter[Edge] = Counter()
    rows = [row for row in at.solo.chart.project.transitions.values() if row.name not in ENDS]
    for _ in range(STEPS):
        if at.rng.random() < 0.5:
            move = next_move(at.solo, at.seats)
        else:
            edges = {(row.name, getattr(at.r, row.region).phase): row for row in rows}
            fitting = sorted(edge for edge, row in edges.items() if edge[1] in row.sources and is_asked(at, row))
            chosen = min(fitting, key=lambda edge: (attempts[edge], at.rng.random()))
            attempts[chosen] += 1
            move = random_move(at, edges[chosen])
        row = at.solo.chart.project.find_transition(move.transition)
        if row is not None and row.window and at.rng.random() < 0.9:
            await_window(at.solo, row.window)
        edge = taken(at.solo, move)
        if edge is not None:
            yield edge


def is_asked(at: At, row: Transition) -> bool:
    return all(getattr(at.r, region).phase in phases for region, phases in row.asks.items())
