"""Mistakes in the options and files of a council are named before anything starts."""

import pytest

from cluster.cli.agents.council_options import read_role_file
from swoosh.client import Key
from tests.helpers.agents.workspaces import User
from tests.helpers.node.terminal import swoosh


@pytest.fixture
def top(tmp_path, monkeypatch):
    top = User(tmp_path, monkeypatch).top
    monkeypatch.chdir(top)
    (top / "empty.md").write_text("\n")
    (top / "BRIEF.md").write_text("Greet the user.\n")
    (top / "typo.yaml").write_text("roles:\n  lead:\n    core: perhaps\n")
    (top / "broken.yaml").write_text("roles: [\n")
    (top / "none.yaml").write_text("roles: {}\n")
    (top / "key.pem").write_bytes(Key.generate().pem())
    return top


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("up --brief empty.md", "empty.md is empty. Describe what you want"),
        ("up --roles typo.yaml", "core"),
        ("up --roles broken.yaml", "See docs/councils.md#describe-the-roles"),
        ("up --roles none.yaml", "none.yaml"),
        ("up --council --role tester", "expected ROLE=AGENT"),
        ("agent --role tester --review -- true", "leave out --review"),
        ("agent --project atlas -- true", "--project needs --key"),
        ("agent --key key.pem --once -- true", "leave it out with --key"),
        ("dev --agent claude", "--sample"),
    ],
)
def test_a_mistake_says_what_to_do(top, line, advice):
    result = swoosh(*line.split())
    assert result.exit_code and advice in " ".join(result.output.split()), result.output
    assert not (top / ".git/swoosh/up.log").exists()


def test_the_owner_of_the_brief_comes_first_and_core_roles_make_the_others_optional(tmp_path):
    path = tmp_path / "roles.yaml"
    path.write_text("roles:\n  scribe:\n  dev: {core: true}\n  lead: {default_brief_owner: true}\n")
    roles = read_role_file(path)
    assert roles.names == ("lead", "dev", "scribe") and [each.role for each in roles.optional] == ["scribe"]
