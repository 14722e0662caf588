"""Reads the jobs of GitLab's pipelines, and the statuses that other systems report, as checks."""

import math
from contextlib import suppress
from urllib.parse import quote

from cluster.agents.forges.base import WRITE_ACCESS_CACHE_SECONDS
from cluster.agents.forges.http import ForgeHttpClient
from cluster.agents.forges.interface import ForgeAddress, ForgeItemNotFound, TokenLacksPermission
from cluster.agents.forges.policy.items import ForgeCheck, ForgeCheckState, JobMayFail
from cluster.agents.policy.lenient_json import LenientJson
from cluster.runtime.clock import Clock

_CHECK_STATES_BY_STATUS = {
    "success": ForgeCheckState.PASSED,
    "failed": ForgeCheckState.FAILED,
    "skipped": ForgeCheckState.NEUTRAL,
    "manual": ForgeCheckState.AWAITS_APPROVAL,
    **dict.fromkeys(("canceled", "canceling"), ForgeCheckState.STOPPED),
}
_SCRIPT_FAILURE = "script_failure"
"""The only reason for a job's failure that can be the work's. GitLab adds and renames the others between versions."""
_CACHED_REASONS_MAX = 4_096


class GitLabCheckReader:
    """Reads the CI checks of the commits of one GitLab project."""

    def __init__(self, address: ForgeAddress, http: ForgeHttpClient, clock: Clock) -> None:
        self._address = address
        self._http = http
        self._clock = clock
        self._merged_results = (False, -math.inf)
        """Whether pipelines run on the result of the merge, and the time until which that setting is cached."""
        self._failure_reasons: dict[int, str] = {}

    async def read_checks(self, commit: str) -> list[ForgeCheck]:
        """Read a commit's statuses, which include the jobs of its pipelines.

        If several statuses have the same name, keep only the newest.
        """
        statuses = []
        commits = [commit, *await self._list_pipeline_merge_commits(commit)]
        for tested in commits:
            with suppress(ForgeItemNotFound):
                statuses += await self._http.list_all_items(f"/repository/commits/{tested}/statuses")
        newest = {each["name"].text: each for each in sorted(statuses, key=lambda each: each["id"].number)}
        return [
            await self._parse_status_as_check(each) for each in newest.values()
        ] or await self._read_invalid_pipeline_checks(commits[-1])

    async def _read_invalid_pipeline_checks(self, commit: str) -> list[ForgeCheck]:
        """Return a check for a failed pipeline without statuses, which happens if its configuration is not valid."""
        try:
            latest = (await self._http.get("/pipelines", sha=commit, per_page=1)).as_objects
        except TokenLacksPermission, ForgeItemNotFound:  # CI is turned off
            return []
        return [
            ForgeCheck(
                id=f"pipeline-{each['id'].number}",
                name="pipeline",
                state=ForgeCheckState.STOPPED,
                at_ms=each["updated_at"].as_epoch_ms,
                url=each["web_url"].text or None,
                is_workflow=True,
            )
            for each in latest
            if each["status"].text == "failed"
        ]

    async def _list_pipeline_merge_commits(self, commit: str) -> list[str]:
        """Find the trial merge of ``commit`` on which its merge request's latest pipeline has run.

        Return a list with that merge commit, or an empty list if there is no such merge.
        """
        if self._merged_results[1] <= self._clock.monotonic():
            is_enabled = bool((await self._http.get(""))["merge_pipelines_enabled"])
            self._merged_results = (is_enabled, self._clock.monotonic() + WRITE_ACCESS_CACHE_SECONDS)
        if not self._merged_results[0]:
            return []
        for pull in (await self._http.get_json_if_exists(f"/repository/commits/{commit}/merge_requests")).as_objects:
            if pull["sha"].as_commit_id == commit and pull["state"].text == "opened":
                pipeline = (await self._http.get(f"/merge_requests/{pull['iid'].number}"))["head_pipeline"]
                if (tested := pipeline["sha"].as_commit_id) and tested != commit:
                    parents = (await self._http.get_json_if_exists(f"/repository/commits/{tested}"))[
                        "parent_ids"
                    ].as_strings
                    return [tested] if commit in parents else []
        return []

    async def _parse_status_as_check(self, status: LenientJson) -> ForgeCheck:
        state = _CHECK_STATES_BY_STATUS.get(status["status"].text, ForgeCheckState.PENDING)
        number = status["id"].number
        may_fail = JobMayFail.YES if status["allow_failure"] else JobMayFail.NO
        summary = status["description"].text
        if (state, may_fail) == (ForgeCheckState.FAILED, JobMayFail.NO):
            reason = await self._read_failure_reason(number)
            if reason and reason != _SCRIPT_FAILURE:
                state = ForgeCheckState.STOPPED
                summary = reason
        return ForgeCheck(
            id=f"job-{number}",
            name=status["name"].text or "status",
            state=state,
            at_ms=status["finished_at"].as_epoch_ms or status["created_at"].as_epoch_ms,
            summary=summary,
            url=status["target_url"].text or f"{self._address.site}/{quote(self._address.path)}/-/jobs/{number}",
            may_fail=may_fail,
            workflow_run=status["pipeline_id"].number or None,
            started_ms=status["started_at"].as_epoch_ms,
        )

    async def _read_failure_reason(self, job: int) -> str:
        """Return why a job has failed. The reason is empty for a status from another system, which is not a job."""
        if job not in self._failure_reasons:
            reason = (await self._http.get_json_if_exists(f"/jobs/{job}"))["failure_reason"].text
            if len(self._failure_reasons) >= _CACHED_REASONS_MAX:
                self._failure_reasons.clear()
            self._failure_reasons[job] = reason
        return self._failure_reasons[job]
