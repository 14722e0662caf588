"""Running and idle agents obey stops, pauses, budgets and messages. The tests play the agent's program."""

import asyncio
from pathlib import Path

import pytest

from cluster.agents.interfaces import ShellAccess
from cluster.agents.policy.attempts import supervision
from cluster.agents.policy.runs import AgentUnavailability, CommandEndCause, CommandExit, FinishedAgentRun
from cluster.agents.workers import attempt, pool, supervisor, worker
from cluster.agents.workers.reviewer import Reviewer
from cluster.agents.workers.status import AgentActivity
from swoosh.hashing import compute_file_digest
from swoosh.state import AgentInputRequest, AttemptCause, Budget, Choice, LineComment, Usage
from tests.helpers.agents.merging import sure
from tests.helpers.agents.scripts import ScriptedTeam, until

pytestmark = pytest.mark.system

PERMISSION = AgentInputRequest(
    1, "permission", "Run it?", "make ACME", (Choice("yes", "Yes", True), Choice("no", "No"))
)


class Puppet:
    """An ``Execution`` that runs until the test ends it."""

    activity = ""
    transcript = Path("log")
    transcript_hash = compute_file_digest(())

    def __init__(self, job, workspace):
        self.job = job
        self.folder = workspace.folder
        self.usage = Usage()
        self.request = None
        self.takes_messages = False
        self.told = []
        self.answers = []
        self.result = asyncio.get_running_loop().create_future()
        self.may_end = asyncio.Event()
        self.may_end.set()

    async def run(self):
        try:
            return await self.result
        finally:
            await self.may_end.wait()

    def send_person_message(self, text):
        self.told += [text] * self.takes_messages
        return self.takes_messages

    def answer(self, number, answer):
        self.request, self.answers = None, [*self.answers, (number, answer)]

    def write(self, name):
        (self.folder / name).write_text(name)

    def end(self, reply="Done.", code=0, **more):
        self.result.set_result(
            FinishedAgentRun(
                CommandExit(CommandEndCause.EXITED, code, 30.0), reply, conversational=True, structured=True, **more
            )
        )


class Puppets:
    """A ``Launcher``."""

    name = "puppet"

    def __init__(self):
        self.started = asyncio.Queue()
        self.next = self.started.get

    def resolve_shell_access(self, check, *, is_untrusted):
        return ShellAccess.ANY

    def prepare_agent_run(self, job, workspace):
        self.started.put_nowait(puppet := Puppet(job, workspace))
        return puppet


@pytest.fixture
def puppets():
    return Puppets()


