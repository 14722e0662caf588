"""Makes random inputs for any transition, from the type that the statechart names for them.

So every field occurs, in every version of the inputs. Most values fit the present state, since otherwise the guards
would refuse nearly everything. Values come from small sets, so that commits, reasons and names often come again.
"""

from collections.abc import Iterable
from functools import cache
from random import Random
from typing import Any

from msgspec import inspect

from chaos.workload.solo import ELECTORS, Solo, key_of
from chaos.workload.steer import AGENTS, ROLES, TOOLS
from swoosh import briefs, principal, quorum, state
from swoosh.catalog import INPUTS
from swoosh.state import BoardTask, Following, MergeQueue

DAY_MS = 86_400_000
COMMITS = tuple(digit * 40 for digit in "123456")
HASHES = tuple(f"sha256-{digit * 64}" for digit in "abc")
SIGNATURE = "5" * 128
SPARE_KEYS = tuple(principal.format_principal(key_of(f"spare-{n}").public_key().public_bytes_raw()) for n in range(60))
CALLERS = ("whoosh:ada", "whoosh:bo", "whoosh:c d")
SEVERITIES = ("low", "medium", "high", "critical", "quarantine", "quarantine")
_TEXTS = ("one", "two", "three", "long " * 70)
_NODES = tuple(f"n{number}" for number in range(1, 10))
_MALFORMED = ("x" * 5_000, -1, 2**40, None, [], {}, True)
_WORDS: dict[str, tuple[Any, ...]] = {
    "action": tuple(state.SteeringAction),
    "brief_owner": ("", *ROLES[:2]),
    "caches": (".cache", "build/out", "../out"),
    "change": ("c" * 64, "d" * 64),
    "check": ("make", "make test", ""),
    "choice": tuple(state.RebuildChoice),
    "forge": (*state.ForgeKind, ""),
    "host": ("node.example",),
    "incarnation": ("a1", "b2", "c3"),
    "location": ("", "a.txt", "b.txt"),
    "node": _NODES[:4],
    "optional_roles": ("docs", "review", "lead"),
    "purpose": tuple(state.CheckPurpose),
    "quarantines": ("secret", "token", "other"),
    "rule": ("secret", "token"),
    "setup": ("npm ci", ""),
    "severity": SEVERITIES,
    "signature": (SIGNATURE,),
    "url": ("https://forge.example/1", "http://forge.example/2"),
    "verdict": ("approve", "approve", "reject"),
    "approvals": (0, 0, 1, 1, 2, 3),
    "tries": (1, 2, 3, 3, 6, 50),
    "follow_ups": (0, 2, 5, 30),
    "lease_ms": (0, 1_000, 5_000, 600_000),
    "valid_ms": (1, 5_000, DAY_MS, DAY_MS),
    "period_ms": (0, 500, 1_000, 1_000, 1_000, 20_000, DAY_MS),
    "units": (1, 1, 2, 600),
    **dict.fromkeys(("plan_ms", "claim_ms", "timeout_ms"), (0, 2_000, 60_000)),
    **dict.fromkeys(("input_tokens", "output_tokens", "cached_tokens"), (0, 3, 10, 40, 100)),
    **dict.fromkeys(("tokens", "cost_micros"), (10, 40, 100, 400, 50_000)),
    **dict.fromkeys(("against", "base", "discarded", "foreign", "head", "merged", "removed", "replaced"), COMMITS),
    "tree": COMMITS[:2],
    **dict.fromkeys(("artifacts", "decision", "ledger_digest", "output", "receipt", "record_hash"), HASHES),
    **dict.fromkeys(("state_hash", "transcript", "value_hash"), HASHES),
}
"""The values of the fields that do not depend on the state."""
_SETTINGS = (
    *(("approval_threshold", number) for number in (0, 1, 2, 99)),
    *(("auto_rejoin", flag) for flag in (True, False)),
    *(("license_grace_ms", ms) for ms in (0, 3_000)),
    ("project_quota_units", 2),
    ("tool_age_ms", 2_000),
    ("redactions", ["justification"]),
    ("unknown", 1),
)
_FLAGS = (("route.council", "swoosh"), ("route.council", "on"), ("bypass", "on"), ("bypass", "off"), ("other", "on"))


