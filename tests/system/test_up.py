"""`swoosh up` takes a repository in with one command, goes on where it was, and explains what it cannot do."""

import asyncio
import json
import re
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path

import pytest

from chaos.live import BackgroundProgram, find_free_base_port, find_free_port, swoosh
from cluster.cli.agents.local_server import PEOPLE, LocalServer
from cluster.config import packaged_chart
from cluster.directory.per_node_creation import Plan, create
from cluster.local_cluster.home import ClusterMembershipFile, find_repository_home
from cluster.runtime.clock import SystemClock
from cluster.runtime.randomness import SystemEntropy
from swoosh.client import Key
from swoosh.hlc import format_timestamp
from swoosh.proposal import inputs_hash
from tests.helpers.common.gits import Repository
from tests.helpers.node.sealed import seal_for
from tests.system.conftest import Found, Start

PLAN = "- [ ] Write the parser {#parser}\n- [ ] Describe it {#docs after=parser}\n"


@pytest.fixture
def top(tmp_path: Path) -> Path:
    repository = Repository(tmp_path / "Atlas ✓")  # a folder may have any name
    repository.commit({"PLAN.md": PLAN})
    return repository.path


@pytest.fixture
def up(start: Start, top: Path) -> Callable[..., BackgroundProgram]:
    """`swoosh up` in the background."""

    def begin(*words: object) -> BackgroundProgram:
        program = start("up", *words, cwd=top)
        program.wait_for_log_pattern("Ctrl-C")
        return program

    return begin


def tasks(top: Path) -> dict[str, str]:
    """{task: its state}"""
    done = swoosh("tasks", "-o", "json", cwd=top)
    return {name: task["State"] for name, task in json.loads(done.stdout)["tasks"].items()}


def rules(top: Path) -> dict[str, object]:
    return json.loads(swoosh("tasks", "-o", "json", cwd=top).stdout)["rules"]


def read_as_owner(top, url):
    token = swoosh("identity", "token", cwd=top).stdout.strip()
    return urllib.request.urlopen(urllib.request.Request(url, headers={"Authorization": f"Bearer {token}"}))


@pytest.mark.extended
def test_a_repository_is_taken_in_once_and_keeps_its_tasks(top: Path, up: Callable[..., BackgroundProgram]) -> None:
    def remote(*words: str) -> None:
        subprocess.run(["git", "remote", *words], cwd=top, check=True)

    port = find_free_port()
    remote("add", "origin", "https://ada:token@git.example/chorus/atlas.git")
    first = up("--tasks", "PLAN.md", "--port", port)
    with read_as_owner(top, f"http://127.0.0.1:{port}/state?project=atlas&projection=Meta") as reply:
        assert json.load(reply)["projection"]["Meta"]["Repository"] == "https://git.example/chorus/atlas.git"
    assert "(1 can begin now)" in first.read_log()
    assert "Start agents: swoosh agent --agent " in first.read_log() and "swoosh take" in first.read_log()
    assert "Trying" not in first.read_log() and "test command" not in first.read_log()
    assert tasks(top) == {"parser": "OPEN", "docs": "OPEN"}
    assert swoosh("task", "add", "Measure it", cwd=top).returncode == 0
    first.wait_for_log_pattern("new task measure-it: Measure it")
    second = swoosh("up", cwd=top)
    assert second.returncode == 1 and f"is running already for {top}" in second.stderr
    assert first.interrupt() == 0
    remote("set-url", "origin", "git@git.example:chorus/atlas.git")
    again = up("--tasks", "PLAN.md")
    assert tasks(top) == {"parser": "OPEN", "docs": "OPEN", "measure-it": "OPEN"}
    for words, code, said in (
        (("drop", "measure-it", "nobody needs it"), 0, ""),
        (("show", "measure-it"), 0, "DROPPED"),
        (("retry", "measure-it"), 0, ""),
        (("approve", "docs"), 1, "task docs is OPEN, and has no work to judge"),
        (("reject", "docs"), 2, "Missing argument 'REASON'"),
    ):
        done = swoosh("task", *words, cwd=top)
        assert done.returncode == code and said in done.stdout + done.stderr, done
    assert tasks(top)["measure-it"] == "OPEN"
    assert again.interrupt() == 0


