"""Which remote, which token for which host, and that the token reaches git but no agent."""

import os
import subprocess
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from cluster.agents.forges.discovery import GitRemote, connect_to_forge, find_forge_remote, verify_token_permissions
from cluster.agents.forges.interface import TokenLacksPermission
from cluster.agents.forges.registry import TOKEN_VARIABLES
from cluster.agents.forges.ssh_aliases import find_forge_behind_alias
from cluster.agents.forges.tokens import ForgeTokenMissing, HostChosenBy, TokenFinder
from cluster.agents.git.remote import RemoteAccessRefused
from cluster.agents.interfaces import SandboxMode
from cluster.agents.local.forge_use import ForgeConnector, ForgeOptions, set_up_forge_token
from cluster.cli.common.queries import iter_project_rows
from cluster.git.command import Git, GitError
from cluster.git.credentials import FORGE_CREDENTIALS, ForgeCredentials, GitLogin
from cluster.helper.helper import ForgeAccess, Helper, HelperSettings, _SharedStreamBoard
from cluster.local_cluster.files import get_forge_settings_path
from cluster.runtime import system
from cluster.runtime.clock import ManualClock, SystemClock
from swoosh.state import Delivery, ForgeKind
from tests.helpers.agents.workspaces import attempt_to, inside, user
from tests.helpers.needs import needs
from tests.helpers.standins.forge_servers.github import GitHubServer
from tests.helpers.standins.forge_servers.gitlab import GitLabServer
from tests.helpers.standins.scripted_claude import script
from tests.helpers.standins.scripted_transport import Script, client

__all__ = ["user"]
GITHUB, GITLAB, GITEA = ForgeKind
USER, PROJECT = HostChosenBy
TOKEN = "a-token-0123456789abcdef"
CLOCK = SystemClock()


@pytest.fixture(autouse=True)
def programs(monkeypatch, tmp_path):
    """A process that holds nothing yet, and a folder on its PATH whose `gh` and `glab` have no login."""
    for name in ForgeCredentials.__slots__:
        monkeypatch.setattr(FORGE_CREDENTIALS, name, getattr(ForgeCredentials(), name))
    monkeypatch.setattr(system, "forbid_memory_dumps", lambda: None)
    for name in (*TOKEN_VARIABLES, "GH_HOST", "GITLAB_HOST", "GL_HOST", "GITLAB_URI", "GITEA_HOST", "FORGEJO_HOST"):
        monkeypatch.delenv(name, raising=False)
    for name in ("gh", "glab"):
        script(tmp_path / "bin" / name, "exit 1")
    monkeypatch.setenv("PATH", f"{tmp_path / 'bin'}:{os.environ['PATH']}")
    return tmp_path / "bin"


async def origin_of_token(kind, host, named_by=USER, file=None):
    try:
        return (await TokenFinder(file, CLOCK).find_token(kind, host, named_by)).origin
    except ForgeTokenMissing:
        return None


@pytest.mark.parametrize(
    ("variable", "host_variable", "kind", "host", "named_by", "is_used"),
    [
        ("GH_TOKEN", None, GITHUB, "github.com", PROJECT, True),
        ("GITHUB_TOKEN", None, GITHUB, "team.ghe.com", USER, True),
        ("GITHUB_TOKEN", None, GITHUB, "other.ghe.com", PROJECT, False),
        ("GH_TOKEN", None, GITHUB, "git.example", USER, False),
        ("GH_TOKEN", None, GITEA, "git.example", USER, False),
        ("GH_ENTERPRISE_TOKEN", None, GITHUB, "github.com", USER, False),
        ("GH_ENTERPRISE_TOKEN", None, GITHUB, "git.example", USER, True),
        ("GH_ENTERPRISE_TOKEN", None, GITHUB, "git.example", PROJECT, False),
        ("GH_ENTERPRISE_TOKEN", "GH_HOST=git.example", GITHUB, "git.example", PROJECT, True),
        ("GH_ENTERPRISE_TOKEN", "GH_HOST=git.example", GITHUB, "other.example", USER, False),
        ("GITLAB_TOKEN", None, GITLAB, "gitlab.com", PROJECT, True),
        ("GITLAB_TOKEN", None, GITLAB, "git.example", USER, False),
        ("GITLAB_TOKEN", "GITLAB_HOST=https://Git.example/", GITLAB, "git.example", USER, True),
        ("GITLAB_TOKEN", "GITLAB_HOST=git.example", GITLAB, "gitlab.com", USER, False),
        ("FORGEJO_TOKEN", None, GITEA, "git.example", USER, True),
        ("GITEA_TOKEN", None, GITEA, "git.example", PROJECT, False),
        ("GITEA_TOKEN", "GITEA_HOST=git.example:3000", GITEA, "git.example:3000", PROJECT, True),
    ],
)
async def test_a_variable_is_only_for_its_hosts(monkeypatch, variable, host_variable, kind, host, named_by, is_used):
    monkeypatch.setenv(variable, TOKEN)
    if host_variable:
        monkeypatch.setenv(*host_variable.split("="))
    assert await origin_of_token(kind, host, named_by) == (variable if is_used else None)


