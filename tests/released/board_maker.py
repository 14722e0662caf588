"""Makes the stored sample of the newest format: a cluster of `swoosh up` whose board has a task in each state, one for
each way in which an attempt can end, a merge queue with checks, and budgets.

    .venv/bin/python -m tests.released.board_maker tests/released

It writes `board-FORMAT.tar.xz` (the node's files without its logs) and `board-FORMAT.json` (the state that it
answered). Make it anew whenever its statechart changes before the release, and never afterwards.
"""

import asyncio
import json
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

from chaos.live import LiveCluster, find_free_base_port
from cluster.cli.agents.local_server import PEOPLE
from cluster.directory.per_node_creation import Plan, create
from cluster.identities import register_identity
from cluster.runtime.clock import SystemClock
from cluster.runtime.randomness import SystemEntropy
from swoosh.client import Accepted, Board, Client, Ending, Key, Report
from swoosh.client.tasks import FinishedCheck, WorkLocation
from swoosh.hashing import digest
from swoosh.proposal import CLUSTER
from swoosh.state import (
    AnsweredQuestion,
    Budget,
    Choice,
    ConflictSource,
    Delivery,
    Dependency,
    EvidenceRun,
    Finding,
    Identity,
    LineComment,
    MergeWarning,
    ProposedTask,
    PullContent,
    RebuildAnswer,
    Unpushed,
    Usage,
)

FORMAT = 4
WORK, MERGED, TREE, FOREIGN = (digit * 40 for digit in "1234")
TARGET = "swoosh/merged"


async def fill(client: Client) -> None:
    """One task in each state. The person's key does everything."""
    await client.propose("PROJECT_CREATED", project="atlas", inputs={"brief": "b"})
    await client.ready("atlas")
    board = Board(client, "atlas")
    names = ("open", "claimed", "done", "accepted", "merged", "stuck", "dropped")
    steps = [await board.configure((await board.read()).rules)]
    steps.append(await board.add([{"id": name, "title": f"A task that is {name}", "text": "more"} for name in names]))
    steps += [await board.claim(name, agent="ada", seconds=3600) for name in names[1:6]]
    steps += [await board.done(name, commit=WORK) for name in names[2:5]]
    steps += [await board.judge(name, WORK, "approve") for name in names[3:5]]
    steps.append(await board.merged("merged", WORK, MERGED))
    for turn in range(3):
        steps += [await board.claim("stuck", agent="ada", seconds=3600)] if turn else []
        steps.append(await board.give_back("stuck", "no idea", failed=True))
    steps.append(await board.drop("dropped", "not wanted"))
    assert all(isinstance(step, Accepted) for step in steps), steps


async def fill_attempts(board: Board) -> None:
    """One task for each outcome of an attempt, and every member that attempts add."""
    report = Report(1, MERGED, 2, usage=Usage(1_200, 80, cost_micros=4_100), transcript=digest("sample", "transcript"))
    endings = {
        "asking": Ending("question", "In memory or on disk?"),
        "answered": Ending("question", "Which disk?"),
        "blocked": Ending("blocked", "there is no model yet", needs=("open",), until_merges=3),
        "unavailable": Ending("unavailable", "usage limit reached", "limit", until_ms=1_800_000_000_000),
        "interrupted": Ending("interrupted", "the machine slept", "sleep"),
    }
    names = (*endings, "conflict", "held")
    steps = [await board.change_rules(setup="npm ci", protected=[".ci/**"], caches=[".cache"])]
    steps.append(await board.add([{"id": name, "title": f"A task that is {name}"} for name in names]))
    steps += [await board.claim(name, agent="ada", seconds=3600) for name in names]
    steps += [await board.end_attempt(name, ending, report) for name, ending in endings.items()]
    steps.append(await board.answer("answered", "Any."))
    steps.append(await board.done("conflict", commit=WORK, report=report))
    steps.append(await board.judge("conflict", WORK, "approve"))
    steps.append(await board.reopen("conflict", "it conflicts", commit=WORK, conflict=True, files=["parser.py"]))
    held = {"holds": ["a very large file"], "remarks": ["a test is deleted"]}
    steps.append(await board.done("held", commit=WORK, unpushed=Unpushed("laptop", "refused", "no access"), **held))
    no_verdict = Ending("failed", "it gave no verdict")
    steps.append(await board.record_attempt("held", no_verdict, report, role="review", agent="bo", started_ms=1))
    assert all(isinstance(step, Accepted) for step in steps), steps