@pytest.mark.extended
def test_the_board_follows_the_plan_while_up_runs_and_after_a_stop(
    top: Path, up: Callable[..., BackgroundProgram]
) -> None:
    def shown(name: str) -> dict[str, object]:
        return json.loads(swoosh("task", "show", name, "-o", "json", cwd=top).stdout)

    first = up("--tasks", "PLAN.md", "--follow-ups", 3, "--port", find_free_port())
    assert "PLAN.md was read as a checklist: 2 tasks, 1 of which can begin first." in first.read_log()
    edit = ("--title", "Describe it well", "--priority", "0", "--label", "prose", "--file", "docs")
    assert not swoosh("task", "edit", "docs", *edit, cwd=top).returncode
    (top / "PLAN.md").write_text(PLAN.replace("[ ] Write", "[x] Write") + "- [ ] Measure it\n")
    first.wait_for_log_pattern("The board follows PLAN.md: added measure-it; dropped parser")
    (top / "more.md").write_text("- [ ] Ship it {#ship after=docs}\n")
    assert "  added: ship" in swoosh("up", "--tasks", "more.md", "--dry-run", cwd=top).stdout
    assert "Added ship." in swoosh("task", "add", "--from", "more.md", "--priority", "4", cwd=top).stderr
    assert first.interrupt() == 0
    (top / "PLAN.md").write_text(PLAN)
    up("--tasks", "PLAN.md")
    assert tasks(top) == {"parser": "OPEN", "docs": "OPEN", "measure-it": "DROPPED", "ship": "OPEN"}
    docs = shown("docs")
    assert [docs[name] for name in ("Title", "Priority", "Labels", "Files")] == [
        "Describe it well",
        0,
        ["prose"],
        ["docs"],
    ]
    assert shown("ship")["Priority"] == 4 and rules(top)["FollowUps"] == 3


@pytest.mark.extended
def test_a_person_approves_a_commit_and_fewer_approvals_accept_what_is_done(
    top: Path, up: Callable[..., BackgroundProgram], start: Start
) -> None:
    first = up("--tasks", "PLAN.md", "--port", find_free_port())
    assert start("agent", "--once", "--", "touch", "parser", cwd=top).wait() == 0
    other = swoosh("task", "approve", "parser", "--commit", "f" * 40, cwd=top)
    assert other.returncode == 1 and "the verdict is about ffff" in other.stderr
    advice = re.search(r"swoosh (task approve parser --commit (\w+))", swoosh("task", "show", "parser", cwd=top).stdout)
    assert advice and f"Approved parser ({advice[2]}" in swoosh(*advice[1].split(), cwd=top).stderr
    assert start("agent", "--once", "--", "touch", "docs", cwd=top).wait() == 0
    assert first.interrupt() == 0
    up("--approvals", 0).wait_for_log_pattern("docs is merged")
    merged = subprocess.run(["git", "log", "-1", "swoosh/merged"], cwd=top, capture_output=True, text=True, check=True)
    assert "Task: docs" in merged.stdout and "Approved-by" not in merged.stdout, "nobody has looked at it"


@pytest.mark.extended
def test_the_approval_of_a_revoked_key_is_none_when_fewer_are_wanted(
    top: Path, up: Callable[..., BackgroundProgram], start: Start, tmp_path: Path
) -> None:
    first = up("--tasks", "PLAN.md", "--approvals", 2, "--port", find_free_port())
    assert start("agent", "--once", "--", "touch", "parser", cwd=top).wait() == 0
    (tmp_path / "bob.pem").write_bytes((bob := Key.generate()).pem())
    for words in (
        ("identity", "add", "bob", bob.principal, "--role", "agent"),
        ("task", "approve", "parser", "--key", tmp_path / "bob.pem"),
        ("identity", "revoke", "bob", "--yes"),
    ):
        assert swoosh(*words, cwd=top).returncode == 0
    assert first.interrupt() == 0
    up("--approvals", 1)
    assert tasks(top)["parser"] == "DONE"


@pytest.mark.extended
def test_fewer_approvals_do_not_accept_a_held_submission(
    top: Path, up: Callable[..., BackgroundProgram], start: Start
) -> None:
    first = up("--tasks", "PLAN.md", "--protect", "deploy", "--setup", "true", "--port", find_free_port())
    assert start("agent", "--once", "--", "touch", "deploy", cwd=top).wait() == 0
    assert first.interrupt() == 0
    second = up("--approvals", 0)
    assert tasks(top)["parser"] == "DONE"
    assert (rules(top)["Setup"], rules(top)["Protected"]) == ("true", ["deploy"])
    assert second.interrupt() == 0
    up("--setup", "", "--protect", "")
    assert not {"Setup", "Protected"} & rules(top).keys()
    assert tasks(top)["parser"] == "DONE"


