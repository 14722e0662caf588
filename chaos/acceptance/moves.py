"""Chooses random transitions of all regions. Most lead on, since otherwise no project would ever finish a cycle."""

import random
import time
from collections.abc import Sequence

from chaos.live.moves import AGENTS, Move, PreparationMoves, Regions
from swoosh.hashing import digest

TIDE_SECONDS = 3
_DISTURBING_SHARE = 0.04
_BOARD_SHARE = 0.1
_REASON = {"reason": "by chance"}
_FINDING = {"rule": "token", "location": "a.txt"}
_MONTH_MS = 30 * 86_400_000


class AllRegionMoves(PreparationMoves):
    """Takes projects through their cycles, holds and compensations. The leader adds boot, license and recovery."""

    query = ""

    def list_likely(self, project: str, regions: Regions, chance: random.Random) -> Sequence[Move]:
        if not regions or regions["Lifecycle"]["Phase"] == "BOOT" or regions["Pause"]["Phase"] == "PAUSED":
            return self._of_pause(project, regions, chance)
        if regions["Policy"]["Phase"] == "QUARANTINED":
            return [Move("POLICY_QUARANTINE_RELEASED", {**_REASON, "findings": [_FINDING]}, "policy")]
        if chance.random() < _DISTURBING_SHARE:
            return _list_disturbances()
        if chance.random() < _BOARD_SHARE:
            return [_work_on_board(regions)]
        content = regions["Ingestion"]["ContentHash"]
        council = regions["Council"]
        moves = list(_list_provisioning_moves(regions, chance))
        if regions["Ingestion"]["Phase"] != "READY":
            moves.append(chance.choice(self._of_ingestion(project, regions, chance)))
        if council["Phase"] in ("PLAN_ROLES", "ELECT"):
            moves.append(chance.choice(self._of_council(project, regions, chance)))
        elif content and (council["Phase"], council["Basis"]) != ("READY", content):
            moves.append(Move("COUNCIL_TOOLING_SYNCED", {"content_hash": content, "pins": {"search": "1"}}))
        return moves or [_choose_execution_move(regions, chance)]

    def list_misplaced(self, project: str, regions: Regions, chance: random.Random) -> Sequence[Move]:
        """List steps of a cycle, whatever its phase."""
        steps = ("EXECUTION_REVIEW_OPENED", "EXECUTION_APPROVED", "EXECUTION_NEXT_WINDOW")
        return [Move(each, {}, window_id=_get_current_window()) for each in steps]


def _get_current_window() -> str:
    return f"tidal:{int(time.time()) // TIDE_SECONDS}"


def _list_disturbances() -> list[Move]:
    by_operator = (
        *("CONTROL_PAUSED", "INGESTION_REINDEX_REQUESTED", "INGESTION_INDEX_ROLLED_BACK"),
        *("COUNCIL_REELECTION_CALLED", "ENVIRONMENT_DEGRADED", "EXECUTION_PLAN_CHANGED"),
    )
    return [
        *(Move(each, _REASON, "operator") for each in by_operator),
        Move("COUNCIL_MEMBER_EJECTED", _REASON | {"role": "test"}, "operator"),
        Move("POLICY_BREACHED", {"rationale": "a key", "findings": [_FINDING | {"severity": "high"}]}, "provider"),
        Move("RETENTION_SET", {"period_ms": _MONTH_MS}, "admin"),
    ]


def _work_on_board(regions: Regions) -> Move:
    tasks = regions.get("Tasks", {}).get("Entries", {})
    name = f"t{len(tasks)}"
    match tasks.get(name, {}).get("State"):
        case "OPEN":
            return Move("TASK_CLAIMED", {"task": name, "agent": "ada", "lease_ms": 600_000}, AGENTS[0])
        case "CLAIMED":
            return Move("TASK_DONE", {"task": name, "evidence": "ucxl://result"}, AGENTS[0])
        case "DONE":
            return Move("TASK_JUDGED", {"task": name, "commit": "ucxl://result", "verdict": "approve"}, "operator")
        case _:
            return Move("TASKS_ADDED", {"tasks": [{"id": f"t{len(tasks) + 1}", "title": "Do it"}]}, "operator")


