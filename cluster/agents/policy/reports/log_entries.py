"""What `swoosh log` says about a step: who took it, which tasks it was about, and what came of it.

Under statechart 5, a WAL record has the ids, commits and verdicts of its step in ``logged_inputs``. Older records have
only the sentences of their guards, most of which name the task.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from cluster.agents.policy.status.queue_status import checked_text, outcome_text
from cluster.agents.policy.text import SHORT, listed, one_line

Record = Mapping[str, Any]
"""A WAL record as ``GET /wal`` sends it."""

_TASK_IN_REASON = re.compile(r"^task ([a-z0-9-]+) (?:is|was|awaits) | has task ([a-z0-9-]+)$")
_TASKS_NAMED = 5
_VERBS = {
    "TASKS_ADDED": "added",
    "TASK_EDITED": "edited",
    "TASKS_REVISED": "revised",
    "TASK_CLAIMED": "claimed",
    "TASK_RENEWED": "still works on",
    "TASK_SENT_BACK": "used up a try, and goes on with",
    "TASK_DONE": "submitted",
    "TASK_DONE_LATE": "submitted",
    "TASK_PUSH_ALLOWED": "allowed the push of",
    "TASK_PUSHED": "pushed",
    "TASK_PUSH_FAILED": "could not push",
    "TASK_RETURNED": "gave back",
    "TASK_ATTEMPT_RECORDED": "recorded an attempt at",
    "TASK_ANSWERED": "answered the question of",
    "TASK_JUDGED": "gave a verdict on",
    "TASK_DELAYED": "noted the wait of",
    "TASK_MERGED": "merged",
    "TASK_REOPENED": "reopened",
    "TASK_DROPPED": "dropped",
    "TASK_STOPPED": "stopped",
    "TASK_MESSAGED": "sent a message about",
    "TASK_REQUEST_MADE": "asked for an answer about",
    "TASK_REQUEST_ANSWERED": "answered the agent of",
    "TASK_DELIVERED": "delivered",
    "TASK_CHANGES_REQUESTED": "requested changes to",
    "TASK_DECLINED": "reported a closed pull request of",
    "TASK_MERGED_AT_FORGE": "reported the merge of",
    "TASK_MERGE_MISSED": "reported a merge without the work of",
    "TASK_STEERED": "recorded what it has seen at the forge about",
}
_STEERING_VERBS = {
    "message": "sent a message about",
    "answer": "answered the question of",
    "retry": "retried",
    "drop": "dropped",
}
_MERGER_STEPS = (
    *("CHECK_STARTED", "CHECK_FINISHED", "TARGET_MOVED", "TASK_MERGED", "TASK_DELAYED"),
    *("TASK_DELIVERED", "TASK_DECLINED", "TASK_MERGED_AT_FORGE", "MERGE_WARNING_RAISED", "MERGE_WARNING_CLEARED"),
    *("BASE_FOLLOWED", "WORK_LOCATED", "TARGET_REBUILT", "TASK_MERGE_MISSED"),
)
"""The merger of `swoosh up` signs these with the user's key, so the key's name alone would mislead."""
_VERDICTS = {"approve": "approved", "reject": "rejected"}


def signer_of(record: Record) -> str:
    """The principal in whose name a step was taken."""
    return str(record.get("on_behalf_of") or record["signer"])


def tasks_of(record: Record) -> list[str]:
    """The tasks that a step was about, as far as its record names them."""
    if (logged := record.get("logged_inputs")) is not None:
        one = [logged[name] for name in ("task", "fails_with") if name in logged]
        return [*one, *logged.get("tasks", ()), *logged.get("submissions", ())]
    if record["transition_name"] not in _VERBS:
        return []
    reasons = (reason for outcome in record["guard_outcomes"] for reason in outcome.get("reasons", ()))
    return [found[1] or found[2] for found in map(_TASK_IN_REASON.search, reasons) if found][:1]


def lacks_task(record: Record) -> bool:
    """Whether a step was about tasks, but its record does not say which."""
    return record["transition_name"] in _VERBS and not tasks_of(record)


def describe(record: Record, names: Mapping[str, str]) -> str:
    """Who did what, such as ``pat rejected parser``. ``names`` has the registered name of each principal."""
    who, logged = names.get(signer_of(record), ""), record.get("logged_inputs", {})
    step, agent = record["transition_name"], logged.get("agent") or logged.get("by")
    if step in _MERGER_STEPS or (step == "TASK_REOPENED" and logged.keys() & {"failed", "conflict"}):
        agent = "merger"
    if agent and agent != who:
        who = f"{agent} ({who})" if who else agent
    return one_line(f"{who} {_action(record)}")


def _action(record: Record) -> str:
    step, logged, tasks = record["transition_name"], record.get("logged_inputs", {}), tasks_of(record)
    match step:
        case "CHECK_STARTED":
            return f"began to check {checked_text(logged['purpose'], tasks)}"
        case "CHECK_FINISHED":
            result = outcome_text(logged["outcome"], logged.get("output", ""), logged.get("duration_ms", 0))
            return f"checked {checked_text(logged['purpose'], tasks)}: {result}"
        case "TARGET_MOVED":
            foreign = listed([commit[:SHORT] for commit in logged.get("foreign", ())], _TASKS_NAMED)
            moved = f"recorded {logged['branch']} at {logged['commit'][:SHORT]}"
            return f"{moved}; not through the merge queue: {foreign}" if foreign else moved
        case "TARGET_RESET":
            reset = f"reset {logged['branch']} from {logged['discarded'][:SHORT]} to {logged['commit'][:SHORT]}"
            verb = "dropped" if logged.get("drop") else "reopened"
            return f"{reset} and {verb} {listed(tasks, _TASKS_NAMED)}" if tasks else reset
        case "BASE_FOLLOWED":
            return f"saw {logged['branch']} at {logged['commit'][:SHORT]}"
        case "WORK_LOCATED":
            return "recorded which commits have merged work"
        case "TARGET_REBUILD_REQUESTED":
            return "asked for the target to be rebuilt"
        case "TARGET_REBUILT":
            return f"rebuilt {logged['branch']} on {logged['base'][:SHORT]}"
        case "MERGE_WARNING_RAISED" | "MERGE_WARNING_CLEARED":
            verb = "raised" if step == "MERGE_WARNING_RAISED" else "cleared"
            return f"{verb} the warning {logged['code']}" + (f" for {tasks[0]}" if tasks else "")
        case "RETENTION_SET" | "CLUSTER_RETENTION_SET":
            return "changed the retention period"
        case "RECORDS_REMOVED":
            return f"{'archived' if logged.get('archived') else 'deleted'} the records up to {logged['seq']}"
        case "TASKS_REMOVED" | "RESULTS_REMOVED":
            return f"{'archived' if logged.get('archived') else 'deleted'} {listed(tasks, _TASKS_NAMED)}"
        case "PROJECT_ERASED":
            return "erased the project"
        case "BUDGETS_SET":
            return "changed the budgets"
        case "AGENTS_PAUSED":
            return "paused the agents" + (" and stopped their attempts" if logged.get("now") else "")
        case "AGENTS_PRESENT":
            return f"reported its pool of {logged.get('kind', 'agents')}"
        case "AGENTS_RESUMED":
            return "resumed the agents"
        case "TASK_DELIVERY_SET":
            forge = logged.get("forge")
            return f"chose delivery by pull request at {forge}" if forge else "ended the delivery by pull request"
        case "TASK_DELIVERED":
            how = "recorded the closed pull request" if logged.get("closed") else "delivered to pull request"
            return f"{how} {logged['number']}: {logged['task']} as {logged['commit'][:SHORT]}"
        case "TASK_STEERED" if logged["action"] in _STEERING_VERBS:
            return f"{_STEERING_VERBS[logged['action']]} {logged['task']}"
        case _ if step in _VERBS:
            verb = "reviewed" if logged.get("role") == "review" else _VERDICTS.get(logged.get("verdict"), _VERBS[step])
            named = logged.get("task") or listed(tasks, _TASKS_NAMED)
            return f"{verb} {named or ('tasks' if step == 'TASKS_ADDED' else 'a task')}{_result(logged)}"
        case _:
            return ""


def _result(logged: Mapping[str, Any]) -> str:
    """What else the record of a step about one task says."""
    if commit := logged.get("merged") or logged.get("commit"):
        return f" as {commit[:SHORT]}"
    if other := logged.get("fails_with"):
        return f": it fails the check together with {other}"
    if logged.get("role") == "review":
        return "" if logged["outcome"] == "submitted" else f" without a verdict: {logged['outcome']}"
    outcome = logged.get("outcome") or next((name for name in ("failed", "conflict") if name in logged), "")
    cause = f" ({logged['cause']})" if "cause" in logged else ""
    return f": {outcome}{cause}" if outcome else ""
