"""Reads and extends the branch of a task's pull request, for the attempts that rework the pull request.

The branch has only work that SWOOSH has delivered and commits that people have pushed; pull_requests/policy/delivery.py
describes the branch. Once people have pushed to the branch, attempts begin with those people's commits, and each
submission contains these commits.
"""

from cluster.agents.git.branches import SharedBranches
from cluster.agents.git.change_id import compute_change_fingerprints
from cluster.agents.git.merge import PLAIN_MERGE_OPTIONS
from cluster.agents.git.plain_merge import create_plain_merge
from cluster.agents.policy.commits.delivery_trailer import DeliveryTrailer, parse_delivery_trailer
from cluster.git.command import AGENT_EMAIL_SUFFIX, MERGER_NAME, GitError, build_author_variables


async def has_human_commits(branches: SharedBranches, tip: str, base: str) -> bool:
    """Return whether a person has made any commit between ``base`` and ``tip``.

    Commits of agents do not count, nor do the commits that SWOOSH makes for a pull request.
    """
    delivered = await _find_delivered_commits(branches, tip, base)
    rows = await branches.git("rev-list", "--no-commit-header", "--format=%H %ce", tip, f"^{base}", "--")
    return any(not row.endswith(AGENT_EMAIL_SUFFIX) and row.split()[0] not in delivered for row in rows.splitlines())


async def find_last_dependency_commit(branches: SharedBranches, task: str, tip: str, base: str) -> str | None:
    """Return the last commit of other tasks on the pull request branch ``tip``, before the commits of ``task`` begin.

    Return None if there is no such commit.
    """
    found = None
    for commit, trailer in reversed((await _find_delivered_commits(branches, tip, base)).items()):
        if trailer.name.task == task:
            break
        found = commit
    return found


async def _find_delivered_commits(branches: SharedBranches, tip: str, base: str) -> dict[str, DeliveryTrailer]:
    """Return the commits between ``base`` and ``tip`` that SWOOSH has made for a pull request and that nobody has
    edited since. Map each commit to its delivery trailer, newest first.
    """
    words = ("rev-list", "--topo-order", "--min-parents=1", "--max-parents=1", "--no-commit-header", "--encoding=UTF-8")
    records = await branches.git.read_nul_terminated_entries(*words, "--format=%P %H%n%B%x00", tip, f"^{base}", "--")
    rows = (each.removeprefix("\n").partition("\n") for each in records)
    claimed = [(names.split(), trailer) for names, _, message in rows if (trailer := parse_delivery_trailer(message))]
    changes = await compute_change_fingerprints(branches.git, [(parent, commit) for (parent, commit), _ in claimed])
    return {
        names[1]: each
        for (names, each), change in zip(claimed, changes, strict=True)
        if each.matches_change_id(change.id)
    }


async def merge_with_pushed_commits(branches: SharedBranches, work: str, pushed: str, delivered: str) -> str | None:
    """Merge the agents' ``work`` with the commits that people have pushed to the pull request, and return the merge
    commit.

    ``pushed`` is the newest commit of those people. ``delivered`` is the commit on which they began. Conflicts are left
    as markers in the merge commit's files. Return None if git cannot merge without a checkout, as before version 2.38.
    """
    if await branches.has_ancestor(work, pushed):
        return work
    git = branches.git.with_variables(**build_author_variables(MERGER_NAME))
    # Neither side need contain the delivered commit.
    common = ["-p", delivered] if await branches.fetch_commit_if_missing(delivered) else []
    try:
        sides = [await git("commit-tree", f"{x}^{{tree}}", "-p", x, *common, "-m", "Side") for x in (work, pushed)]
        tree = (
            await git.run_yes_no_command(*PLAIN_MERGE_OPTIONS, "merge-tree", "--write-tree", "--no-messages", *sides)
        )[1].split()[0]
    except GitError:
        return None
    return await git("commit-tree", tree, "-p", work, "-p", pushed, "-m", "Earlier work, and commits of people")


async def rebase_submission_onto_pushed_commits(
    branches: SharedBranches, submission: str, pushed: str, base: str, author: str
) -> str:
    """Create and return a commit with the files and message of ``submission``, on top of the commits ``pushed`` that
    people have added to the pull request. ``base`` is the commit on which the submission was made.

    Return ``submission`` itself if it already contains ``pushed``.
    """
    if await branches.has_ancestor(submission, pushed):
        return submission
    fork = await branches.find_merge_base(base, submission)
    parent = await create_plain_merge(branches.git, [pushed, fork], author)
    message = await branches.git("rev-list", "--no-walk", "--no-commit-header", "--format=%B", submission)
    return await branches.git(
        "commit-tree", f"{submission}^{{tree}}", "-p", parent, send=f"{message}\n", **build_author_variables(author)
    )


async def find_unpushed_user_commits(branches: SharedBranches, work: str, branch: str, pushed: list[str]) -> list[str]:
    """Return the user's newest unpushed commits that ``work`` contains.

    A commit is unpushed if it is on the user's local ``branch``, and none of the commits ``pushed`` contains it.
    ``pushed[0]`` is the tip of the remote's branch. Agents' commits that the user has merged locally do not count.
    """
    local = await SharedBranches(branches.repository).read_branch_tip(branch)
    shared = await branches.find_merge_bases_not_in_tips(work, [local], pushed) if local else []
    return [each for each in shared if await has_human_commits(branches, each, pushed[0])]