async def fill_queue(board: Board) -> None:
    """A flaky check, tasks that fail together, a reset, and every member that the merge queue adds."""
    names = ("checked", "failing", "discarded")
    steps = [await board.add([{"id": name, "title": f"A task that is {name}"} for name in names])]
    for name in names:
        steps.append(await board.claim(name, agent="ada", seconds=3600))
        steps.append(await board.done(name, commit=WORK))
        steps.append(await board.judge(name, WORK, "approve"))
    batch = {"checked": WORK, "discarded": WORK}
    failed = FinishedCheck("batch", TREE, "failed", "", "npm ci", batch, 900, digest("sample", "output"), "1 failed")
    failed = failed._replace(machine="0badcafe")
    steps.append(await board.finish_check(failed))
    steps.append(await board.finish_check(failed._replace(outcome="passed", failure="")))
    steps.append(await board.target_moved(TARGET, FOREIGN, previous="", foreign=[FOREIGN]))
    steps += [await board.merged(name, WORK, MERGED, check=2) for name in batch]
    steps.append(await board.finish_check(failed._replace(tree=WORK, submissions={"failing": WORK})))
    steps.append(await board.reopen("failing", "it fails", commit=WORK, failed=True, fails_with="checked"))
    steps.append(
        await board.reset_target(
            TARGET, MERGED, previous=FOREIGN, discarded=FOREIGN, tasks=["discarded"], reason="a bad night"
        )
    )
    await fill_following(board)  # before the target fails, since a rebuild forgets that
    steps.append(await board.finish_check(failed._replace(purpose="target", submissions={})))
    steps.append(await board.start_check("batch", ["accepted"], seconds=600))
    assert all(isinstance(step, Accepted) for step in steps), steps


async def fill_steering(board: Board) -> None:
    """Budgets, a pause, a stopped task, and every member that steering adds."""
    names = ("costly", "steered", "stopped")
    steps = [await board.set_budgets(task=Budget(tokens=10_000), day=Budget(cost_micros=5_000_000))]
    steps.append(await board.add([{"id": name, "title": f"A task that is {name}"} for name in names]))
    steps += [await board.claim(name, agent="ada", seconds=3600) for name in names]
    steps.append(await board.stop("stopped", "not this way"))
    steps.append(await board.done("costly", commit=WORK, report=Report(1, usage=Usage(12_000, 500))))
    steps.append(await board.judge("costly", WORK, "reject", "no", comments=[LineComment("a.py", 3, "Why?", "x = 1")]))
    steps.append(await board.reopen("costly", "with a new budget"))
    steps.append(await board.message("steered", "Use TOML."))
    steps.append(await board.renew("steered", seconds=3600, usage=Usage(700), messages=1))
    choices = [Choice("yes", "Allow", allows=True), Choice("no", "Deny")]
    steps.append(await board.request("steered", "permission", "Run a command", detail="npm ci", choices=choices))
    steps.append(await board.pause())
    assert all(isinstance(step, Accepted) for step in steps), steps


async def fill_plans(board: Board) -> None:
    """A task from a file, a proposed and an accepted plan, a pool, and every member that plans add."""
    origin = {"file": "PLAN.md", "digest": "0badcafe", "phase": "Core"}
    listed = {"id": "listed", "title": "Listed", "priority": 0, "labels": ["rust"], "files": ["a.rs"], "origin": origin}
    listed["acceptance"] = "cargo test parser"
    goals = [{"id": name, "title": f"A goal that is {name}", "goal": True} for name in ("proposed", "planned")]
    steps = [await board.add([listed, *goals]), await board.revise([{"id": "listed", "order": 7}])]
    for name in ("proposed", "planned"):
        steps.append(await board.claim(name, agent="ada", seconds=3600))
        proposal = [ProposedTask(f"{name}-part", "A part", files=("a.rs",), acceptance="cargo test part")]
        steps.append(await board.done(name, evidence="plan:1", proposal=proposal, report=Report(1, kind="claude")))
    steps.append(await board.judge("planned", "plan:1", "approve"))
    steps.append(await board.limit_follow_ups(10))
    steps.append(await board.share_answers([AnsweredQuestion("Tabs or spaces?", "Spaces.")]))
    steps.append(await board.announce("claude", "work", seconds=3600, size=3, labels=["rust"]))
    assert all(isinstance(step, Accepted) for step in steps), steps


async def fill_forge(board: Board) -> None:
    """An open and a closed pull request, and every member that forges add."""
    names = ("delivered", "declined")
    steps = [await board.set_delivery(Delivery("gitea", stacks=True))]
    steps.append(await board.add([{"id": name, "title": f"A task that is {name}"} for name in names]))
    for number, name in enumerate(names, 1):
        steps.append(await board.claim(name, agent="ada", seconds=3600))
        steps.append(await board.done(name, commit=WORK))
        steps.append(await board.judge(name, WORK, "approve"))
        url = f"https://forge.example/team/atlas/pulls/{number}"
        below = names[: number - 1]
        content = PullContent(WORK, WORK, tuple(Dependency(each, WORK) for each in below))
        steps.append(await board.delivered(name, number, url, WORK, content=content, altered=bool(below)))
    steps.append(await board.declined("declined", 2, "We do not want this.", events={"comment-7": 1_800_000_000_000}))
    assert all(isinstance(step, Accepted) for step in steps), steps


