"""The jobs of GitLab's pipelines, and the statuses that other systems report, as checks."""

from __future__ import annotations

import math
from contextlib import suppress
from urllib.parse import quote

from cluster.agents.forges.base import RIGHTS_SECONDS
from cluster.agents.forges.documents import Document
from cluster.agents.forges.http import ForgeHttp
from cluster.agents.forges.interface import Forbidden, ForgeAddress, NotFound
from cluster.agents.forges.policy.items import CheckState, ForgeCheck, MayFail
from cluster.runtime.clock import Clock

_STATES = {
    "success": CheckState.PASSED,
    "failed": CheckState.FAILED,
    "skipped": CheckState.NEUTRAL,
    "manual": CheckState.AWAITS_APPROVAL,
    **dict.fromkeys(("canceled", "canceling"), CheckState.STOPPED),
}
_NOT_THE_SCRIPTS_FAULT = (
    *("job_execution_timeout", "stuck_or_timeout_failure", "runner_system_failure", "runner_unsupported"),
    *("scheduler_failure", "ci_quota_exceeded", "no_matching_runner", "data_integrity_failure"),
)
_REASONS_KEPT = 4_096


class GitLabChecks:
    """Reads the checks of one project's commits."""

    def __init__(self, address: ForgeAddress, http: ForgeHttp, clock: Clock) -> None:
        self._address, self._http, self._clock = address, http, clock
        self._merged_results = (False, -math.inf)
        """Whether pipelines run on the result of the merge, and until when that is taken to be so."""
        self._failure_reasons: dict[int, str] = {}

    async def of(self, commit: str) -> list[ForgeCheck]:
        """A commit's statuses include the jobs of its pipelines. Of those with one name, the newest counts."""
        found, commits = [], [commit, *await self._merged_result(commit)]
        for tested in commits:
            with suppress(NotFound):
                found += await self._http.items(f"/repository/commits/{tested}/statuses")
        newest = {each["name"].text: each for each in sorted(found, key=lambda each: each["id"].number)}
        return [await self._check(each) for each in newest.values()] or await self._without_jobs(commits[-1])

    async def _without_jobs(self, commit: str) -> list[ForgeCheck]:
        """A pipeline whose configuration is not valid fails, and has no statuses."""
        try:
            latest = (await self._http.get("/pipelines", sha=commit, per_page=1)).objects
        except (Forbidden, NotFound):  # CI is turned off
            return []
        return [
            ForgeCheck(
                id=f"pipeline-{each['id'].number}",
                name="pipeline",
                state=CheckState.STOPPED,
                at_ms=each["updated_at"].time_ms,
                url=each["web_url"].text or None,
                is_workflow=True,
            )
            for each in latest
            if each["status"].text == "failed"
        ]

    async def _merged_result(self, commit: str) -> list[str]:
        """The trial merge of this commit on which a merge request's latest pipeline has run, if there is one."""
        if self._merged_results[1] <= self._clock.monotonic():
            is_enabled = bool((await self._http.get(""))["merge_pipelines_enabled"])
            self._merged_results = (is_enabled, self._clock.monotonic() + RIGHTS_SECONDS)
        if not self._merged_results[0]:
            return []
        for pull in (await self._http.find(f"/repository/commits/{commit}/merge_requests")).objects:
            if pull["sha"].commit == commit and pull["state"].text == "opened":
                pipeline = (await self._http.get(f"/merge_requests/{pull['iid'].number}"))["head_pipeline"]
                if (tested := pipeline["sha"].commit) and tested != commit:
                    parents = (await self._http.find(f"/repository/commits/{tested}"))["parent_ids"].strings
                    return [tested] if commit in parents else []
        return []

    async def _check(self, status: Document) -> ForgeCheck:
        state, number = _STATES.get(status["status"].text, CheckState.PENDING), status["id"].number
        may_fail = MayFail.YES if status["allow_failure"] else MayFail.NO
        if (state, may_fail) == (CheckState.FAILED, MayFail.NO) and await self._reason(
            number
        ) in _NOT_THE_SCRIPTS_FAULT:
            state = CheckState.STOPPED
        return ForgeCheck(
            id=f"job-{number}",
            name=status["name"].text or "status",
            state=state,
            at_ms=status["finished_at"].time_ms or status["created_at"].time_ms,
            summary=status["description"].text,
            url=status["target_url"].text or f"{self._address.site}/{quote(self._address.path)}/-/jobs/{number}",
            may_fail=may_fail,
        )

    async def _reason(self, job: int) -> str:
        """Why a job has failed. A status of another system is no job, and has no reason."""
        if job not in self._failure_reasons:
            reason = (await self._http.find(f"/jobs/{job}"))["failure_reason"].text
            if len(self._failure_reasons) >= _REASONS_KEPT:
                self._failure_reasons.clear()
            self._failure_reasons[job] = reason
        return self._failure_reasons[job]
