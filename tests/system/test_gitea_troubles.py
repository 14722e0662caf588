"""`swoosh up --forge` with a real Gitea when something is wrong: one clear message, and the work goes on afterwards."""

import select
import socket
import socketserver
import threading

import pytest

from chaos.live import find_free_port
from tests.helpers.system.gitea import needs_gitea, revoke, shared_gitea
from tests.helpers.system.machines import machine, until

__all__ = ["machine"]
pytestmark = [needs_gitea, pytest.mark.timeout(600)]


class Relay(socketserver.ThreadingTCPServer):
    """Passes connections on to Gitea, and drops those whose request contains `broken`."""

    daemon_threads = True

    def __init__(self, gitea):
        self.gitea = gitea
        self.broken = None
        super().__init__(("127.0.0.1", 0), Relayed)
        self.url = f"http://127.0.0.1:{self.server_address[1]}"

    def handle_error(self, *_):
        """Callers are stopped at any time."""


class Relayed(socketserver.BaseRequestHandler):
    def handle(self):
        with socket.create_connection(("127.0.0.1", self.server.gitea.port)) as gitea:
            while True:
                for source in select.select([self.request, gitea], [], [])[0]:
                    data, broken = source.recv(65_536), self.server.broken
                    if not data or (source is self.request and broken and broken in data):
                        return
                    (gitea if source is self.request else self.request).sendall(data)


ALL = b" HTTP/"
API = b" /api/"


@pytest.fixture
def relay():
    with Relay(shared_gitea()) as made:
        threading.Thread(target=made.serve_forever, daemon=True).start()
        yield made
        made.shutdown()


@pytest.mark.extended
def test_a_first_start_that_cannot_work_says_why_and_makes_nothing(machine, relay):
    gitea = shared_gitea()
    atlas = gitea.new_repository()
    good = gitea.new_token("ada")
    ada = machine("ada").clone(f"{relay.url}/{atlas.path}.git")

    def refusal(token, options=""):
        done = ada.tries(f"swoosh up --forge {options}", GITEA_TOKEN=token)
        assert done.returncode == 1 and len(done.stderr.splitlines()) == 1, done.stderr
        assert "keeps trying" not in done.stderr and not (token and token in done.stderr)
        return done.stderr

    assert "there is no token for 127.0.0.1" in refusal("")
    assert "has expired or was revoked" in (said := refusal("0" * 40)) and "came from GITEA_TOKEN" in said
    assert "belongs to eve, who may not write" in refusal(gitea.new_token("eve"))
    assert "write:issue" in refusal(gitea.new_token("ada", "write:repository", "read:user"))
    assert "git may not push to origin" in refusal(
        gitea.new_token("ada", "read:repository", "write:issue", "read:user")
    )
    ada.sh("git branch draft")
    assert "git push origin draft" in refusal(good, "--base draft")
    relay.broken = ALL
    assert f"The forge at {relay.url.removeprefix('http://')}" in refusal(good)

    relay.broken = None
    assert "Pull requests would go to main" in ada.sh("swoosh up --forge --dry-run", GITEA_TOKEN=good)
    assert f"Gitea, {atlas.url} as ada" in ada.tries("swoosh doctor --forge", GITEA_TOKEN=good).stdout
    assert atlas.label_names() == [] and ada.tries("git config swoosh.remote").stdout == ""
    made = {each.name for each in (ada.top / ".git/swoosh").iterdir()}
    assert made <= {"lock", "temporary.lock", "identity", "up.log"}, "no cluster and no key"


@pytest.mark.extended
def test_the_work_goes_on_when_the_forge_is_back_and_the_token_renewed(machine, relay):
    gitea = shared_gitea()
    atlas = gitea.new_repository(private=True)
    token = gitea.new_token("ada")
    ada = machine("ada").clone(f"{relay.url}/{atlas.path}.git", atlas.remote_of("ada"))
    (ada.home / "token").write_text(token)
    first = atlas.open_issue("grace", "Write the parser", labels=["swoosh"])
    up = f"swoosh up --agent claude --count 1 --approvals 0 --port {find_free_port()}"

    night = ada.tries(f"{up} --forge --forge-token-file ~/token --until-done")
    assert night.returncode == 1 and len(atlas.pulls()) == 1, night.stderr
    assert "/pulls/2" in night.stdout and "waits to be merged" in atlas.comments(first)[0][1]

    relay.broken = ALL
    ada.sh(f"{up} --forge --detach")
    ada.sh("swoosh task add 'Describe it'")
    assert ada.log().count(relay.url + "/" + atlas.path + ".git") == 1, "one message"
    assert '"kind":"remote"' in (ada.top / ".git/swoosh/up.json").read_text(), "the report has it"
    relay.broken = API
    until("work without the API", lambda: ada.states().get("describe-it") == "ACCEPTED", ada)
    assert ada.log().count("issues are not followed for now") == 1
    assert '"kind":"remote"' not in (ada.top / ".git/swoosh/up.json").read_text()

    relay.broken = None
    until("the second pull request", lambda: "/pulls/3" in ada.log() and "issues are followed again" in ada.log(), ada)

    revoke(gitea, "ada", token)
    until("the word about the token", lambda: "has expired or was revoked" in ada.log(), ada)
    (ada.home / "token").write_text(gitea.new_token("ada"))
    atlas.open_issue("grace", "Test it", labels=["swoosh"])
    until("the third pull request", lambda: "/pulls/5" in ada.log(), ada)
    assert "+Test it" in ada.sh("swoosh task diff issue-4"), "other commands fetch with the token too"
    ada.sh("swoosh stop")
    assert len(atlas.comments(first)) == 1 and len(atlas.pulls()) == 3

    merging = ada.tries(f"{up} --no-forge --until-done")
    assert merging.returncode == 0 and "/pulls/2" in merging.stderr and "/pulls/3" in merging.stderr, merging.stderr
    assert atlas.tip("swoosh/merged") and "Take it:   swoosh take" in merging.stdout
