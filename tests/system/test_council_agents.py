"""Scripted coding agents take the seats of a council, with the commands of docs/councils.md."""

import asyncio
import json
import re

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from chaos.live import find_free_port
from tests.docs.pages import blocks
from tests.helpers.common.secrets import pem
from tests.helpers.system.machines import Machine, machine, until

__all__ = ["machine"]
pytestmark = pytest.mark.timeout(600)

PLAN = [
    {"id": "greet", "title": "Greet by name", "acceptance": ["greet.txt greets"], "role": "developer"},
    {"id": "try", "title": "Try it", "acceptance": ["try.txt has the result"], "role": "tester", "after": ["greet"]},
]
WORK = """
echo "$SWOOSH_AGENT $SWOOSH_TASK_ID" >> {folder}/runs
cp "$SWOOSH_TASK_FILE" {folder}/prompt-$SWOOSH_TASK_ID
if test -n "$SWOOSH_PLAN_FILE"; then cp {folder}/plan.json "$SWOOSH_PLAN_FILE"; cp "$SWOOSH_TASK_FILE" {folder}/planning
elif test -n "$SWOOSH_VERIFICATION_FILE"
then ran ls
  echo '{{"results": [{{"id": "greets", "verdict": "met", "evidence": "Ran `ls`."}}]}}' > "$SWOOSH_VERIFICATION_FILE"
else echo "$SWOOSH_TASK_TITLE" >> "$SWOOSH_TASK_ID.txt"
fi
echo Done.
"""
REVIEW = """
echo "$SWOOSH_AGENT $SWOOSH_TASK_ID" >> {folder}/runs
cp "$SWOOSH_TASK_FILE" {folder}/review-$SWOOSH_TASK_ID
echo APPROVE
"""


def from_manual(language, words):
    (block,) = [each for each in blocks("councils.md", language) if words in each]
    return block.strip()


@pytest.fixture
def ada(machine, tmp_path) -> Machine:
    """A person with a repository. Her agents note each run in the file `runs`."""
    made = machine("ada", work=WORK.format(folder=tmp_path), review=REVIEW.format(folder=tmp_path))
    made.sh(
        "git init -qb main atlas && cd atlas && echo atlas > README && git add . && git commit -qm Begin", made.folder
    )
    (tmp_path / "runs").touch()
    (tmp_path / "plan.json").write_text(json.dumps(PLAN))
    return made


def runs(tmp_path):
    return [tuple(line.split()) for line in (tmp_path / "runs").read_text().splitlines()]


def up(options=""):
    return f"swoosh up --sandbox off --port {find_free_port()} {options}"


def merged_files(ada):
    return set(ada.sh("git ls-tree --name-only swoosh/merged").split())


def test_a_brief_becomes_merged_work_once_its_plan_is_accepted(ada, tmp_path):
    running = ada.starts(f"{from_manual('sh', 'swoosh up --council')} --sandbox off --port {find_free_port()}")
    goal = until("the plan", lambda: [name for name, state in ada.states().items() if state == "DONE"], ada)[0]
    assert list(ada.states()) == [goal]
    ada.sh(f"swoosh plan {goal} --yes")
    until("both merges", lambda: list(ada.states().values()).count("MERGED") == 2, ada)
    running.interrupt()

    assert "Tasks: 2 merged; 1 goal planned." in running.read_log()
    workers = {task: agent.rpartition("-")[0] for agent, task in runs(tmp_path) if "review" not in agent}
    assert workers == {goal: "architect", "greet": "developer", "try": "tester"}
    assert len(runs(tmp_path)) == 5, "as on a board without a council: one plan, two attempts and two reviews"
    assert "`tester`: Tests the result as a whole" in (tmp_path / "planning").read_text()
    assert "> Builds the features, each with its tests" in (tmp_path / "prompt-greet").read_text()
    assert re.search("in the role `(architect|tester)`", (tmp_path / "review-greet").read_text())

    audit = ada.sh("swoosh audit swoosh/merged")
    assert "2 merges verified" in audit and "developer (role developer), as" in audit
    assert re.search(r"approved by +(architect|tester) \(role \1\)", audit)
    ada.sh("swoosh take")
    assert "Done-as: tester" in ada.sh("git log -1")


@pytest.mark.extended
def test_a_brief_that_is_met_at_once_costs_one_run_for_its_verification(ada, tmp_path):
    plan = {"tasks": PLAN, "criteria": [{"id": "greets", "text": "It greets", "quote": "Greet the user."}]}
    (tmp_path / "plan.json").write_text(json.dumps(plan))
    (ada.top / "BRIEF.md").write_text("Greet the user.\n")
    ada.sh(up("--council --agent claude --yes --until-done"))
    assert f"met at {ada.sh('git rev-parse swoosh/merged')[:7]}" in ada.sh("swoosh report").splitlines()[0]
    assert len(runs(tmp_path)) == 6 and runs(tmp_path)[-1][0].startswith("tester")


