"""A command that gets no answer to its question names --yes."""

import click
import pytest
from click.testing import CliRunner

from cluster.cli.common.questions import confirm_or_abort
from tests.cli.conftest import Operator, key_file
from tests.helpers.node.unreplicated_node import KEYS


@pytest.mark.parametrize(("answer", "code", "ending"), [("y\n", 0, "done"), ("n\n", 1, "Aborted!")])
def test_an_answer_may_come_from_a_pipe(answer: str, code: int, ending: str) -> None:
    @click.command()
    def command() -> None:
        confirm_or_abort("Go on?")
        click.echo("done")

    done = CliRunner().invoke(command, input=answer)
    assert (done.exit_code, done.output.split()[-1]) == (code, ending)


async def test_a_revocation_without_a_terminal_names_the_option(operator: Operator) -> None:
    admin = key_file(operator.key.parent, "admin")
    done = await operator.run("identity", "revoke", KEYS["operator"].principal, "--key", admin)
    assert done.exit_code == 1
    assert "for good?" in done.stderr
    assert "add --yes" in done.stderr
