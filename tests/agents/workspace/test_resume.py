"""Resuming earlier work brings back nothing that the user has discarded, and spares the agent changelog conflicts."""

import pytest

from cluster.agents.interfaces import GateRefusal
from tests.helpers.agents.workspaces import ADA, COMMIT, RULES, inside, user

pytestmark = pytest.mark.system

__all__ = ["user"]


def land(user, script, task="other"):
    """Put work on the target as a merger does. Returns the new tip."""
    return user.sh(
        "git branch swoosh/merged main 2> /dev/null || true; git switch -q --detach swoosh/merged; "
        f"{script}; {COMMIT} work --allow-empty; work=$(git rev-parse HEAD); git switch -q swoosh/merged; "
        f"git -c user.email=swoosh@swoosh.invalid merge -q --no-ff $work -m Merge -m 'Task: {task}'; "
        "git rev-parse HEAD; git switch -q main"
    )


async def reopened(user, *discarded):
    repository = await user.repository()
    return repository, await repository.open(ADA, "parser", 9, RULES, discarded)


@pytest.mark.parametrize("how", ["by a merger, on a machine that lacks the tip", "by a person", "brought back"])
async def test_only_the_attempts_own_changes_are_resumed_after_a_reset(user, how):
    if how == "by a person":
        user.sh(f"git switch -qc swoosh/merged; echo bad > night; {COMMIT} night; git switch -q main")
    else:
        land(user, "echo bad > night")
    old_tip = user.sh("git rev-parse swoosh/merged")
    discarded = "1" * 40 if "lacks the tip" in how else old_tip
    await user.attempt(f"echo 1 > own; {COMMIT} own; echo d >> parser.py")
    user.sh("git branch -f swoosh/merged main")
    repository, workspace = await reopened(user, discarded)
    assert inside(workspace, "git status --short; touch more").splitlines() == ["A  own", "M  parser.py"]
    await repository.publish_work_on_branch("parser", await workspace.save_work(), None, owner=True)
    await workspace.remove()

    if how == "brought back":
        tip = user.sh(f"git branch -f swoosh/merged {old_tip}; git rev-parse swoosh/merged")
    else:
        tip = land(user, "echo bad > night; touch again")  # the same work, done again
    repository, workspace = await reopened(user, discarded)
    saved = await workspace.save_work()
    submission = await repository.run_submission_gate(ADA, "parser", saved, "Parse", RULES)
    assert user.changed(saved) == ["more", "own", "parser.py"] and not saved.strays
    assert user.sh(f"git rev-parse {submission.commit}^@") == tip


async def test_a_change_to_discarded_work_is_a_conflict(user):
    discarded = land(user, "echo bad > readme")
    await user.attempt("echo worse > readme")
    user.sh("git branch -f swoosh/merged main")
    _, workspace = await reopened(user, discarded)
    assert workspace.resumed.conflicts == ("readme",)
    assert inside(workspace, "git rev-parse HEAD") == workspace.base


@pytest.mark.parametrize("how", ["reset", "revert"])
async def test_a_task_that_was_taken_back_begins_afresh(user, how):
    await user.attempt("echo draft > own", owner=False)
    await user.attempt(f"echo final > own; {COMMIT} own")
    user.sh("git branch -f swoosh/tasks/parser swoosh/tasks/parser^")
    tip = land(user, "git switch -q --detach swoosh/tasks/parser", "parser")
    if how == "reset":
        user.sh("git branch -f swoosh/merged main")
    else:
        land(user, "git rm -q own")
    _, workspace = await reopened(user, *[tip] * (how == "reset"))
    assert workspace.resumed is None and not (workspace.folder / "own").exists()


async def test_the_gate_refuses_discarded_work_that_an_agent_fetches_back(user):
    discarded = land(user, "echo bad > night")
    await user.attempt("echo 1 > own")
    user.sh("git branch -f swoosh/merged main")
    repository, workspace = await reopened(user, discarded)
    inside(workspace, "git switch -qf swoosh/tasks/parser; echo 2 > own")
    refusal = await repository.run_submission_gate(ADA, "parser", await workspace.save_work(), "Parse", RULES)
    assert isinstance(refusal, GateRefusal) and discarded[:8] in refusal.reasons[0]


async def test_entries_of_a_changelog_are_no_conflict_whatever_the_users_strategy(user):
    user.sh(f"echo Changes > CHANGELOG; {COMMIT} log")
    await user.attempt("echo mine | tee -a CHANGELOG > readme")
    land(user, "echo theirs | tee -a CHANGELOG > readme")
    user.sh("git config pull.twohead ours")
    _, workspace = await reopened(user)
    assert workspace.resumed.conflicts == ("readme",)
    assert (workspace.folder / "CHANGELOG").read_text() == "Changes\ntheirs\nmine\n"
