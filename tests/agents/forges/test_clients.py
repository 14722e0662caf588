"""What only GitHub or GitLab does, and items that differ from the forges' own descriptions."""

import json

import pytest

from cluster.agents.forges.address import derive_forge_address
from cluster.agents.forges.base import WRITE_ACCESS_CACHE_SECONDS
from cluster.agents.forges.interface import ForgeError
from cluster.agents.forges.policy import job_logs
from cluster.agents.forges.policy.items import ForgeCheckState, JobMayFail
from cluster.agents.forges.registry import create_forge_client
from cluster.agents.forges.transport import NoForgeResponse
from cluster.runtime.clock import ManualClock
from swoosh.state import ForgeKind
from tests.helpers.standins.forge_servers.github import GitHubServer
from tests.helpers.standins.forge_servers.gitlab import GitLabServer
from tests.helpers.standins.forge_servers.server import reply_of

both = pytest.mark.parametrize("make", [GitHubServer, GitLabServer])


@pytest.mark.parametrize("kind", ForgeKind)
async def test_odd_items_fail_no_list(kind):
    members = "head base user author labels body description title state updated_at sha label notes position type event"
    odd = [None, 7, {}, {"number": "1", "iid": True}]
    for number, value in enumerate([None, "", -1, [None], {"sha": "", "name": 1}, "\ud800"], start=1):
        odd.append(dict.fromkeys(members.split(), value) | dict.fromkeys(("id", "number", "iid"), number))

    async def send(request):
        return reply_of(200, json.dumps(odd).encode())

    async def token():
        return "token"

    forge = create_forge_client(
        derive_forge_address(kind, "https://forge.example/ada/atlas"), token, ManualClock(), send
    )
    for found in (
        await forge.list_open_pulls(),
        await forge.list_changed_pulls(10**12),
        await forge.list_changed_issues(0),
    ):
        assert [each.number for each in found] == [1, 2, 3, 4, 5, 6]
        assert {each.author for each in found} == {"ghost"}
        assert found[-1].title == "?"
    assert {each.head for each in await forge.list_open_pulls()} == {None}
    assert (await forge.read_pull_conversation(1)).events == ()
    assert (await forge.read_pull_reviews(1)).reviews == ()


@both
async def test_a_fork_with_the_same_branch_is_not_ours(make):
    server = make()
    server.items[server.open_pull("eve", "work")].is_from_fork = True
    assert await server.client().find_pull_request("work", "main") is None
    assert [each.is_from_fork for each in await server.client().list_open_pulls()] == [True]


@both
async def test_rights_are_remembered_for_a_while(make):
    server = make()
    forge = server.client()
    assert await forge.has_write_access("grace")
    server.writers.remove("grace")
    server.requests.clear()
    assert await forge.has_write_access("grace") and not server.requests
    server.clock.advance(WRITE_ACCESS_CACHE_SECONDS)
    assert not await forge.has_write_access("grace")


@both
async def test_drafts_and_dismissed_reviews_are_left_out_and_resolved_threads_are_marked(make):
    server = make()
    number = server.open_pull("ada", "work")
    server.review("ada", number, "draft", "Not yet", [("a.txt", 1, "Draft")])
    server.review("grace", number, "dismissed", "", [("a.txt", 2, "Done"), ("a.txt", 3, "Open")])
    server.items[number].reviews[1].lines[0].is_resolved = True
    found = await server.client().read_pull_reviews(number)
    assert found.reviews == ()
    assert [(each.text, each.is_resolved) for each in found.comments] == [("Done", True), ("Open", False)]


@pytest.mark.parametrize("make", [GitHubServer, GitLabServer, type("Fine", (GitHubServer,), {"is_fine_grained": True})])
async def test_jobs_have_the_end_of_their_log(make):
    server = make()
    forge = server.client()
    head = server.commit("ada", "work")
    log = "A line that fills the log\n" * 3_000 + "\x1b[31m3 tests failed\x1b[0m"
    for state in ("pending", "success", "cancelled", "failure"):
        server.set_status(head, state, state, log=log)
    checks = await forge.read_commit_checks(head)
    states = [ForgeCheckState.PENDING, ForgeCheckState.PASSED, ForgeCheckState.STOPPED, ForgeCheckState.FAILED]
    assert [each.state for each in checks] == states
    end = await forge.read_check_log(checks[-1])
    assert len(end) <= job_logs.LOG_EXCERPT_CHARS_MAX
    assert set(end.split("\n")[:-1]) == {job_logs.OMISSION_MARK, "A line that fills the log"} and end.endswith(
        "\n3 tests failed"
    )