@cache
def _type_info(kind: type) -> inspect.Type:
    return inspect.type_info(kind)


class RandomInputs:
    """Makes the inputs of one step.

    Args:
        task: the task that the step is about, on the board or in the council's plan.
        detail: the chance that an optional field is sent.
    """

    def __init__(self, solo: Solo, rng: Random, transition: str, task: str, detail: float) -> None:
        self.solo = solo
        self.rng = rng
        self.transition = transition
        self.task = task
        self.detail = detail
        self.regions = solo.regions()
        self.cluster = solo.machine.registry.cluster

    def make(self, kind: type) -> dict[str, Any]:
        """Return inputs of this type. They may break a rule about the form of inputs."""
        sent = self._value(_type_info(kind), "", "")
        if self.rng.random() < 0.9:
            sent |= self._fitting_together(sent)
        return {name: value for name, value in sent.items() if name in kind.__struct_fields__}

    def damage(self, value: Any) -> Any:
        """Return the inputs with one value replaced by a malformed one, left out, or listed twice."""
        if isinstance(value, dict) and value and self.rng.random() < 0.95:
            name = self.one_of(value)
            others = {other: each for other, each in value.items() if other != name}
            return others if self.rng.random() < 0.1 else others | {name: self.damage(value[name])}
        if isinstance(value, list) and value and self.rng.random() < 0.9:
            return [*value, value[0]] if self.rng.random() < 0.3 else [self.damage(value[0]), *value[1:]]
        if isinstance(value, str) and self.rng.random() < 0.6:
            return self.rng.choice(("", "Not valid!", "Not valid! " * 9))
        return {**value, "unknown": 1} if isinstance(value, dict) else self.rng.choice(_MALFORMED)

    def one_of(self, values: Iterable[Any], otherwise: Any = "unknown") -> Any:
        """Return one of the values, or ``otherwise`` if there is none."""
        listed = list(values)
        return self.rng.choice(listed) if listed else otherwise

    def _mostly(self, fitting: Any, *others: Any) -> Any:
        return fitting if self.rng.random() < 0.93 else self.rng.choice(others)

    # --- values by type -----------------------------------------------------------------------------------------------

    def _value(self, kind: inspect.Type, parent: str, name: str) -> Any:
        match kind:
            case inspect.StructType(fields=fields):
                sent = [each for each in fields if each.required or self._is_sent(each.name)]
                return {each.name: self._value(each.type, name, each.name) for each in sent}
            case inspect.UnionType(types=types):
                return None if self.rng.random() < 0.1 else self._value(types[0], parent, name)
            case inspect.VarTupleType(item_type=item, min_length=least):
                return [self._value(item, parent, name) for _ in range(self._length(least))]
            case inspect.DictType(value_type=item, min_length=least):
                return {self._key(name): self._value(item, name, "") for _ in range(self._length(least))}
            case inspect.BoolType():
                return self.rng.random() < 0.6
            case _:
                value = self._field(parent, name)
                if value is not None:
                    return value
                if isinstance(kind, inspect.IntType):
                    return (kind.ge or 0) + self.rng.randrange(5)
                return self.rng.choice(_TEXTS if getattr(kind, "max_length", 0) == 4_096 else _TEXTS[:3])

    def _is_sent(self, name: str) -> bool:
        """Decide whether an optional field is sent. Most steps are refused without certain ones."""
        is_needed = name in ("previous", "resets", "version", "command", "votes", "election", "member_set_hash")
        if name == "setup" and self.transition == "CHECK_FINISHED":
            is_needed = True
        is_usual = name in ("commit", "usage", "submissions", "answers", "carried", "forge", "period_ms", "allow_short")
        is_usual = is_usual or (name == "task" and self.transition == "TARGET_REBUILD_REQUESTED")
        return self.rng.random() < (0.97 if is_needed else 0.75 if is_usual else self.detail)

    def _length(self, least: int | None) -> int:
        return max(least or 0, self.rng.choice((0, 1, 1, 1, 2, 2, 3)))

    def _key(self, name: str) -> str:
        if name == "events":
            return f"event-{self.rng.randrange(40)}"
        return self.rng.choice({"pins": ("git", "jq"), "adding": _NODES, "ready": _NODES}.get(name, ("a", "b", "c")))

    # --- values by name -----------------------------------------------------------------------------------------------

    def _field(self, parent: str, name: str) -> Any:
        """Return a value for the field ``name`` inside the field ``parent``, or None if any value will do."""
        row = self.solo.chart.project.find_transition(self.transition)
        on_board = row is not None and row.region == "tasks"
        value = self._board_field(parent, name) if on_board else self._other_field(parent, name)
        return self.rng.choice(_WORDS[name]) if value is None and name in _WORDS else value

    def _any_task(self) -> str:
        return self._mostly(self.one_of(self.regions.tasks.entries), self._new_task())

    def _new_task(self) -> str:
        return f"t{len(self.regions.tasks.entries) + self.rng.randrange(6)}"

    def _board_field(self, parent: str, name: str) -> Any:
        board = self.regions.tasks
        rng = self.rng
        task = board.entries.get(self.task) or BoardTask("")
        queue = board.queue or MergeQueue()
        match self.transition, parent, name:
            case (_, "choices", "id") | ("TASK_REQUEST_ANSWERED", _, "answer"):
                return rng.choice(_TEXTS[:3])
            case "TASKS_REVISED", _, "id":
                return self.task if rng.random() < 0.6 else self._any_task()
            case "REPOSITORY_IDENTIFIED", _, "id":
                return self._mostly("17", "18")
            case _, _, "id":
                return self._mostly(self._new_task(), self._any_task())
            case _, "", "task":
                return self.task
            case _, _, "task":  # the fields that follow it are about this task
                self.task = self.task if rng.random() < 0.6 else self._any_task()
                return self.task
            case _, _, "after" | "needs" | "fails_with":
                return self._any_task() if rng.random() < 0.85 else self._new_task()
            case _, _, "tasks":
                return self.task if rng.random() < 0.6 else self._any_task()
            case "TASK_JUDGED", _, "commit":
                return self._mostly(task.commit or task.evidence, *COMMITS)
            case (_, "answers", "commit") | (_, _, "merge"):
                return self._mostly(task.merged, *COMMITS) or COMMITS[0]
            case "TASK_DELIVERED", "", "commit" if task.pull_request and rng.random() < 0.3:
                return task.pull_request.commit
            case step, "" | "submissions", "commit" if step.startswith(("TASK_", "CHECK_")) and "_DONE" not in step:
                return self._mostly(task.commit, *COMMITS) or COMMITS[0]
            case _, _, "commit":
                return rng.choice(COMMITS)
            case _, _, "against":
                return rng.choice(COMMITS[:2])
            case "TASK_ATTEMPT_RECORDED", "attempt", "number":
                return max(0, task.claims - rng.choice((0, 0, 1, 1, 2)))
            case (_, "attempt", "number") | (_, "", "attempt"):
                return self._mostly(task.claims, 0, 1)
            case "TASK_REQUEST_ANSWERED", _, "number":
                return self._mostly(task.request.number if task.request else 1, 2, 9)
            case _, _, "number" | "pull_request":
                return task.pull_request.number if task.pull_request and rng.random() < 0.8 else rng.randrange(1, 4)
            case _, _, "messages":
                return max(0, task.messages_sent + rng.choice((0, 0, 0, 1, -1)))
            case "TASK_MERGED", _, "check":
                return self.one_of((each.number for each in task.checks or ()), self._mostly(0, 1))
            case "CHECK_FINISHED", _, "command" | "setup":
                return self._mostly(board.rules.check if name == "command" else board.rules.setup or "", "other")
            case "CHECK_FINISHED", _, "outcome":
                return rng.choice(("passed", *state.CheckOutcome))
            case _, "", "outcome":
                return rng.choice(tuple(state.AttemptOutcome))
            case _, "unpushed", "cause":
                return rng.choice(tuple(state.PushCause))
            case "TASK_REOPENED", _, "cause":
                return rng.choice(tuple(state.ConflictCause)[:2])
            case _, _, "cause":
                return rng.choice(tuple(state.AttemptCause))
            case _, _, "role":
                return rng.choice(("work", "work", "review"))
            case "TASK_STEERED", _, "action" if task.open_request or task.wait:
                return rng.choice(("answer", "answer", "answer", *state.SteeringAction))
            case "TASK_REQUEST_MADE", _, "kind":
                return rng.choice(tuple(state.RequestKind))
            case _, _, "state":
                return self._mostly(task.state, *state.TaskState)
            case _, _, "previous":
                return self._mostly(queue.commit, *COMMITS)
            case _, _, "resets":
                return self._mostly(queue.resets, 1)
            case _, _, "version":
                return self._mostly((queue.following or Following()).version, 1)
            case _, _, "started_ms":
                return self.solo.now_ms - rng.choice((-1_000, 5_000, DAY_MS))
            case _, "events", "":
                return self.solo.now_ms - rng.choice((0, 0, 1_000, DAY_MS))
            case _, _, "acceptance":
                return rng.choice(("make test", "make check", ""))
            case _:
                return None

    def _other_field(self, parent: str, name: str) -> Any:
        regions = self.regions
        cluster = self.cluster
        rng = self.rng
        now_ms = self.solo.now_ms
        council = regions.council
        assets = regions.environment.assets
        match self.transition, parent, name:
            case "INGESTION_FETCHED", _, "content_hash":
                return rng.choice(HASHES)
            case "INGESTION_INDEXED", _, "content_hash":
                return rng.choice((regions.ingestion.candidate or HASHES[0], HASHES[1]))
            case _, _, "content_hash":
                return self._mostly(regions.ingestion.content_hash, *HASHES) or HASHES[0]
            case _, _, "environment_hash":
                return self._mostly(regions.environment.environment_hash, *HASHES) or HASHES[0]
            case _, _, "member_set_hash":
                return self._mostly(council.member_set_hash, *HASHES) or HASHES[0]
            case _, _, "plan_hash":
                return self._mostly(regions.execution.plan.plan_hash if regions.execution.plan else HASHES[1], *HASHES)
            case _, _, "chart_hash":
                return self._mostly(self.solo.chart.hash, *HASHES)
            case "IDENTITY_ADDED", _, "roles":
                return rng.choice(("agent", "agent", "operator", "admin", "policy", "node", "elector", "unknown"))
            case "INVITATION_ISSUED", _, "roles":
                return self._mostly(rng.choice(("registrar", "registrar", "operator")), "admin")
            case _, _, "roles" | "planned_roles":
                return rng.choice(ROLES)
            case _, _, "role":
                return self._mostly(self.one_of(council.planned_roles, "lead"), "docs", "review", *ROLES)
            case _, _, "agent":
                return rng.choice(AGENTS)
            case _, _, "electorate":
                return self.one_of(cluster.identities.entries)
            case _, _, "threshold":
                return self._mostly(council.threshold, 1, 3)
            case _, _, "election":
                return self._mostly(council.election, 1)
            case _, "pins", "":
                return rng.choice((TOOLS["git"], ">=2,<3", "1.0", "~2"))
            case "ENVIRONMENT_CAPACITY_ALLOCATED", _, "name":
                return f"vm-{rng.randrange(3)}"
            case _, _, "asset":
                self.task = self._mostly(self.one_of(assets), "unknown")
                return self.task
            case step, _, "effect":
                requested = assets[self.task].effect if self.task in assets else ""
                new = f"effect-{rng.randrange(9)}"
                return new if step.endswith("REQUESTED") else self._mostly(requested, new) or new
            case _, _, "task":
                return self.task
            case "RESULTS_REMOVED", _, "tasks":
                return self._mostly(self.one_of(regions.results.entries), "unknown")
            case _, _, "cycle":
                return self._mostly(regions.cycle, 1, 9)
            case _, _, "tasks":
                return self._mostly(self.one_of(regions.execution.tasks), "unknown")
            case "IDENTITY_REVOKED", _, "principal":
                keys = cluster.identities.entries  # few steps are accepted without the only operator, proposer or node
                spare = [key for key in keys if key in SPARE_KEYS or {"agent", "elector"} & set(keys[key].roles)]
                return self._mostly(self.one_of(spare), self.one_of(keys), "unknown")
            case _, _, "principal" | "voter":
                return self._mostly(rng.choice(SPARE_KEYS), self.one_of(cluster.identities.entries), "no key")
            case "AGENT_REGISTERED", _, "name":
                return self._mostly("coder", "x" * 126)
            case "INVITATION_ISSUED", _, "name":
                return self._mostly(f"guest-{rng.randrange(6)}", "alice")
            case _, _, "project" | "projects":
                return rng.choice((*[self.solo.project] * 7, "other", "@cluster", "Not valid"))
            case _, _, "members":
                return rng.choice(_NODES)
            case _, _, "begun_at":
                return self._mostly(cluster.members.change.begun_at if cluster.members.change else 1, 2)
            case _, _, "before_index":
                return self.solo.machine.position.index + rng.choice((-1, 0, 0, 9)) * rng.randrange(1, 3)
            case _, _, "until_ms" | "expires_ms":
                return rng.choice((0, now_ms + 60_000))
            case _, _, "seq":
                return (regions.retention.removed.seq if regions.retention.removed else 0) + rng.choice((0, 1, 2, 900))
            case _, _, "stamp_ms":
                return now_ms - rng.choice((0, 2 * DAY_MS))
            case _, _, "hlc":
                return self._mostly(regions.hlc_last.hlc, str(self.solo.next_hlc(self.solo.project)), "no time")
            case _:
                return None

    # --- fields that must agree with each other -----------------------------------------------------------------------

    def _fitting_together(self, sent: dict[str, Any]) -> dict[str, Any]:
        regions = self.regions
        cluster = self.cluster
        rng = self.rng
        match self.transition:
            case "COUNCIL_PROFILES_LOADED":
                return self._election_rules()
            case "COUNCIL_QUORUM_CERT":
                return self._votes(quorum.APPROVE_MOTION)
            case "COUNCIL_MEMBER_EJECTED":
                return self._votes(quorum.EJECT_MOTION_PREFIX + sent["role"])
            case "COUNCIL_REELECTION_CALLED":
                return self._votes(quorum.REELECT_MOTION)
            case "COUNCIL_TOOLING_SYNCED" if regions.council.board:
                return {"pins": {}}
            case "ENVIRONMENT_TRIAL_RECORDED":
                return {"setup": regions.tasks.rules.setup or "", "passed": True}
            case "CYCLE_PLAN_LOCKED":
                chances = {"OPEN": 0.6, "CLAIMED": 1, "DONE": 1}
                tasks = regions.tasks.entries.entries()
                return {"tasks": [name for name, task in tasks if rng.random() < chances.get(task.state, 0)]}
            case "CYCLE_WORK_ACCEPTED":
                done = [(name, task) for name, task in regions.tasks.entries.entries() if task.state == "DONE"]
                work = [{"task": name, "commit": task.commit or task.evidence} for name, task in done]
                return {"submissions": [each for each in work if rng.random() < 0.7]}
            case "POLICY_QUARANTINE_RELEASED":
                return {
                    "findings": [{"rule": each.rule, "location": each.location} for each in regions.policy.findings]
                }
            case "BRIEF_ADDED":
                return {"task": self._new_task(), "checklist": rng.random() < 0.1}
            case "BRIEF_PLANNED" if (goal := regions.tasks.entries.get(self.task)) and goal.brief:
                criteria = [{"id": "c1", "text": rng.choice(_TEXTS[:2]), "quote": goal.title}]
                tasks = [{"id": self._new_task(), "title": "one"}] * (rng.random() < 0.3)
                return {"revision": goal.brief.revision, "criteria": criteria, "proposal": tasks, "drop": []}
            case "BRIEF_VERIFIED" if goal := briefs.find_verified_brief(self.task, regions.tasks.entries):
                result = {"verdict": rng.choice(tuple(state.CriterionVerdict)), "evidence": "one"}
                results = [{"id": each.id, **result} for each in goal.brief.criteria]
                return {"revision": goal.brief.revision, "results": results, "missed": []}
            case "BRIEF_CRITERION_UNMET":
                return {"criterion": "c1"}
            case "BRIEF_STEERED" if (goal := regions.tasks.entries.get(self.task)) and goal.state == "DONE":
                return {"subject": goal.evidence, "reason": "one"}
            case "BRIEF_STEERED":
                return {"verdict": "unmet", "subject": "c1", "reason": "one"}
            case "SETTING_SET" | "FLAG_SET" as step:
                name, value = rng.choice(_SETTINGS if step == "SETTING_SET" else _FLAGS)
                return {"name": name, "value": value}
            case "MEMBER_CHANGE_BEGUN":
                kept = [name for name in cluster.members.nodes if rng.random() < 0.7]
                members = list(dict.fromkeys([*kept, *rng.sample(_NODES, 5)]))[: rng.choice((1, 3, 3, 5))]
                new = [name for name in members if name not in cluster.members.nodes]
                keys = zip(new, rng.sample(SPARE_KEYS, len(new)), strict=True)
                adding = {name: {"host": name, "port": 7000, "principal": key} for name, key in keys}
                return {"members": members, "adding": adding}
            case "MEMBER_CHANGE_SEALED" if cluster.members.change:
                ready = {"incarnation": "a1", "principal": self.one_of(cluster.identities.entries)}
                return {"ready": dict.fromkeys(cluster.members.change.members, ready)}
            case "TASK_DONE" if (task := regions.tasks.entries.get(self.task)) and task.goal:
                return {"commit": "", "evidence": "plan", "unpushed": None, "proposal": self._plan()}
            case "TASK_RETURNED" if self.detail < 0.2:  # long runs of attempts that cost no try
                return {"failed": False, "outcome": rng.choice(("blocked", "unavailable", "interrupted"))}
            case "TASK_DONE":
                return {"proposal": []}
            case "TASK_JUDGED":
                is_goal = (task := regions.tasks.entries.get(self.task)) and task.goal
                return {"tasks": self._plan() if is_goal and rng.random() < 0.4 else [], "reason": rng.choice(_TEXTS)}
            case "TASK_REOPENED" if (task := regions.tasks.entries.get(self.task)) and task.state != "ACCEPTED":
                return {"commit": "", "conflict": False}
            case "TASK_REOPENED" if task and rng.random() < 0.6:
                source = {name: self._field("", name) for name in ("cause", "against") if self.detail > 0.2}
                return {"conflict": True, "commit": task.commit, "failed": False, "fails_with": "", **source}
            case _:
                return {}

    def _plan(self) -> list[dict[str, Any]]:
        submission = _type_info(INPUTS[self.solo.chart.project.transitions["TASK_DONE"].inputs])
        proposal = next((each.type for each in submission.fields if each.name == "proposal"), None)
        return self._value(proposal, "", "proposal") if proposal else []

    def _election_rules(self) -> dict[str, Any]:
        """Name valid electors. Often the roles stay as they are, as when a node replaces electors that have left."""
        council = self.regions.council
        valid = [key for key, each in self.cluster.identities.entries.items() if "elector" in each.roles]
        unrevoked = [key for key in valid if not self.cluster.identities.entries[key].revoked]
        electors = unrevoked if self.rng.random() < 0.8 else [self.solo.principals[name] for name in ELECTORS]
        rules = {"electorate": electors, "threshold": quorum.majority(len(electors))}
        if council.board:  # only a council that the nodes elect offers its seats
            return rules | {"roles": list(ROLES[:2]), "formation": {"optional_roles": ["docs"]}}
        if council.planned_roles and self.rng.random() < 0.5:
            return rules | {"roles": list(council.planned_roles), "formation": None}
        return rules | {"roles": list(ROLES[: self.rng.randrange(1, 4)])}

    def _votes(self, motion: str) -> dict[str, Any]:
        council = self.regions.council
        identities = self.cluster.identities.entries
        claims = [
            (role, claim.agent, claim.principal)
            for role, claim in council.claims.items()
            if claim.principal not in identities or not identities[claim.principal].revoked
        ]
        members = quorum.member_set_hash(claims) if motion == quorum.APPROVE_MOTION else council.member_set_hash
        voters = [each for each in council.electorate if self.rng.random() < 0.8]
        votes = [{"voter": voter, "vote": motion, "signature": SIGNATURE} for voter in voters]
        return {"member_set_hash": members, "votes": votes}