async def test_a_login_is_only_for_its_host(monkeypatch, programs):
    """As the real programs do, these print a variable or a global token for any host."""
    script(programs / "gh", f'test "$4" = git.example && echo {TOKEN} || printenv GH_ENTERPRISE_TOKEN')
    script(programs / "glab", f'test "$5" = git.example && echo {TOKEN} || echo the-global-token')
    monkeypatch.setenv("GH_ENTERPRISE_TOKEN", "for-a-third-host")
    for kind, program in ((GITHUB, "gh"), (GITLAB, "glab")):
        assert await origin_of_token(kind, "git.example", PROJECT) == f"the login of {program}"
        assert await origin_of_token(kind, "other.example", PROJECT) is None


async def test_a_browser_login_of_glab_is_renewed(programs, tmp_path):
    """As in glab 1.91, `config get` prints an expired token, and `api` takes no host with a port."""
    stored = tmp_path / "stored"
    stored.write_text("expired")
    script(
        programs / "glab",
        f"""case "$*" in
            "config get token --host git.example:8443") cat {stored};;
            "config get is_oauth2 --host git.example:8443") echo true;;
            "auth status --hostname git.example:8443") echo {TOKEN} > {stored};;
        esac""",
    )
    assert (await TokenFinder(None, CLOCK).find_token(GITLAB, "git.example:8443", USER)).value == TOKEN


async def test_git_reads_the_token_again_when_the_remote_refuses_it(user, programs):
    file = user.home_folder / "token"
    asked = user.home_folder / "asked"
    user.sh(f"git remote add origin https://git.example/team/atlas.git; echo revoked > {file}")
    remote = GitRemote(user.top / ".git", "origin")
    await connect_to_forge(remote, GITEA, None, TokenFinder(file, CLOCK), USER, CLOCK)
    server = f'echo "$SWOOSH_GIT_CREDENTIAL" | tail -n 1 >> {asked}; grep -q {TOKEN} {asked} && exec git-upload-pack .'
    script(programs / "server", f"{server}; echo 'Authentication failed' >&2; exit 1")
    user.sh(f"git remote set-url origin .; git config remote.origin.uploadpack {programs / 'server'}")
    with pytest.raises(RemoteAccessRefused):
        await remote.branches.find_default_branch()
    file.write_text(TOKEN)
    assert await remote.branches.find_default_branch() == "main"
    assert asked.read_text().split() == ["password=revoked", "password=revoked", f"password={TOKEN}"]


SSH_SETTINGS = """
Host github-* github.com-work
    HostName ssh.github.com
Host gitlab.com git.example git.example-work
    HostName gateway.example
Host lab
    HostName git.example
"""


@needs("ssh")
@pytest.mark.parametrize(
    ("host", "answering", "site"),
    [
        ("github-work", None, "github.com"),  # cli/cli#6455, and #4938
        ("github.com-work", None, "github.com"),
        ("gitlab.com", None, "gitlab.com"),
        ("lab", "git.example", "git.example"),
        ("git.example", "git.example", "git.example"),  # cli/cli#5168
        ("git.example-work", "gateway.example", "gateway.example"),
    ],
)
async def test_an_ssh_alias_leads_to_its_forge(user, monkeypatch, host, answering, site):
    async def is_there(address, _send):
        return address.host == answering

    monkeypatch.setattr("cluster.agents.forges.probing._responds_as_forge", is_there)
    monkeypatch.delenv("GIT_SSH_COMMAND", raising=False)
    (user.home_folder / "ssh").write_text(SSH_SETTINGS)
    user.sh("git config core.sshCommand 'ssh -F ~/ssh'")
    found = await find_forge_behind_alias(f"git@{host}:team/atlas.git", None, None, Git(user.top), CLOCK)
    assert found.url == f"https://{site}/team/atlas"


async def test_a_token_file_is_read_again_and_goes_to_no_host_that_only_a_project_names(tmp_path):
    file = tmp_path / "token"
    tokens = TokenFinder(file, CLOCK)
    for text, why in (("\n", "is empty"), ("user: ada\ntoken: 1\n", "more than a token")):
        file.write_text(text)
        with pytest.raises(ForgeTokenMissing, match=why):
            await tokens.find_token(GITEA, "git.example", USER)
    file.write_text(f"{TOKEN}\n")
    assert (await tokens.find_token(GITEA, "git.example", USER)).value == TOKEN
    with pytest.raises(ForgeTokenMissing, match="--forge-api"):
        await tokens.find_token(GITEA, "git.example", PROJECT)