@pytest.mark.extended
def test_a_role_file_and_a_checklist_need_no_planner_and_a_restart_keeps_the_seats(ada, tmp_path):
    (ada.top / "roles.yaml").write_text(from_manual("yaml", "default_brief_owner"))
    items = [f"- [ ] Write page {n} {{#page-{n} label=role:writer}}\n" for n in range(3)]
    (ada.top / "BRIEF.md").write_text("".join(items))
    ada.sh(up("--roles roles.yaml --agent claude --until-done --role 'lead=claude --model opus'"))
    assert sorted(agent.rpartition("-")[0] for agent, _ in runs(tmp_path)) == ["lead-review"] * 3 + ["writer"] * 3
    assert "for people who have never seen the code" in (tmp_path / "prompt-page-0").read_text()

    ada.sh("swoosh task add 'One more' --id more")
    assert "Council:      lead (claude), writer (claude)" in ada.tries(up("--agent claude --until-done")).stderr
    assert "more.txt" in merged_files(ada)
    assert ada.sh("swoosh log").count("COUNCIL_QUORUM_CERT") == 1

    (ada.top / "roles.yaml").write_text("roles:\n  writer:\n  editor:\n")
    ada.sh("swoosh task add 'For the editor' --id edit --label role:editor")
    ada.sh(up("--roles roles.yaml --agent claude --until-done"))
    assert [agent.rpartition("-")[0] for agent, task in runs(tmp_path) if task == "edit"] == ["editor", "writer-review"]

    ada.sh("swoosh task add 'Without a council' --id last")
    ada.sh(up("--no-council --agent claude --count 1 --until-done"))
    assert ("claude-1", "last") in runs(tmp_path) and "last.txt" in merged_files(ada)


@pytest.mark.extended
def test_a_council_that_lacks_an_agent_waits_for_it(ada, tmp_path):
    (ada.top / "BRIEF.md").write_text(
        "- [ ] Try it {#try label=role:tester}\n- [ ] Draw it {#draw label=role:artist}\n"
    )
    ended = ada.tries(up("--council --agent claude --role tester= --until-done"))
    assert ended.returncode == 1 and "swoosh agent --role tester" in ended.stderr and runs(tmp_path) == []

    ada.starts(up("--agent claude --role tester=")).wait_for_log_pattern("Ctrl-C stops")
    ada.starts(from_manual("sh", "swoosh agent --role").replace("claude", "claude --sandbox off"))
    until("the merge", lambda: ada.states().get("try") == "MERGED", ada)
    assert ada.states()["draw"] == "OPEN" and len(runs(tmp_path)) == 2
    assert "artist" in ada.sh("swoosh report")

    standby = ada.starts("swoosh agent --role tester --name spare --agent claude --sandbox off")
    standby.wait_for_log_pattern("spare has no seat for now: the role tester is not open")
    assert "leave out --review" in ada.tries("swoosh agent --review -- true").stderr


@pytest.mark.extended
def test_a_test_key_stops_the_council_until_it_is_released(ada, tmp_path):
    (ada.top / "test.pem").write_text(pem())
    ada.sh("git add . && git commit -qm 'Add a test key' && echo 'Greet the user.' > BRIEF.md")
    command = up("--council --agent claude --yes --until-done")
    for _ in range(2):
        ended = ada.tries(command)
        assert ended.returncode == 1 and runs(tmp_path) == []
        assert "swoosh quarantine release" in ended.stderr + ended.stdout
    assert "test.pem:1" in ada.log()

    ada.sh("swoosh quarantine release --reason 'A test key' --yes")
    ada.sh(command)
    assert {"greet.txt", "try.txt"} <= merged_files(ada)
    assert ada.sh("swoosh log").count("INGESTION_REJECTED") == 1


@pytest.mark.extended
def test_a_setup_that_fails_stops_the_council_until_a_fix_is_committed(ada, tmp_path):
    (ada.top / "BRIEF.md").write_text("- [ ] Try it {#try}\n")
    running = ada.starts(up("--council --setup 'cat needed.txt'"))
    running.wait_for_log_pattern("(?s)needed.txt: No such file.*The council waits for its setup")
    for role in ("architect", "developer", "tester"):
        ada.starts(f"swoosh agent --role {role} --agent claude --sandbox off").wait_for_log_pattern("has its seat")
    assert runs(tmp_path) == []

    ada.sh("touch needed.txt && git add needed.txt && git commit -qm 'Add what the setup needs'")
    until("the merge", lambda: ada.states().get("try") == "MERGED", ada)
    assert ada.sh("swoosh log").count("ENVIRONMENT_TRIAL_RECORDED") == 2


@pytest.mark.extended
async def test_a_spent_budget_ends_the_cycle_and_the_user_is_notified(ada, tmp_path):
    notifications = []

    async def take(request):
        notifications.append(await request.text())
        return web.Response()

    (ada.top / "BRIEF.md").write_text("".join(f"- [ ] Write page {n} {{#page-{n}}}\n" for n in range(6)))
    app = web.Application()
    app.router.add_post("/", take)
    async with TestServer(app) as server:
        options = f"--council --agent claude --count 1 --until-done --notify json://127.0.0.1:{server.port}/"
        ended = await asyncio.to_thread(ada.tries, up(f"{options} --run-budget 1.1usd"))
    assert ended.returncode == 1 and "of a budget of $1.10" in " ".join(ended.stdout.split()), ended.stdout
    assert len(runs(tmp_path)) <= 6 and "page-0.txt" in merged_files(ada)
    assert "swoosh up has ended" in "".join(notifications)

    ada.sh(up("--agent claude --until-done"))
    assert len([name for name in merged_files(ada) if name.startswith("page-")]) == 6
