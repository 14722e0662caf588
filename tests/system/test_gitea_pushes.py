"""Work that is withheld from a real Gitea, or that Gitea refuses, is done once and arrives in the end."""

import json

import pytest

from chaos.live import find_free_port
from tests.helpers.standins.scripted_claude import script
from tests.helpers.system.gitea import needs_gitea, revoke, shared_gitea
from tests.helpers.system.machines import machine, until

__all__ = ["machine"]
pytestmark = [needs_gitea, pytest.mark.extended, pytest.mark.timeout(600)]
SECRET = "AKIA" + "Q7ZP4N2WK9RJ5TXB"


class Team:
    """Ada runs `swoosh up` for a private repository, and starts one agent for each task."""

    def __init__(self, machine):
        self.gitea = shared_gitea()
        self.atlas = self.gitea.new_repository(private=True)
        self.token = self.gitea.new_token("ada")
        self.ada = ada = machine("ada").clone(f"{self.atlas.url}.git", self.atlas.remote_of("ada"))
        self.bare = self.gitea.folder / "data/gitea-repositories" / f"{self.atlas.path}.git"
        (ada.home / "token").write_text(self.token)
        self.up = f"swoosh up --approvals 0 --port {find_free_port()} --detach"
        ada.sh(f"{self.up} --forge --forge-token-file ~/token")

    def start(self, name, work):
        self.ada.sh(f"swoosh task add 'Do {name}' --id {name}")
        return self.ada.starts(f"swoosh agent --once -- sh -c 'echo {name} >> ~/runs; {work}'")

    def submitted(self, name):
        return until(f"{name} is submitted", lambda: (task := self.task(name))["Commit"] and task, self.ada)

    def task(self, name):
        return json.loads(self.ada.sh(f"swoosh task show {name} -o json"))

    def has_requests(self, count):
        until(f"{count} pull requests", lambda: len(self.atlas.pulls()) == count, self.ada)

    def report(self):
        return self.ada.tries("swoosh report").stdout

    def runs(self):
        return (self.ada.home / "runs").read_text().split()

    def published(self):
        return self.ada.sh(f"git --git-dir={self.bare} log --all --patch")


def test_a_secret_and_a_workflow_reach_gitea_only_when_they_are_allowed(machine):
    team = Team(machine)
    team.start("key", f"echo {SECRET} > conf.py")
    team.submitted("key")
    team.start("ci", "mkdir -p .gitea/workflows; echo on-every-push > .gitea/workflows/ci.yml")
    team.submitted("ci")
    until("both needs", lambda: team.report().count(f":{team.ada.top}") == 2, team.ada)
    assert "swoosh task allow-push key" in team.report() and SECRET in team.ada.sh("swoosh task diff key")
    assert SECRET not in team.published() and "on-every-push" not in team.published()

    team.ada.sh("swoosh task allow-push ci")
    until("the push", lambda: team.atlas.tip("swoosh/tasks/ci"), team.ada)
    assert team.task("ci")["State"] == "DONE" and SECRET not in team.published()
    team.ada.sh("swoosh task approve ci; swoosh task approve key")
    team.has_requests(2)
    assert SECRET in team.published() and team.runs() == ["key", "ci"]


def test_work_that_gitea_refuses_is_not_done_again(machine):
    team = Team(machine)
    ada = team.ada
    atlas = team.atlas
    team.start("token", "echo 1 > token.py; touch ~/began; until test -e ~/revoked; do sleep 0.2; done")
    until("the run", (ada.home / "began").exists, ada)
    revoke(team.gitea, "ada", team.token)
    (ada.home / "revoked").touch()
    team.submitted("token")
    until("Gitea's words", lambda: "Authentication failed" in team.report(), ada)
    ada.sh(f"swoosh stop; {team.up}")
    (ada.home / "token").write_text(team.gitea.new_token("ada"))
    team.has_requests(1)

    atlas.protect("swoosh/tasks/rule*")
    team.start("rule", "echo 1 > rule.py")
    team.submitted("rule")
    until("Gitea's words", lambda: "Not allowed to push to protected branch" in team.report(), ada)
    atlas.call("ada", "DELETE", "/branch_protections/swoosh%2Ftasks%2Frule*")
    team.has_requests(2)

    declines = "git ls-tree $new | grep -q xls || exit 0; echo No spreadsheets, please >&2; exit 1"
    script(team.bare / "hooks/pre-receive.d/files", f"read old new ref; {declines}")
    team.start("hook", "echo 1 > hook.py; if grep -q No.spreadsheets; then rm a.xls; else touch a.xls; fi")
    team.has_requests(3)
    assert team.runs() == ["token", "rule", "hook", "hook"]
    assert [team.task(name)["Failures"] for name in ("token", "rule", "hook")] == [0, 0, 1]