async def fill_causes(board: Board) -> None:
    """An issue's details, findings, a conflict and a delay with their causes, and a warning."""
    issue = {"labels": ["Bug"], "priority": "high"}
    steps = [await board.add([{"id": "issue-1", "title": "A task from an issue", "issue": issue}])]
    steps.append(await board.claim("issue-1", agent="ada", seconds=3600))
    findings = [Finding("tests_lost", ("test_empty",), 2)]
    runs = [EvidenceRun("submission", "passed", 12, 1, 800)]
    steps.append(await board.done("issue-1", commit=WORK, note="Adds a parser.", findings=findings, runs=runs))
    steps.append(await board.judge("issue-1", WORK, "approve"))
    source = ConflictSource("files", FOREIGN)
    steps.append(await board.reopen("issue-1", "it conflicts", commit=WORK, conflict=True, source=source))
    steps.append(await board.delay("accepted", WORK, "the remote refuses the push", cause="push"))
    steps.append(await board.warn(MergeWarning("left_out", "Your commit fails the check.", commit=FOREIGN)))
    assert all(isinstance(step, Accepted) for step in steps), steps


async def fill_following(board: Board) -> None:
    """A change that was carried over to a rebuilt target and then taken, and a request to rebuild it again."""

    async def queue():
        return (await board.read_with_queue())[1]

    steps = [await board.add([{"id": "carried", "title": "A task that was carried over"}])]
    steps.append(await board.claim("carried", agent="ada", seconds=3600))
    steps.append(await board.done("carried", commit=WORK, base=FOREIGN, change="c" * 64))
    steps.append(await board.judge("carried", WORK, "approve"))
    steps.append(await board.merged("carried", WORK, MERGED))
    steps.append(await board.follow_base(await queue(), "main", FOREIGN))
    rebuilt, base, squash = (digit * 40 for digit in "abc")
    old = {"replaced": [MERGED], "removed": [FOREIGN], "foreign": [FOREIGN]}
    steps.append(await board.target_rebuilt(await queue(), rebuilt, base=base, **old))
    steps.append(await board.locate_work(await queue(), carried=[WorkLocation("carried", MERGED, rebuilt)]))
    steps.append(await board.locate_work(await queue(), taken=[WorkLocation("carried", rebuilt, squash)]))
    steps.append(await board.request_rebuild(await queue(), [RebuildAnswer(rebuilt, "keep", "carried")]))
    assert all(isinstance(step, Accepted) for step in steps), steps


async def add_follow_up(admin: Client, endpoints: list[str]) -> None:
    """A task that an agent has added."""
    key = Key.generate()
    await register_identity(admin, key.principal, Identity("ada", ("agent",), ("atlas",)), admin.propose)
    async with Client(endpoints, key=key) as client:
        added = await Board(client, "atlas").add([{"id": "follow-up", "title": "A task that an agent has added"}])
    assert isinstance(added, Accepted), added


async def invite(admin: Client, endpoints: list[str]) -> None:
    """A used invitation, the key that has joined with it, and an agent of that key."""
    invitation = Key.generate()
    joined = Key.generate()
    agent = Key.generate()
    offer = {"name": "grace", "roles": ["operator", "registrar"], "project": "atlas", "valid_ms": 3_600_000}
    steps = [
        await admin.propose("INVITATION_ISSUED", project=CLUSTER, inputs={"principal": invitation.principal, **offer})
    ]
    for signer, step, inputs in (
        (invitation, "INVITATION_ACCEPTED", {"principal": joined.principal}),
        (joined, "AGENT_REGISTERED", {"principal": agent.principal, "name": "claude-1"}),
    ):
        async with Client(endpoints, key=signer) as client:
            steps.append(await client.propose(step, project=CLUSTER, inputs=inputs))
    assert all(isinstance(step, Accepted) for step in steps), steps


async def main(target: Path) -> None:
    with tempfile.TemporaryDirectory() as folder:
        home = Path(folder) / "cluster"
        create(home, Plan(1, base_port=find_free_base_port(1), people=PEOPLE), SystemClock(), SystemEntropy())
        cluster = LiveCluster(home)
        cluster.start()
        await cluster.wait_until_ready()
        async with Client(cluster.endpoints, key=Key.load(home / "keys" / "person.pem")) as client:
            await fill(client)
            await fill_attempts(Board(client, "atlas"))
            await fill_queue(Board(client, "atlas"))
            await fill_plans(Board(client, "atlas"))
            await fill_causes(Board(client, "atlas"))
            await add_follow_up(client, cluster.endpoints)
            await invite(client, cluster.endpoints)
            await fill_forge(Board(client, "atlas"))
            await fill_steering(Board(client, "atlas"))
            state = await client.state("atlas")
        assert cluster.stop("node-1") == 0 and state is not None
        commit = subprocess.run(["git", "rev-parse", "HEAD"], capture_output=True, text=True, check=True).stdout.strip()
        answered = {
            "format": FORMAT,
            "commit": commit,
            "state_hash": state.state_hash,
            "tasks": state.projection["Tasks"],
        }
        (target / f"board-{FORMAT}.json").write_text(json.dumps(answered, indent=1) + "\n")
        with tarfile.open(target / f"board-{FORMAT}.tar.xz", "w:xz") as archive:
            archive.add(home, "cluster", filter=without_logs)


def without_logs(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
    """A filter for `TarFile.add`. Logs have paths of the machine."""
    return None if Path(entry.name).name.startswith(("LOG", "node-1.log")) else entry


if __name__ == "__main__":
    asyncio.run(main(Path(sys.argv[1])))
