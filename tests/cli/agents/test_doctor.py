"""``swoosh doctor`` on a machine whose programs are scripts."""

import json
import shutil
import socket

import pytest

from cluster.agents.adapters.registry import ADAPTERS_BY_NAME
from cluster.agents.local import doctor
from cluster.git.command import GitError
from cluster.local_cluster import node_ports
from cluster.local_cluster.home import ClusterMembershipFile, RepositoryHome, find_repository_home
from swoosh.client import Key
from tests.helpers.agents.workspaces import User
from tests.helpers.common.gits import Repository
from tests.helpers.node.terminal import swoosh, typed

SECRET = "a-key-that-nobody-may-see"
LOGINS = {
    "claude": ('{"loggedIn": false}', f'{{"loggedIn": true, "key": "{SECRET}"}}'),
    "codex": ("Not logged in", f"Logged in using an API key - {SECRET}"),
    "opencode": ("└  0 credentials", "└  0 credentials\n└  10 environment variables"),
}
"""What each prints without and with a login."""


class Machine(User):
    def __init__(self, folder, monkeypatch):
        super().__init__(folder, monkeypatch)
        self.bin = folder / "bin"
        self.bin.mkdir()
        (self.bin / "git").symlink_to(shutil.which("git"))
        monkeypatch.setenv("PATH", str(self.bin))
        for name in (
            name for agent in ADAPTERS_BY_NAME.values() for name in (*agent.login_probe.variables, "GEMINI_CLI_HOME")
        ):
            monkeypatch.delenv(name, raising=False)

    def install(self, name, script):
        (self.bin / name).unlink(missing_ok=True)
        (self.bin / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.bin / name).chmod(0o755)

    def agent(self, name, status=""):
        self.install(name, f"""if [ "$1" = --version ]; then echo 1.2.3; else echo '{status}'; fi""")

    def examined(self):
        return read(swoosh("doctor", self.top, "-o", "json"))


def read(done):
    assert SECRET not in done.output
    found = {each["topic"]: f"{each['level']}: {each['text']}" for each in json.loads(done.stdout)}
    assert done.exit_code == any(text.startswith("problem") for text in found.values())
    return found


@pytest.fixture
def machine(tmp_path, monkeypatch):
    monkeypatch.setattr(doctor, "is_port_in_use", lambda _: False)
    monkeypatch.setattr(doctor.resources, "describe_disk_shortage", lambda _: None)
    return Machine(tmp_path, monkeypatch)


def test_a_bare_machine_is_told_what_to_install(machine, monkeypatch):
    assert machine.examined()["sandbox"].startswith("warning: it is off")
    monkeypatch.delenv("SWOOSH_SANDBOX")
    found = machine.examined()
    assert found["git"].startswith("ok: version 2.") and found["repository"] == f"ok: {machine.top}"
    assert found["agents"].startswith("problem") and "npm install -g @openai/codex`" in found["agents"]
    assert found["sandbox"].startswith("problem") and "apt install bubblewrap" in found["sandbox"]


@pytest.mark.parametrize(("script", "said"), [("echo git version 2.9.5", "2.9.5 is too old"), ("exit 1", "not start")])
def test_an_unfit_git_is_a_problem(machine, script, said):
    machine.install("git", script)
    found = machine.examined()["git"]
    assert found.startswith("problem") and said in found and "install git 2.34 or newer" in found
    for command in (("dev", "--sample"), ("up", machine.top)):
        done = swoosh(*command)
        assert done.exit_code == 1 and found.removeprefix("problem: ") in " ".join(done.stderr.split())


async def test_any_command_names_a_git_that_is_too_old_to_find_the_repository(machine):
    script = 'case $* in *version) echo git version 2.30.1;; *) printf -- "--path-format=absolute\n.git\nfalse"; esac'
    machine.install("git", script)
    with pytest.raises(GitError, match=r"2\.30\.1 is too old"):
        await find_repository_home(machine.top)


def test_logins_are_found_and_never_shown(machine):
    for name, (without, _) in LOGINS.items():
        machine.agent(name, without)
    machine.agent("gemini")
    found = machine.examined()
    assert found["agents"].startswith("problem: none of the installed")
    assert all(
        found[name].startswith("warning") and agent.login in found[name] for name, agent in ADAPTERS_BY_NAME.items()
    )

    for name, (_, status) in LOGINS.items():
        machine.agent(name, status)
    (machine.home_folder / ".gemini").mkdir(exist_ok=True)
    (machine.home_folder / ".gemini" / "oauth_creds.json").write_text(SECRET)
    found = machine.examined()
    assert all(
        found[name].startswith("ok") and "1.2.3 (SWOOSH was tested with" in found[name] for name in ADAPTERS_BY_NAME
    )


