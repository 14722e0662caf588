"""With real package managers and no --check or --setup, `swoosh up` merges good work and refuses broken work."""

import shlex
from collections import Counter
from contextlib import asynccontextmanager

import pytest
from aiohttp import web

from chaos.live import find_free_port
from cluster.agents.workspace.setup import SETUP_CACHE_HIT_NOTE
from tests.ecosystems.projects import PROJECTS
from tests.helpers.common.web import served
from tests.helpers.standins import scripted_claude
from tests.real_agents.package_source import package_source

pytestmark = [pytest.mark.system, pytest.mark.timeout(1_200)]

IN_CI = {("uv", "add")}
CASES = [
    pytest.param(name, how, marks=[] if (name, how) in IN_CI else [pytest.mark.extended])
    for name in PROJECTS
    for how in ("edit", "add")
    if how == "add" or PROJECTS[name].dependency
]
NOT_BY_TOOLS = {"atlas", "bin", ".claude", ".gitconfig", ".config", ".cache", "swoosh-workspaces", ".rustup"}
"""What may be in the home folder. pip asks rustc for its version, at which rustup makes its folder."""


@asynccontextmanager
async def begun(user, project, tmp_path, tasks):
    """Commit the project, with no .gitignore and a plan of {id: script}. Yields how often each file is fetched."""
    user.needs(project.program)
    downloads = Counter()

    @web.middleware
    async def count(request, handler):
        if request.method == "GET" and request.path.endswith((".whl", ".tgz")):
            downloads[request.path] += 1
        return await handler(request)

    source = package_source(tmp_path / "packages")
    source.middlewares.append(count)
    work = "".join(f"{name}) {script} ;;\n" for name, script in tasks.items())
    scripted_claude.install(user.bin, work=f'case "$SWOOSH_TASK_ID" in\n{work}esac >&2; echo Done.')
    async with served(source) as address:
        plan = "".join(f"- [ ] Do {name} {{#{name}}}\n" for name in tasks)
        for name, text in {**project.files, "PLAN.md": plan}.items():
            (user.top / name).parent.mkdir(parents=True, exist_ok=True)
            (user.top / name).write_text(text.replace("SOURCE", address))
        await user.sh(
            f"(export HOME=$HOME/bin; {project.lock}); rm -rf .venv node_modules;"
            "git init -q -b main; git add .; git commit -qm Begin"
        )
        downloads.clear()
        yield downloads


async def up(user, options):
    """The tasks that are merged after the README's command, and what that has said."""
    said = await user.sh(
        f"swoosh up --tasks PLAN.md --agent claude --until-done --port {find_free_port()} {options} || true"
    )
    print(said)
    merged = await user.sh("git log --first-parent --format='%(trailers:key=Task,valueonly)' swoosh/merged")
    return set(merged.split()), said


@pytest.mark.parametrize(("name", "how"), CASES)
async def test_good_work_is_merged_and_broken_work_is_not(user, tmp_path, name, how):
    project = PROJECTS[name]
    tasks = {
        "good": f"{project.check} && echo >>{project.code}",
        "broken": f"sed -i s/4/5/ {project.code}",
    }
    if added := project.dependency:
        file, text = added.test
        tasks["good"] += f" && {added.edit if how == 'edit' else added.add} && printf %s {shlex.quote(text)} >{file}"
    async with begun(user, project, tmp_path, tasks):
        merged, said = await up(user, "--count 1 --tries 1")
        assert merged == {"good"}
        assert "Warning" not in said and "gives broken back" in said
        logs = user.top / ".git" / "swoosh" / "logs"
        assert (SETUP_CACHE_HIT_NOTE in (logs / "good.1.setup.log").read_text()) == project.is_kept

        await user.sh("swoosh clean --yes")
        assert {each.name for each in user.home.iterdir()} <= NOT_BY_TOOLS
        left = await user.sh("cd; find . -type f -not -path './atlas/*' -not -path './bin/*' -size +64k")
        assert not left

        changed = set((await user.sh("git diff --name-only main swoosh/merged")).split())
        committed = (await user.sh("git ls-files")).split()
        assert changed - set(committed) == ({added.test[0]} if added else set())
        if added:
            await user.sh(f"git merge -q swoosh/merged; {added.lock_fits}")


@pytest.mark.extended
@pytest.mark.parametrize("name", ["uv", "npm", "pnpm"])
async def test_packages_are_downloaded_once_for_twelve_tasks(user, tmp_path, name):
    project = PROJECTS[name]
    tasks = {f"task-{number}": f"echo >{number}.txt" for number in range(12)}
    async with begun(user, project, tmp_path, tasks) as downloads:
        merged, _ = await up(user, "--count 3")
    assert merged == tasks.keys()
    assert set(downloads.values()) == {1}, downloads
    runs = [
        log.name for log in user.top.glob(".git/swoosh/logs/*.setup.log") if SETUP_CACHE_HIT_NOTE not in log.read_text()
    ]
    assert runs == ["trial.1.setup.log"]
