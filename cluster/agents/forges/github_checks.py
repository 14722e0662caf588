"""Reads GitHub's check runs, and completes them with data from the workflow runs of GitHub Actions.

A job with ``continue-on-error`` is an ordinary failed check run, in a workflow run that succeeds. A workflow run that
waits for approval, or could not start, has no check runs at all.
"""

from __future__ import annotations

from dataclasses import replace

from cluster.agents.forges.documents import LenientJson
from cluster.agents.forges.http import ForgeHttp
from cluster.agents.forges.interface import Forbidden, NotFound
from cluster.agents.forges.policy.items import ForgeCheck, ForgeCheckState, MayFail

_CONCLUSIONS = {
    "": ForgeCheckState.PENDING,
    "success": ForgeCheckState.PASSED,
    "failure": ForgeCheckState.FAILED,
    "action_required": ForgeCheckState.AWAITS_APPROVAL,
    **dict.fromkeys(("cancelled", "timed_out", "stale", "startup_failure"), ForgeCheckState.STOPPED),
}
_WITHOUT_JOBS = ("action_required", "startup_failure")


async def read_check_runs(http: ForgeHttp, commit: str) -> list[ForgeCheck]:
    """Read the check runs of a commit, except the jobs of workflow runs that a later run has replaced."""
    try:
        runs = await http.list_items(f"/commits/{commit}/check-runs", member="check_runs")
    except Forbidden:  # a fine-grained token cannot be given the permission Checks
        workflows = _select_latest_runs(await _read_workflow_runs(http, commit))
        jobs = [
            _parse_job(job, workflow)
            for workflow in workflows
            for job in await http.list_items(f"/actions/runs/{workflow['id'].number}/jobs", member="jobs")
        ]
        return jobs + _checks_for_jobless_workflows(workflows)
    try:
        all_workflows = await _read_workflow_runs(http, commit)
    except (Forbidden, NotFound):  # Actions is turned off, or the token may not read it
        all_workflows = []
    workflows, by_suite, checks = (
        _select_latest_runs(all_workflows),
        {each["check_suite_id"].number: each for each in all_workflows},
        [],
    )
    for run in runs:
        if run["app"]["slug"].text != "github-actions":
            checks.append(_parse_check_run("check", run))
        elif (workflow := by_suite.get(run["check_suite"]["id"].number)) is None:
            checks.append(_parse_check_run("job", run))
        elif workflow in workflows:
            checks.append(_parse_job(run, workflow))
    return checks + _checks_for_jobless_workflows(workflows)


async def _read_workflow_runs(http: ForgeHttp, commit: str) -> list[LenientJson]:
    return await http.list_items("/actions/runs", {"head_sha": commit}, member="workflow_runs")


def _select_latest_runs(workflows: list[LenientJson]) -> list[LenientJson]:
    """Return the newest run of each workflow for each event. A run that was skipped entirely replaces no other."""
    ranked = sorted(workflows, key=lambda each: (each["conclusion"].text != "skipped", each["id"].number))
    return list({(each["workflow_id"].number, each["event"].text): each for each in ranked}.values())


def _parse_job(run: LenientJson, workflow: LenientJson) -> ForgeCheck:
    check, result = _parse_check_run("job", run), workflow["conclusion"].text
    if check.state is not ForgeCheckState.FAILED:
        return check
    return replace(check, may_fail={"success": MayFail.YES, "": MayFail.NOT_YET_KNOWN}.get(result, MayFail.NO))


def _checks_for_jobless_workflows(workflows: list[LenientJson]) -> list[ForgeCheck]:
    return [
        replace(_parse_check_run("workflow", each), at_ms=each["updated_at"].time_ms, is_workflow=True)
        for each in workflows
        if each["conclusion"].text in _WITHOUT_JOBS
    ]


def _parse_check_run(kind: str, run: LenientJson) -> ForgeCheck:
    """Parse a check run. The check run of a job has the same number as the job."""
    output, state = run["output"], _CONCLUSIONS.get(run["conclusion"].text, ForgeCheckState.NEUTRAL)
    return ForgeCheck(
        id=f"{kind}-{run['id'].number}",
        name=run["name"].text or kind,
        state=ForgeCheckState.AWAITS_APPROVAL if run["status"].text == "waiting" else state,
        at_ms=run["completed_at"].time_ms or run["started_at"].time_ms,
        summary="\n".join(filter(None, (output["title"].text, output["summary"].text))),
        url=run["html_url"].text or None,
    )
