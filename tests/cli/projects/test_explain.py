"""``swoosh explain`` with a test node: it shows what a transition would do, and changes nothing."""

from pathlib import Path

import pytest

from cluster.security.secret_files import SecretString
from swoosh import state
from tests.cli.conftest import Operator, key_file
from tests.helpers.node.unreplicated_node import KEYS

PAUSE = ("CONTROL_PAUSED", "--inputs", '{"reason": "audit"}')


async def test_the_changes_of_an_acceptable_transition_are_listed_by_field(operator: Operator) -> None:
    head = operator.node.head()
    done = await operator.explain(*PAUSE)
    assert done.exit_code == 0, done.output
    assert "would be accepted" in done.stderr
    shown = [line.split() for line in done.stdout.splitlines()]
    assert ["Pause.Phase", "RUNNING", "PAUSED"] in shown
    assert ["Pause.Reason", "-", "audit"] in shown
    assert ["Epoch[Pause]", "-", "1"] in shown
    assert f"propose against: {head}" in done.stdout
    assert operator.node.head() == head, "nothing was written"


async def test_the_json_output_has_the_same_content(operator: Operator) -> None:
    found = (await operator.as_json(*PAUSE))["CONTROL_PAUSED"]
    assert (found["outcome"], found["against"]) == ("accepted", operator.node.head())
    moved = {change["path"]: (change["before"], change["after"]) for change in found["changes"]}
    assert moved["Pause.Phase"] == ("RUNNING", "PAUSED")
    assert moved["HLCLast.Signer"] == ("", KEYS["operator"].principal)
    assert {path.partition(".")[0].partition("[")[0] for path in moved} == {"Pause", "Epoch", "HLCLast"}


async def test_a_refusal_shows_the_state_hash(operator: Operator) -> None:
    found = (await operator.as_json("CONTROL_RESUMED", "--inputs", '{"reason": "x"}'))["CONTROL_RESUMED"]
    assert (found["outcome"], found["code"], found["against"]) == ("refused", "WRONG_PHASE", operator.node.head())
    nowhere = (await operator.as_json(*PAUSE, "--project", "nobodys"))["CONTROL_PAUSED"]
    assert (nowhere["code"], nowhere["against"]) == ("UNKNOWN_PROJECT", state.EMPTY_PROJECT_STATE_HASH)


@pytest.mark.slow
async def test_without_a_name_all_possible_transitions_are_tried(operator: Operator) -> None:
    verdicts = await operator.as_json()
    assert verdicts["CONTROL_PAUSED"]["code"] == "INPUTS_INVALID"
    assert "CONTROL_RESUMED" not in verdicts
    assert verdicts["TASKS_ADDED"]["code"] == "INPUTS_INVALID", "the board was never used"
    done = await operator.explain()
    assert done.stdout.startswith("default waits for:") and "CONTROL_PAUSED" not in done.stdout


@pytest.mark.parametrize("command", ["propose", "explain"])
async def test_a_command_about_a_misspelt_project_is_refused(operator: Operator, tmp_path: Path, command: str) -> None:
    """Otherwise LEDGER_PRUNED would succeed and prune nothing."""
    inputs = ("--project", "@cluster", "--inputs", '{"project": "defualt", "before_index": 1}')
    done = await operator.run(command, "LEDGER_PRUNED", *inputs, "--key", key_file(tmp_path, "admin"))
    assert done.exit_code == 1 and "no project defualt exists" in done.stderr
    operator.node.config.read_tokens = (SecretString("sesame"),)  # a proposal needs none
    right = [text.replace("defualt", "default") for text in inputs]
    done = await operator.run(command, "LEDGER_PRUNED", *right, "--key", key_file(tmp_path, "admin"))
    assert done.exit_code == 0, done.output
