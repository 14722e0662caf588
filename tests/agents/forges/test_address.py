"""From a remote to its forge: by its form, and by asking the host."""

import pytest

from cluster.agents.forges.address import derive_forge_address
from cluster.agents.forges.interface import ForgeUnusable
from cluster.agents.forges.probing import detect_forge_address
from cluster.agents.forges.registry import FORGES
from cluster.agents.forges.webhooks import WEBHOOK_READERS
from cluster.providers.issue_settings import IssueSettings
from swoosh.state import ForgeKind
from tests.helpers.standins.forge_servers.github import GitHubServer
from tests.helpers.standins.forge_servers.gitlab import GitLabServer
from tests.helpers.standins.forge_servers.server import reply_of

# kind, remote and --forge-api; then the API, the site and the repository.
ADDRESSES = """
github https://github.com/a/b.git  -  https://api.github.com  https://github.com  a/b
github git@github.com:a/b  -  https://api.github.com  https://github.com  a/b
github ssh://git@ssh.github.com:443/a/b.git  -  https://api.github.com  https://github.com  a/b
github https://me:secret@GitHub.com:443/a/b/  -  https://api.github.com  https://github.com  a/b
github acme@acme.ghe.com:a/b.git  -  https://api.acme.ghe.com https://acme.ghe.com a/b
github https://h.test/a/b  -  https://h.test/api/v3  https://h.test  a/b
gitlab git@gitlab.com:a/b/c.git  -  https://gitlab.com/api/v4 https://gitlab.com  a/b/c
gitlab https://h.test/git/a/b/c  https://h.test/git/api/v4/ https://h.test/git/api/v4 https://h.test/git a/b/c
gitlab git@h.test:git/a/b  https://h.test/git/api/v4 https://h.test/git/api/v4 https://h.test/git git/a/b
gitea  http://h.test:3000/x/y/a/b.git  -  http://h.test:3000/x/y/api/v1  http://h.test:3000/x/y a/b
gitea  https://h.test/git/a/b  https://api.test/v1  https://api.test/v1  https://h.test/git  a/b
gitea  ssh://git@h.test:2222/a/b.git  -  https://h.test/api/v1  https://h.test  a/b
gitea  git@[fd00::1]:a/b.git  -  https://[fd00::1]/api/v1 https://[fd00::1]  a/b
"""


@pytest.mark.parametrize("row", [" ".join(line.split()) for line in ADDRESSES.strip().splitlines()])
def test_the_address_follows_from_the_remote(row):
    kind, remote, api, *expected = row.split()
    found = derive_forge_address(ForgeKind(kind), remote, None if api == "-" else api)
    assert [found.api, found.site, found.path] == expected


@pytest.mark.parametrize(
    "remote",
    [
        *("/srv/a/b.git", "../a/b", "file:///srv/a/b", "C:/a/b", "ext::ssh a/b"),
        *("https://me:secret@h.test/b", "https://me:secret@h.test:x/a/b", "https://me:secret/x@h.test/a/b"),
    ],
)
def test_a_remote_at_no_forge_is_refused_without_its_password(remote):
    with pytest.raises(ValueError, match=r"is not hosted at a forge|not a valid URL") as refused:
        derive_forge_address(ForgeKind.GITEA, remote)
    assert "secret" not in str(refused.value)


@pytest.mark.parametrize(
    "api", ["h.test/api/v1", "https://me:secret@h.test/api/v1", "https://h.test:x", "ftp://h.test"]
)
def test_the_address_of_an_api_must_be_a_plain_url(api):
    with pytest.raises(ValueError, match="--forge-api needs a URL"):
        derive_forge_address(ForgeKind.GITEA, "https://h.test/a/b", api)


@pytest.mark.parametrize(
    ("remote", "api", "kind"),
    [
        ("git@github.com:a/b", None, "github"),
        ("https://acme.ghe.com/a/b", None, "github"),
        ("https://gitlab.com/a/b/c", None, "gitlab"),
        ("https://codeberg.org/a/b", None, "gitea"),
        ("https://h.test/a/b/c", "https://h.test/api/v4", "gitlab"),
    ],
)
async def test_a_known_host_or_api_is_not_asked(remote, api, kind):
    server = GitHubServer()
    assert (await detect_forge_address(remote, api=api, send=server.send)).kind == kind
    assert server.requests == []


@pytest.mark.parametrize("kind", [None, ForgeKind.GITLAB])
async def test_gitlab_below_a_path_is_told_from_its_subgroups(kind):
    server = GitLabServer(site="https://forge.example/git", path="ada/tools/atlas")
    sent = []
    server.interfere = sent.append
    found = await detect_forge_address(server.remote.replace("://", "://me:secret@"), kind, send=server.send)
    assert (found.kind, found.api, found.path) == (ForgeKind.GITLAB, server.api, server.path)
    assert "secret" not in repr(sent)


async def test_a_gitea_that_shows_nothing_without_a_login_is_recognized():
    async def send(request):
        is_api = request.url == "https://h.test/git/api/v1/version"
        return reply_of(403, {"message": "Only signed in user is allowed to call APIs."}) if is_api else reply_of(404)

    assert (await detect_forge_address("https://h.test/git/a/b", send=send)).kind is ForgeKind.GITEA


async def test_a_host_that_is_down_or_no_forge_is_named():
    server = GitLabServer(path="ada/tools/atlas")
    server.interfere = lambda request: reply_of(200, b"<html>Welcome</html>")
    with pytest.raises(ValueError, match=r"forge\.example does not answer with an API .*GitHub, GitLab, Gitea"):
        await detect_forge_address(server.remote, send=server.send)
    server.interfere = lambda request: reply_of(503)
    with pytest.raises(ForgeUnusable, match=r"forge\.example is down"):
        await detect_forge_address(server.remote, send=server.send)
    assert (await detect_forge_address(server.remote, ForgeKind.GITLAB, send=server.send)).api == server.api


def test_every_kind_of_forge_is_registered_with_a_webhook_reader_and_a_key_for_its_secret():
    assert set(FORGES) == set(WEBHOOK_READERS) == set(ForgeKind) == set(IssueSettings().secrets_by_forge)