def test_one_ready_agent_is_enough(machine, monkeypatch):
    monkeypatch.setenv("CODEX_API_KEY", SECRET)
    machine.agent("codex", "Not logged in")
    machine.install("claude", "echo native binary not installed; exit 126")
    found = machine.examined()
    assert found["claude"].startswith("warning: Claude Code does not start (native binary not installed)")
    assert not any(text.startswith("problem") for text in found.values())


def test_a_taken_port_of_the_own_cluster_is_named(machine, monkeypatch):
    monkeypatch.setattr(doctor, "is_port_in_use", node_ports.is_port_in_use)
    home = RepositoryHome(machine.top, machine.top / ".git" / "swoosh")
    with socket.create_server(("127.0.0.1", 0)) as other:
        address = f"127.0.0.1:{other.getsockname()[1]}"
        home.store_cluster_membership(ClusterMembershipFile((f"http://{address}",), "default"), Key.generate())
        (home.folder / "cluster").mkdir()
        node = {"id": "node-1", "http": f"http://{address}", "peer": address, "config": "swoosh.toml"}
        (home.folder / "cluster" / "cluster.json").write_text(json.dumps({"cluster_id": "c", "nodes": [node]}))
        assert "`swoosh up` will choose another one" in machine.examined()["cluster"]
        (home.folder / "listen").write_text("127.0.0.1")
        assert f"problem: another program uses its port {other.getsockname()[1]}" in machine.examined()["cluster"]
    (home.folder / "cluster" / "cluster.json").write_text("{")
    assert "cannot be read" in machine.examined()["cluster"]


async def test_a_joined_cluster_is_asked(machine, operator):
    operator.node.begins("default")
    RepositoryHome(machine.top, machine.top / ".git" / "swoosh").store_cluster_membership(
        ClusterMembershipFile((operator.url,), "default"), Key.generate()
    )
    assert read(await typed("doctor", machine.top, "-o", "json"))["cluster"] == f"ok: it answers at {operator.url}"


def test_the_check_is_shown_but_not_run(machine):
    assert machine.examined()["check"].startswith("warning: SWOOSH found no test command")
    (machine.bin / "sh").symlink_to("/bin/sh")
    machine.sh(r"printf 'test:\n\tfalse\n' >Makefile; git add .; git commit -qm Test")
    assert machine.examined()["check"].startswith("ok: `make test`, found in Makefile")


async def test_a_package_that_the_check_may_leave_out_is_a_warning(tmp_path):
    atlas = Repository(tmp_path / "atlas")
    commit = atlas.commit({"Makefile": "test:\n\ttrue\n", "client/package.json": "{", "client/sum.test.js": ""})
    found = await doctor._check_test_command(await find_repository_home(atlas.path), commit)
    assert found.level is doctor.DoctorSeverity.WARNING
    assert "`make test` may leave out the tests in client. " in found.text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "file", "text", "level"),
    [
        ("claude", ".claude/settings.json", '{"env": {"CLAUDE_CODE_USE_VERTEX": "1"}}', "ok"),
        ("claude", ".claude/settings.json", '{"apiKeyHelper": "print-token"}', "ok"),
        ("codex", ".codex/config.toml", 'model_provider = "a"\nmodel_providers.a.env_key = "GATEWAY_KEY"', "ok"),
        ("codex", ".codex/config.toml", 'model_provider = "a"\nmodel_providers.a.env_key = "UNSET_KEY"', "warning"),
        ("gemini", ".gemini/settings.json", '{"security": {"auth": {"selectedType": "vertex-ai"}}}', "ok"),
        ("opencode", ".config/opencode/opencode.json", '{"model": "amazon-bedrock/large"}', "ok"),
    ],
)
def test_a_login_through_a_cloud_or_a_gateway_counts(machine, monkeypatch, name, file, text, level):
    monkeypatch.setenv("GATEWAY_KEY", SECRET)
    machine.agent(name, "Not logged in")
    (machine.home_folder / file).parent.mkdir(parents=True, exist_ok=True)
    (machine.home_folder / file).write_text(text)
    assert machine.examined()[name].startswith(level)
