"""The service behind the measured Restate servers: it does for each step what SWOOSH does, as far as both can.

A project is a virtual object. A step has its signature, the head it names, its inputs and a guard checked; then the new
state with its hash and a record are stored.
"""

import os
from typing import Any

import restate

from swoosh import signing
from swoosh.hashing import GENESIS_STATE_HASH, digest
from swoosh.proposal import inputs_hash

CLUSTER = "restate"
PUBLIC_KEY = bytes.fromhex(os.environ.get("BENCH_PUBLIC_KEY", ""))
NEW: dict[str, Any] = {"head": GENESIS_STATE_HASH, "sequence": 0, "policy": {}, "tasks": {}}

project = restate.VirtualObject("project", state_preload=["state"])  # the records stay in the server
batch = restate.Service("batch")


@project.handler()
async def transition(context: restate.ObjectContext, signed: dict[str, Any]) -> dict[str, Any]:
    """Judge a signed proposal. The answer has the names of SWOOSH's."""
    state = await context.get("state", type_hint=dict) or NEW
    changes = judge_proposal(state, signed)
    if isinstance(changes, str):
        return {"code": changes, "state_hash": state["head"]}
    new = state | changes | {"sequence": state["sequence"] + 1}
    new["head"] = digest("state", new)  # it covers the old head
    context.set("state", new)
    context.set(f"record/{new['sequence']}", signed | {"before": state["head"], "after": new["head"]})
    return {"state_hash": new["head"]}


@project.handler(kind="shared")
async def read(context: restate.ObjectSharedContext) -> dict[str, Any]:
    """Return the whole state."""
    return await context.get("state", type_hint=dict) or NEW


@batch.handler()
async def transitions(context: restate.Context, proposals: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """One step of each of several projects."""
    calls = [context.object_call(transition, key=signed["project"], arg=signed) for signed in proposals]
    return [await call for call in calls]


def judge_proposal(state: dict[str, Any], signed: dict[str, Any]) -> dict[str, Any] | str:
    """What a proposal changes in the state, or the code of its refusal."""
    if not signing.is_signature_valid(PUBLIC_KEY, signing.proposal_preimage(signed, CLUSTER), signed["signature"]):
        return "INVALID_SIGNATURE"
    if signed["current_state_hash"] not in (GENESIS_STATE_HASH, state["head"]):
        return "STALE_STATE"
    if inputs_hash(signed["inputs"]) != signed["inputs_hash"]:
        return "INPUTS_HASH_MISMATCH"
    return compute_changes(state, signed["transition"], signed["inputs"]) or "GUARD_REJECTED"


def compute_changes(state: dict[str, Any], transition: str, inputs: dict[str, Any]) -> dict[str, Any] | None:
    """What a transition changes; None where its guard does not hold. Judged tasks live on in the records alone."""
    tasks: dict[str, Any] = state["tasks"]
    match transition, inputs:
        case "POLICY_UPDATED", {"policy": str(policy), "policy_version": str(version)}:
            return {"policy": inputs} if policy.startswith("ucxl://") and version else None
        case "TASKS_ADDED", {"tasks": [{"id": task}]} if task not in tasks:
            return {"tasks": tasks | {task: {"phase": "open"}}}
        case "TASK_CLAIMED", {"task": task, "agent": agent} if tasks.get(task) == {"phase": "open"}:
            return {"tasks": tasks | {task: {"phase": "claimed", "agent": agent}}}
        case "TASK_DONE", {"task": task, "commit": commit} if tasks.get(task, {}).get("phase") == "claimed":
            return {"tasks": tasks | {task: {"phase": "done", "commit": commit}}}
        case "TASK_JUDGED", {"task": task, "commit": commit} if tasks.get(task) == {"phase": "done", "commit": commit}:
            return {"tasks": {name: found for name, found in tasks.items() if name != task}}
    return None


app = restate.app([project, batch])
