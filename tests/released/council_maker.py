"""Makes the stored sample of a node whose council is in its second cycle, with one task done and one claimed.
From format 5 on, a second project has a council on the board, with one cycle ended and an approved task in the next.
From format 6 on, the first project also has a member's result that waits for REVERB, and the second a brief that was
verified and then revised.
From format 7 on, the second also has a brief whose verdicts have a basis, and that a person has overruled.
From format 8 on, a third project has held work and new assets, two scanners have reported, and a backup has failed.
From format 9 on, that project has a runner and a pool that send heartbeats, a lease that has expired, and a
commit that was reviewed at a forge, submitted again with replies, and reviewed once more.
From format 10 on, callers of WHOOSH's routes have had results rejected, and a role has lost its holder.
From format 11 on, they have sent reports of every kind.

    .venv/bin/python -m tests.released.council_maker tests/released FORMAT

It writes `council-FORMAT.tar.xz`. Make it anew whenever its statechart changes before the release, and never
afterwards.
"""

import asyncio
import sys
import tarfile
import tempfile
from functools import partial
from pathlib import Path

from chaos.live import LiveCluster, swoosh
from cluster.agents.councils.policy.cycle import Propose, decide_cycle_step
from swoosh.client import Accepted, Board, FactAccepted
from swoosh.hashing import digest
from swoosh.proposal import CLUSTER
from swoosh.settings import tidal_schedule
from tests.released.board_maker import without_logs
from tests.released.whoosh_steps import call, reject_first_result, serving_whoosh
from tests.system.conftest import create

PROJECT = "atlas"
CONTENT = digest("sample", "content")
ON_BOARD = "borealis"
LONG_TEXT = "Die Karte, 地图, 🗺.\n" * 500 + "The end."
ARTIFACTS = [*(f"ucxl://map/{number}" for number in range(99)), {"name": "scale", "factor": 0.5}]


async def step(cluster, key, transition, inputs=None, *, window="first", project=PROJECT):
    async with cluster.open_client(key) as client:
        outcome = await client.propose(
            transition, inputs=inputs, project=project, window_id=window, on_stale="resubmit"
        )
    assert isinstance(outcome, Accepted), outcome


async def read_pins(cluster, project):
    async with cluster.open_client() as client:
        now = (await client.state(project)).projection
    return {
        "content_hash": CONTENT,
        "member_set_hash": now["Council"]["MemberSetHash"],
        "environment_hash": now["Environment"]["EnvironmentHash"],
    }


async def seat_council(cluster, project, whoosh_developer):
    """agent-1 is the lead. The developer is agent-2, unless an agent on WHOOSH's routes is named."""
    electors = [cluster.load_key(f"elector-{number}").principal for number in (1, 2, 3)]
    election = {"roles": ["lead", "dev"], "electorate": electors, "threshold": 2, "formation": {"until_ms": 0}}
    await step(cluster, "proposer", "COUNCIL_PROFILES_LOADED", election, project=project)
    await step(cluster, "agent-1", "COUNCIL_ROLE_CLAIMED", {"role": "lead", "agent": "agent-1"}, project=project)
    if whoosh_developer:
        await call(cluster, f"councils/{project}/claims", agent_id=whoosh_developer, role_name="dev")
    else:
        await step(cluster, "agent-2", "COUNCIL_ROLE_CLAIMED", {"role": "dev", "agent": "agent-2"}, project=project)
    votes = cluster.directory / "votes.jsonl"
    ballots = (
        cluster.run_cluster_command("council", "vote", "--project", project, "--yes", key=f"elector-{n}")
        for n in (1, 2)
    )
    votes.write_text("".join(ballot.stdout for ballot in ballots))
    certified = cluster.run_cluster_command("council", "certify", votes, "--project", project, key="proposer")
    assert certified.returncode == 0, certified.stderr
    votes.unlink()


