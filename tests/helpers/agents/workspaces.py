"""A user with a home folder and a repository of their own, in which agents get workspaces."""

import os
import subprocess
from pathlib import Path

import pytest

from cluster.agents.interfaces import AgentIdentity, SandboxMode, SavedWork
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.repository import GitRepository
from cluster.agents.workspace.workspace import GitWorkspace
from cluster.local_cluster.home import RepositoryHome, find_repository_home
from cluster.runtime.clock import SystemClock
from swoosh.state import TaskRules

ADA = AgentIdentity("ada", "ada")
BOB = AgentIdentity("bob", "bob")
RULES = TaskRules(base="main", target="swoosh/merged")
COMMIT = "git add -A; git commit -qm"
_FAILS = 'fails() { ! "$@"; }; '
"""`fails COMMAND` ends a script if the command succeeds; `sh -e` ignores the result of `! COMMAND`."""


class User:
    """Their checkout ``top`` has one commit, with ``parser.py`` and ``readme``. Agents do the task `parser`."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch, init: str = "") -> None:
        self.folder = folder
        self.top = folder / "atlas"
        self.home_folder = folder / "home"
        self._attempts = 0
        for name in [each for each in os.environ if each.startswith(("GIT_", "XDG_", "SWOOSH_"))]:
            monkeypatch.delenv(name)
        monkeypatch.setenv("SWOOSH_SANDBOX", "off")
        monkeypatch.setenv("HOME", str(self.home_folder))
        monkeypatch.setenv("GIT_CONFIG_NOSYSTEM", "1")
        for each in (self.top, self.home_folder):
            each.mkdir()
        (self.home_folder / ".gitconfig").write_text("[user]\nname = Pat\nemail = pat@example.org\n")
        self.sh(f"git init -q -b main {init}; printf 'a\\nb\\nc\\n' > parser.py; echo hello > readme; {COMMIT} Begin")

    def sh(self, script: str, folder: Path | None = None) -> str:
        """What a script prints that the user runs in their checkout."""
        return _checked(_run(("sh", "-ec", script), folder or self.top, None))

    async def home(self) -> RepositoryHome:
        return await find_repository_home(self.top)

    async def workspaces(self, sandbox: SandboxMode = SandboxMode.OFF, root: Path | None = None) -> WorkspaceFactory:
        return WorkspaceFactory(await self.home(), SystemClock(), sandbox, root=root)

    async def repository(self, sandbox: SandboxMode = SandboxMode.OFF, root: Path | None = None) -> GitRepository:
        return GitRepository(await self.workspaces(sandbox, root))

    async def open(
        self,
        sandbox: SandboxMode = SandboxMode.OFF,
        *,
        setup: str = "",
        agent: AgentIdentity = ADA,
        task: str = "parser",
    ) -> GitWorkspace:
        """The workspace of the next attempt."""
        self._attempts += 1
        rules = TaskRules(base=RULES.base, target=RULES.target, setup=setup)
        return await (await self.repository(sandbox)).open(agent, task, self._attempts, rules)

    async def attempt(self, script: str, *, owner: bool = True, setup: str = "") -> SavedWork:
        """Run a script in a new workspace, then save, publish and remove that."""
        workspace = await self.open(setup=setup)
        inside(workspace, script)
        saved = await workspace.save_work()
        await (await self.repository()).publish_work_on_branch("parser", saved, None, owner=owner)
        await workspace.remove()
        return saved

    def files(self, tree: str) -> list[str]:
        return self.sh(f"git ls-tree -r --name-only {tree}").splitlines()

    def changed(self, saved: SavedWork) -> list[str]:
        return self.sh(f"git diff --name-only {saved.base} {saved.tree}").splitlines()

    def branches(self) -> dict[str, str]:
        listed = self.sh("git for-each-ref --format='%(refname:short) %(objectname)' refs/heads/swoosh")
        return dict(line.split() for line in listed.splitlines())


def attempt_to(workspace: GitWorkspace, script: str) -> subprocess.CompletedProcess[str]:
    """Run a script as the agent's command. It may fail."""
    command = workspace.command(("sh", "-ec", _FAILS + script))
    return _run(command.arguments, command.folder, dict(command.environment))


def inside(workspace: GitWorkspace, script: str) -> str:
    """What a script prints that runs as the agent's command."""
    return _checked(attempt_to(workspace, script))


def _run(words: tuple[str, ...], folder: Path, variables: dict[str, str] | None) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        words, cwd=folder, env=variables, stdin=subprocess.DEVNULL, capture_output=True, errors="replace", check=False
    )


def _checked(ended: subprocess.CompletedProcess[str]) -> str:
    assert ended.returncode == 0, ended.stdout + ended.stderr
    return ended.stdout.strip()


@pytest.fixture
def user(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """A user. The workspaces that a test leaves give their ports back."""
    made: list[GitWorkspace] = []
    create = GitWorkspace.create_on_disk

    async def noted(workspace, *arguments):
        made.append(workspace)
        await create(workspace, *arguments)

    monkeypatch.setattr(GitWorkspace, "create_on_disk", noted)
    yield User(tmp_path, monkeypatch)
    for workspace in made:
        workspace.held.close()