@pytest.fixture
async def story(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    for module in (attempt, pool, supervisor, worker):
        monkeypatch.setattr(module, "SUPERVISION_POLL_SECONDS", 0.01)
    monkeypatch.setattr(worker, "HEARTBEAT_SECONDS_MIN", 0.0)
    monkeypatch.setattr(supervision, "BUDGET_STOP_GRACE_SECONDS", 0.0)
    story = ScriptedTeam(tmp_path)
    await story.add("parser")
    return story


def parser(story):
    return story.world.regions.tasks.entries["parser"]


def shows(story, activity, words=""):
    return lambda: story.statuses and story.statuses[-1].activity is activity and words in story.statuses[-1].detail


async def submitted(story):
    assert await story.run("alice", "echo x > parser.py")


# --- stops, pauses and budgets ----------------------------------------------------------------------------------------


async def test_a_quick_retry_on_another_machine_waits_for_the_stopped_work(story, puppets):
    person = story.board()
    second = Puppets()
    async with story.running("alice", puppets, once=True) as alice:
        first = await puppets.next()
        first.write("half")
        first.usage = Usage(700)
        first.may_end.clear()
        sure(await person.stop("parser", "wrong way"))
        sure(await person.reopen("parser", "go left"))
        story.where = story.clone("clone", "--no-bare")
        async with story.running("bob", second):
            await until(lambda: parser(story).agent == "bob")
            first.may_end.set()
            again = await second.next()
            assert (again.folder / "half").exists() and "- go left" in again.job.prompt
        assert not await alice
    stopped = parser(story).attempts[0]
    assert (stopped.cause, stopped.usage, parser(story).failures) == ("stopped", Usage(700), 0)
    assert story.has_said("alice no longer has parser: a person has stopped it: wrong way; its work is in swoosh/kept/")


async def test_a_pause_with_now_saves_the_work_and_resume_goes_on_with_it(story, puppets):
    async with story.running("alice", puppets, until_done=True):
        (await puppets.next()).write("half")
        sure(await story.board().pause(now=True))
        await until(shows(story, AgentActivity.PAUSED, "`swoosh resume`"))
        task = parser(story)
        assert (task.state, task.claims, task.failures, task.attempts[0].cause) == ("OPEN", 1, 0, "pause")
        assert "half" in story.files("swoosh/tasks/parser"), "another machine can go on with it"
        assert not await story.run("bob", "true") and story.has_said("bob stops: the agents are paused")
        assert [each["transition"] for each in story.world.sent].count("TASK_CLAIMED") == 1
        sure(await story.board().resume())
        assert ((await puppets.next()).folder / "half").exists()


async def test_a_spent_task_stops_and_goes_on_when_its_budget_is_raised(story, puppets):
    sure(await story.board().set_budgets(task=Budget(1_000)))
    async with story.running("alice", puppets):
        first = await puppets.next()
        first.write("half")
        first.usage = Usage(500)
        await until(lambda: parser(story).so_far == Usage(500))
        first.usage = Usage(1_200)
        await until(lambda: parser(story).state == "STUCK")
        task = parser(story)
        assert (task.wait.outcome, task.failures, task.used.usage) == ("budget", 0, Usage(1_200))
        sure(await story.board().set_budgets(task=Budget(2_000)))
        assert ((await puppets.next()).folder / "half").exists()


async def test_what_others_use_stops_an_attempt_and_ends_agents_that_work_until_done(story, puppets):
    await story.add("lexer")
    sure(await story.board().set_budgets(day=Budget(1_000)))
    async with story.running("alice", puppets, until_done=True) as alice:
        await puppets.next()
        bob = story.board("bob")
        sure(await bob.claim("lexer", agent="bob", seconds=60))
        sure(await bob.renew("lexer", seconds=60, usage=Usage(1_000)))
        await until(shows(story, AgentActivity.PAUSED, "00:00 UTC"))
        sure(await bob.give_back("lexer", "no budget"))
        assert await alice
    assert (parser(story).claims, parser(story).attempts[0].cause) == (1, "budget")
    assert story.has_said("alice stops: today the agents have used 1,000 tokens")


async def test_finished_work_is_submitted_over_budget_and_left_to_a_person(story, puppets, monkeypatch):
    monkeypatch.setattr(supervision, "BUDGET_STOP_GRACE_SECONDS", 600.0)
    sure(await story.board().set_budgets(task=Budget(1_000)))
    async with story.running("alice", puppets, once=True) as alice:
        program = await puppets.next()
        program.write("whole")
        program.usage = Usage(5_000)
        await until(lambda: parser(story).so_far)
        program.end()
        assert await alice
    assert await story.run("bob", puppets, kind=Reviewer, once=False, until_done=True)
    assert parser(story).state == "DONE" and puppets.started.empty()


async def test_a_review_stops_for_a_pause_and_is_never_granted_a_permission(story, puppets):
    await submitted(story)
    async with story.running("bob", puppets, kind=Reviewer):
        review = await puppets.next()
        review.usage = Usage(300)
        review.request = PERMISSION
        await until(lambda: review.answers == [(1, "no")])
        sure(await story.board().pause(now=True))
        await until(shows(story, AgentActivity.PAUSED))
        last = parser(story).attempts[-1]
        assert (last.role, last.cause, last.usage, puppets.started.empty()) == ("review", "pause", Usage(300), True)


async def test_the_worker_and_the_reviewer_of_a_strangers_task_are_not_trusted(story, puppets):
    sure(await story.board().edit("parser", "Write parser", "From a stranger", outside=True))
    async with story.running("alice", puppets, once=True) as alice:
        work = await puppets.next()
        work.write("parser.py")
        work.end()
        assert await alice
    async with story.running("bob", puppets, kind=Reviewer):
        review = await puppets.next()
    assert work.job.is_untrusted and review.job.is_untrusted


async def test_a_review_ends_when_a_person_has_decided(story, puppets):
    await submitted(story)
    async with story.running("bob", puppets, kind=Reviewer, once=True) as bob:
        await puppets.next()
        sure(await story.board().judge("parser", parser(story).commit, "approve"))
        assert await bob
    assert story.said[-1] == "bob was too late for parser: somebody else decided first"


# --- messages and requests --------------------------------------------------------------------------------------------


async def test_a_message_goes_to_the_running_program_or_else_to_a_follow_up(story, puppets):
    async with story.running("alice", puppets, once=True) as alice:
        first = await puppets.next()
        first.takes_messages, first.usage = True, Usage(100, 10)
        sure(await story.board().message("parser", "Use TOML"))
        await until(lambda: parser(story).messages_read == 1)
        first.takes_messages = False
        sure(await story.board().message("parser", "Add a test"))
        first.write("code")
        first.end("SUBJECT: Read TOML")
        second = await puppets.next()
        second.usage = Usage(50, 5)
        second.end()
        assert await alice
    assert first.told == ["Use TOML"]
    assert second.job.is_follow_up and (second.folder, second.job.log_name) == (first.folder, first.job.log_name)
    assert second.job.prompt.index("> Use TOML") < second.job.prompt.index("already") < second.job.prompt.index("> Add")
    task = parser(story)
    assert (task.claims, task.messages_read, task.attempts[0].usage) == (1, 2, Usage(150, 15))
    assert story.atlas.git("show", "-s", "--format=%s", task.commit) == "Read TOML"


async def test_a_message_that_comes_during_the_gate_gets_a_follow_up(story, puppets, tmp_path):
    gate = tmp_path / "gate"
    story.atlas.hook(f"mkdir {gate} || exit 0; until test -e {gate}/open; do sleep 0.01; done", "pre-commit")
    async with story.running("alice", puppets, once=True) as alice:
        first = await puppets.next()
        first.write("code")
        first.end()
        await until(gate.exists)
        sure(await story.board().message("parser", "Add a test"))
        (gate / "open").touch()
        second = await puppets.next()
        second.write("test")
        second.end()
        assert await alice
    assert "> Add a test" in second.job.prompt and {"code", "test"} <= story.files(parser(story).commit)


async def test_a_stopped_follow_up_is_resumed_and_not_the_submission_before_it(story, puppets, tmp_path):
    gate = tmp_path / "gate"
    story.atlas.hook(f"mkdir {gate} || exit 0; until test -e {gate}/open; do sleep 0.01; done", "pre-commit")
    async with story.running("alice", puppets):
        first = await puppets.next()
        first.write("code")
        first.end()
        await until(gate.exists)
        sure(await story.board().message("parser", "Add a test"))
        (gate / "open").touch()
        (await puppets.next()).write("test")
        sure(await story.board().stop("parser", "Wait"))
        await until(lambda: not first.folder.exists())
        sure(await story.board().reopen("parser", "Go on"))
        third = await puppets.next()
        assert (third.folder / "code").exists() and (third.folder / "test").exists()


async def test_a_missed_message_may_answer_a_question_but_waits_out_a_limit(story, puppets):
    async with story.running("alice", puppets, once=True) as alice:
        first = await puppets.next()
        sure(await story.board().message("parser", "Use TOML"))
        first.end("QUESTION: Which format?")
        second = await puppets.next()
        sure(await story.board().message("parser", "Add a test"))
        second.end(code=1, unavailable=AgentUnavailability(AttemptCause.LIMIT, "usage limit"))
        assert not await alice
    assert "with this question:\n> Which format?" in second.job.prompt
    assert (parser(story).attempts[0].cause, parser(story).messages_read) == ("limit", 1)


async def test_messages_that_keep_coming_end_the_attempt_and_count_towards_its_bound(story, puppets, monkeypatch):
    monkeypatch.setattr(supervision, "FOLLOW_UP_RUNS_MAX", 1)
    async with story.running("alice", puppets, once=True) as alice:
        for name in ("one", "two"):
            run = await puppets.next()
            sure(await story.board().message("parser", f"Mind point {name}"))
            run.write(name)
            run.end()
        assert not await alice
    assert (parser(story).state, parser(story).failures, parser(story).free_retries) == ("OPEN", 0, 1)
    assert {"one", "two"} <= story.files("swoosh/tasks/parser")


async def test_requests_of_all_runs_reach_a_person_also_with_forbidden_text(story, puppets):
    story.world.forbidden = "ACME"
    async with story.running("alice", puppets):
        for number, answer in enumerate(["yes", "no"], 1):
            program = await puppets.next()
            program.request = PERMISSION
            await until(
                lambda: parser(story).open_request and shows(story, AgentActivity.WAITING, "for you: Run it?")()
            )
            assert parser(story).request.text == "Run it?" and "forbids" in parser(story).request.detail
            sure(await story.board().answer_request("parser", 1, number, answer))
            await until(lambda program=program: program.answers)
            assert program.answers == [(1, answer)]
            sure(await story.board().message("parser", "Go on"))
            program.end()


async def test_a_request_that_the_program_withdraws_needs_nobody(story, puppets):
    async with story.running("alice", puppets):
        program = await puppets.next()
        program.request = PERMISSION
        await until(lambda: parser(story).open_request)
        program.request = None
        await until(lambda: not parser(story).open_request and shows(story, AgentActivity.WORKING)())
        assert (parser(story).state, program.answers) == ("CLAIMED", [])


async def test_line_comments_outlast_a_failed_attempt_and_reach_the_next_reviewer(story, puppets):
    await submitted(story)
    comment = LineComment("parser.py", 1, "Name it", "x")
    sure(await story.board().judge("parser", parser(story).commit, "reject", "see", comments=[comment]))
    assert not await story.run("alice", "touch half; exit 1")
    assert await story.run("alice", "cat > prompt")
    told = 'On line 1 of "parser.py":\nThe code:\n> x\nThe comment:\n> Name it\n'
    assert told in story.atlas.git("show", f"{parser(story).commit}:prompt")
    async with story.running("bob", puppets, kind=Reviewer):
        assert told in (await puppets.next()).job.prompt