async def prepare(cluster, project, whoosh_developer=""):
    """Create a project, and make its council, content and environment ready."""
    await create(cluster, project)
    async with cluster.open_client() as client:
        await client.ready(project)
    await seat_council(cluster, project, whoosh_developer)
    propose = partial(step, cluster, "proposer", project=project)
    content = {"content_hash": CONTENT}
    await propose("INGESTION_SOURCES_RESOLVED", {"sources": ["https://git.example/atlas"]})
    await propose("INGESTION_FETCHED", content)
    await propose("INGESTION_VALIDATED", {"outcomes": {"schema": "ok"}})
    await propose("INGESTION_INDEXED", content)
    await propose("ENVIRONMENT_HEALTHY", content)
    await propose("COUNCIL_TOOLING_SYNCED", {**content, "pins": {}})


async def fill_board(cluster):
    sign = partial(step, cluster, project=ON_BOARD)

    async def take_due_steps():
        async with cluster.open_client() as client:
            board = Board(client, ON_BOARD)
            while isinstance(due := decide_cycle_step(await board.snapshot(), is_content_current=True), Propose):
                await sign("proposer", due.transition, due.inputs, window=due.window_id)

    async def submit(task, commit, reviewer):
        await take_due_steps()
        await sign("agent-2", "TASK_CLAIMED", {"task": task, "agent": "agent-2", "lease_ms": 60_000})
        await sign("agent-2", "TASK_DONE", {"task": task, "commit": commit})
        await sign(reviewer, "TASK_JUDGED", {"task": task, "commit": commit, "verdict": "approve"})

    await prepare(cluster, ON_BOARD)
    await sign("operator", "COUNCIL_BOARD_SET", {"brief_owner": "lead"})
    await sign("proposer", "ENVIRONMENT_TRIAL_RECORDED", {"passed": True, "output": "ok"})
    await sign("agent-2", "AGENTS_PRESENT", {"kind": "sh", "role": "work", "lease_ms": 600_000})
    tasks = [{"id": "lexer", "title": "Lexer"}, {"id": "parser", "title": "Parser", "after": ["lexer"]}]
    await sign("operator", "TASKS_ADDED", {"tasks": tasks})
    await submit("lexer", "1" * 40, "agent-1")
    await take_due_steps()
    await sign("proposer", "TASK_MERGED", {"task": "lexer", "commit": "1" * 40, "merged": "2" * 40})
    await submit("parser", "3" * 40, "operator")


async def add_brief(cluster):
    sign = partial(step, cluster, project=ON_BOARD)
    claim = {"agent": "agent-1", "lease_ms": 60_000}
    await sign("operator", "BRIEF_ADDED", {"task": "brief", "title": "Be quick.", "auto_accept": True})
    await sign("agent-1", "TASK_CLAIMED", {"task": "brief", **claim})
    criteria = [{"id": "quick", "text": "It takes a second", "quote": "Be quick."}]
    await sign("agent-1", "BRIEF_PLANNED", {"task": "brief", "revision": 1, "criteria": criteria})
    await sign("agent-1", "TASK_CLAIMED", {"task": "verify-brief", **claim})
    results = [{"id": "quick", "verdict": "unmet", "evidence": "It took a minute."}]
    await sign(
        "agent-1", "BRIEF_VERIFIED", {"task": "verify-brief", "revision": 1, "commit": "2" * 40, "results": results}
    )
    await sign("operator", "BRIEF_REVISED", {"task": "brief", "title": "Be quick.", "text": "A minute will do."})


