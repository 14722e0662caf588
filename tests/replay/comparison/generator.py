"""Generates random logs, and records what the rules make of them.

It runs on the code of the released commit. So this module and random_inputs.py must use the names that `swoosh` and
`chaos` had in that commit, whatever they are called today.

Each log favours one subject and a random choice of its transitions, because the rare states of a subject need long
runs of similar steps. Signatures are made up, since they are verified before an entry is written.
"""

import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from random import Random
from typing import Any

import msgspec

import swoosh
from chaos.workload import steer
from chaos.workload.solo import TERM, Solo
from swoosh import canonical, limits, quorum
from swoosh.catalog import INPUTS
from swoosh.chart import Transition
from swoosh.entry import ProposalItem
from swoosh.machine import Applied
from swoosh.outcome import Accepted
from swoosh.reducer import Place
from swoosh.state import BoardTask
from tests.replay.comparison.logs import Log, Result, Setup, limits_of, released_charts, result_of, write_logs
from tests.replay.comparison.random_inputs import (
    CALLERS,
    DAY_MS,
    HASHES,
    SEVERITIES,
    SIGNATURE,
    SPARE_KEYS,
    RandomInputs,
)

STEPS = 1_000
"""The number of entries in each log."""

_CYCLE_STEPS = (
    "ENVIRONMENT_TRIAL_RECORDED CYCLE_PLAN_LOCKED CYCLE_REVIEW_OPENED CYCLE_WORK_ACCEPTED CYCLE_SUBMITTED CYCLE_ENDED "
    "TASK_DONE TASK_JUDGED TASK_MERGED"
)
_SUBJECTS = (
    *["tasks"] * 5,
    "TASK_RETURNED TASK_RENEWED TASK_DONE TASK_DONE_LATE TASK_ATTEMPT_RECORDED TASK_ANSWERED TASK_SENT_BACK "
    "BUDGETS_SET",
    "TASK_RETURNED",
    "TASK_DONE TASK_JUDGED TASK_RENEWED BUDGETS_SET TASKS_CONFIGURED TASK_PUSH_ALLOWED TASK_PUSHED TASK_PUSH_FAILED",
    "TASK_DONE TASK_JUDGED TASK_MERGED CHECK_FINISHED TASKS_REMOVED TASKS_REVISED TASK_EDITED TASK_DROPPED",
    "TASK_DONE TASK_JUDGED TASK_MERGED WORK_LOCATED TARGET_REBUILD_REQUESTED TARGET_REBUILT TARGET_RESET TASKS_REMOVED",
    "TASK_DONE TASK_JUDGED TASK_DELIVERED TASK_DELIVERY_SET TASK_DECLINED TASK_MERGE_MISSED TASK_MERGED_AT_FORGE "
    "TASK_CHANGES_REQUESTED TASK_MERGED TASKS_REMOVED",
    "TASK_RETURNED TASK_RENEWED TASK_STEERED TASK_REQUEST_MADE TASK_REQUEST_ANSWERED TASK_MESSAGED TASK_STOPPED "
    "TASK_ANSWERED TASK_DONE BUDGETS_SET",
    "TASK_REQUEST_MADE TASK_REQUEST_ANSWERED TASK_STEERED TASK_RENEWED TASK_ATTEMPT_RECORDED",
    "TASK_RENEWED TASK_RETURNED TASK_DONE TASK_JUDGED TASK_CHANGES_REQUESTED CHECK_FINISHED BUDGETS_SET TARGET_RESET",
    "execution",
    "EXECUTION_TASK_CLAIMED EXECUTION_TASK_RELEASED EXECUTION_TASK_COMPLETED_LATE EXECUTION_APPROVAL_RECORDED "
    "EXECUTION_REVIEW_REJECTED EXECUTION_PLAN_LOCKED",
    "council recovery",
    "COUNCIL_PROFILES_LOADED COUNCIL_REELECTION_CALLED COUNCIL_ROLE_CLAIMED MEMBER_CHANGE_BEGUN MEMBER_CHANGE_SEALED "
    "MEMBER_CHANGE_FINISHED",
    "INGESTION_VALIDATED INGESTION_REJECTED INGESTION_REINDEX_REQUESTED INGESTION_FETCHED POLICY_UPDATED",
    "council execution recovery",
    "environment lifecycle meta",
    "ingestion policy pause",
    "license boot retention lifecycle meta",
    "flags settings members chart ledgers rollout identities",
    "identities",
    "RESULTS_REMOVED RETENTION_SET TIME_GAPS_ACCEPTED EXECUTION_TASK_COMPLETED EXECUTION_NEXT_WINDOW",
    _CYCLE_STEPS,
    f"{_CYCLE_STEPS} TASK_RETURNED COUNCIL_SEAT_CLAIMED COUNCIL_MEMBER_EJECTED CYCLE_INTERRUPTED",
    f"{_CYCLE_STEPS} BRIEF_ADDED BRIEF_REVISED BRIEF_PLANNED BRIEF_VERIFIED BRIEF_CRITERION_UNMET TASK_DROPPED",
    "POLICY_FINDINGS_ADDED POLICY_FINDINGS_APPROVED POLICY_QUARANTINE_RELEASED INGESTION_REJECTED",
    "RUNNERS_ENABLED RUNNER_REPORTED AGENTS_PRESENT LEASES_EXPIRED REPOSITORY_IDENTIFIED TASK_DONE TASK_HELD",
    f"{_CYCLE_STEPS} BRIEF_ADDED BRIEF_PLANNED BRIEF_VERIFIED BRIEF_STEERED",
)
"""What a log favours: a random part of the transitions of some regions, or certain transitions."""
_SMALL_LIMITS = {
    "TASKS_MAX": 6,
    "IDENTITIES_MAX": 24,
    **dict.fromkeys(("STACK_MAX", "HORIZONS_MAX", "INVITED_AGENTS_MAX"), 1),
    **dict.fromkeys(("DEPENDENCIES_MAX", "REMOVED_RECORDS_MAX"), 2),
    **{name: 4 if name == "ATTEMPTS_KEPT" else 2 for name in dir(limits) if name.endswith("_KEPT")},
}
_WEIGHTS = {
    **dict.fromkeys(("TASK_CLAIMED", "TASK_DONE", "TASK_JUDGED", "TASK_ANSWERED", "TASK_REQUEST_ANSWERED"), 6.0),
    **dict.fromkeys(("TASK_RETURNED", "TASK_MERGED", "TASK_DELIVERED", "TASK_STEERED", "TASK_RENEWED"), 3.0),
    "TASK_REQUEST_MADE": 6.0,
    **dict.fromkeys(("TASK_PUSH_ALLOWED", "TASK_PUSHED", "TASK_PUSH_FAILED", "TASK_DONE_LATE", "CHECK_FINISHED"), 3.0),
    **dict.fromkeys(("EXECUTION_APPROVAL_RECORDED", "EXECUTION_REVIEW_REJECTED", "COUNCIL_ROLE_CLAIMED"), 4.0),
    **dict.fromkeys(("AGENTS_PAUSED", "TASK_DROPPED", "EXECUTION_PLAN_CHANGED", "TASKS_CONFIGURED"), 0.3),
    **dict.fromkeys(("BUDGETS_SET", "TASK_DELIVERY_SET", "TARGET_RESET", "CHECK_STARTED"), 0.4),
    **dict.fromkeys(("PROJECT_CLOSED", "BOOT_LICENSE_FAILED", "POLICY_BLOCK_CONFIRMED"), 0.2),
    **dict.fromkeys(("ENVIRONMENT_TRIAL_RECORDED", "TIME_GAPS_ACCEPTED", "COUNCIL_BOARD_SET"), 0.1),
    **dict.fromkeys(("BRIEF_PLANNED", "BRIEF_VERIFIED", "BRIEF_STEERED"), 20.0),
    "BRIEF_REVISED": 0.1,
    "CHART_ACTIVATED": 0.0,
}
_BOARD_NEEDS = ("TASKS_ADDED", "TASK_CLAIMED", "TASK_REOPENED", "AGENTS_RESUMED")
"""Without these transitions, a board would soon come to a halt."""
_SIDE_STEPS = {"IDENTITY_REVOKED": 0.003, "RETENTION_SET": 0.02, "SETTING_SET": 0.003, "IDENTITY_ADDED": 0.001}
"""The shares of steps that change what the rules of other regions decide."""
_BY_OWNER = (
    "BRIEF_PLANNED",
    "BRIEF_VERIFIED",
    "TASK_RENEWED",
    "TASK_SENT_BACK",
    "TASK_DONE",
    "TASK_RETURNED",
    "TASK_REQUEST_MADE",
)
_BY_PLAN_OWNER = ("EXECUTION_TASK_COMPLETED", "EXECUTION_TASK_COMPLETED_LATE", "EXECUTION_TASK_RELEASED")


