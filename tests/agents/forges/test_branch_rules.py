"""The rules of a base branch and drafts, where forges differ. test_contract.py has what they share."""

import pytest

from cluster.agents.forges.policy.branch_rules import BranchRules, UnreadableRules
from tests.helpers.standins.forge_servers.github import GitHubServer


@pytest.mark.parametrize(
    ("pattern", "matches"),
    [
        ("CI / tests (push)", True),
        ("CI / *", True),
        ("* / {lint,tests} ({push,pull_request})", True),
        ("CI / {lint,docs}*", False),
        (r"CI / tests \(push\)", True),
        (r"CI / \*", False),
        ("CI", False),
    ],
)
def test_gitea_names_required_checks_by_patterns(pattern, matches):
    assert BranchRules((pattern,), are_patterns=True).is_check_required("CI / tests (push)") is matches
    assert BranchRules((pattern,)).is_check_required("CI / tests (push)") is (pattern == "CI / tests (push)")


async def test_the_older_branch_protection_of_github_counts_too():
    """Source: `branch-with-protection` in github/rest-api-description, and `RefUpdateRule` in its GraphQL schema."""
    server = GitHubServer()
    server.require("main", ["tests"], signed=True, is_ruleset=False)
    assert await server.client("grace").read_branch_rules("main") == BranchRules(("tests",), requires_signatures=True)


async def test_a_token_that_may_not_read_the_rules_gets_one_message():
    server = GitHubServer()
    server.hides_rules = True
    rules = await server.client().read_branch_rules("main")
    assert (rules.required_checks, rules.forbidden.unread) == ((), UnreadableRules.ALL)
    assert rules.forbidden.message == (
        "GitHub at forge.example does not let the token read the rules of main, so every check counts and no signature "
        "is taken to be required. Give the token read access to Contents."
    )


async def test_a_private_repository_on_the_free_plan_has_no_rules_and_marks_drafts_by_their_title():
    """Source of GitHub's refusal of a draft: https://github.com/SWE-agent/SWE-agent/issues/179"""
    server = GitHubServer()
    server.has_free_plan, forge = True, server.client()
    assert await forge.read_branch_rules("main") == BranchRules()
    server.commit("ada", "work")
    pull = await forge.open_pull_request("work", "main", "Title", "", is_draft=True)
    assert (pull.is_draft, pull.title) == (True, "[Draft] Title")
    for is_draft, title in ((False, "Title"), (True, "[Draft] Title")):
        await forge.set_pull_draft_state(pull.number, is_draft=is_draft)
        assert server.items[pull.number].title == title


async def test_a_rule_that_requires_no_check_leaves_optional_checks_optional():
    server = GitHubServer()
    server.require("main", ["tests"])
    server.protections["main"].other_rules = ("copilot_code_review", "max_file_size", "a_new_rule")
    assert await server.client("grace").read_branch_rules("main") == BranchRules(("tests",))