async def add_overruled_brief(cluster):
    sign = partial(step, cluster, project=ON_BOARD)
    claim = {"agent": "agent-1", "lease_ms": 60_000}
    await sign("operator", "BRIEF_ADDED", {"task": "shop", "title": "List and sort.", "auto_accept": True})
    await sign("agent-1", "TASK_CLAIMED", {"task": "shop", **claim})
    criteria = [{"id": each, "text": f"It can {each}", "quote": "List and sort."} for each in ("list", "sort")]
    await sign("agent-1", "BRIEF_PLANNED", {"task": "shop", "revision": 1, "criteria": criteria})
    await sign("agent-1", "TASK_CLAIMED", {"task": "verify-shop", **claim})
    met = {"verdict": "met", "evidence": "It does.", "basis": "tried", "source": "./shop"}
    found = {"results": [{"id": each["id"], **met} for each in criteria], "notes": ["It is slow."], "denied": ["psql"]}
    await sign("agent-1", "BRIEF_VERIFIED", {"task": "verify-shop", "revision": 1, "commit": "2" * 40, **found})
    await sign("operator", "BRIEF_CRITERION_UNMET", {"task": "shop", "criterion": "sort", "reason": "It is reversed."})


async def add_restrictions(cluster):
    project = "cassini"
    sign = partial(step, cluster, "operator", project=project)
    await create(cluster, project)
    async with cluster.open_client("provider") as client:
        await client.ready(project)
        await client.fact("capacity", "default", {"units_free": 9}, valid_ms=60_000)
        for rule, severity in ("private-key", "critical"), ("tone", "low"):
            await client.fact("finding", CONTENT, {"rule": rule, "severity": severity}, valid_ms=60_000)
    await sign("TASKS_CONFIGURED", {"approvals": 0})
    await step(cluster, "admin", "RUNNERS_ENABLED", project=project)
    runner = {"lease_ms": 60_000, "active": True, "start_command": "swoosh up", "forge_user": "bot"}
    await sign(
        "RUNNER_REPORTED", {**runner, "problems": [{"code": "disk", "text": "Full.", "command": "swoosh clean"}]}
    )
    unpushed = {"machine": "laptop", "cause": "refused", "reason": "Authentication failed"}
    for task, more in ("lexer", {}), ("parser", {"unpushed": unpushed}):
        await sign("TASKS_ADDED", {"tasks": [{"id": task, "title": task}]})
        await sign("TASK_CLAIMED", {"task": task, "agent": "ada", "lease_ms": 60_000})
        await sign("TASK_DONE", {"task": task, "commit": "1" * 40, **more})
        await sign("TASK_HELD", {"task": task, "commit": "1" * 40, "holds": ["it changes ci.yml"], "withhold": True})
    await sign("TASK_MERGED", {"task": "lexer", "commit": "1" * 40, "merged": "2" * 40})
    await sign("TASK_PUSH_ALLOWED", {"task": "parser", "commit": "1" * 40})
    await sign("ENVIRONMENT_CAPACITY_ALLOCATED", {"assets": [{"name": "db", "kind": "database", "units": 1}]})
    await sign("ENVIRONMENT_EFFECT_REQUESTED", {"asset": "db", "effect": "up"})
    await sign("ENVIRONMENT_EFFECT_CONFIRMED", {"asset": "db", "effect": "up", "receipt": CONTENT})
    await sign("ENVIRONMENT_PROVISIONED", {"environment_hash": CONTENT})
    await step(cluster, "admin", "BACKUP_FAILED", {"reason": "The disk is full."}, project=CLUSTER)


async def add_reviews(cluster):
    sign = partial(step, cluster, "operator", project="cassini")
    work = {"task": "docs", "commit": "1" * 40}
    await sign("TASKS_ADDED", {"tasks": [{"id": "docs", "title": "docs"}]})
    for replies in [], [{"to": "review-1", "text": "It is shorter."}]:
        await sign("TASK_CLAIMED", {"task": "docs", "agent": "ada", "lease_ms": 60_000})
        await sign("TASK_DONE", {**work, "subject": "docs: explain the parser", "replies": replies})
        await sign("TASK_CHANGES_REQUESTED", {**work, "by": "gitea:grace", "reason": "Why?", "review": True})


