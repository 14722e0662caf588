"""What one command prints, another takes."""

import json

import pytest

from tests.cli.conftest import Operator, key_file
from tests.helpers.node.terminal import typed
from tests.helpers.node.unreplicated_node import KEYS

CREATE = ("PROJECT_CREATED", "--project", "atlas", "--inputs", '{"brief": "b"}')
PAUSE = ("CONTROL_PAUSED", "--project", "atlas", "--inputs", '{"reason": "r"}')


async def test_a_shortened_state_hash_is_a_head(operator: Operator) -> None:
    key = ("--key", str(operator.key))
    created = await operator.run("propose", *CREATE, *key)
    assert created.exit_code == 0, created.output
    _, index, _, _, logged, signer, *_ = (await operator.run("log", "--project", "atlas")).stdout.split()
    shown = created.stdout.splitlines()[1].split()
    assert (shown[2], shown[3], signer) == (index, logged, KEYS["operator"].principal[-12:])
    done = await operator.run("propose", *PAUSE, *key, "--head", logged)
    assert done.exit_code == 0, done.output
    old = await operator.run("propose", *PAUSE, *key, "--head", logged)
    assert old.exit_code == 1 and f"{logged} is not the newest state of atlas: sha256-" in old.stderr


async def test_an_address_needs_no_scheme(operator: Operator) -> None:
    address = operator.url.removeprefix("http://")
    for command in (("status", "--endpoint", address), ("golden", "capture", address, "/dev/null")):
        done = await typed(*command)
        assert done.exit_code == 0, done.output


@pytest.mark.slow
async def test_each_project_that_is_listed_can_be_asked_about(operator: Operator) -> None:
    listed = json.loads((await operator.run("projects", "-o", "json")).stdout)
    assert "@cluster" in {row["project"] for row in listed}
    for row in listed:
        for command in ("state", "log"):
            done = await operator.run(command, "--project", row["project"])
            assert done.exit_code == 0, done.output
        assert "no project" not in (await operator.run("health", "--project", row["project"])).output


async def test_roles_and_projects_are_given_as_they_are_listed(operator: Operator) -> None:
    admin = ("--key", str(key_file(operator.key.parent, "admin")))
    add = ("identity", "add", "new", KEYS["stranger"].principal, "--role", "agent, operator", "--project", "atlas, b")
    assert (await operator.run(*add, *admin)).exit_code == 0
    listed = json.loads((await operator.run("identity", "list", "-o", "json")).stdout)[KEYS["stranger"].principal]
    assert (sorted(listed["Roles"]), sorted(listed["Projects"])) == (["agent", "operator"], ["atlas", "b"])


async def test_a_content_hash_may_be_spelled_as_sha256sum_does(operator: Operator) -> None:
    file = operator.key.parent / "a.txt"
    file.write_text("fine")
    provider = ("--key", str(key_file(operator.key.parent, "provider")))
    assert (await operator.run("scan", str(file), "--report", "AB" * 32, *provider)).exit_code == 0
    wrong = await operator.run("scan", str(file), "--report", "ab12", *provider)
    assert wrong.exit_code == 1 and "--report: expected 64 hex digits" in wrong.stderr