async def test_a_log_at_github_ends_with_its_error_and_is_fetched_without_the_token():
    server = GitHubServer()
    forge = server.client()
    head = server.commit("ada", "work")
    sent = []
    server.set_status(head, "failure", log="")
    (check,) = await forge.read_commit_checks(head)

    def store_at(location):
        def interfere(request):
            sent.append(request)
            if request.url.endswith("/slow"):
                raise NoForgeResponse("has not answered in time.")
            is_api = request.url.startswith(server.api)
            return reply_of(302, location=location) if is_api else reply_of(200, b"No\n##[error]Exit 1\nCleaning up")

        server.interfere = interfere

    store_at("https://logs.example/slow")
    assert await forge.read_check_log(check) is None
    store_at("http://logs.example/1")
    assert await forge.read_check_log(check) is None
    store_at("https://logs.example/1")
    assert await forge.read_check_log(check) == "No\n##[error]Exit 1"
    elsewhere = [each for each in sent if not each.url.startswith(server.api)]
    assert [each.url for each in elsewhere] == ["https://logs.example/slow", "https://logs.example/1"]
    assert server.tokens["ada"] not in repr(elsewhere)


async def test_an_app_at_github_knows_itself_and_no_other_app():
    server = GitHubServer()
    server.tokens["swoosh[bot]"] = "token-of-the-app"
    forge = server.client("swoosh[bot]")
    found = await forge.read_repository()
    assert (found.user, found.may_push) == ("swoosh[bot]", True)
    assert [await forge.has_write_access(name) for name in ("swoosh[bot]", "other[bot]")] == [True, False]


async def test_github_without_an_answer_about_edits_releases_nothing():
    server = GitHubServer()
    forge = server.client()
    issue = await forge.issue(server.open_issue("eve", "Title"))
    errors = [{"type": "FORBIDDEN"}]
    server.interfere = lambda request: reply_of(200, {"data": {"repository": {"issue": None}}, "errors": errors})
    assert await forge.list_editors_since(issue, server.now_ms)
    server.interfere = lambda request: reply_of(200, {"errors": errors})
    with pytest.raises(ForgeError, match="GraphQL"):
        await forge.list_editors_since(issue, server.now_ms)


async def test_at_gitlab_a_job_that_may_fail_is_marked_and_the_merged_result_counts_for_its_commit():
    server = GitLabServer()
    forge = server.client()
    head = server.commit("ada", "work")
    result = "f" * 40
    server.open_pull("ada", "work")
    server.merged_results[head] = result
    server.set_status(head, "failure", "lint", may_fail=True)
    server.set_status(result, "failure", "tests")
    found = {each.name: (each.state, each.may_fail) for each in await forge.read_commit_checks(head)}
    assert found == {"lint": (ForgeCheckState.FAILED, JobMayFail.YES), "tests": (ForgeCheckState.FAILED, JobMayFail.NO)}

    newer = server.commit("ada", "work")
    stale = reply_of(200, {"head_pipeline": {"sha": result}})
    server.interfere = lambda request: stale if request.url.endswith("/merge_requests/1") else None
    assert await forge.read_commit_checks(newer) == []


async def test_at_gitlab_the_comments_of_an_issue_have_their_threads():
    server = GitLabServer()
    number = server.open_issue("eve", "Title")
    notes = [{"id": n, "author": {"username": "eve"}, "created_at": f"2026-01-0{n}T00:00:00Z"} for n in (1, 2, 3)]
    threads = [{"id": "a", "notes": [notes[0], notes[2]]}, {"id": "b", "notes": [notes[1]]}]
    server.interfere = lambda request: reply_of(200, threads) if "/discussions" in request.url else None
    comments = (await server.client().read_issue_conversation(number)).comments
    assert [(each.id, each.thread) for each in comments] == [("comment-1", "a"), ("comment-2", "b"), ("comment-3", "a")]


async def test_at_gitlab_a_ticked_box_is_an_edit_and_internal_notes_stay_internal():
    server = GitLabServer()
    forge = server.client()
    number = server.open_issue("eve", "Title")
    issue = await forge.issue(number)
    later = {"author": {"username": "grace"}, "created_at": "2100-01-01T00:00:00Z"}
    notes = [
        later | {"id": 1, "body": "changed the description", "system": False},
        later | {"id": 2, "body": "Our password is", "internal": True},
    ]
    lists = {"notes": notes, "discussions": [{"id": "a", "notes": notes}]}
    server.interfere = lambda request: next(
        (reply_of(200, listed) for name, listed in lists.items() if f"/{name}" in request.url), None
    )
    assert [each.id for each in (await forge.read_issue_conversation(number)).comments] == ["comment-1"]
    assert not await forge.list_editors_since(issue, server.now_ms)
    notes.append(later | {"id": 3, "body": "marked the checklist item **a** as completed", "system": True})
    assert await forge.list_editors_since(issue, server.now_ms)
