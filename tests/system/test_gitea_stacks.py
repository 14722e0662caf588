"""A plan with dependencies runs through a real Gitea with nobody present, and is merged later."""

import json
import re
import subprocess
from pathlib import Path

import pytest

from tests.helpers.needs import needs, needs_linux
from tests.helpers.system.gitea import Gitea, Refused, needs_gitea, shared_gitea
from tests.helpers.system.machines import machine, until

__all__ = ["machine"]
pytestmark = [needs_linux, needs_gitea, needs("make", "bwrap"), pytest.mark.extended, pytest.mark.timeout(900)]

MANUAL = (Path(__file__).parents[2] / "docs" / "review.md").read_text()
AFTER = {"lexer": [], "parser": ["lexer"], "types": ["parser"], "output": ["types"], "docs": []}
AFTER["release"] = ["output", "docs"]
STYLES = ("squash", "rebase", "merge")
WORK = """
echo $SWOOSH_TASK_ID >> {runs}
if grep -q "Say what it reads" "$SWOOSH_TASK_FILE"; then sed -i '1s/.*/reads text/' lexer.txt; exit; fi
case $SWOOSH_TASK_ID in
lexer) seq 1 9 > lexer.txt;;
parser) sed -i '9s/.*/for the parser/' lexer.txt; echo parser > parser.txt;;
types) cat parser.txt > types.txt;;
output) mv types.txt output.txt;;
docs) echo docs > docs.txt;;
release) cat output.txt docs.txt > release.txt;;
esac
echo "- $SWOOSH_TASK_ID" >> CHANGELOG.md
"""


def overnight(user, gitea, plan):
    """Start agents on a plan, {task: the tasks before it}."""
    after = {name: f" after={','.join(before)}" if before else "" for name, before in plan.items()}
    (user.top / "plan.md").write_text("".join(f"- [ ] Write the {name} {{#{name}{after[name]}}}\n" for name in plan))
    return user.starts("swoosh up --forge --agent claude --count 2 --tasks plan.md", GITEA_TOKEN=gitea.new_token("ada"))


def requests(atlas):
    """The pull request of each task."""
    return {re.search(r"swoosh:task (\S+)", each["body"])[1]: each for each in atlas.pulls()}


def is_draft(pull):
    return pull["title"].startswith("WIP:")


def audited(clone, owner, revisions=None):
    """The tasks that the manual's commands for CI verify."""
    key = re.search(r"hmmm:\S+", owner.sh("swoosh keys show .git/swoosh/key.pem"))[0]
    fetch, audit = re.search(r"(?s)```sh\n(swoosh receipts fetch.*?)\n```", MANUAL)[1].splitlines()
    clone.sh(fetch)
    audit = audit.replace("KEY", key).replace("origin/main..HEAD", revisions or "origin/main..HEAD")
    return sorted(each["merge"]["task"] for each in json.loads(clone.sh(f"{audit} -o json"))["changes"])


def test_six_tasks_get_their_requests_overnight_and_are_merged_in_each_style(machine, tmp_path):
    gitea = shared_gitea()
    runs = tmp_path / "runs"
    atlas = gitea.new_repository(private=True)
    atlas.commit("ada", "main", "Makefile", "test:\n\t@true\n")
    start = atlas.commit("ada", "main", "CHANGELOG.md", "# Changes\n\n")
    atlas.protect("main", required_approvals=1)
    ada = machine("ada", work=WORK.format(runs=runs))
    ci = machine("grace")
    ada.clone(atlas.remote, atlas.remote_of("ada"))
    overnight(ada, gitea, AFTER)
    for count in range(1, 7):
        until(f"{count} pull requests", lambda count=count: len(atlas.pulls()) >= count, ada)
    night = requests(atlas)
    assert {name for name, each in night.items() if not is_draft(each)} == {"lexer", "docs"}
    assert {each["base"]["ref"] for each in night.values()} == {"main"}
    assert all(night[name]["html_url"] in night["release"]["body"] for name in AFTER if name != "release")
    ci.store_login(atlas.remote_of("grace"))
    ci.clone(atlas.remote).sh("git switch -q swoosh/tasks/release")
    assert audited(ci, ada) == sorted(AFTER)
    with pytest.raises(Refused, match=r"(?i)work in progress"):
        atlas.merge("grace", night["parser"]["number"])

    atlas.review("grace", night["lexer"]["number"], "request_changes", "Say what it reads.")
    until("the rework", lambda: requests(atlas)["lexer"]["head"]["sha"] != night["lexer"]["head"]["sha"], ada)
    for place, name in enumerate(AFTER):

        def can_be_merged(name=name):
            return not is_draft(pull := requests(atlas)[name]) and pull["mergeable"]

        until(f"the request of {name}", can_be_merged, ada)
        atlas.review("grace", night[name]["number"], "approve")
        atlas.merge("grace", night[name]["number"], STYLES[place % 3], delete_branch=place > 2)
        until(f"the merge of {name}", lambda name=name: ada.states()[name] == "MERGED", ada)

    assert (sorted(runs.read_text().split()), len(atlas.pulls())) == (sorted([*AFTER, "lexer"]), 6)
    ci.sh("git switch -q main && git pull -q")
    files = {name: ci.sh(f"cat {name}").splitlines() for name in ci.sh("git ls-files *.txt").split()}
    assert files == {
        "lexer.txt": ["reads text", *"2345678", "for the parser"],
        "parser.txt": ["parser"],
        "output.txt": ["parser"],
        "docs.txt": ["docs"],
        "release.txt": ["parser", "docs"],
    }
    assert ci.sh("cat CHANGELOG.md").splitlines() == ["# Changes", "", *(f"- {name}" for name in AFTER)]
    assert "swoosh.invalid" not in ci.sh("git log --format='%ae %ce'")
    assert audited(ci, ada, f"{start}..HEAD") == sorted(AFTER)
    assert "altered" not in ada.sh("swoosh tasks --all")


