"""Claude Code and Codex do ordinary work in a uv and an npm project, with no option that names a command."""

import json
import os
import tempfile
from pathlib import Path
from typing import NamedTuple

import pytest

from chaos.live import find_free_port
from chaos.scratch_user import REAL_HOME
from tests.helpers.common.web import served
from tests.helpers.standins.model import Script
from tests.real_agents.package_source import package_source
from tests.real_agents.programs import TOOLS, runs, sh, writes

pytestmark = [pytest.mark.system, pytest.mark.timeout(600)]


class Project(NamedTuple):
    """``tools`` has what each command prints. ``adds`` is how each agent adds `pad`, which ``new_test`` needs."""

    files: dict
    install: str
    tools: dict
    adds: dict
    new_test: tuple
    formatted: tuple
    lock_fits: str


UV = Project(
    files={
        "pyproject.toml": '[project]\nname = "atlas"\nversion = "1"\nrequires-python = ">=3.11"\ndependencies = []\n'
        '[dependency-groups]\ndev = ["pytest", "ruff"]\n[tool.uv]\nenvironments = ["sys_platform == \'linux\'"]\n'
        'no-index = true\nfind-links = ["SOURCE/wheels/"]\n',
        "test_sum.py": "def test_sum():\n    assert sum([1,1]) == 2\n",
    },
    install="uv lock",
    tools={
        "uv run pytest test_sum.py": "1 passed",
        "uv run ruff check": "All checks passed",
        "uv run ruff format": "1 file reformatted",
    },
    adds={"claude": "uv add pad", "codex": """sed -i 's/^dependencies = ../dependencies = ["pad"]/' pyproject.toml"""},
    new_test=("test_pad.py", "import pad\n\n\ndef test_pad():\n    assert pad.WIDTH == 4\n"),
    formatted=("test_sum.py", "[1, 1]"),
    lock_fits="uv lock --check && grep pad-1.0.0 uv.lock",
)
NPM = Project(
    files={
        "package.json": json.dumps(
            {
                "name": "atlas",
                "scripts": {"test": "node --test", "lint": "biome lint", "format": "biome format --write"},
            }
        ),
        ".npmrc": "registry=SOURCE\naudit=false\nupdate-notifier=false\n",
        "sum.test.js": 'require("node:assert").equal(1+1, 2);\n',
    },
    install="npm install",
    tools={
        "npm test -- sum.test.js": "pass 1",
        "npm run lint -- sum.test.js": "Checked 1 file",
        "npm run format -- sum.test.js": "Fixed 1 file",
    },
    adds={"claude": "npm install pad", "codex": "npm pkg set dependencies.pad=^1.0.0"},
    new_test=("pad.test.js", 'require("node:assert").equal(require("pad").WIDTH, 4);\n'),
    formatted=("sum.test.js", "1 + 1"),
    lock_fits="npm ci && grep node_modules/pad package-lock.json",
)


@pytest.fixture
def root():
    """Codex may write to temporary folders, so a home there would hide that it cannot write its caches."""
    with tempfile.TemporaryDirectory(dir=REAL_HOME, prefix="swoosh-agents-", ignore_cleanup_errors=True) as folder:
        yield Path(folder)


@pytest.mark.parametrize("name", ["claude", "codex"], indirect=True)
@pytest.mark.parametrize("project", [UV, NPM], ids=["uv", "npm"])
@pytest.mark.parametrize("option", ["", "--allow-commands"], ids=["default", "any"])
async def test_it_runs_the_projects_tools_and_adds_a_dependency(name, project, option, model, root, monkeypatch):
    monkeypatch.delenv("TMPDIR")
    monkeypatch.delenv("npm_config_offline")
    monkeypatch.setenv("PATH", f"{os.environ['PATH']}:{max(TOOLS.glob('biome-*/node_modules/.bin'))}")
    other = "perl -e 'print 6 * 707'"
    add = project.adds["claude" if option else name]
    commands = (*project.tools, "git mv old.txt new.txt", other, add, next(iter(project.tools)))
    script = Script([*(runs(name, each) for each in commands), writes(name, *project.new_test)])
    model.decide = lambda _: script
    common = {"PLAN.md": "- [ ] Use pad\n", "old.txt": "old\n", ".gitignore": ".venv\nnode_modules\n__pycache__\n"}
    (top := root / "atlas").mkdir()
    async with served(package_source(root / "packages")) as source:
        for file, text in (project.files | common).items():
            (top / file).write_text(text.replace("SOURCE", source))
        await sh(top, f"{project.install} && git init -q -b main && git add . && git commit -qm Begin")
        options = f"--port {find_free_port()} --count 1 --approvals 0 --tries 1 --until-done {option}"
        print(said := await sh(top, f"exec swoosh up --tasks PLAN.md --agent {name} {options}"))
        await sh(top, f"git merge swoosh/merged && {project.lock_fits} && test -f new.txt")
    for command, answer in zip(commands, model.answers, strict=False):
        assert project.tools.get(command, "") in answer, command
    assert project.formatted[1] in (top / project.formatted[0]).read_text()
    is_denied = name == "claude" and not option
    assert ("4242" not in model.answers[commands.index(other)]) == is_denied == (f"`{other}`. Allow them" in said)
    assert f"{name} is paid for by" in said and "sandbox: strict" in said
