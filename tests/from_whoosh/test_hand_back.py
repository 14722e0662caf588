"""`swoosh whoosh hand-back` and the import bring over the end of a claim, from the system that answers the agents."""

import asyncio

import pytest
from click.testing import CliRunner

from cluster.cli import main
from cluster.from_whoosh import earlier_claims, move
from tests.from_whoosh.conftest import issue, replacing
from tests.helpers.standins.whoosh import whoosh

RELEASE = {"agent_id": "ada", "status": "released"}
UNSEEN = {"X-Swoosh-Answered-By": "swoosh"}


class Systems:
    """Both systems have the task of issue 7."""

    def __init__(self, theirs, node, ask):
        self.theirs = theirs
        self.node = node
        self.ask = ask

    async def post(self, step, body, headers=None):
        reply = await self.ask.post(f"/api/v1/tasks/atlas.issue-7/{step}", body, headers=headers, checked=False)
        assert reply.status == 200, reply.text

    async def run(self, command):
        arguments = ["whoosh", command, self.theirs.url, "--endpoint", self.ask.base]
        done = await asyncio.to_thread(CliRunner().invoke, main, arguments)
        assert done.exit_code == 0, done.output
        return done.output

    @property
    def at_whoosh(self):
        return self.theirs.tasks["atlas.7"]["status"], self.theirs.tasks["atlas.7"]["claimed_by"]

    def let_whoosh_answer(self):
        self.node.does("@cluster", "FLAG_SET", {"name": "route.execution", "value": "shadow"}, by="admin")


@pytest.fixture
async def systems(serve):
    async with whoosh() as theirs:
        node = replacing(theirs.url, roles=("admin",))
        ask = await serve(node)
        await ask.post("/api/v1/projects", {"project_id": "atlas", "project_brief": "b", "core_roles": ["lead"]})
        node.grant_license("atlas")
        await ask.post("/api/v1/tasks/ingest", {"project_id": "atlas", "issue": issue(7)})
        yield Systems(theirs, node, ask)


@pytest.mark.parametrize(
    ("steps", "wanted"),
    [((), ("open", None)), (("claim",), ("claimed", "bob")), (("claim", "complete"), ("completed", "bob"))],
)
async def test_a_release_that_whoosh_has_missed_is_handed_back(systems, steps, wanted):
    await systems.post("claim", {"agent_id": "ada"})
    await systems.post("complete", RELEASE, UNSEEN)
    for step in steps:
        await systems.post(step, {"agent_id": "bob", "result": "Done."})
    assert systems.at_whoosh == ("claimed", "ada")
    assert "given back by ada" in await systems.run("hand-back")
    assert systems.at_whoosh == wanted
    announced = (await systems.node.plugins[0].mirror.drain_queue_into_batch()).optional
    assert len(announced) == 1 + len(steps), "so the comparison expects these changes"


async def test_a_result_that_whoosh_has_missed_is_handed_back_whole(systems):
    said = {"agent_id": "ada", "result": "Done." * 2_000, "artifacts": ["ucxl://a", {"size": 0.5}], "error": "A slip."}
    await systems.post("claim", {"agent_id": "ada"})
    await systems.post("complete", {**said, "status": "done"}, UNSEEN)
    await systems.run("hand-back")
    [sent] = [each.document for each in systems.theirs.heard if each.path.endswith("/complete")]
    assert sent == {**said, "status": "completed"}


async def test_a_repaired_task_is_counted(systems):
    await systems.post("claim", {"agent_id": "ada"}, UNSEEN)
    assert "1 got a claim or its end" in await systems.run("hand-back")


@pytest.mark.parametrize("command", ["hand-back", "import"])
async def test_an_issue_without_an_address_is_not_added_again_under_its_new_title(systems, command):
    for title, headers in (("Draw teh map", None), ("Draw the map", UNSEEN)):
        body = {"project_id": "atlas", "issue": {"number": 81, "title": title}}
        await systems.ask.post("/api/v1/tasks/ingest", body, headers=headers)
    output = await systems.run(command)
    assert "if you give both the same title" in output and "1 left" in output
    assert set(systems.theirs.tasks) == {"atlas.7", "atlas.81"}
    assert (await systems.ask.get("/api/v1/tasks", headers=UNSEEN)).body["total"] == 2


