"""GitHub's check runs, and what only the workflow runs of GitHub Actions tell about them.

A job with ``continue-on-error`` is a failed check run like any other, in a workflow run that succeeds. A workflow run
that waits for approval, or could not start, has no check runs at all.
"""

from __future__ import annotations

from dataclasses import replace

from cluster.agents.forges.documents import Document
from cluster.agents.forges.http import ForgeHttp
from cluster.agents.forges.interface import Forbidden, NotFound
from cluster.agents.forges.policy.items import CheckState, ForgeCheck, MayFail

_CONCLUSIONS = {
    "": CheckState.PENDING,
    "success": CheckState.PASSED,
    "failure": CheckState.FAILED,
    "action_required": CheckState.AWAITS_APPROVAL,
    **dict.fromkeys(("cancelled", "timed_out", "stale", "startup_failure"), CheckState.STOPPED),
}
_WITHOUT_JOBS = ("action_required", "startup_failure")


async def check_runs(http: ForgeHttp, commit: str) -> list[ForgeCheck]:
    """Those of a commit, without the jobs of workflow runs that a later run has replaced."""
    try:
        runs = await http.items(f"/commits/{commit}/check-runs", member="check_runs")
    except Forbidden:  # a fine-grained token cannot be given the permission Checks
        workflows = _latest(await _workflow_runs(http, commit))
        jobs = [
            _job(job, workflow)
            for workflow in workflows
            for job in await http.items(f"/actions/runs/{workflow['id'].number}/jobs", member="jobs")
        ]
        return jobs + _without_jobs(workflows)
    try:
        every = await _workflow_runs(http, commit)
    except (Forbidden, NotFound):  # Actions is turned off, or the token may not read it
        every = []
    workflows, by_suite, found = _latest(every), {each["check_suite_id"].number: each for each in every}, []
    for run in runs:
        if run["app"]["slug"].text != "github-actions":
            found.append(_check("check", run))
        elif (workflow := by_suite.get(run["check_suite"]["id"].number)) is None:
            found.append(_check("job", run))
        elif workflow in workflows:
            found.append(_job(run, workflow))
    return found + _without_jobs(workflows)


async def _workflow_runs(http: ForgeHttp, commit: str) -> list[Document]:
    return await http.items("/actions/runs", {"head_sha": commit}, member="workflow_runs")


def _latest(workflows: list[Document]) -> list[Document]:
    """The newest run of each workflow for each event. A run that was skipped as a whole replaces none."""
    ranked = sorted(workflows, key=lambda each: (each["conclusion"].text != "skipped", each["id"].number))
    return list({(each["workflow_id"].number, each["event"].text): each for each in ranked}.values())


def _job(run: Document, workflow: Document) -> ForgeCheck:
    check, result = _check("job", run), workflow["conclusion"].text
    if check.state is not CheckState.FAILED:
        return check
    return replace(check, may_fail={"success": MayFail.YES, "": MayFail.NOT_YET_KNOWN}.get(result, MayFail.NO))


def _without_jobs(workflows: list[Document]) -> list[ForgeCheck]:
    return [
        replace(_check("workflow", each), at_ms=each["updated_at"].time_ms, is_workflow=True)
        for each in workflows
        if each["conclusion"].text in _WITHOUT_JOBS
    ]


def _check(kind: str, run: Document) -> ForgeCheck:
    """The check run of a job has the job's id."""
    output, state = run["output"], _CONCLUSIONS.get(run["conclusion"].text, CheckState.NEUTRAL)
    return ForgeCheck(
        id=f"{kind}-{run['id'].number}",
        name=run["name"].text or kind,
        state=CheckState.AWAITS_APPROVAL if run["status"].text == "waiting" else state,
        at_ms=run["completed_at"].time_ms or run["started_at"].time_ms,
        summary="\n".join(filter(None, (output["title"].text, output["summary"].text))),
        url=run["html_url"].text or None,
    )