async def test_a_project_cannot_have_a_token_sent_over_plain_http(user, monkeypatch):
    monkeypatch.setenv("GITEA_TOKEN", TOKEN)
    monkeypatch.setenv("GITEA_HOST", "git.example")
    user.sh("git remote add origin http://git.example/team/atlas.git")
    with pytest.raises(ForgeTokenMissing, match="plain http"):
        await connect_to_forge(
            GitRemote(user.top / ".git", "origin"), GITEA, None, TokenFinder(None, CLOCK), PROJECT, CLOCK
        )


async def test_a_helper_for_all_projects_sends_nothing_to_a_host_that_a_project_names(user):
    user.sh(f"git remote add origin https://team.ghe.com/team/atlas.git; echo {TOKEN} > ~/token")
    access = ForgeAccess(TokenFinder(user.home_folder / "token", CLOCK))
    asked = client(Script())
    helper = Helper(asked, iter_project_rows, HelperSettings(forge=access), CLOCK, print)
    with pytest.raises(ForgeTokenMissing, match="only a project names"):
        await helper._prepare_drivers(_SharedStreamBoard(asked, "atlas", print), await user.home())


@pytest.mark.parametrize(("make", "variable"), [(GitHubServer, "GH_ENTERPRISE_TOKEN"), (GitLabServer, "GITLAB_TOKEN")])
async def test_an_enterprise_host_is_recognized_and_the_rights_are_checked(user, monkeypatch, make, variable):
    server = make()
    async with server.served():
        user.sh(f"git remote add origin {server.remote}")
        monkeypatch.setenv("GITLAB_HOST", server.site)

        async def rights_of(person):
            monkeypatch.setenv(variable, server.tokens[person])
            remote = GitRemote(user.top / ".git", "origin")
            return await verify_token_permissions(
                await connect_to_forge(remote, None, None, TokenFinder(None, CLOCK), USER, CLOCK)
            )

        assert (await rights_of("ada")).user == "ada"
        with pytest.raises(TokenLacksPermission, match=f"{variable} belongs to eve"):
            await rights_of("eve")
    assert server.writes == []


async def test_the_remote_is_the_shared_one_or_that_of_the_base_or_origin(user):
    async def found(shared=""):
        return (await find_forge_remote(user.top / ".git", shared, "main")).name

    with pytest.raises(GitError, match="has no remote"):
        await found()
    user.sh("git remote add work a")
    assert await found() == "work"
    user.sh("git remote add mirror b")
    with pytest.raises(GitError, match="mirror, work"):
        await found()
    user.sh("git remote add origin c")
    assert await found() == "origin"
    user.sh("git config branch.main.remote work")
    assert (await found(), await found("mirror")) == ("work", "mirror")


@pytest.mark.parametrize(
    ("url", "api", "helper", "uses_token"),
    [
        ("https://git.example/team/atlas.git", None, "", True),
        ("https://git.example/team/atlas.git", None, "!echo username=ada; echo password=own; true", False),
        ("https://git.example/team/atlas.git", None, "!echo username=codespace; echo password=$HIDDEN; true", True),
        ("https://ada:own@git.example/team/atlas.git", None, "", False),
        ("git@git.example:team/atlas.git", None, "", False),
        ("https://mirror.example/team/atlas.git", "https://git.example/api/v1", "", False),
    ],
)
async def test_git_gets_the_token_only_if_it_has_no_credentials(user, monkeypatch, url, api, helper, uses_token):
    monkeypatch.setenv("GITEA_TOKEN", TOKEN)
    user.sh(f"git remote add origin {url}; git config credential.helper '{helper}'")
    connection = await connect_to_forge(
        GitRemote(user.top / ".git", "origin"), GITEA, api, TokenFinder(None, CLOCK), USER, CLOCK
    )
    assert connection.git_uses_token is uses_token


def test_git_gives_the_token_to_its_host_alone_and_stores_it_nowhere(user):
    user.sh("git config --global credential.helper store")
    FORGE_CREDENTIALS.logins[user.top / ".git"] = GitLogin("https://git.example/team/atlas.git", "oauth2", TOKEN)
    assert (
        FORGE_CREDENTIALS.build_git_login_options(user.top, "commit")
        == FORGE_CREDENTIALS.build_git_login_options(user.folder, "push")
        == ((), {})
    )
    options, variables = FORGE_CREDENTIALS.build_git_login_options(user.top, "push")

    def credential(action, text):
        environment = os.environ | variables | {"GIT_TERMINAL_PROMPT": "0", "GIT_ASKPASS": ""}
        words = ("git", *options, "credential", action)
        return subprocess.run(words, input=text, env=environment, capture_output=True, text=True, check=False).stdout

    assert TOKEN not in " ".join(options)
    filled = credential("fill", "url=https://git.example/team/atlas.git\n")
    assert f"password={TOKEN}" in filled
    assert credential("fill", "url=https://other.example/\n") == credential("fill", "url=http://git.example/\n") == ""
    credential("approve", filled)
    assert not (user.home_folder / ".git-credentials").exists()


