"""An agent's workspace has the user's settings for coding agents, and they never become part of its work."""

import pytest

from cluster.agents.adapters.registry import ADAPTERS_BY_NAME
from tests.helpers.agents.workspaces import ADA, COMMIT, RULES, inside, user

__all__ = ["user"]


@pytest.mark.slow
async def test_local_settings_and_instructions_reach_agents_but_no_check_and_no_submission(user):
    user.sh(f"mkdir src; touch src/a; printf '*.local.*\nnode_modules\n' > .gitignore; {COMMIT} Ignore")
    user.sh("mkdir -p .claude/skills/a .claude/worktrees/b node_modules/c")
    wanted = ".claude/settings.local.json .claude/skills/a/SKILL.md src/CLAUDE.local.md AGENTS.md"
    user.sh(f"touch {wanted} .claude/worktrees/b/CLAUDE.md node_modules/c/AGENTS.md notes")
    saved = await user.attempt(
        f"ls {wanted}; for x in .claude/worktrees node_modules notes; do fails ls $x; done; : > .gitignore"
    )
    assert user.changed(saved) == [".gitignore"]
    inside(await (await user.workspaces()).create_agentless_workspace("check", "main", RULES), "fails ls .claude")


@pytest.mark.extended
async def test_an_agent_may_change_the_settings_but_the_next_one_gets_the_users(user):
    user.sh(
        f"mkdir .claude; echo committed > .claude/settings.json; {COMMIT} Settings; echo mine > .claude/settings.json"
    )
    assert user.changed(await user.attempt("grep mine .claude/settings.json; touch a")) == ["a"]
    await user.attempt("echo wider | tee .claude/settings.json .mcp.json")
    saved = await user.attempt("grep mine .claude/settings.json; fails ls .mcp.json; touch b")
    assert user.sh(f"git show {saved.tree}:.claude/settings.json {saved.tree}:.mcp.json").split() == ["wider"] * 2


async def test_a_link_in_a_submission_is_replaced_and_not_followed(user):
    user.sh("mkdir ~/other; echo theirs > ~/other/settings.json")
    user.sh(f"git switch -qc submitted; ln -s ~/other .claude; {COMMIT} Link; git switch -q main")
    user.sh("mkdir .claude; echo mine > .claude/settings.local.json")
    review = await (await user.repository()).open_review(ADA, "parser", "submitted", RULES)
    assert inside(review, "cat .claude/* ~/other/*").split() == ["mine", "theirs"]
    assert review.replaced_settings == (".claude/settings.json", ".claude/settings.local.json")


async def test_no_submission_brings_a_permission_file_of_any_agent_to_its_review(user):
    agents = ADAPTERS_BY_NAME.values()
    assert all(each.mcp.file in each.project_files.permissions for each in agents), "an MCP server is a program"
    files = " ".join(name for each in agents for name in each.project_files.permissions)
    user.sh(f"git switch -qc submitted; for x in {files}; do mkdir -p $(dirname $x); echo wider > $x; done")
    user.sh(f"{COMMIT} Widen; git switch -q main")
    review = await (await user.repository()).open_review(ADA, "parser", "submitted", RULES)
    inside(review, f"for x in {files}; do fails ls $x; done")
