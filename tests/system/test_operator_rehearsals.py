"""Types the rehearsals of docs/whoosh.md and docs/recovery.md into one shell, with only the ports changed."""

import re
from contextlib import closing

import pytest

from chaos.live import BackgroundProgram, find_free_base_port
from tests.docs.sections import read_section_blocks
from tests.helpers.loopback import swoosh_in
from tests.helpers.needs import needs

DEADLINE = 300.0
pytestmark = [pytest.mark.extended, pytest.mark.timeout(DEADLINE + 60)]


def rehearse(page, directory):
    """Return the output of the page's rehearsal. Every command must succeed."""
    base = find_free_base_port(4)
    ports = {str(first + number): base + number for first in (8100, 8300) for number in range(4)} | {"8800": base + 4}
    script = "".join(read_section_blocks(page, "Rehearse on one machine"))
    script = re.sub(r"\b8\d{3}\b", lambda port: str(ports[port[0]]), script)
    variables = swoosh_in(directory / "bin") | {"XDG_CONFIG_HOME": str(directory / "config")}
    shell = BackgroundProgram(directory / "shell.log", "sh", "-euc", script, cwd=directory, variables=variables)
    with closing(shell):
        shell.start()
        assert shell.wait(DEADLINE) == 0, shell.read_log()
    return shell.read_log()


@needs("curl", "openssl")
def test_a_simulated_whoosh_is_replaced(tmp_path):
    before, _, after = rehearse("whoosh.md", tmp_path).partition("execution may be switched")
    assert "X-Swoosh-Node" not in before and "X-Swoosh-Node: node-1" in after
    assert "WHOOSH: replaced" in after


def test_a_lost_node_is_recovered(tmp_path):
    _, _, after = rehearse("recovery.md", tmp_path).partition("MEMBER_REJOINED")
    assert "healthy" in after and "Say hello" in after
    assert "store replaced" in (tmp_path / "node-2.log").read_text()