def test_the_merge_of_a_later_request_finishes_the_task_before_it(machine, tmp_path):
    gitea = shared_gitea()
    runs = tmp_path / "runs"
    atlas = gitea.new_repository(private=True)
    atlas.commit("ada", "main", "Makefile", "test:\n\t@true\n")
    ada = machine("ada", work=WORK.format(runs=runs))
    ada.clone(atlas.remote, atlas.remote_of("ada"))
    overnight(ada, gitea, {"lexer": [], "parser": ["lexer"]})
    until("both pull requests", lambda: len(atlas.pulls()) == 2, ada)
    lexer, parser = (requests(atlas)[name]["number"] for name in ("lexer", "parser"))
    atlas.call("grace", "PATCH", f"/pulls/{parser}", title="Write the parser")
    until("the end of the draft", lambda: requests(atlas)["parser"]["mergeable"], ada)
    atlas.merge("grace", parser, "squash")
    until("the closing", lambda: requests(atlas)["lexer"]["state"] == "closed", ada)
    assert (ada.states(), runs.read_text().split()) == ({"lexer": "MERGED", "parser": "MERGED"}, ["lexer", "parser"])
    assert "already has its change" in atlas.call("ada", "GET", f"/issues/{lexer}/comments")[-1]["body"]


@pytest.fixture
def signing_gitea(tmp_path):
    """A Gitea that knows the key in the file `key`."""
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "", "-f", tmp_path / "key"], check=True)
    gitea = Gitea(trusted_key=(tmp_path / "key.pub").read_text().strip())
    try:
        gitea.start()
        yield gitea
    finally:
        gitea.stop()


@needs("ssh-keygen")
def test_a_request_is_merged_under_a_rule_that_requires_signed_commits(machine, signing_gitea, tmp_path):
    gitea = signing_gitea
    key = tmp_path / "key"
    atlas = gitea.new_repository(private=True)
    atlas.commit("ada", "main", "Makefile", "test:\n\t@true\n")
    atlas.require(signed=True)
    atlas.commit("grace", "unsigned", "notes.txt")
    unsigned = atlas.open_pull("grace", "unsigned")
    with pytest.raises(Refused, match=r"(?i)wont sign"):
        atlas.merge("grace", unsigned)
    atlas.close("grace", unsigned)
    ada = machine("ada")
    ada.clone(atlas.remote, atlas.remote_of("ada"))
    ada.sh("git config gpg.format ssh")
    ada.sh(f"git config user.signingKey {key}.lost")
    up = overnight(ada, gitea, {"parser": []})
    until("the need", lambda: "its commits must be signed" in up.read_log(), ada)
    assert len(atlas.pulls()) == 1
    ada.sh(f"git config user.signingKey {key}")
    (pull,) = until("the pull request", lambda: atlas.pulls()[1:], ada)
    (commit,) = atlas.call("ada", "GET", f"/pulls/{pull['number']}/commits")
    assert commit["commit"]["verification"]["verified"]
    atlas.merge("grace", pull["number"])
    until("the merge", lambda: ada.states() == {"parser": "MERGED"}, ada)
