"""Describes a logged step for `swoosh log`: who took the step, which tasks it concerned, and what its result was.

Under statechart 5, a WAL record has the ids, commits and verdicts of its step in ``logged_inputs``. Older records have
only the messages of their guards, most of which name the task.
"""

import re
from collections.abc import Mapping
from typing import Any

from cluster.agents.policy.status.queue_status import describe_check_outcome, describe_check_subject
from cluster.common.text import SHORT_COMMIT_DIGITS, format_name_list, to_one_line

WalRecordJson = Mapping[str, Any]
"""This is a WAL record in the form that ``GET /wal`` sends."""

_TASK_ID_IN_REASON_PATTERN = re.compile(r"^task ([a-z0-9-]+) (?:is|was|awaits) | has task ([a-z0-9-]+)$")
_LISTED_TASKS_MAX = 5
_VERB_BY_TRANSITION = {
    "TASKS_ADDED": "added",
    "BRIEF_ADDED": "added the brief",
    "BRIEF_REVISED": "revised the brief",
    "BRIEF_PLANNED": "proposed a plan for",
    "BRIEF_VERIFIED": "gave its verdicts in",
    "BRIEF_CRITERION_UNMET": "found a criterion unmet in",
    "BRIEF_STEERED": "found a criterion unmet in",  # other verdicts have verbs of their own
    "TASK_EDITED": "edited",
    "TASK_ISSUE_CHANGED": "reported a change to the issue of",
    "TASKS_REVISED": "revised",
    "TASK_CLAIMED": "claimed",
    "TASK_RENEWED": "renewed its claim on",
    "TASK_SENT_BACK": "failed the tests before review, and continues with",
    "TASK_DONE": "submitted",
    "TASK_DONE_LATE": "submitted",
    "TASK_HELD": "asked for another approval of",
    "TASK_PUSH_ALLOWED": "allowed the push of",
    "TASK_PUSHED": "pushed",
    "TASK_PUSH_FAILED": "could not push",
    "TASK_RETURNED": "gave back",
    "TASK_ATTEMPT_RECORDED": "recorded an attempt at",
    "TASK_ANSWERED": "answered the question of",
    "TASK_JUDGED": "gave a verdict on",
    "TASK_DELAYED": "recorded a delay of",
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
_VERB_BY_STEERING_ACTION = {
    "message": "sent a message about",
    "answer": "answered the question of",
    "retry": "retried",
    "drop": "dropped",
}
_MERGER_TRANSITIONS = (
    *("CHECK_STARTED", "CHECK_FINISHED", "TARGET_MOVED", "TASK_MERGED", "TASK_DELAYED"),
    *("TASK_DELIVERED", "TASK_DECLINED", "TASK_MERGED_AT_FORGE", "MERGE_WARNING_RAISED", "MERGE_WARNING_CLEARED"),
    *("BASE_FOLLOWED", "WORK_LOCATED", "TARGET_REBUILT", "TASK_MERGE_MISSED"),
)
"""These transitions are attributed to the merger in `swoosh log`.

The merger of `swoosh up` signs them with the user's key, so showing only the key's name would be misleading.
"""
_VERB_BY_VERDICT = {"approve": "approved", "reject": "rejected"}


def get_acting_principal(record: WalRecordJson) -> str:
    """Return the principal on whose behalf the step in ``record`` was taken, or else the step's signer."""
    return str(record.get("on_behalf_of") or record["signer"])


def list_record_tasks(record: WalRecordJson) -> list[str]:
    """List the ids of the tasks that the logged step concerned, as far as its WAL ``record`` names them."""
    if (logged := record.get("logged_inputs")) is not None:
        one = [logged[name] for name in ("task", "fails_with") if name in logged]
        return [*one, *logged.get("tasks", ()), *logged.get("submissions", ())]
    if record["transition_name"] not in _VERB_BY_TRANSITION:
        return []
    reasons = (reason for outcome in record["guard_outcomes"] for reason in outcome.get("reasons", ()))
    return [found[1] or found[2] for found in map(_TASK_ID_IN_REASON_PATTERN.search, reasons) if found][:1]


def omits_affected_task_ids(record: WalRecordJson) -> bool:
    """Return whether the logged step concerned tasks, but its WAL ``record`` does not name any of them."""
    return record["transition_name"] in _VERB_BY_TRANSITION and not list_record_tasks(record)


def describe_log_record(record: WalRecordJson, names: Mapping[str, str]) -> str:
    """Describe who did what, such as ``pat rejected parser``. ``names`` maps each principal to its registered name."""
    who = names.get(get_acting_principal(record), "")
    logged = record.get("logged_inputs", {})
    step = record["transition_name"]
    agent = logged.get("agent") or logged.get("by")
    if step in _MERGER_TRANSITIONS or (step == "TASK_REOPENED" and logged.keys() & {"failed", "conflict"}):
        agent = "merger"
    if agent and agent != who:
        who = f"{agent} ({who})" if who else agent
    return to_one_line(f"{who} {describe_logged_action(record)}")


def describe_logged_action(record: WalRecordJson) -> str:
    """Describe a step of a task board, such as ``rejected parser``. Most other steps have no description."""
    step = record["transition_name"]
    logged = record.get("logged_inputs", {})
    tasks = list_record_tasks(record)
    match step:
        case "CHECK_STARTED":
            return f"began to check {describe_check_subject(logged['purpose'], tasks)}"
        case "CHECK_FINISHED":
            result = describe_check_outcome(logged["outcome"], logged.get("output", ""), logged.get("duration_ms", 0))
            return f"checked {describe_check_subject(logged['purpose'], tasks)}: {result}"
        case "TARGET_MOVED":
            foreign = format_name_list(
                [commit[:SHORT_COMMIT_DIGITS] for commit in logged.get("foreign", ())], _LISTED_TASKS_MAX
            )
            moved = f"recorded {logged['branch']} at {logged['commit'][:SHORT_COMMIT_DIGITS]}"
            return f"{moved}; not through the merge queue: {foreign}" if foreign else moved
        case "TARGET_RESET":
            reset = (
                f"reset {logged['branch']} from {logged['discarded'][:SHORT_COMMIT_DIGITS]} to "
                f"{logged['commit'][:SHORT_COMMIT_DIGITS]}"
            )
            verb = "dropped" if logged.get("drop") else "reopened"
            return f"{reset} and {verb} {format_name_list(tasks, _LISTED_TASKS_MAX)}" if tasks else reset
        case "BASE_FOLLOWED":
            return f"saw {logged['branch']} at {logged['commit'][:SHORT_COMMIT_DIGITS]}"
        case "WORK_LOCATED":
            return "recorded which commits have merged work"
        case "TARGET_REBUILD_REQUESTED":
            return "asked for the target to be rebuilt"
        case "TARGET_REBUILT":
            return f"rebuilt {logged['branch']} on {logged['base'][:SHORT_COMMIT_DIGITS]}"
        case "MERGE_WARNING_RAISED" | "MERGE_WARNING_CLEARED":
            verb = "raised" if step == "MERGE_WARNING_RAISED" else "cleared"
            return f"{verb} the warning {logged['code']}" + (f" for {tasks[0]}" if tasks else "")
        case "RETENTION_SET" | "CLUSTER_RETENTION_SET":
            return "changed the retention period"
        case "RECORDS_REMOVED":
            return f"{'archived' if logged.get('archived') else 'deleted'} the records up to {logged['seq']}"
        case "TASKS_REMOVED" | "RESULTS_REMOVED":
            return f"{'archived' if logged.get('archived') else 'deleted'} {format_name_list(tasks, _LISTED_TASKS_MAX)}"
        case "PROJECT_ERASED":
            return "erased the project"
        case "BUDGETS_SET":
            return "changed the budgets"
        case "AGENTS_PAUSED":
            return "paused the agents" + (" and stopped their attempts" if logged.get("now") else "")
        case "AGENTS_PRESENT":
            return f"reported its pool of {logged.get('kind', 'agents')}"
        case "RUNNERS_ENABLED":
            return "gave the project to runners"
        case "RUNNER_REPORTED":
            return "reported as a runner" + ("" if logged.get("ready", True) else " that cannot work")
        case "LEASES_EXPIRED":
            return "ended the leases of runners or agents that no longer report"
        case "AGENTS_RESUMED":
            return "resumed the agents"
        case "REPOSITORY_IDENTIFIED":
            return "recorded the repository's id and address"
        case "TASK_DELIVERY_SET":
            forge = logged.get("forge")
            return f"chose delivery by pull request at {forge}" if forge else "ended the delivery by pull request"
        case "TASK_DELIVERED":
            how = "recorded the closed pull request" if logged.get("closed") else "delivered to pull request"
            return f"{how} {logged['number']}: {logged['task']} as {logged['commit'][:SHORT_COMMIT_DIGITS]}"
        case "TASK_STEERED" if logged["action"] in _VERB_BY_STEERING_ACTION:
            return f"{_VERB_BY_STEERING_ACTION[logged['action']]} {logged['task']}"
        case _ if step in _VERB_BY_TRANSITION:
            verb = (
                "reviewed"
                if logged.get("role") == "review"
                else _VERB_BY_VERDICT.get(logged.get("verdict"), _VERB_BY_TRANSITION[step])
            )
            named = logged.get("task") or format_name_list(tasks, _LISTED_TASKS_MAX)
            return f"{verb} {named or ('tasks' if step == 'TASKS_ADDED' else 'a task')}{_format_result_suffix(logged)}"
        case _:
            return ""


def _format_result_suffix(logged: Mapping[str, Any]) -> str:
    """Format the result with which a line of `swoosh log` ends, such as a task's commit or outcome.

    The result is read from ``logged``, the step's logged inputs.
    """
    if commit := logged.get("merged") or logged.get("commit"):
        return f" as {commit[:SHORT_COMMIT_DIGITS]}"
    if other := logged.get("fails_with"):
        return f": it fails the check together with {other}"
    if logged.get("role") == "review":
        return "" if logged["outcome"] == "submitted" else f" without a verdict: {logged['outcome']}"
    outcome = logged.get("outcome") or next((name for name in ("failed", "conflict") if name in logged), "")
    cause = f" ({logged['cause']})" if "cause" in logged else ""
    return f": {outcome}{cause}" if outcome else ""