async def add_heartbeats(cluster):
    sign = partial(step, cluster, project="cassini")
    pool = {"kind": "sh", "role": "work", "heartbeats": True}
    await sign("operator", "RUNNER_REPORTED", {"lease_ms": 60_000, "active": True, "heartbeats": True})
    await sign("agent-1", "AGENTS_PRESENT", {**pool, "lease_ms": 60_000})
    await sign("agent-2", "AGENTS_PRESENT", {**pool, "lease_ms": 1})
    async with cluster.open_client("operator") as client, asyncio.timeout(30):
        assert isinstance(await client.fact("heartbeat", f"runner/cassini/{client.principal}", {}), FactAccepted)
        while len((await Board(client, "cassini").excerpt()).pools) > 1:
            await asyncio.sleep(0.1)


async def add_whoosh_callers(cluster):
    await reject_first_result(cluster, "draco")
    sign = partial(step, cluster, project="eridanus")
    await prepare(cluster, "eridanus", whoosh_developer="ada")
    pins = await read_pins(cluster, "eridanus")
    await sign("proposer", "EXECUTION_BEGUN", pins)
    await sign("proposer", "EXECUTION_PLAN_LOCKED", pins | {"plan_hash": CONTENT, "tasks": {"map": "Draw the map"}})
    await call(cluster, "tasks/eridanus.map/claim", agent_id="ada")
    await call(cluster, "tasks/eridanus.map/complete", agent_id="ada", result="wrong map")
    await sign("proposer", "EXECUTION_REVIEW_OPENED")
    await sign("agent-1", "EXECUTION_APPROVAL_RECORDED", {"verdict": "reject", "tasks": ["map"], "reason": "Why?"})
    await sign("proposer", "EXECUTION_REVIEW_REJECTED")
    await sign("operator", "COUNCIL_MEMBER_EJECTED", {"role": "dev", "reason": "It is silent."})
    async with cluster.open_client() as client:
        board, plan = [str((await client.state(name)).projection) for name in ("draco", "eridanus")]
    assert "RejectedResults" in board
    assert all(f"'{name}'" in plan for name in ("RejectedResults", "SinceMs", "ClaimedMs", "Request", "VacatedMs"))


async def add_reports(cluster):
    """The project `fornax` gets a reference to a report in every field that can have one."""
    sign = partial(step, cluster, project="fornax")
    await prepare(cluster, "fornax", whoosh_developer="ada")
    pins = await read_pins(cluster, "fornax")
    await sign("proposer", "EXECUTION_BEGUN", pins)
    plan = pins | {"plan_hash": CONTENT, "tasks": {"map": "Draw the map"}}
    await sign("proposer", "EXECUTION_PLAN_LOCKED", plan)
    await call(cluster, "tasks/ingest", project_id="fornax", issue={"number": 1, "title": "Name the rivers"})
    for task in ("tasks/fornax.map", "tasks/fornax.issue-1"):
        for report in ({"status": "failed", "error": LONG_TEXT}, {"result": LONG_TEXT, "artifacts": ARTIFACTS}):
            await call(cluster, f"{task}/claim", agent_id="ada")
            await call(cluster, f"{task}/complete", agent_id="ada", **report)
    await call(cluster, "tasks/fornax.issue-1/review", agent_id="bob", verdict="approve", reason=LONG_TEXT)
    await sign("proposer", "EXECUTION_REVIEW_OPENED")
    await sign("operator", "EXECUTION_APPROVAL_RECORDED", {"verdict": "approve", "tasks": ["map"]})
    await sign("proposer", "EXECUTION_APPROVED")
    await call(cluster, "teams/fornax/submissions", agent_id="ada", result=LONG_TEXT, artifacts=ARTIFACTS)
    await sign("proposer", "EXECUTION_NEXT_WINDOW", window="second")
    await call(cluster, "teams/fornax/submissions", agent_id="ada", result=LONG_TEXT, artifacts=["ucxl://later"])
    await call(cluster, "opportunities/council", council_id="draco", project_brief=LONG_TEXT, core_roles=["lead"])


