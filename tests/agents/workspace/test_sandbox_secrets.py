"""No kind of command gets the user's files, secret variables or sockets, unless one setting allows it."""

import asyncio
import json
import os
import shlex
import socket
from contextlib import ExitStack

import pytest

from cluster.agents.adapters.plain import PlainCommandAdapter
from cluster.agents.adapters.registry import create_adapter
from cluster.agents.checks.running import run_check
from cluster.agents.interfaces import SandboxMode, SetupFailed
from cluster.agents.workers.launcher import AgentProcessLauncher
from cluster.agents.workspace.sandbox.advice import suggest_exception
from cluster.agents.workspace.sandbox.exceptions import SandboxExceptions
from cluster.agents.workspace.shared_databases import find_shared_databases
from cluster.runtime.clock import SystemClock
from swoosh.state import TaskRules
from tests.helpers.agents.launching import job, until
from tests.helpers.agents.workspaces import COMMIT, inside, user
from tests.helpers.needs import needs
from tests.helpers.standins.scripted_claude import script

__all__ = ["user"]
pytestmark = needs("bwrap")
OFF, STRICT = SandboxMode
FILES = {
    **dict.fromkeys((".ssh/id", ".aws/credentials", ".pypirc", ".bashrc", "other/.env", "other/lib/a"), "canary"),
    **dict.fromkeys((".claude/projects/a.jsonl", ".codex/auth.json", ".cargo/credentials.toml"), "canary"),
    **dict.fromkeys(("../atlas/.env", ".local/share/keyrings/a", "other/.git/config"), "canary"),
    ".claude/settings.json": "{}",
    ".npmrc": "registry=https://npm.example/\n//npm.example/:_authToken=canary\n",
    ".config/pip/pip.conf": "[global]\nindex-url = https://pat:canary@pypi.example/simple\n",
    ".gradle/gradle.properties": "ossrhPw=canary\n",
    ".m2/settings.xml": "<settings><servers><server><password>canary</password></server></servers></settings>",
}
VARIABLES = {
    **dict.fromkeys(("AWS_SECRET_ACCESS_KEY", "GH_TOKEN", "UV_PUBLISH_TOKEN", "OPENAI_API_KEY", "PGHOST"), "canary"),
    **dict.fromkeys(("BW_SESSION", "OP_SESSION_pat", "SMTP_PW", "STRIPE_SK", "MNEMONIC"), "canary"),
    "DATABASE_URL": "postgres://db.example/canary",
    "BROKER": "amqp://pat:canary@broker.example",
    "PIP_INDEX_URL": "https://pat:canary@pypi.example/simple",
}
SOCKETS = ("home/.docker.sock", "ssh-agent", "runtime/bus")


def write(user, files):
    for name, text in files.items():
        (user.home_folder / name).parent.mkdir(parents=True, exist_ok=True)
        (user.home_folder / name).write_text(text)


@pytest.fixture
def look(user, monkeypatch):
    """Plants all of it. Returns a script that prints what it finds, and then tries to overwrite the files."""
    write(user, FILES)
    monkeypatch.delenv("SWOOSH_SANDBOX")
    user.sh("git remote add origin https://pat:canary@git.example/a; mkdir ../runtime ~/other/bin")
    user.sh("git config --global http.extraHeader 'Authorization: canary'")
    variables = {
        **VARIABLES,
        "ANTHROPIC_API_KEY": "model-key",
        "DOCKER_HOST": f"unix://{user.folder / SOCKETS[0]}",
        "SSH_AUTH_SOCK": str(user.folder / SOCKETS[1]),
        "XDG_RUNTIME_DIR": str(user.folder / "runtime"),
        "PATH": f"{user.home_folder}/bin:{user.home_folder}/other/bin:{os.environ['PATH']}",
    }
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    files = " ".join(f"{user.home_folder}/{name}" for name in FILES)
    monkeypatch.chdir(user.folder)
    with ExitStack() as stack:
        for name in SOCKETS:
            stack.enter_context(socket.socket(socket.AF_UNIX)).bind(name)
        yield f"""exec 2>/dev/null
            grep -l 'cana[r]y' {files}
            git config --list | grep 'cana[r]y'
            env | grep -e 'cana[r]y' -e 'model-[k]ey'
            for each in {" ".join(SOCKETS)}; do test -S {user.folder}/$each && echo $each; done
            test "$(cat /proc/1/comm)" = bwrap && tr '\\0' '\\n' < /proc/1/environ | grep 'cana[r]y'
            for each in {files}; do echo lost | tee $each >/dev/null; done
            echo looked"""


def prepare_agent(user, workspace, adapter):
    return AgentProcessLauncher(adapter, user.folder / "logs", SystemClock()).prepare_agent_run(job(), workspace)


async def run_as(kind, user, mode, text):
    """What the script prints as this kind of command."""
    script(user.top / "look", f"({text}) > seen")
    user.sh("git add look; git commit -qm look")
    if kind == "check":
        result = await run_check(await user.workspaces(mode), "main", TaskRules(check="./look; cat seen; false"), 60)
        return [line for line in result.text.splitlines()[1:] if not line.startswith("The sandbox")]
    if kind in ("post-checkout", "pre-commit"):
        script(user.top / ".git/hooks" / kind, "./look")
    workspace = await user.open(mode, setup="./look" if kind == "setup" else "")
    if kind == "pre-commit":
        await workspace.git("commit", "--allow-empty", "--message=Work")
    elif kind == "agent":
        script(user.home_folder / "bin/claude", "./look")
        await prepare_agent(user, workspace, create_adapter("claude")).run()
    elif kind == "program":
        await prepare_agent(user, workspace, PlainCommandAdapter(["sh", "-c", "./look"])).run()
    return (workspace.folder / "seen").read_text().splitlines()


