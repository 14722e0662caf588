"""Examines the commits of a repository as if agents had submitted them, and counts the findings.

    .venv/bin/python -m chaos.bench.evidence_replay CLONE --check 'python -m pytest' --commits 40

It shows how much noise the findings make on the work of people. Give it a clone that you can throw away.
"""

import asyncio
from collections import Counter
from pathlib import Path
from tempfile import TemporaryDirectory

import click

from chaos.scratch_user import become_scratch_user
from cluster.agents.evidence.checker import GitEvidenceChecker
from cluster.agents.evidence.examiner import ExaminedWork, FailureCausedByWork, SubmissionExaminer
from cluster.agents.evidence.policy.conclusions import EvidenceMode, build_submission_evidence
from cluster.agents.evidence.policy.diff import ClassifiedDiff
from cluster.agents.interfaces import SandboxMode
from cluster.agents.policy.rules import CHECK_SECONDS
from cluster.agents.policy.submissions.findings import SubmissionEvidence, format_finding
from cluster.agents.policy.submissions.gate_rules import GateProjectFacts
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.gate_facts import SubmissionGateInspector
from cluster.git.command import run_git_in_folder
from cluster.local_cluster.home import find_repository_home
from cluster.runtime.clock import SystemClock
from swoosh.state import BoardTask, RunKind, TaskRules


class Replay:
    """Examines commits with the code that workers use, without a board."""

    def __init__(self, workspaces: WorkspaceFactory, rules: TaskRules, mode: EvidenceMode = EvidenceMode.ON) -> None:
        self._home = workspaces.home
        self._rules = rules
        self._examiner = SubmissionExaminer(GitEvidenceChecker(workspaces, CHECK_SECONDS), mode)

    async def examine(self, base: str, commit: str) -> SubmissionEvidence | FailureCausedByWork:
        """What would be recorded with this change, or why it would go back."""
        inspection = await SubmissionGateInspector(self._home, SystemClock(), base, GateProjectFacts()).inspect_tree(
            commit
        )
        diff = ClassifiedDiff(inspection.changes, self._rules)
        work = await self._examiner.classify_changed_files(ExaminedWork(base, commit, diff, self._rules))
        results = await self._examiner.run_pre_review_tests(work)
        return (
            results
            if isinstance(results, FailureCausedByWork)
            else build_submission_evidence(BoardTask(commit), work.diff, results)
        )


async def _replay_commits(clone: Path, rules: TaskRules, commits: int, root: Path) -> None:
    replay = Replay(
        WorkspaceFactory(await find_repository_home(clone), SystemClock(), SandboxMode.STRICT, root=root), rules
    )
    history = await run_git_in_folder(
        clone, "log", "--first-parent", "--reverse", f"-{commits}", "--format=%H %P%x09%s"
    )
    counts = Counter[str]()
    for line in history.splitlines():
        ids, _, subject = line.partition("\t")
        commit, base = ids.split()[:2]
        print(commit[:10], subject, flush=True)
        result = await replay.examine(base, commit)
        if isinstance(result, FailureCausedByWork):
            print("    goes back:", result.reason.splitlines()[0])
            counts["went back"] += 1
            continue
        for each in result.findings:
            print("   ", format_finding(each, 3))
        counts.update([each.kind for each in result.findings] or ["no finding"])
        counts["runs of the check"] += sum(each.starts for each in result.runs)
        invalid = (each for each in result.runs if each.kind in (RunKind.INVALID_SOURCES, RunKind.INVALID_TESTS))
        counts["runs with invalid files"] += sum(each.starts for each in invalid)
    print("", *(f"{count:4} {what}" for what, count in counts.most_common()), sep="\n")


@click.command()
@click.argument("clone", type=click.Path(exists=True, path_type=Path))
@click.option("--check", required=True, help="The project's test command.")
@click.option("--commits", default=40, help="How many of the newest commits to examine.")
def main(clone: Path, check: str, commits: int) -> None:
    """Count the findings about the newest commits of CLONE."""
    with TemporaryDirectory() as root:
        asyncio.run(_replay_commits(clone, TaskRules(check=check), commits, Path(root)))


if __name__ == "__main__":
    become_scratch_user()
    main()