def _list_provisioning_moves(regions: Regions, chance: random.Random) -> list[Move]:
    """List the next steps for the project's one asset. The leader puts a healthy environment into service."""
    environment = regions["Environment"]
    content = regions["Ingestion"]["ContentHash"]
    if not (asset := environment["Assets"].get("vm")):
        return [Move("ENVIRONMENT_CAPACITY_ALLOCATED", {"assets": [{"name": "vm", "kind": "vm", "units": 3}]})]
    request = {"asset": "vm", "effect": f"effect-{chance.getrandbits(32)}"}
    receipt = {"asset": "vm", "effect": asset["Effect"], "receipt": digest("receipt", asset["Effect"])}
    match asset["State"]:
        case "ALLOCATED":
            return [Move("ENVIRONMENT_EFFECT_REQUESTED", request)]
        case "REQUESTED":
            return [Move("ENVIRONMENT_EFFECT_CONFIRMED", receipt)]
        case "REVERTING":
            return [Move("ENVIRONMENT_EFFECT_REVERTED", receipt)]
        case "REVERTED":
            step = "EXECUTION_PLAN_CHANGED" if regions["Execution"]["Plan"] else "ENVIRONMENT_DEPROVISIONED"
            return [Move(step, _REASON, "operator")]
        case _ if environment["Phase"] == "PROVISION":
            return [Move("ENVIRONMENT_PROVISIONED", {"environment_hash": receipt["receipt"]})]
        case _ if environment["Phase"] == "DEGRADED":
            healthy = Move("ENVIRONMENT_HEALTHY", {"content_hash": content}, "operator")
            return [healthy, Move("ENVIRONMENT_EFFECT_REVERT_REQUESTED", request)]
        case _:
            return []


def _choose_execution_move(regions: Regions, chance: random.Random) -> Move:
    """Return the cycle's next step, also if its window is closed."""
    execution = regions["Execution"]
    now = _get_current_window()
    plan = regions["Execution"]["Plan"]
    hashes = {
        "content_hash": regions["Ingestion"]["ContentHash"],
        "member_set_hash": regions["Council"]["MemberSetHash"],
        "environment_hash": regions["Environment"]["EnvironmentHash"],
    }
    if execution["Phase"] == "IDLE":
        return Move("EXECUTION_BEGUN", hashes, window_id=now)
    if execution["Phase"] == "PLAN":
        tasks = {"plan_hash": digest("plan", chance.getrandbits(32)), "tasks": {"map": "Draw the map"}}
        return Move("EXECUTION_PLAN_LOCKED", hashes | tasks, window_id=now)
    if [plan["ContentHash"], plan["MemberSetHash"], plan["EnvironmentHash"]] != [*hashes.values()]:
        return Move("EXECUTION_PLAN_CHANGED", _REASON, "operator")
    task = execution["Tasks"]["map"]
    worked_in = execution["ActiveWindowID"]
    match execution["Phase"], task["State"]:
        case "WORK", "OPEN":
            return Move("EXECUTION_TASK_CLAIMED", {"task": "map"}, AGENTS[0], now)
        case "WORK", "CLAIMED":
            return Move("EXECUTION_TASK_COMPLETED", {"task": "map", "evidence": "ucxl://map"}, AGENTS[0])
        case "WORK", _:
            return Move("EXECUTION_REVIEW_OPENED", {}, window_id=now)
        case "REVIEW", _ if len(task["Verdicts"]) < len(AGENTS) - 1:
            return Move(
                "EXECUTION_APPROVAL_RECORDED", {"verdict": "approve", "tasks": ["map"]}, chance.choice(AGENTS[1:]), now
            )
        case "REVIEW", _:
            return Move("EXECUTION_APPROVED", {}, window_id=worked_in)
        case _ if all(each["PlanHash"] != plan["PlanHash"] for each in execution["Submissions"]):
            result = {"plan_hash": plan["PlanHash"], "artifacts": [digest("map", worked_in)]}
            return Move("EXECUTION_SUBMITTED", result, window_id=worked_in)
        case _:
            return Move("EXECUTION_NEXT_WINDOW", {})