async def fill(cluster, stored_format):
    await prepare(cluster, PROJECT)
    pins = await read_pins(cluster, PROJECT)
    await step(cluster, "proposer", "EXECUTION_BEGUN", pins)

    async def lock_and_do_parser(window, *tasks):
        plan = {"plan_hash": digest("sample", window), "tasks": {name: f"Write the {name}" for name in tasks}}
        await step(cluster, "proposer", "EXECUTION_PLAN_LOCKED", pins | plan, window=window)
        await step(cluster, "agent-1", "EXECUTION_TASK_CLAIMED", {"task": "parser"}, window=window)
        result = {"task": "parser", "evidence": "ucxl://parser", "result": f"The {window} parser."}
        await step(cluster, "agent-1", "EXECUTION_TASK_COMPLETED", result, window=window)

    await lock_and_do_parser("first", "parser")
    await step(cluster, "proposer", "EXECUTION_REVIEW_OPENED")
    reviewer = "operator" if stored_format >= 5 else "agent-2"
    await step(cluster, reviewer, "EXECUTION_APPROVAL_RECORDED", {"verdict": "approve", "tasks": ["parser"]})
    await step(cluster, "proposer", "EXECUTION_APPROVED")
    await step(cluster, "proposer", "EXECUTION_NEXT_WINDOW", window="second")
    await lock_and_do_parser("second", "parser", "lexer")
    await step(cluster, "agent-2", "EXECUTION_TASK_CLAIMED", {"task": "lexer"}, window="second")
    if stored_format >= 10:
        await add_whoosh_callers(cluster)  # first, because later findings block the content
    if stored_format >= 11:
        await add_reports(cluster)
    if stored_format >= 5:
        await fill_board(cluster)
        settings = {
            "council_review": "optional",
            "council_tasks": "board",
            "tidal_schedule": {**tidal_schedule(60_000), "amplitude": 50},
        }
        for name, value in settings.items():
            await step(cluster, "admin", "SETTING_SET", {"name": name, "value": value}, project=CLUSTER)
    if stored_format >= 6:
        await add_brief(cluster)
        result = {"artifacts": [digest("sample", "notes")], "evidence": "ucxl://notes", "result": "Notes."}
        await step(cluster, "agent-1", "EXECUTION_SUBMISSION_RECEIVED", result)
        await step(cluster, "admin", "SETTING_SET", {"name": "council_plan", "value": "brief"}, project=CLUSTER)
    if stored_format >= 7:
        await add_overruled_brief(cluster)
    if stored_format >= 8:
        await add_restrictions(cluster)
    if stored_format >= 9:
        await add_reviews(cluster)
        await add_heartbeats(cluster)


async def main(target, stored_format):
    with tempfile.TemporaryDirectory() as folder:
        cluster = LiveCluster.create_on_free_ports(Path(folder) / "cluster", "--windows", "always_open", nodes=1)
        try:
            century = ("--days", 36_500, "--cluster-id", cluster.cluster_id)  # tests start this node for years to come
            made = swoosh(
                "license",
                "new",
                cluster.directory / "license.json",
                *century,
                *cluster.build_client_options("provider"),
            )
            assert made.returncode == 0, made.stderr
            with serving_whoosh(cluster):
                cluster.start()
                await cluster.wait_until_ready()
                await fill(cluster, stored_format)
                assert cluster.stop("node-1") == 0
        finally:
            cluster.close()
        with tarfile.open(target / f"council-{stored_format}.tar.xz", "w:xz") as archive:
            archive.add(cluster.directory, "cluster", filter=without_logs)


if __name__ == "__main__":
    asyncio.run(main(Path(sys.argv[1]), int(sys.argv[2])))
