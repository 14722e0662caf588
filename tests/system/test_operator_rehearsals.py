"""Types the rehearsal of docs/whoosh.md into one shell, with only the ports changed."""

import re
from contextlib import closing

import pytest

from chaos.live import BackgroundProgram, find_free_base_port
from tests.docs.sections import read_section_blocks
from tests.helpers.needs import needs
from tests.helpers.system.loopback import swoosh_in

DEADLINE = 300.0
pytestmark = [pytest.mark.extended, pytest.mark.timeout(DEADLINE + 60)]


def rehearse(page, directory):
    """Return the output of the page's rehearsal. Every command must succeed."""
    base = find_free_base_port(4)
    ports = {str(8100 + number): base + number for number in range(4)} | {"8800": base + 4}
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
