"""The signed steps that callers repeat, for every system that takes proposals as SWOOSH does."""

import time
import uuid
from abc import ABC, abstractmethod
from dataclasses import replace
from itertools import count
from typing import Any

import msgspec

from chaos.bench.connection import Connection
from chaos.bench.load import Unavailable
from chaos.bench.peer import Project
from swoosh import hlc, statements
from swoosh.client import Key
from swoosh.hashing import GENESIS_STATE_HASH, compute_raw_sha256
from swoosh.outcome import Code
from swoosh.proposal import inputs_hash

# Legal in every phase, so that a project can repeat it for ever.
POLICY = {"policy_version": "v1", "policy": "ucxl://agent:policy@swoosh:bench/*^/policy.json", "quarantines": ["token"]}
POLICY_HASH = inputs_hash(POLICY)
LOST_RACE = (Code.STALE_STATE, Code.HLC_REGRESSION, Code.HLC_TIE)


class Outcome(msgspec.Struct):
    """What is needed from the answer to a proposal."""

    state_hash: str = ""
    code: str = ""
    retryable: bool = False


class Steps(ABC):
    """Makes and signs proposals as the SDK does. ``operator`` creates projects, and ``policy`` updates policies."""

    connection_type = Connection
    numbers = count()
    """Numbers for the names of projects and tasks. All senders share them, since several may use one cluster."""

    def __init__(self, operator: Key, policy: Key, cluster_id: str) -> None:
        self.operator = operator
        self.policy = policy
        self.cluster_id = cluster_id
        self.agent_keys = [operator]
        """The agents share these keys only if there are more agents than keys."""
        self._remaining: dict[tuple[str, int], list[tuple[str, dict[str, Any]]]] = {}
        """The steps that are left of the current task, by project and agent."""
        self._hlc = hlc.ZERO_HLC

    @abstractmethod
    async def send(self, connection: Connection, signed: dict[str, Any], *, in_turn: bool) -> bytes:
        """Send a signed proposal, and return the answer's body. ``in_turn`` is the SDK's ``on_stale="resubmit"``."""

    async def propose(self, connection: Connection, project: Project) -> int:
        """One policy update; 0 where another caller was faster."""
        return await self._submit(connection, project, self.policy, self.update(project), in_turn=False)

    async def compete(self, connection: Connection, project: Project) -> int:
        """One policy update that names no state, as the SDK sends it."""
        unseen = replace(project, head=GENESIS_STATE_HASH)
        return await self._submit(connection, unseen, self.policy, self.update(unseen), in_turn=True)

    async def work(self, connection: Connection, project: Project, agent: int, *, merges: bool = False) -> int:
        """An agent puts a task on the board, claims it, reports a commit, and has it judged: one of these at a time.
        With ``merges``, the task is then merged, and so finished."""
        remaining = self._remaining.setdefault((project.name, agent), [])
        key = self.agent_keys[agent % len(self.agent_keys)]
        if not remaining:
            remaining += task_steps(key, project.name, f"t-{next(self.numbers)}", f"agent-{agent}")
            if merges:
                task, commit = (remaining[-1][1][name] for name in ("task", "commit"))
                remaining.append(("TASK_MERGED", {"task": task, "commit": commit, "merged": commit}))
        transition, inputs = remaining[0]
        unseen = replace(project, head=GENESIS_STATE_HASH)
        proposal = self.proposal(key, unseen, transition, inputs, inputs_hash(inputs))
        done = await self._submit(connection, unseen, key, proposal, in_turn=True)
        del remaining[:done]
        return done

    def update(self, project: Project, key: Key | None = None) -> dict[str, Any]:
        """A policy update, not yet signed."""
        return self.proposal(key or self.policy, project, "POLICY_UPDATED", POLICY, POLICY_HASH)

    def proposal(
        self, key: Key, project: Project, transition: str, inputs: dict[str, Any], hashed: str
    ) -> dict[str, Any]:
        """Any proposal, not yet signed."""
        self._hlc = hlc.compute_next_hlc(time.time_ns() // 1_000_000, self._hlc)
        return {
            "current_state_hash": project.head,
            "transition": transition,
            "inputs": inputs,
            "inputs_hash": hashed,
            "signer": key.principal,
            "idem_key": f"{project.name}:-:{transition}:{uuid.uuid4()}",
            "hlc": str(self._hlc),
            "window_id": "",
            "evidence": [],
            "project": project.name,
        }

    async def _submit(
        self, connection: Connection, project: Project, key: Key, proposal: dict[str, Any], *, in_turn: bool
    ) -> int:
        answer = await self.send(connection, key.sign_proposal(proposal, self.cluster_id), in_turn=in_turn)
        return learn(project, msgspec.json.decode(answer, type=Outcome))


def task_steps(key: Key, project: str, task: str, agent: str) -> list[tuple[str, dict[str, Any]]]:
    """Return the transitions of one task, with the inputs that the SDK's `Board` gives them."""
    commit = compute_raw_sha256(task.encode()).hex()
    work = {"task": task, "commit": commit}
    submission = key.sign_statement(statements.build_submission_statement(project, task, commit))
    verdict = key.sign_statement(statements.verdict(project, task, commit, "approve", statements.hash_free_text("")))
    return [
        ("TASKS_ADDED", {"tasks": [{"id": task, "title": "Measure"}]}),
        ("TASK_CLAIMED", {"task": task, "agent": agent, "lease_ms": 600_000}),
        ("TASK_DONE", {**work, "branch": "", "evidence": "", "note": "", "signature": submission}),
        ("TASK_JUDGED", {**work, "verdict": "approve", "reason": "", "signature": verdict}),
    ]


def learn(project: Project, outcome: Outcome) -> int:
    """Note the new head. 1 where the proposal was accepted, else 0."""
    if outcome.code and outcome.code not in LOST_RACE:
        raise Unavailable if outcome.retryable else RuntimeError(f"a proposal was refused: {outcome}")
    project.head = outcome.state_hash
    return int(not outcome.code)
