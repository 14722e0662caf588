"""An operator's fault commands: what they are told, and that each fault is undone or stays on record."""

import asyncio
import subprocess
from contextlib import closing, redirect_stderr, redirect_stdout
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest

from cluster.chaos.command_faults import CommandFaultInjector, FaultCommands, read_fault_commands, run_undo_commands
from cluster.chaos.faults import ProgressPrinter, RunAborted
from cluster.chaos.leftovers import ChaosLeftoversFile, NodeShellCommand, find_cluster_id_in_leftovers
from cluster.chaos.nodes import ObservedCluster
from cluster.chaos.plan import FaultKind, FaultStep, FaultTarget, InvalidChaosPlan, read_chaos_plan
from cluster.chaos.remote import build_cluster_from_surveys, require_operator_key
from cluster.cli.operations.health_survey import ClusterHealthSurvey
from swoosh.state import Identity
from tests.helpers.node.terminal import swoosh

URLS = {"a; touch injected": "http://a.example:1", "b": "http://b.example:1", "c": "http://c.example:1"}
EXAMPLES = sorted((Path(__file__).parents[2] / "deploy" / "chaos").glob("*.toml"))


@pytest.fixture
def record(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    with closing(ChaosLeftoversFile("atlas", list(URLS.values()))) as made:
        yield made


async def kill(record, commands, to=FaultTarget.LEADER):
    cluster = ObservedCluster("atlas", URLS)
    cluster.wait_until_ready, cluster.wait_until_nodes_respond = AsyncMock(return_value=next(iter(URLS))), AsyncMock()
    cluster.fetch_all_status_reports = AsyncMock(
        return_value=ClusterHealthSurvey({name: {"node": name, "started_ms": 1} for name in URLS}, {})
    )
    faults = CommandFaultInjector(cluster, {FaultKind.KILL: commands}, record, 0)
    await faults.run_step_once(FaultStep(do=FaultKind.KILL, to=to, hold=0))
    return faults.faults


async def test_the_undo_is_on_disk_before_the_fault_begins(record, tmp_path):
    cause = f'grep "touch undone" "{record.path}"; echo "$CHAOS_NODE|$CHAOS_HOST|$CHAOS_OTHER_HOSTS" >told'
    [fault] = await kill(record, FaultCommands(cause, "touch undone"))
    assert (tmp_path / "told").read_text() == "a; touch injected|a.example|b.example c.example\n"
    assert (tmp_path / "undone").exists() and not record.path.exists() and not (tmp_path / "injected").exists()
    assert not fault.effective, "the node has answered all the time"


@pytest.mark.slow
@pytest.mark.parametrize(("cause", "words"), [("echo denied; false; true", "code 1: denied"), ("sleep 99", "unknown")])
async def test_a_command_that_fails_or_hangs_is_undone_too(record, tmp_path, cause, words):
    with pytest.raises(RunAborted, match=rf"{words}\nIts undo has succeeded. Correct `cause` under \[kill\]"):
        await kill(record, FaultCommands(cause, "touch undone", timeout=3))
    assert (tmp_path / "undone").exists()


async def test_an_undo_that_fails_does_not_hide_that_its_cause_has_failed(record):
    with pytest.raises(RunAborted, match=r"(?s)exit code 7.*exit code 8.*may still last"):
        await kill(record, FaultCommands("exit 7", "exit 8"))


@pytest.mark.parametrize("has_restarted", [False, True])
@pytest.mark.parametrize("do", [FaultKind.KILL, FaultKind.PAUSE, FaultKind.ISOLATE])
async def test_a_silent_node_shows_an_effect_only_if_the_fault_explains_it(record, do, has_restarted):
    cluster = ObservedCluster("atlas", URLS)
    cluster.wait_until_ready, cluster.wait_until_nodes_respond = AsyncMock(return_value="b"), AsyncMock()
    cluster.fetch_all_status_reports = AsyncMock(return_value=ClusterHealthSurvey({}, {}))
    cluster.fetch_status_report = AsyncMock(side_effect=[{"started_ms": 1}, {"started_ms": 1 + has_restarted}])
    faults = CommandFaultInjector(cluster, {do: FaultCommands("true", "true")}, record, 0)
    await faults.run_step_once(FaultStep(do=do, to=FaultTarget.LEADER, hold=0))
    assert faults.faults[0].effective == (has_restarted == (do is FaultKind.KILL))


async def test_an_interrupted_fault_is_undone_and_not_called_ineffective(record, tmp_path):
    cluster = ObservedCluster("atlas", URLS)
    cluster.wait_until_ready, cluster.wait_until_nodes_respond = AsyncMock(return_value="b"), AsyncMock()
    cluster.fetch_all_status_reports = AsyncMock(return_value=ClusterHealthSurvey({"b": {"started_ms": 1}}, {}))
    faults = CommandFaultInjector(cluster, {FaultKind.PAUSE: FaultCommands("true", "touch undone")}, record, 0)
    faults.teller = Mock(print_progress=lambda _: step.cancel())
    step = asyncio.create_task(faults.run_step_once(FaultStep(do=FaultKind.PAUSE, to=FaultTarget.LEADER, hold=300)))
    with pytest.raises(asyncio.CancelledError):
        await step
    assert (tmp_path / "undone").exists()
    faults.teller.print_warning.assert_not_called()

    faults.teller = Mock()
    await faults.run_step_once(FaultStep(do=FaultKind.PAUSE, to=FaultTarget.LEADER, hold=0))
    faults.teller.print_warning.assert_called_once_with("pause of b took no effect")


@pytest.mark.parametrize(
    "unfit",
    [
        Identity("ada", ("admin",)),
        Identity("ada", ("operator",), projects=("atlas",)),
        Identity("ada", ("operator",), revoked=True),
    ],
)
async def test_a_key_that_could_not_close_the_projects_is_refused(unfit):
    entries = msgspec.to_builtins({"unfit": unfit, "fit": Identity("bob", ("admin", "operator"))})
    client = Mock(state=AsyncMock(return_value=Mock(projection={"Identities": {"Entries": entries}})))
    await require_operator_key(Mock(principal="fit"), client)
    with pytest.raises(RunAborted, match="ada does not have the role operator"):
        await require_operator_key(Mock(principal="unfit"), client)


def test_a_directory_without_a_platform_leads_to_the_options_that_work(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    assert swoosh("init", "mine").exit_code == 0
    done = swoosh("chaos", "--cluster", "mine")
    assert done.exit_code == 3 and "--key mine/keys/operator.pem" in done.output
    assert (tmp_path / "mine/keys/operator.pem").exists()


def test_a_line_of_the_file_of_tokens_is_not_taken_for_a_token(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    assert swoosh("keys", "new", "key.pem").exit_code == 0
    (tmp_path / "tokens").write_text("chaos service,agent 0123abcd\n")
    cluster = ("--endpoint", URLS["b"], "--key", "key.pem", "--commands", str(EXAMPLES[0]))
    done = swoosh("chaos", *cluster, "--whoosh-callers", "--whoosh-token-file", "tokens")
    assert done.exit_code == 3 and "must hold only the token" in done.output and "0123abcd" not in done.output


def test_a_repair_that_does_not_name_the_cluster_says_what_is_left_there(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    with closing(ChaosLeftoversFile("atlas", [URLS["b"]])) as running:
        running.left.undo.append(NodeShellCommand("b", "true", "/", {}, 1))
        running.write_to_disk()
        assert swoosh("chaos", "--repair").exit_code == 0, "a run that still runs will undo it"
    done = swoosh("chaos", "--repair")
    assert done.exit_code == 3 and "Nothing is left" not in done.output
    assert "a fault of b in the cluster atlas" in done.output and f"--endpoint {URLS['b']}" in done.output


def test_a_run_goes_on_if_nobody_reads_its_output():
    closed = Mock(write=Mock(side_effect=BrokenPipeError))
    with redirect_stdout(closed), redirect_stderr(closed):
        ProgressPrinter().print_progress("kill node-1")
        ProgressPrinter().print_warning("the run was interrupted")
    assert closed.write.call_count == 2


async def test_an_undo_that_fails_stays_for_the_next_run_and_keeps_no_other_from_running(record, tmp_path):
    with pytest.raises(RunAborted, match="--repair"):
        await kill(record, FaultCommands("true", 'test "$CHAOS_NODE" != b -o -e fixed'), FaultTarget.ALL)
    assert [each.node for each in record.left.undo] == ["b"] and find_cluster_id_in_leftovers([URLS["c"]]) == "atlas"
    with pytest.raises(RunAborted, match="is running"):
        ChaosLeftoversFile("atlas", [])
    (tmp_path / "fixed").touch()
    await run_undo_commands(record)
    assert find_cluster_id_in_leftovers([URLS["c"]]) is None


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("", "has no fault"),
        ("[kill]\ncause = 'x'", r"\[kill\].*undo"),
        ("[wipe]", "can cause only"),
        ("[", "mine.toml"),
    ],
)
def test_a_wrong_file_of_commands_says_what_is_wrong(tmp_path, text, words):
    (tmp_path / "mine.toml").write_text(text)
    with pytest.raises(RunAborted, match=words):
        read_fault_commands(tmp_path / "mine.toml")


def test_a_plan_cannot_contain_a_command(tmp_path):
    (tmp_path / "plan.yaml").write_text("steps: [{do: kill, cause: reboot}]")
    with pytest.raises(InvalidChaosPlan, match=r"unknown key steps\[0\]\.cause"):
        read_chaos_plan(tmp_path / "plan.yaml")


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("steps: [{do: kill}]\nsteps: [{do: pause}]", "line 2: the key steps is there twice"),
        ("steps:\n  - do: kill\n    do: pause", "line 3: the key do is there twice"),
        ("steps: [{do: kill, for: .inf}]", "step 1: .*finite"),
        ("steps: [{do: kill, after: .nan}]", "step 1: .*finite"),
        ("steps: [{do: kill}]\nrecovered_within: .nan", "recovered_within .*finite"),
    ],
)
def test_a_plan_with_a_repeated_key_or_an_endless_duration_is_refused(tmp_path, text, words):
    (tmp_path / "plan.yaml").write_text(text)
    with pytest.raises(InvalidChaosPlan, match=rf"(?s)plan\.yaml: .*{words}"):
        read_chaos_plan(tmp_path / "plan.yaml")