def _suits(transition: str, task: BoardTask, tasks: Mapping[str, BoardTask]) -> bool:
    """Say whether a step about this task has a good chance to be accepted."""
    match transition:
        case "TASK_CLAIMED":
            return task.state == "OPEN" and not task.waits_for(tasks)
        case "BRIEF_REVISED":
            return bool(task.brief)
        case "BRIEF_CRITERION_UNMET":
            return bool(task.brief and task.brief.results)
        case "BRIEF_STEERED":
            return bool(task.brief) and (task.state == "DONE" or bool(task.brief.results))
        case "BRIEF_PLANNED":
            return task.state == "CLAIMED" and bool(task.brief)
        case "BRIEF_VERIFIED":
            return task.state == "CLAIMED" and task.is_verification
        case "TASK_DONE_LATE":
            return task.state == "OPEN" and task.ended_claim is not None
        case "TASK_JUDGED" | "TASK_HELD":
            return task.state == "DONE"
        case "TASK_MERGED" | "TASK_DELAYED" | "TASK_CHANGES_REQUESTED" | "CHECK_FINISHED":
            return task.state == "ACCEPTED" and bool(task.commit)
        case "TASK_DELIVERED":
            return bool(task.commit)
        case "TASK_DECLINED" | "TASK_MERGED_AT_FORGE" | "TASK_MERGE_MISSED":
            return task.open_pull_request is not None
        case "TASK_PUSH_ALLOWED" | "TASK_PUSHED" | "TASK_PUSH_FAILED":
            return task.awaited_push is not None
        case "TASK_ANSWERED":
            return bool(task.wait) and task.wait.outcome == "question"
        case "TASK_REQUEST_ANSWERED":
            return task.open_request is not None
        case "TASK_REOPENED":
            return task.state not in ("OPEN", "CLAIMED") and not task.removed
        case "TASK_STEERED":
            return task.open_request is not None or not any(each.open_request for each in tasks.values())
        case "TASK_ATTEMPT_RECORDED":
            return task.claims > 0
        case "TASKS_REMOVED":
            return (task.is_finished or task.is_completed_by_caller) and not task.removed
        case "WORK_LOCATED" | "TARGET_RESET" | "TARGET_REBUILD_REQUESTED":
            return task.state == "MERGED"
        case "TASK_EDITED" | "TASKS_REVISED":
            return task.state in ("OPEN", "STUCK", "DROPPED")
        case _:
            return task.state == "CLAIMED" if transition in _BY_OWNER else True


