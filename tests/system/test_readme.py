"""Types the README's commands word for word, after installing from a fresh clone and from a wheel.

Only the coding agent and the browser are scripts. `make test` is not typed here, because CI runs it.
"""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from chaos.live import BackgroundProgram
from tests.docs.pages import blocks
from tests.helpers.common.gits import Repository
from tests.helpers.needs import needs
from tests.helpers.standins import scripted_claude
from tests.helpers.system.dev import READY, assert_pasted_lines_worked, lines_to_paste
from tests.helpers.system.loopback import own_loopback

ROOT = Path(__file__).parents[2]
UV = Path(sys.executable).parent / "uv"
FIRST_SCREEN, ORCHESTRATOR, FAILOVER, _ON_SERVERS, UP, SECOND_TERMINAL = blocks(ROOT / "README.md", "sh")
DEMO = FIRST_SCREEN.splitlines()[0]
INSTALL, CLUSTER = ORCHESTRATOR.split("\n", 1)
TASK = "add-a-version-option"
DEADLINE = 150.0

Terminal = Callable[[str], BackgroundProgram]


def run(*command: str | Path, cwd: Path = ROOT) -> str:
    return subprocess.check_output(command, cwd=cwd, text=True, timeout=DEADLINE)


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The home folder of a newcomer, who has uv, a coding agent and a browser, but no SWOOSH."""
    home = tmp_path / "home"
    locked = tmp_path / "locked.txt"
    programs = home / ".local" / "bin"
    scripted_claude.install(programs)
    scripted_claude.script(programs / "browser", 'echo "$1" > ~/opened')
    (programs / "uv").symlink_to(UV)
    # With the versions of uv.lock, a new release of a library cannot change the result.
    locked.write_text(run(UV, "export", "--quiet", "--locked", "--no-emit-project", "--no-hashes"))
    monkeypatch.setenv("UV_CACHE_DIR", run(UV, "cache", "dir").strip())
    monkeypatch.setenv("UV_CONSTRAINT", str(locked))
    monkeypatch.setenv("UV_PYTHON", sys.executable)
    for name in [name for name in os.environ if name.startswith(("PYTHON", "UV_TOOL"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.delenv("SWOOSH_SANDBOX")
    monkeypatch.setenv("BROWSER", str(programs / "browser"))
    monkeypatch.setenv("PATH", f"{programs}:{os.environ['PATH']}")
    return home


@pytest.fixture
def terminal(home: Path) -> Iterator[Terminal]:
    """Types commands in a new terminal, in a network where the README's ports are free."""
    with own_loopback("readme") as network, ExitStack() as terminals:

        def typed(commands: str) -> BackgroundProgram:
            log = home / f"terminal-{len(list(home.glob('terminal-*')))}"
            shell = BackgroundProgram(log, *(network or []), "sh", "-euc", commands, cwd=home)
            shell.start()
            terminals.callback(shell.stop)
            return shell

        yield typed


def output(shell: BackgroundProgram) -> str:
    """What a terminal shows once all its commands have succeeded."""
    assert shell.wait(DEADLINE) == 0, shell.read_log()
    return shell.read_log()


def install_from_a_clone(folder: Path) -> None:
    """The clone has what is committed, so only the wheel shows the effect of uncommitted changes."""
    run("git", "clone", "--quiet", ROOT, folder)
    run("sh", "-euc", INSTALL, cwd=folder)


def install_from_a_wheel(folder: Path) -> None:
    run(UV, "build", "--quiet", "--wheel", "--out-dir", folder)
    [wheel] = folder.glob("*.whl")
    run("sh", "-euc", INSTALL.removesuffix(".") + wheel.name, cwd=folder)


@needs("make", "bwrap")
@needs("curl")
@pytest.mark.timeout(4 * DEADLINE)
@pytest.mark.parametrize(
    "install",
    [install_from_a_clone, pytest.param(install_from_a_wheel, marks=pytest.mark.extended)],
    ids=["clone", "wheel"],
)
def test_the_commands_lead_to_merged_work_and_a_cluster(
    install: Callable[[Path], None], home: Path, terminal: Terminal
) -> None:
    install(home / "source")
    shutil.rmtree(home / "source")
    assert shutil.which("swoosh") == str(home / ".local" / "bin" / "swoosh")
    repository = Repository(home / "your-repository")
    (home / ".gitconfig").write_text("[user]\nname = Ada\nemail = ada@example.org\n")
    before = repository.commit({"Makefile": "check:\n\t@ls\n"})
    assert re.search(r"^claude +ok ", output(terminal("cd ~/your-repository; swoosh doctor")), re.MULTILINE)

    up = terminal(UP)
    up.wait_for_log_pattern(f"{TASK} is merged as", DEADLINE)
    assert repository.git("rev-parse", "HEAD") == before, "the person's branch waits until they take the work"
    checked = "".join(each.read_text() for each in repository.path.glob(".git/swoosh/checks/*.log"))
    assert f"{TASK}.txt" in checked.split(), "the check ran on the agent's work"

    said = output(terminal(SECOND_TERMINAL))
    assert (home / "opened").exists() and "Tasks: 1 merged." in said and "1 merge verified" in said
    assert re.search(r"written by +claude-\d.*\n +approved by +claude-review-1\n +check +`make check` passed", said), (
        said
    )
    assert (repository.path / f"{TASK}.txt").read_text() == "Add a --version option\n"

    dev = terminal(CLUSTER)  # beside `swoosh up`, and with its lines pasted in that repository, as a reader may do
    dev.wait_for_log_pattern(READY, DEADLINE)
    assert_pasted_lines_worked(output(terminal(f"cd ~/your-repository\n{lines_to_paste(dev.read_log())}")))

    [first_node] = re.findall(r"^  Page +(\S+)/$", dev.read_log(), re.MULTILINE)  # `swoosh up` has the usual port
    said = output(terminal(FAILOVER.replace("http://127.0.0.1:8101", first_node)))
    created, _, repeated = said.partition("Killed the leader")
    assert '"project":"atlas"' in created and '"duplicate":true,"project":"atlas"' in repeated, said


@needs("make")
@pytest.mark.extended
@pytest.mark.timeout(5 * DEADLINE)
def test_the_first_command_runs_the_sample_in_a_fresh_clone(home: Path, terminal: Terminal) -> None:
    run("git", "clone", "--quiet", ROOT, home / "source")
    # The terminal has no network to install from.
    run("env", "-u", "UV_CONSTRAINT", "make", "venv", cwd=home / "source")
    demo = terminal(f"cd ~/source; {DEMO}")
    assert demo.wait(4 * DEADLINE) == 0 and demo.read_log().endswith("The brief is met, with 6 tasks merged.\n")