def test_a_step_may_override_what_it_takes_from_another_step(tmp_path):
    (tmp_path / "plan.yaml").write_text("steps: [&a {do: kill, for: 9}, &b {<<: *a, do: stop}, {<<: *b, for: 1}]")
    steps = read_chaos_plan(tmp_path / "plan.yaml").steps
    assert [(step.do, step.hold) for step in steps] == [("kill", 9), ("stop", 9), ("stop", 1)]


@pytest.mark.parametrize("example", EXAMPLES, ids=lambda path: path.stem)
def test_the_examples_are_valid_shell(example):
    for commands in read_fault_commands(example).values():
        subprocess.run(["sh", "-nc", f"{commands.cause}\n{commands.undo}"], check=True)


def answer(node, members="abc", cluster="atlas", missing=()):
    peers = [{"id": each} for each in members if each != node]
    return ClusterHealthSurvey(
        {node: {"node": node, "cluster_id": cluster, "missing": missing, "consensus": {"peers": peers}}}, {}
    )


@pytest.mark.parametrize(
    ("answers", "words"),
    [
        ([answer("a")], "not the load balancer"),
        ([answer("a"), answer("b"), answer("c"), answer("a")], "not the load balancer"),
        ([answer("a", "a")], "one node"),
        ([answer("a"), answer("b"), answer("c", cluster="other")], "different clusters"),
        ([answer("a"), answer("b"), answer("c", missing=["leader"])], "c is not ready"),
        ([answer("a"), answer("b"), ClusterHealthSurvey({}, {"c": "cannot connect"})], "cannot connect"),
    ],
)
def test_only_a_whole_and_ready_cluster_is_tested(answers, words):
    with pytest.raises(RunAborted, match=words):
        build_cluster_from_surveys(dict(enumerate(answers)), None)