def test_its_node_takes_no_unsigned_proposal(top: Path, start: Start) -> None:
    port = find_free_port()
    start("up", "--tasks", "PLAN.md", "--port", port, cwd=top, SWOOSH_INSECURE_SIGNERS="1").wait_for_log_pattern(
        "Ctrl-C"
    )
    with pytest.raises(urllib.error.HTTPError, match="401") as unread:
        urllib.request.urlopen(f"http://127.0.0.1:{port}/state?project=atlas")
    unread.value.close()
    with read_as_owner(top, f"http://127.0.0.1:{port}/state?project=atlas") as reply:
        state_hash = json.load(reply)["hash"]
    inputs = {"task": "parser", "reason": "nobody signed this"}
    proposal = {
        "project": "atlas",
        "transition": "TASK_DROPPED",
        "inputs": inputs,
        "inputs_hash": inputs_hash(inputs),
        "current_state_hash": state_hash,
        "hlc": format_timestamp(SystemClock().wall_us() // 1000) + "#0",
        "window_id": "",
        "evidence": [],
        "idem_key": "unsigned",
        "signer": asyncio.run(find_repository_home(top)).load_signing_key().principal,
    }
    headers = {"Content-Type": "application/json"}
    request = urllib.request.Request(f"http://127.0.0.1:{port}/transition", json.dumps(proposal).encode(), headers)
    with pytest.raises(urllib.error.HTTPError) as refusal:
        urllib.request.urlopen(request)
    with refusal.value as reply:
        assert (reply.code, json.load(reply)["code"]) == (401, "UNSIGNED")
    assert tasks(top)["parser"] == "OPEN"


@pytest.mark.extended
def test_a_cluster_with_an_old_statechart_asks_for_the_activation(
    top: Path, start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    older = next(chart for chart in packaged_chart().others if chart.version == "4")
    monkeypatch.setattr("cluster.config.packaged_chart", lambda: older)
    base = find_free_base_port(1)
    folder = tmp_path / "elsewhere"
    key = LocalServer().create_cluster_files(folder, base, 1)
    start("serve", "--config", folder / "node-1" / "swoosh.toml")
    there = ("--join", f"127.0.0.1:{base + 1}", "--key", key)
    done = swoosh("up", *there, cwd=top, XDG_CACHE_HOME=str(tmp_path / "cache"))
    assert done.returncode == 1 and "then run: swoosh upgrade activate" in done.stderr


@pytest.mark.extended
def test_a_repository_keeps_its_tasks_when_it_is_moved(top: Path, up: Callable[..., BackgroundProgram]) -> None:
    assert up("--tasks", "PLAN.md", "--port", find_free_port()).interrupt() == 0
    moved = top.rename(top.parent / "moved")
    top.mkdir()
    up(moved)
    assert tasks(moved) == {"parser": "OPEN", "docs": "OPEN"}


def test_an_earlier_cluster_takes_up_the_new_statechart(
    top: Path, up: Callable[..., BackgroundProgram], monkeypatch: pytest.MonkeyPatch
) -> None:
    released = packaged_chart().others[-1]
    monkeypatch.setattr("cluster.config.packaged_chart", lambda: released)
    base = find_free_base_port(1)
    folder = top / ".git" / "swoosh" / "cluster"
    create(folder, Plan(1, base_port=base, people=PEOPLE), SystemClock(), SystemEntropy())
    key = Key.load(folder / "keys" / "person.pem")
    asyncio.run(find_repository_home(top)).store_cluster_membership(
        ClusterMembershipFile((f"http://127.0.0.1:{base + 1}",), "atlas"), key
    )
    up("--tasks", "PLAN.md")
    assert tasks(top) == {"parser": "OPEN", "docs": "OPEN"}


@pytest.mark.extended
def test_agents_on_several_machines_share_a_board(
    found: Found, start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The machines are two clones, whose folders have other names than the project. The nodes ask for a token."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    cluster = found("--windows", "always_open")
    for node in cluster.nodes:
        seal_for(cluster.get_node_directory(node), "tokens.age", "sesame")
        config = cluster.get_node_directory(node) / "swoosh.toml"
        config.write_text(config.read_text().replace("[http]", '[http]\nread_tokens = "tokens.age"'))
    cluster.start()
    asyncio.run(cluster.wait_until_ready())
    (tmp_path / "token").write_text("sesame")
    (tmp_path / "ada.pem").write_bytes(Key.generate().pem())
    roles = ("--role", "operator,admin")
    assert not cluster.run_cluster_command(
        "identity", "add", "ada", Key.load(tmp_path / "ada.pem").principal, *roles
    ).returncode
    first = Repository(tmp_path / "first")
    first.commit({"PLAN.md": PLAN})
    first.git("clone", "-q", "--bare", ".", "../atlas.git")
    first.git("clone", "-q", "../atlas.git", "../second")
    first.git("remote", "add", "origin", str(tmp_path / "atlas.git"))
    there = ("--join", ",".join(cluster.endpoints), "--token-file", tmp_path / "token")
    wrong = swoosh("up", *there, "--key", cluster.keys / "elector-1.pem", cwd=first.path)
    assert wrong.returncode == 1 and "needs the role" in wrong.stderr, "and the right key is taken next"
    machines: dict[str, BackgroundProgram] = {}
    for name in ("first", "second"):
        first.git("-C", f"../{name}", "config", "swoosh.remote", "origin")
        words = ("--tasks", "PLAN.md", "--approvals", 0, "--key", tmp_path / "ada.pem")
        machines[name] = start("up", *there, *words, cwd=tmp_path / name)
        machines[name].wait_for_log_pattern(r"atlas is ready[^$]*Ctrl-C")
    for name in ("first", "second"):
        agent = start("agent", "--once", "--name", name, "--", "touch", name, cwd=tmp_path / name)
        assert agent.wait() == 0, agent.read_log()
    while tasks(first.path) != {"parser": "MERGED", "docs": "MERGED"}:
        time.sleep(1)
    assert first.git("-C", "../atlas.git", "ls-tree", "--name-only", "swoosh/merged") == "PLAN.md\nfirst\nsecond"
    assert machines["second"].interrupt() == 0
    (tmp_path / "atlas.git").rename(tmp_path / "moved.git")
    first.git("-C", "../second", "remote", "set-url", "origin", str(tmp_path / "moved.git"))
    again = start("up", "--join", cluster.endpoints[0], "--key", tmp_path / "ada.pem", cwd=tmp_path / "second")
    again.wait_for_log_pattern("atlas is ready")


@pytest.mark.extended
@pytest.mark.parametrize(
    ("prepare", "words", "sentence"),
    [
        ("mkdir ../empty", ("up", "../empty"), "is not in a git repository; go to one, or make one with `git init`"),
        ("git init -q ../new", ("up", "../new"), "has no commit yet; agents need one to begin from"),
        ("git checkout -q --detach", ("up",), "has no branch checked out; name the one where agents begin with --base"),
        ("git branch -m swoosh", ("up",), "has a branch swoosh, so git cannot make swoosh/merged; rename it:"),
        ("true", ("up", "--base", "nowhere"), "has no branch nowhere; `git branch` lists those that it has"),
        ("echo hello > notes.md", ("up", "--tasks", "notes.md"), "has no open item; write a line like `- [ ] Do this`"),
        (
            "echo '- [ ] Describe it {#docs after=parser}' > notes.md",
            ("up", "--tasks", "notes.md"),
            "notes.md:1: docs waits for parser, which is neither in the plan nor on the board",
        ),
        ("true", ("up", "--join", "http://127.0.0.1:9"), "--join needs --key"),
        ("true", ("up", "--agent", "cloud"), "cloud"),
        ("true", ("up", "--agent", "cloud", "--detach"), "cloud"),
        ("true", ("up", "--base", "nowhere", "--detach"), "has no branch nowhere"),
        ("true", ("up", "--until-done"), "--until-done needs --agent"),
        ("true", ("report",), "belongs to no cluster yet; run `swoosh up` there first"),
        ("true", ("agent", "--", "true"), "belongs to no cluster yet; run `swoosh up` there first"),
        ("true", ("agent", "--", "no-such-program"), "there is no program no-such-program; install it, or give its"),
    ],
)
def test_what_cannot_be_taken_in_gets_a_sentence_and_nothing_is_made(
    top: Path, prepare: str, words: tuple[str, ...], sentence: str
) -> None:
    subprocess.run(prepare, shell=True, cwd=top, check=True)
    done = swoosh(*words, cwd=top)
    assert done.returncode and sentence in " ".join(done.stderr.split())
    assert not list(top.parent.glob("*/.git/swoosh/cluster*"))


def test_a_start_in_a_hold_says_that_no_agent_runs(top: Path, up: Callable[..., BackgroundProgram]) -> None:
    first = up("--tasks", "PLAN.md", "--port", find_free_port())
    assert swoosh("propose", "CONTROL_PAUSED", "--inputs", '{"reason": "audit"}', cwd=top).returncode == 0
    assert first.interrupt() == 0 and "On hold:" not in first.read_log()
    again = up()
    assert "no agent runs, because the project is paused" in again.read_log()
    assert "can begin now" not in again.read_log()
    assert again.interrupt() == 0