async def test_an_edit_that_whoosh_has_missed_is_named(systems):
    assert "nothing is missing" in await systems.run("hand-back")
    edited = {"project_id": "atlas", "issue": issue(7) | {"title": "Draw the rivers"}}
    await systems.ask.post("/api/v1/tasks/ingest", edited, headers=UNSEEN)
    output = await systems.run("hand-back")
    assert "the new title or text of atlas.7" in output and "nothing is missing" not in output


async def test_a_claim_under_the_old_id_stays(systems):
    await systems.ask.post("/api/v1/tasks/atlas.7/claim", {"agent_id": "ada"}, checked=False)
    await systems.run("hand-back")
    assert systems.at_whoosh == ("claimed", "ada")


@pytest.mark.parametrize("steps", [("claim",), ("claim", "complete")])
async def test_a_task_that_whoosh_has_handed_out_is_not_given_to_a_second_agent(systems, monkeypatch, steps):
    monkeypatch.setattr(earlier_claims, "READ_TIMEOUT_SECONDS", 60)
    for step in steps:
        await systems.ask.post(f"/api/v1/tasks/atlas.7/{step}", {"agent_id": "ada", "result": "A"}, checked=False)
    reply = await systems.ask.post("/api/v1/tasks/atlas.issue-7/claim", {"agent_id": "bob"}, checked=False)
    assert reply.status == 409 and "at WHOOSH, as atlas.7" in reply.text
    await systems.run("import")
    assert (await systems.ask.get("/api/v1/tasks/atlas.issue-7")).body["claimed_by"] == "ada"


async def test_an_agent_may_claim_the_copy_of_its_own_task(systems):
    await systems.ask.post("/api/v1/tasks/atlas.7/claim", {"agent_id": "ada"}, checked=False)
    await systems.post("claim", {"agent_id": "ada"})


@pytest.mark.parametrize("command", ["hand-back", "import"])
async def test_a_task_that_was_done_in_both_systems_is_named(systems, command):
    for step in ("claim", "complete"):
        await systems.ask.post(f"/api/v1/tasks/atlas.7/{step}", {"agent_id": "ada", "result": "A"}, checked=False)
        await systems.post(step, {"agent_id": "bob", "result": "B"}, UNSEEN)
    output = await systems.run(command)
    assert "a second result of atlas." in output and "nothing is missing" not in output


async def test_while_whoosh_answers_its_claims_stay_and_their_ends_are_imported(systems):
    await systems.post("claim", {"agent_id": "ada"})
    systems.let_whoosh_answer()
    await systems.post("complete", RELEASE)
    await systems.post("claim", {"agent_id": "bob"})
    await systems.run("hand-back")
    assert systems.at_whoosh == ("claimed", "bob")
    await systems.run("import")
    assert (await systems.ask.get("/api/v1/tasks/atlas.issue-7", headers=UNSEEN)).body["claimed_by"] == "bob"


async def test_a_claim_that_ends_during_the_hand_back_is_not_sent(systems):
    async def release(_):
        await systems.post("complete", RELEASE, UNSEEN)

    await systems.post("claim", {"agent_id": "ada"}, UNSEEN)
    systems.theirs.faults = [release]
    assert "has changed meanwhile" in await systems.run("hand-back")
    assert systems.at_whoosh == ("open", None)


async def test_a_claim_is_not_ended_if_its_agent_has_completed_the_task_meanwhile(systems, monkeypatch):
    await systems.post("claim", {"agent_id": "ada"})
    await systems.post("complete", RELEASE, UNSEEN)
    execute_steps = move._execute_steps
    loop = asyncio.get_running_loop()

    async def complete_and_execute(steps, *arguments):
        result = {"agent_id": "ada", "result": "Done."}
        sending = systems.ask.post("/api/v1/tasks/atlas.7/complete", result, checked=False)
        await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(sending, loop))
        await execute_steps(steps, *arguments)

    monkeypatch.setattr(move, "_execute_steps", complete_and_execute)
    assert "has changed meanwhile" in await systems.run("hand-back")
    assert systems.at_whoosh == ("completed", "ada")
    assert RELEASE not in [each.document for each in systems.theirs.heard if each.path.endswith("/complete")]