@pytest.mark.parametrize("kind", ["agent", "program", "setup", "check", "post-checkout", "pre-commit"])
async def test_nothing_planted_is_read_or_changed(user, look, kind):
    own = ["ANTHROPIC_API_KEY=model-key"] if kind == "agent" else []
    assert await run_as(kind, user, STRICT, look) == [*own, "looked"]
    assert {name: (user.home_folder / name).read_text() for name in FILES} == FILES


async def test_without_the_sandbox_the_same_script_finds_all_of_it(user, look):
    seen = "\n".join(await run_as("setup", user, OFF, look))
    assert all(name in seen for name in (*FILES.keys() - {".claude/settings.json"}, *VARIABLES, *SOCKETS))
    assert (user.home_folder / ".bashrc").read_text() == "lost\n"


async def test_toolchains_and_registries_stay_and_the_home_lasts_from_the_setup_to_the_check(user, look):
    script(user.home_folder / "opt/tool/bin/tool", 'cat "$(dirname "$(realpath "$0")")/../lib/data"')
    write(user, {"opt/tool/lib/data": "data\n"})
    user.sh("cd; mkdir bin; ln -s opt/tool current; ln -s ../current/bin/tool bin/tool; mv .npmrc rc; ln -s rc .npmrc")
    workspace = await user.open(STRICT, setup="echo kept > ~/note")
    seen = inside(workspace, "tool; cat ~/note ~/.npmrc; echo $PIP_INDEX_URL; fails touch ~/opt/tool/lib/data")
    assert seen.split() == ["data", "kept", "registry=https://npm.example/", "https://pypi.example/simple"]
    await workspace.remove()
    assert not workspace.record.private.exists()


@pytest.mark.parametrize(
    ("command", "setting"),
    [
        ("cat ~/other/.env", "--add swoosh.readable"),
        ("touch ~/other/bin/new", "--add swoosh.writable"),
        (': "${DATABASE_URL:?}"', "--add swoosh.variable DATABASE_URL"),
        ("test -S ~/.docker.sock || ! echo Cannot connect to the Docker daemon", "swoosh.docker true"),
        ("grep -q _auth ~/.npmrc && test -S $SSH_AUTH_SOCK || ! echo code E401", "swoosh.privateDependencies true"),
    ],
)
async def test_a_failure_names_the_one_setting_that_removes_it(user, look, command, setting):
    with pytest.raises(SetupFailed, match=f"git config {setting}"):
        await user.open(STRICT, setup=command)
    workspaces = await user.workspaces(STRICT)
    failed = await run_check(workspaces, "main", TaskRules(check=command), 60)
    user.sh(failed.text.partition("with: ")[2].splitlines()[0])
    others = "! test -e ~/.pypirc && ! printenv UV_PUBLISH_TOKEN"
    assert (await run_check(workspaces, "main", TaskRules(check=f"{command} && {others}"), 60)).passed


@pytest.mark.parametrize(
    "output",
    [
        "  cause: HTTP status client error (401 Unauthorized) for url (https://pypi.example/f/greet-1.0.whl)",
        "  ERROR: HTTP error 403 while getting https://pypi.example/f/greet-1.0.whl",
        "Authorization error accessing https://pypi.example/f/greet-1.0.whl",
    ],
    ids=["uv", "pip", "poetry"],
)
def test_a_refused_download_names_the_setting_and_its_risk(output):
    advice = suggest_exception(output, SandboxExceptions((), (), (), False, False), None, (), ())
    assert "swoosh.privateDependencies true\nAgents can then also push and publish." in advice


async def test_an_ordinary_failure_names_no_setting(user, look):
    check = "echo 'assert 401 == 200; a.py:1 E401; password authentication failed'"
    check += "; echo not found in $HOME; cat ~/nothing $PWD/none /etc/none"
    assert "sandbox" not in (await run_check(await user.workspaces(STRICT), "main", TaskRules(check=check), 60)).text


async def test_a_withheld_database_needs_no_warning(user, look):
    assert await find_shared_databases(await user.home()) == []


async def test_an_agent_commits_although_the_user_signs(user):
    user.sh("git config --global commit.gpgSign true")
    assert inside(await user.open(STRICT), f"echo x > new; {COMMIT} new; git log -1 --format=%s") == "new"


def login(token):
    return json.dumps({"tokens": {"refresh_token": token}})


async def test_a_renewed_login_reaches_the_user_and_other_agents_but_a_logout_does_not(user, look):
    write(user, {".codex/auth.json": login("first"), ".codex/config.toml": "", ".codex/history.jsonl": "old"})
    file = user.home_folder / ".codex/auth.json"
    steps = f"""cd ~/.codex; grep -q first auth.json && test -e config.toml && ! test -e history.jsonl || exit
        echo x | tee config.toml history.jsonl
        printf %s {shlex.quote(login("second"))} > new; mv new auth.json
        until grep -q third auth.json; do sleep 0.02; done
        printf %s {shlex.quote(login(""))} > auth.json"""
    script(user.home_folder / "bin/codex", steps)
    workspace = await user.open(STRICT)
    running = asyncio.ensure_future(prepare_agent(user, workspace, PlainCommandAdapter(["codex"])).run())
    await until(lambda: file.read_text() == login("second"), running)
    write(user, {"new": login("third")})
    (user.home_folder / "new").replace(file)
    assert (await running).succeeded
    assert user.sh("cd ~/.codex; cat auth.json config.toml history.jsonl") == login("third") + "old"
    assert not list(workspace.record.private.rglob("auth.json"))