async def test_a_clone_remembers_its_token_file_for_this_forge_only(user):
    user.sh(f"git remote add origin https://git.example/team/atlas.git; echo {TOKEN} > ~/token")
    home = await user.home()
    await ForgeConnector(home, ForgeOptions(token_file=user.home_folder / "token"), CLOCK).connect_if_required(
        Delivery("gitea")
    )
    assert TOKEN not in get_forge_settings_path(home).read_text()
    await (later := ForgeConnector(home, ForgeOptions(), CLOCK)).reconnect_if_known()
    assert later.url == "https://git.example/team/atlas"
    user.sh("git remote set-url origin https://other.example/team/atlas.git")
    await (moved := ForgeConnector(home, ForgeOptions(), CLOCK)).reconnect_if_known()
    assert "there is no token for other.example" in str(moved.why_not)


@pytest.mark.slow
async def test_without_the_forge_option_a_command_keeps_its_environment(user, monkeypatch):
    monkeypatch.setenv("GH_TOKEN", TOKEN)
    user.sh("git remote add origin https://github.com/team/atlas.git")
    await set_up_forge_token(await user.home(), CLOCK)
    await ForgeConnector(await user.home(), ForgeOptions(), CLOCK).connect_if_required(Delivery("github", reopens=True))
    assert inside(await user.open(), "printenv GH_TOKEN") == TOKEN


@needs("bwrap")
@pytest.mark.parametrize("mode", SandboxMode)
async def test_an_agent_that_looks_for_the_token_does_not_find_it(user, monkeypatch, mode):
    for name in ("GITEA_TOKEN", "MY_OWN_NAME"):
        monkeypatch.setenv(name, TOKEN)
    user.sh(
        f"git remote add origin https://ada:{TOKEN}@git.example/team/atlas.git;"
        "mkdir -p ~/.config/gh ~/.config/glab-cli;"
        f"git config http.extraHeader 'Authorization: token {TOKEN}';"
        f"git config --global url.https://{TOKEN}@git.example/.insteadOf work:;"
        f"echo {TOKEN} | tee ~/token ~/.config/gh/hosts.yml ~/.config/glab-cli/config.yml ~/.git-credentials;"
        "echo machine packages.example > ~/.netrc"
    )
    options = ForgeOptions(token_file=user.home_folder / "token")
    await ForgeConnector(await user.home(), options, CLOCK).connect_if_required(Delivery("gitea"))
    workspace = await user.open(mode)
    assert TOKEN not in inside(workspace, "env; cat .git/config")
    assert inside(workspace, "git remote get-url origin") == "https://git.example/team/atlas.git"
    found = attempt_to(workspace, f"grep -rl {TOKEN} {user.folder}").stdout.splitlines()
    assert len(found) == (6 if mode is SandboxMode.OFF else 0), found
    if mode is SandboxMode.STRICT:
        user.sh("git config swoosh.privateDependencies true")
        workspace = await user.open(mode)
        assert not attempt_to(workspace, f"env | grep {TOKEN}").stdout
        assert not attempt_to(workspace, f"grep -rl {TOKEN} {user.folder}").stdout
        assert inside(workspace, "cat ~/.netrc; git config user.name").splitlines() == [
            "machine packages.example",
            "Pat",
        ]


async def test_the_expensive_check_is_repeated_only_daily_for_a_new_token_and_after_a_failure(user, monkeypatch):
    server = GitHubServer()
    remote = AsyncMock()
    trial_push = AsyncMock()
    monkeypatch.setattr("cluster.agents.forges.discovery.check_push_access", trial_push)
    clock = ManualClock()
    connector = ForgeConnector(await user.home(), ForgeOptions(), clock)
    connector.connection = SimpleNamespace(forge=server.client(), remote=remote)

    async def is_checked_fully():
        trial_push.reset_mock()
        server.requests.clear()
        await connector.recheck_forge_access("main")
        assert trial_push.called == ("/pulls" in str(server.requests))
        return trial_push.called

    assert await is_checked_fully()
    assert not await is_checked_fully()
    clock.advance(24 * 3600)
    assert await is_checked_fully()
    connector.connection.forge.token_changes += 1
    assert await is_checked_fully()
    assert not await is_checked_fully()
    remote.branches.read_recent_branch_tip.side_effect = GitError("the remote is down")
    assert await is_checked_fully()