class _LogFull(Exception):
    """Ends the generation of a log, also in the middle of a step that waits for a window."""


class _Recorder(Solo):
    """Records the result of each entry, and signs no proposal."""

    def __init__(self, setup: Setup) -> None:
        super().__init__(released_charts()[setup.chart_version], nodes=setup.nodes, settings=setup.settings)
        self.results: list[Result] = []
        for name in (*SPARE_KEYS, *CALLERS):
            self.names[name] = self.principals[name] = name

    def item(self, sent: Mapping[str, Any], signed_by: str | None = None) -> ProposalItem:
        votes = quorum.extract_votes(sent["transition"], sent["inputs"], self.machine.cluster_id, sent["project"])
        voters = tuple(sorted({vote.voter for vote in votes}))
        return ProposalItem(
            canonical.encode({**sent, "signature": SIGNATURE}), sent["signer"] not in self.names, voters
        )

    def accepts(self, item: ProposalItem) -> bool:
        """Say whether the proposal would be accepted, without applying it."""
        place = Place(self.machine.position.index + 1, TERM, self.now_ms * 1000)
        return isinstance(self.machine.pending.create_top_overlay().evaluate_item(place, item)[0], Accepted)

    def feed(self, index: int, term: int, data: bytes) -> Applied:
        applied = super().feed(index, term, data)
        self.results.append(result_of(applied))
        if len(self.log) == STEPS:
            raise _LogFull
        return applied


