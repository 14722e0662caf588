"""Implements ``PreReviewTester`` with git and real processes. Each run gets a new workspace, as in the merge queue.

The workspace gets none of the configured caches, because unreviewed work must not write to them.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import mkdtemp

from cluster.agents import process
from cluster.agents.checks.interference import AgentInterference
from cluster.agents.checks.output import get_running_output_path
from cluster.agents.checks.running import list_modified_tracked_files
from cluster.agents.checks.turns import CheckLock
from cluster.agents.evidence.interfaces import InvalidFiles
from cluster.agents.evidence.layout import read_source_layout
from cluster.agents.evidence.policy.diff import FileCombination
from cluster.agents.evidence.policy.layout import SourceLayout
from cluster.agents.evidence.policy.results import RunResult, make_run_result
from cluster.agents.evidence.policy.scripts import FileReferences
from cluster.agents.evidence.references import read_file_references
from cluster.agents.evidence.reporting import ReportCollector, detect_test_runners
from cluster.agents.git.branches import SharedBranches
from cluster.agents.git.dependencies import find_dependencies_commit
from cluster.agents.git.merge import FileVersion, stage_files
from cluster.agents.git.migrations import read_migration_conflict
from cluster.agents.interfaces import SetupFailed, SetupInterrupted
from cluster.agents.merging.interfaces import MergeConflict
from cluster.agents.merging.trial_merges import TrialMerger
from cluster.agents.policy.submissions.gate_rules import FileChange
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.lock_files import do_dependencies_differ
from cluster.agents.workspace.repository import GitRepository
from cluster.agents.workspace.snapshot import diff_tree_entries
from cluster.agents.workspace.workspace import GitWorkspace
from cluster.common import text
from cluster.git.command import MERGER_NAME, Git, build_author_variables, create_temporary_git_folder
from swoosh.state import RunOutcome, TaskRules

_INDEX_SETTINGS = {"core.splitIndex": "false", "core.sparseCheckout": "false", "core.hooksPath": "/dev/null"}
_INVALID_SOURCE = (
    "<?php ) ] } SWOOSH has made this file invalid, to see whether the check reads it ?>\n<script>)</script>{\n"
)
"""No language accepts this text, not even those that pass on whatever is outside their tags."""


class GitEvidenceChecker:
    """Implements ``PreReviewTester`` with git and real processes. Each command may take at most ``seconds``."""

    def __init__(self, workspaces: WorkspaceFactory, seconds: float) -> None:
        self._workspaces = workspaces
        self._seconds = seconds
        self._home = workspaces.home
        self._clock = workspaces.clock
        self._git = Git(self._home.git_folder)

    async def find_target_conflicts(self, base: str, commit: str, rules: TaskRules) -> tuple[str, ...]:
        """Return the files in which the change from ``base`` to ``commit`` conflicts with the current target."""
        if (tip := await GitRepository(self._workspaces).find_start_commit(rules)) == base:
            return ()
        if rules.delivery and await find_dependencies_commit(SharedBranches(self._home.git_folder), base, tip):
            return ()  # it builds on unmerged work that the target lacks; its pull request will show any conflict
        async with TrialMerger(self._workspaces) as merges:
            merged = await merges.cherry_pick_change(tip, base, commit, rules, runs_tools=True)
        if isinstance(merged, MergeConflict):
            return merged.files
        migrations = await read_migration_conflict(self._git, tip, commit, merged.commit)
        return migrations.files if migrations else ()

    async def do_dependencies_differ(self, before: str, after: str) -> bool:
        """Return whether the files of ``after`` may need other packages from a registry than those of ``before``."""
        return await do_dependencies_differ(self._git, before, after)

    async def read_tree_id(self, commit: str) -> str:
        """Return the id of a commit's tree."""
        return await self._git("rev-parse", "--verify", f"{commit}^{{tree}}")

    async def read_file_references(
        self, base: str, commit: str, changed: Collection[str], commands: str
    ) -> FileReferences:
        """Find what the check's ``commands`` run on ``base``, and which ``changed`` files the code names."""
        return await read_file_references(self._git, base, commit, changed, commands)

    async def read_source_layout(self, base: str, commit: str, changes: Sequence[FileChange]) -> SourceLayout:
        """Read the packages and tests of ``commit``, and which of its ``changes`` concern only comments."""
        return await read_source_layout(self._git, self._clock, base, commit, changes)

    async def write_combined_commit(self, base: str, commit: str, files: FileCombination) -> str:
        """Write a commit that mixes files of ``base`` and ``commit``, without putting it on a ref."""
        with create_temporary_git_folder(self._home.git_folder) as folder:
            git = self._git.with_variables(
                GIT_INDEX_FILE=str(folder / "index"), **build_author_variables(MERGER_NAME, **_INDEX_SETTINGS)
            )
            changed = await diff_tree_entries(git, base, commit)
            versions = {path: FileVersion(*changed[path][0].split()) for path in files.restored if path in changed}
            for path, content in files.texts.items():
                versions[path] = FileVersion("100644", await git("hash-object", "-w", "--stdin", send=content))
            await git("read-tree", commit)
            await stage_files(git, dict(sorted(versions.items(), key=lambda each: each[1].mode)))  # deletions first
            return await git("commit-tree", "-m", "Combine old and new files", "-p", commit, await git("write-tree"))

    async def run_command_on_commit(
        self,
        commit: str,
        rules: TaskRules,
        command: str,
        *,
        alone: bool,
        with_report: bool,
        reinstall: bool = False,
        invalid: InvalidFiles | None = None,
        is_final: bool = False,
    ) -> RunResult:
        """Run the setup command and then ``command`` in a new workspace."""
        run = partial(
            self._run_once, commit, rules, command, invalid, alone=alone, with_report=with_report, reinstall=reinstall
        )
        interference = AgentInterference(self._home, self._clock)
        first = await run()
        if not (alone and first.failed and await interference.may_explain_failure(first.output, is_final=is_final)):
            return first
        async with interference.exclude_agents():
            if (result := await run()).passed:
                interference.confirm()
        return result.add_starts_and_time_of(first)

    async def _run_once(
        self,
        commit: str,
        rules: TaskRules,
        command: str,
        invalid: InvalidFiles | None,
        *,
        alone: bool,
        with_report: bool,
        reinstall: bool,
    ) -> RunResult:
        lock = CheckLock(self._home, self._clock, self._seconds)
        async with lock.hold_exclusive() if alone else lock.hold_shared():
            began = self._clock.monotonic()
            await self._workspaces.remove_files_beside_check_workspaces()
            workspace = await self._workspaces.create_agentless_workspace("evidence", commit, rules, setup=False)
            try:
                if invalid:
                    await workspace.overwrite_tracked_files(invalid.paths, _INVALID_SOURCE)
                await workspace.run_setup(rules, reinstall=reinstall)
                seconds = min(self._seconds, invalid.seconds) if invalid else self._seconds
                result = await self._run_in_workspace(workspace, command, seconds, with_report=with_report)
            except SetupInterrupted:
                raise
            except SetupFailed as error:
                result = RunResult(RunOutcome.BUILD_FAILED, output=text.sanitize_text(str(error)))
            finally:
                await workspace.remove_ignoring_errors()
            return replace(result, total_seconds=self._clock.monotonic() - began)

    async def _run_in_workspace(
        self, workspace: GitWorkspace, script: str, seconds: float, *, with_report: bool
    ) -> RunResult:
        listing = ("ls-tree", "-r", "-z", "--name-only", workspace.base)
        runners = (
            detect_test_runners(await self._git.read_nul_terminated_entries(*listing), script) if with_report else set()
        )
        reporting = ReportCollector(
            runners, workspace.folder, Path(mkdtemp(prefix="reports-", dir=workspace.scratch_folder))
        )
        command = workspace.command(("sh", "-c", script))
        command = replace(command, environment=reporting.prepare_environment(command.environment))
        output = process.CommandOutputFile(get_running_output_path(self._home, workspace.folder.name))
        try:
            ended = await process.run_command(command, output=output, seconds=seconds, clock=self._clock)
            output_text = reporting.make_paths_relative(
                text.strip_terminal_effects(output.read_raw_tail(process.END_BYTES))
            )
            report = reporting.collect_test_report(
                output_text, is_whole=output.path.stat().st_size <= process.END_BYTES
            )
        finally:
            output.path.unlink(missing_ok=True)
        rewritten = await list_modified_tracked_files(workspace) if ended.succeeded else ()
        return replace(make_run_result(script, ended, report, output_text), rewritten=rewritten, starts=1)
