"""Types "Your first tasks" of docs/start.md exactly as it stands, until the work of the agents is taken.

Only the coding agent is another program: a script named `claude`, which does what it is told without a model. The
page installs as the README does, which test_readme.py types. So this test installs with `make install` instead.
"""

import os
import re
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from chaos.live import BackgroundProgram
from tests.docs.sections import read_section_blocks
from tests.helpers.common.gits import Repository
from tests.helpers.needs import needs
from tests.helpers.standins import scripted_claude
from tests.helpers.system.loopback import own_loopback

ROOT = Path(__file__).parents[2]
(INSTALL,) = read_section_blocks("start.md", "Install")
DOCTOR, UP, REPORT, TAKE = read_section_blocks("start.md", "Your first tasks")
(LIST,) = read_section_blocks("start.md", "Your first tasks", "markdown")
UP_SHOWS, REPORT_SHOWS = read_section_blocks("start.md", "Your first tasks", "text")
DEADLINE = 150.0


def missing(shown: str, output: str) -> list[str]:
    """The lines that the page shows and the output lacks. `…` stands for any text."""
    return [line for line in shown.splitlines() if not re.search(".*".join(map(re.escape, line.split("…"))), output)]


def test_the_page_installs_as_the_readme_does() -> None:
    assert f"```sh\n{INSTALL}" in (ROOT / "README.md").read_text(encoding="utf-8")


@pytest.mark.extended
@needs("make")
@pytest.mark.timeout(DEADLINE + 120)
def test_the_page_leads_to_merged_work(tmp_path: Path) -> None:
    atlas = Repository(tmp_path / "atlas")
    atlas.commit({"PLAN.md": LIST, "Makefile": "test:\n\t@test -s PLAN.md\n"})
    (tmp_path / ".gitconfig").write_text("[user]\nname = Ada\nemail = ada@example.org\n")
    binary = tmp_path / ".local" / "bin"
    scripted_claude.install(binary)
    variables = {**os.environ, "HOME": str(tmp_path), "PATH": f"{binary}:{os.environ['PATH']}"}
    here = {**variables, "HOME": os.environ.get("HOME", ""), "PREFIX": str(tmp_path / ".local")}
    subprocess.run(["make", "install"], cwd=ROOT, env=here, check=True)
    with own_loopback("start") as network, ExitStack() as terminals:

        def typed(text: str) -> BackgroundProgram:
            """Type a block in a terminal of its own, which ends with Ctrl-C."""
            shell = BackgroundProgram(tmp_path / "said", *(network or []), "sh", "-euc", text, variables=variables)
            terminals.callback(shell.close)
            shell.start()
            terminals.callback(shell.interrupt)
            return shell

        subprocess.run([*(network or []), "sh", "-euc", DOCTOR], env=variables, check=True)
        up = typed(UP)
        for task in ("version", "readme", "add-a-license"):
            up.wait_for_log_pattern(rf"{task} is merged as", DEADLINE)
        report = subprocess.check_output([*(network or []), "sh", "-euc", REPORT], env=variables, text=True)
        assert not missing(UP_SHOWS, up.read_log()), up.read_log()
        assert not missing(REPORT_SHOWS, report), report
        before = atlas.git("log", "--format=%s", "-1")
        assert (before, atlas.git("status", "--porcelain")) == ("a story", ""), "nothing changes before the take"
        subprocess.run([*(network or []), "sh", "-euc", TAKE], env=variables, check=True)
    assert atlas.git("log", "--format=%an").split() == ["Ada"] * 4, "the first commit, and one for each task"
    assert (atlas.path / "version.txt").read_text() == "Add a command that prints the version\n"
    assert {"readme.txt", "add-a-license.txt"} <= {path.name for path in atlas.path.iterdir()}