class _Generator:
    """Generates the log of one seed."""

    def __init__(self, seed: int) -> None:
        self.rng = rng = Random(seed)
        self.subject = _SUBJECTS[seed % len(_SUBJECTS)].split()
        self.rows = list(released_charts()[max(released_charts())].iter_transitions())
        self.regions = {row.region for row in self.rows if row.name in self.subject or row.region in self.subject}
        self.has_board_council = "CYCLE_PLAN_LOCKED" in self.subject
        oldest = 7 if self.has_board_council or "results" in self.regions else 3 if "tasks" in self.regions else 1
        oldest = 8 if {"BRIEF_ADDED", "POLICY_FINDINGS_ADDED"} & {*self.subject} else oldest
        oldest = 11 if {"RUNNER_REPORTED", "BRIEF_STEERED"} & {*self.subject} else oldest
        usable = [each for each in sorted(released_charts()) if each >= oldest]
        first = rng.choice([*usable, *usable[-2:] * 2, usable[-1]] if "tasks" in self.regions else usable)
        source = rng.choice(("always_open", "always_open", "tidal", "backbeat"))
        small_limits = {name: value for name, value in _SMALL_LIMITS.items() if seed % 3 == 0 and rng.random() < 0.8}
        self.setup = Setup(seed, first, rng.choice((1, 3, 3)), {"window_source": source}, small_limits)
        self.solo = _Recorder(self.setup)
        self.solo.project = rng.choice(("default", "atlas", "atlas"))
        self.upgrade_chance = rng.choice((0, 0.002, 0.005, 0.03)) if len(usable) > 1 else 0
        self.likely_actor_chance = rng.choice((0.9, 0.9, 0.9, 0.4))
        self.detail = rng.choice((0.15, 0.3, 0.5, 0.7))
        self.seats = rng.randrange(2 if self.has_board_council else 1, 4)
        self.open_tasks_max = rng.choice((1, 2, 4, 8))
        self.weights = self._weights(rng.choice((0.4, 0.7, 1.0, 4.0)))

    def _weights(self, share: float) -> dict[str, float]:
        """Weigh the transitions. About this share of the subject's transitions is favoured."""
        weights = {}
        for row in self.rows:
            weight = _WEIGHTS.get(row.name, 1.0)
            is_drawn = row.region in self.subject and self.rng.random() < share * weight
            is_favoured = is_drawn or row.name in (*self.subject, *_BOARD_NEEDS)
            weights[row.name] = weight * (0.002 if row.region not in self.regions else 1 if is_favoured else 0.02)
        if self.has_board_council:  # these would leave a cycle no time to merge anything
            weights |= {"TASK_REOPENED": 0.1, "COUNCIL_MEMBER_EJECTED": weights["COUNCIL_MEMBER_EJECTED"] / 20}
        total = sum(weights.values())
        return {name: weight + total * _SIDE_STEPS.get(name, 0) / 2 for name, weight in weights.items()}

    def generate(self) -> Log:
        """Take steps until the log is long enough."""
        with limits_of(self.setup), suppress(_LogFull):
            while True:
                self._step()
        return Log(self.setup, [data for _, _, data in self.solo.log], self.solo.results)

    def _step(self) -> None:
        solo = self.solo
        rng = self.rng
        regions = self.solo.regions()
        solo.tick(rng.choices((0, 200, 2_000, 400_000, DAY_MS + 400_000), (40, 40, 18, 1.5, 0.5))[0])
        is_held = regions.policy.quarantined or regions.pause.phase == "PAUSED" or regions.license.phase == "EXPIRED"
        is_halted = is_held or regions.boot.phase != "LICENSED"
        is_council = not self.regions & {"tasks", "identities"}
        is_unready = "execution" in self.regions and regions.execution.phase == "IDLE"
        if rng.random() < self.upgrade_chance:
            self._change_chart()
        elif regions.lifecycle.phase == "TERMINATED":
            self._propose_named("PROJECT_ERASED")
            solo.project = f"p{len(solo.log)}"
        elif regions.boot.phase == "LICENSE_CHECK" and rng.random() < 0.1:
            self._propose_named("BOOT_LICENSE_FAILED")
        elif regions.meta.phase == "ABSENT" and rng.random() < 0.7:
            self._propose_named("PROJECT_CREATED")
        elif self.has_board_council and not is_halted and (step := self._find_council_step()) and rng.random() < 0.5:
            self._propose_named(step)
        elif rng.random() < (0.6 if is_halted or is_unready else 0.25 if is_council else 0):
            with suppress(AssertionError, KeyError):  # it knows no way on from some states
                steer.step(solo, seats=self.seats)
        elif is_council and rng.random() < 0.15:
            self._report_fact()
        else:
            self._propose(*self._choose())

    def _find_council_step(self) -> str | None:
        """Return a step that a council on the board needs now, and that ``steer`` does not take."""
        council = self.solo.regions().council
        execution = self.solo.regions().execution
        if not council.board:
            return "COUNCIL_BOARD_SET"
        if council.phase == "PLAN_ROLES":
            return "COUNCIL_PROFILES_LOADED"
        if council.phase == "READY" or execution.phase == "IDLE":
            return None
        election = ("COUNCIL_ROLE_CLAIMED", "COUNCIL_QUORUM_CERT")
        return self.rng.choice(election) if council.phase == "ELECT" else "COUNCIL_TOOLING_SYNCED"

    def _change_chart(self) -> None:
        """Activate another statechart. It is mostly a later one, but the rules also accept an earlier one."""
        charts = released_charts()
        rng = self.rng
        later = [each for each in charts if each > int(self.solo.chart.version)]
        if later or rng.random() < 0.3:
            chart = charts[rng.choice(later + later[:1] if later else list(charts)[2:])]
            nodes = [name for name in self.solo.machine.registry.cluster.members.nodes if rng.random() < 0.95]
            inputs = {"chart_hash": chart.hash, "version": chart.version, "supported_by": nodes}
            self.solo.propose("CHART_ACTIVATED", inputs, signer=self._holder_of("admin"))

    def _report_fact(self) -> None:
        solo = self.solo
        rng = self.rng
        regions = self.solo.regions()
        status = rng.choice(("active", "active", "active", "expired", "denied", "suspended"))
        until = solo.now_ms + rng.choice((-1_000, 3_000, DAY_MS))
        licence = {
            "license_id": "l1",
            "status": status,
            "valid_until": until,
            "grace_until": rng.choice((0, until * 2)),
        }
        finding = {"rule": "secret", "severity": rng.choice(SEVERITIES), "location": rng.choice(("", "a.txt"))}
        tool = {
            "reachable": rng.random() < 0.8,
            "version": rng.choice(("2.48", "3")),
            "detail": rng.choice(("", "off")),
        }
        member = rng.choice([each.principal for each in regions.council.members] or CALLERS[:1])
        facts = (
            ("license", "license", solo.machine.cluster_id, licence),
            ("ingestion", "finding", regions.ingestion.candidate or HASHES[0], finding),
            ("council", "tool", rng.choice(("git", "jq")), tool),
            ("recovery", "agent", member, {"name": "agent"}),
            ("environment", "capacity", "default", {"units_free": rng.choice((1, 9, 5_000))}),
            ("environment", "health", solo.project, {"status": rng.choice(("green", "green", "amber", "red"))}),
        )
        _, *fact = rng.choices(facts, [10 if each[0] in self.regions else 1 for each in facts])[0]
        solo.fact(*fact, expires_at=solo.now_ms + rng.choice((2_000, 300_000)))

    # --- proposals ----------------------------------------------------------------------------------------------------

    def _choose(self) -> tuple[Transition, str]:
        """Choose a transition, and the task that it is about. Most choices suit the present state."""
        rng = self.rng
        regions = self.solo.regions()
        rows = list(self.solo.chart.iter_transitions())
        tasks = dict(regions.tasks.entries.entries())
        is_full = regions.tasks.unfinished_count >= self.open_tasks_max
        for row in rng.choices(rows, [self.weights[each.name] for each in rows], k=30):
            is_careless = rng.random() < 0.03
            if row.region != "tasks":
                region = getattr(regions, row.region, None)
                if is_careless or region is None or region.phase in row.sources:
                    return row, rng.choice([*regions.execution.tasks] * 9 + ["unknown"])
            elif is_careless:
                return row, rng.choice([*tasks, "unknown"])
            elif row.name in ("TASKS_ADDED", "BRIEF_ADDED"):
                if not is_full or rng.random() < 0.1:
                    return row, "unknown"
            elif row.name == "AGENTS_RESUMED":
                if regions.tasks.rules.paused:
                    return row, "unknown"
            elif suited := [name for name, task in tasks.items() if _suits(row.name, task, tasks)]:
                return row, rng.choice(suited)
        return rows[0], "unknown"

    def _propose_named(self, transition: str) -> None:
        if row := self.solo.chart.project.find_transition(transition):
            self._propose(row, "unknown")

    def _propose(self, row: Transition, task: str) -> None:
        """Propose the transition. Most proposals that would be refused are left out of the log."""
        solo = self.solo
        rng = self.rng
        with suppress(AssertionError):
            if row.window and rng.random() < 0.9:
                steer.await_window(solo, row.window)
        ends_cycle = row.name in ("EXECUTION_NEXT_WINDOW", "CYCLE_ENDED")
        window = steer.await_next_window(solo) if ends_cycle and rng.random() < 0.7 else None
        is_careless = rng.random() < (0.06 if row.region == "tasks" else 0.2)
        keeps_refusal = is_careless or rng.random() < 0.25
        for _ in range(3):
            signer, behalf = self._signer(row, task)
            sent = self._inputs(row, task, is_careless)
            item = solo.item(solo.document(row.name, sent, signer=signer, behalf=behalf, window=window))
            if keeps_refusal or solo.accepts(item):
                solo.apply(item)
                return

    def _inputs(self, row: Transition, task: str, is_careless: bool) -> dict[str, Any]:
        """Make inputs. Careless ones are often malformed, or are those of another statechart."""
        rng = self.rng
        kind = INPUTS[row.inputs]
        if is_careless and rng.random() < 0.15:
            others = [each for chart in released_charts().values() for each in chart.iter_transitions()]
            kind = INPUTS[rng.choice([each.inputs for each in others if each.name == row.name])]
        for _ in range(1 if is_careless and rng.random() < 0.5 else 8):
            maker = RandomInputs(self.solo, rng, row.name, task, self.detail)
            sent = maker.make(kind)
            with suppress(msgspec.ValidationError):
                msgspec.convert(msgspec.to_builtins(sent), kind)
                break
        return msgspec.to_builtins(maker.damage(sent) if is_careless and rng.random() < 0.6 else sent)

    def _signer(self, row: Transition, task: str) -> tuple[str, str | None]:
        """Choose the signer, and the caller on whose behalf a node signs, if it does."""
        rng = self.rng
        if rng.random() < 0.02:
            return rng.choice([*self.solo.machine.registry.cluster.identities.entries, "a stranger"]), None
        actor = (
            rng.choice(self._likely_actors(row.name, task) or [None])
            if rng.random() < self.likely_actor_chance
            else None
        )
        if actor is None and {"agent", "proposer:execution"} & set(row.by) and rng.random() < 0.2:
            actor = rng.choice(CALLERS)
        if actor is None:
            return self._holder_of(rng.choice(row.by)), None
        if actor in CALLERS or rng.random() < 0.03:
            return self._holder_of("node"), actor
        return actor, None

    def _likely_actors(self, transition: str, name: str) -> list[str]:
        regions = self.solo.regions()
        task = regions.tasks.entries.get(name)
        planned = regions.execution.tasks.get(name)
        if task and task.owner and transition in _BY_OWNER:
            return [task.owner]
        if task and transition in ("TASK_DONE_LATE", "TASK_ATTEMPT_RECORDED"):
            return [each.owner for each in (task.attempts or ())[-2:]]
        if planned and transition in _BY_PLAN_OWNER:
            return [each for each in (planned.owner, planned.last_owner) if each]
        needs_seat = regions.council.board and transition in ("TASK_CLAIMED", "TASK_JUDGED")
        if needs_seat or transition in (
            "EXECUTION_TASK_CLAIMED",
            "EXECUTION_APPROVAL_RECORDED",
            "EXECUTION_SUBMISSION_RECEIVED",
        ):
            return [each.principal for each in regions.council.members]
        return []

    def _holder_of(self, role: str) -> str:
        """Choose a key that has the role. Revoked ones are seldom chosen."""
        wanted = "proposer:*" if role.startswith("proposer") else role
        identities = self.solo.machine.registry.cluster.identities.entries.entries()
        is_careless = self.rng.random() < 0.03
        holders = [key for key, each in identities if wanted in each.roles and (is_careless or not each.revoked)]
        return self.rng.choice(holders or ["op"])


def main() -> None:
    """Write the logs of some seeds to a file. The arguments are the file, and the start and end of the seeds."""
    path, first, end = sys.argv[1:]
    assert Path(swoosh.__file__).parent.parent == Path.cwd(), "the rules must be those of the released commit"
    write_logs(Path(path), [_Generator(seed).generate() for seed in range(int(first), int(end))])


if __name__ == "__main__":
    main()
