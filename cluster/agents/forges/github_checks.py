"""Reads GitHub's check runs, and completes them with data from the workflow runs of GitHub Actions.

A job with ``continue-on-error`` is an ordinary failed check run, in a workflow run that succeeds. A workflow run that
waits for approval, or could not start, has no check runs at all. A job whose runner was lost or could not be set up has
the conclusion ``failure`` too, and only its steps show the difference.
"""

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from cluster.agents.forges.http import ForgeHttpClient
from cluster.agents.forges.interface import ForgeItemNotFound, TokenLacksPermission
from cluster.agents.forges.policy.items import ForgeCheck, ForgeCheckState, JobMayFail
from cluster.agents.policy.lenient_json import LenientJson

_CHECK_STATES_BY_CONCLUSION = {
    "": ForgeCheckState.PENDING,
    "success": ForgeCheckState.PASSED,
    "failure": ForgeCheckState.FAILED,
    "action_required": ForgeCheckState.AWAITS_APPROVAL,
    **dict.fromkeys(("neutral", "skipped"), ForgeCheckState.NEUTRAL),
}
"""A check run with any other conclusion is stopped."""
_SETUP_STEP = 1
"""The number of a job's first step, in which GitHub prepares the runner."""
_RUNNER_STEP_PATTERN = re.compile(
    r"(?:Set up|Complete) (?:job|runner)|(?:Initialize|Stop) containers|Pull \S+[:/]\S+|Build \S+/\S+@\S+"
)
"""Matches the steps that the runner adds to a job. The API tells them from the workflow's steps only by their names."""
_JOBLESS_WORKFLOW_CONCLUSIONS = ("action_required", "startup_failure")
_CACHED_JOBS_MAX = 1_024


class GitHubCheckReader:
    """Reads the check runs of commits. It caches failed jobs, since the steps of a job that has ended do not change."""

    def __init__(self, http: ForgeHttpClient) -> None:
        self._http = http
        self._failed_jobs = dict[int, LenientJson]()

    async def read_check_runs(self, commit: str) -> list[ForgeCheck]:
        """Read the check runs of a commit, except the jobs of workflow runs that a later run has replaced."""
        try:
            runs = await self._http.list_all_items(f"/commits/{commit}/check-runs", member="check_runs")
        except TokenLacksPermission:  # a fine-grained token cannot be given the permission Checks
            workflows = _select_latest_runs(await _read_workflow_runs(self._http, commit))
            jobs = [
                _parse_job_as_check(job, workflow)
                for workflow in workflows
                for job in await _read_workflow_jobs(self._http, workflow)
            ]
            return jobs + _build_jobless_workflow_checks(workflows)
        try:
            all_workflows = await _read_workflow_runs(self._http, commit)
        except TokenLacksPermission, ForgeItemNotFound:  # Actions is turned off, or the token may not read it
            all_workflows = []
        workflows = _select_latest_runs(all_workflows)
        by_suite = {each["check_suite_id"].number: each for each in all_workflows}
        checks = []
        await self._read_new_failed_jobs(runs, workflows)
        for run in runs:
            if run["app"]["slug"].text != "github-actions":
                checks.append(_parse_check_run("check", run))
            elif (workflow := by_suite.get(run["check_suite"]["id"].number)) is None:
                checks.append(_parse_check_run("job", run))
            elif workflow in workflows:
                job = self._failed_jobs.get(run["id"].number, run) if run["conclusion"].text == "failure" else run
                checks.append(_parse_job_as_check(job, workflow))
        return checks + _build_jobless_workflow_checks(workflows)

    async def _read_new_failed_jobs(self, runs: list[LenientJson], workflows: list[LenientJson]) -> None:
        """Cache the jobs behind the failed check ``runs``. Unlike check runs, jobs list their steps."""
        if len(self._failed_jobs) >= _CACHED_JOBS_MAX:
            self._failed_jobs.clear()
        new = [run for run in runs if run["conclusion"].text == "failure" and run["id"].number not in self._failed_jobs]
        for workflow in workflows:
            jobs = [run for run in new if run["check_suite"]["id"].number == workflow["check_suite_id"].number]
            if jobs and workflow["conclusion"].text != "success":
                with suppress(TokenLacksPermission, ForgeItemNotFound):  # the check runs are cached instead
                    jobs = await _read_workflow_jobs(self._http, workflow)
                self._failed_jobs.update((job["id"].number, job) for job in jobs if job["conclusion"].text == "failure")


async def _read_workflow_runs(http: ForgeHttpClient, commit: str) -> list[LenientJson]:
    return await http.list_all_items("/actions/runs", {"head_sha": commit}, member="workflow_runs")


async def _read_workflow_jobs(http: ForgeHttpClient, workflow: LenientJson) -> list[LenientJson]:
    return await http.list_all_items(f"/actions/runs/{workflow['id'].number}/jobs", member="jobs")


def _select_latest_runs(workflows: list[LenientJson]) -> list[LenientJson]:
    """Return the newest run of each workflow for each triggering event.

    A run that was skipped entirely does not replace an earlier run that was not skipped.
    """
    ranked = sorted(workflows, key=lambda each: (each["conclusion"].text != "skipped", each["id"].number))
    return list({(each["workflow_id"].number, each["event"].text): each for each in ranked}.values())


def _parse_job_as_check(run: LenientJson, workflow: LenientJson) -> ForgeCheck:
    check = replace(_parse_check_run("job", run), workflow_run=workflow["id"].number)
    if check.state is not ForgeCheckState.FAILED:
        return check
    may_fail = {"success": JobMayFail.YES, "": JobMayFail.NOT_YET_KNOWN}.get(workflow["conclusion"].text, JobMayFail.NO)
    if "steps" in run.as_dict and not _has_step_of_workflow_failed(run["steps"].as_objects):
        return replace(check, state=ForgeCheckState.STOPPED, may_fail=may_fail, summary="none of its own steps failed")
    return replace(check, may_fail=may_fail)


def _has_step_of_workflow_failed(steps: Sequence[LenientJson]) -> bool:
    around_actions = {f"{when} {each['name'].text}" for each in steps for when in ("Pre", "Post")}
    failed = (x["name"].text for x in steps if x["conclusion"].text == "failure" and x["number"].number != _SETUP_STEP)
    return any(name not in around_actions and not _RUNNER_STEP_PATTERN.fullmatch(name) for name in failed)


def _build_jobless_workflow_checks(workflows: list[LenientJson]) -> list[ForgeCheck]:
    return [
        replace(_parse_check_run("workflow", each), at_ms=each["updated_at"].as_epoch_ms, is_workflow=True)
        for each in workflows
        if each["conclusion"].text in _JOBLESS_WORKFLOW_CONCLUSIONS
    ]


def _parse_check_run(kind: str, run: LenientJson) -> ForgeCheck:
    """Parse a GitHub check run.

    ``kind`` becomes the prefix of the check's id. The check run of a GitHub Actions job has the same number as that
    job.
    """
    output = run["output"]
    state = _CHECK_STATES_BY_CONCLUSION.get(run["conclusion"].text, ForgeCheckState.STOPPED)
    return ForgeCheck(
        id=f"{kind}-{run['id'].number}",
        name=run["name"].text or kind,
        state=ForgeCheckState.AWAITS_APPROVAL if run["status"].text == "waiting" else state,
        at_ms=run["completed_at"].as_epoch_ms or run["started_at"].as_epoch_ms,
        summary="\n".join(filter(None, (output["title"].text, output["summary"].text))),
        url=run["html_url"].text or None,
        started_ms=run["started_at"].as_epoch_ms,
    )
