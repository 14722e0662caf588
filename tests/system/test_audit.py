"""`swoosh audit` with real git, on what real mergers have written. tests/agents/receipts/ has the forgeries."""

import asyncio
import json
import re
from pathlib import Path

import pytest
from click.testing import CliRunner

from chaos.live import find_free_port, swoosh
from cluster.agents.agent_keys import register_agent
from cluster.agents.local.membership import ClusterJoinOptions, join_cluster
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.cli import main
from cluster.local_cluster.home import find_repository_home
from swoosh.client import Board, Client, Key
from swoosh.proposal import CLUSTER
from swoosh.state import TaskRules
from tests.helpers.agents.merging import MergeProject, sure
from tests.helpers.common.gits import Repository
from tests.system.conftest import Found, Start
from tests.system.task_states import all_are


def audit(folder: Path, *words: str, **variables: str):
    """The exit code and the output. It runs in this process, which saves the start of Python."""
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        done = CliRunner().invoke(main, ["audit", *words], env=variables, catch_exceptions=False)
    return done.exit_code, done.output


def report(folder: Path, *words: str):
    code, output = audit(folder, *words, "-o", "json")
    found = json.loads(output)
    assert code == (0 if found["ok"] else 1)
    return found


def faults(folder: Path, *words: str) -> list[str]:
    return [each["code"] for each in report(folder, *words)["faults"]]


def clone(repository: Repository, name: str, *options: str) -> Path:
    repository.git("clone", "--quiet", *options, repository.path.as_uri(), f"../{name}")
    return repository.path.parent / name


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.delenv("SWOOSH_TRUST", raising=False)


@pytest.mark.extended
def test_a_clone_verifies_what_swoosh_up_has_merged(start: Start, tmp_path: Path) -> None:
    atlas = Repository(tmp_path / "atlas")
    base = atlas.commit({"PLAN.md": "- [ ] One {#one}\n- [ ] Two {#two}\n- [ ] Three {#three}\n"})
    up = start("up", "--tasks", "PLAN.md", "--check", "test -e PLAN.md", "--port", find_free_port(), cwd=atlas.path)
    up.wait_for_log_pattern("Ctrl-C")

    def agent(name: str, *words: str) -> None:
        assert start("agent", "--once", "--name", name, *words, cwd=atlas.path).wait() == 0

    agent("ada", "--", "touch", "one")
    agent("bo", "--review", "--", "echo", "APPROVED")
    up.wait_for_log_pattern("one is merged")
    agent("bo", "--", "touch", "two")
    assert swoosh("task", "approve", "two", cwd=atlas.path).returncode == 0
    up.wait_for_log_pattern("two is merged")
    agent("ada", "--", "touch", "three")
    assert up.interrupt() == 0
    up = start("up", "--approvals", 0, cwd=atlas.path)
    up.wait_for_log_pattern("three is merged")
    assert up.interrupt() == 0

    trailers = atlas.git("log", "-1", "--format=%(trailers:only)", f"{DEFAULT_TARGET_BRANCH}~2").splitlines()
    assert trailers[:4] == ["Task: one", "Done-by: ada", "Approved-by: bo", "Checked: test -e PLAN.md"]
    assert trailers[4].startswith("Swoosh-Receipt: v1 ") and len(trailers[4]) < 800
    mine = swoosh("audit", cwd=atlas.path)
    assert mine.returncode == 0 and "not signed" not in mine.stdout, mine
    assert re.findall("approved by +(.*)", mine.stdout) == [
        "bo",
        "person (operator)",
        "nobody; accepted when person lowered the approvals to 0",
    ]

    elsewhere = clone(atlas, "elsewhere")
    code, output = audit(elsewhere)
    advice = re.search(r"`swoosh (keys show [^`]+)`", output)
    assert code == 1 and advice
    key = swoosh(*advice[1].split(), cwd=atlas.path).stdout.strip()
    assert audit(elsewhere, SWOOSH_TRUST=key)[0] == 0
    atlas.git("-C", str(elsewhere), "config", "--add", "swoosh.trust", key)
    assert [each["task"] for each in report(elsewhere, "--agent", "bo")["merges"]] == ["one", "two"]
    assert faults(elsewhere, f"{base}..origin/{DEFAULT_TARGET_BRANCH}", "--strict") == []
    assert faults(elsewhere, "--approvals", "1") == ["too_few_approvals"]
    assert faults(elsewhere, "--trust", Key.generate().principal) == ["unknown_key"] * 3


@pytest.mark.extended
async def test_a_helper_merges_with_keys_that_admins_have_certified(found: Found, start: Start, tmp_path: Path) -> None:
    cluster = found("--windows", "always_open", nodes=1)
    cluster.start()
    await cluster.wait_until_ready()
    atlas = Repository(tmp_path / "atlas", form="sha256")
    keys = {"second": Key.generate(), "helper": Key.generate()}
    base = atlas.commit({"readme": "hello\n"})
    trust = ("--trust", cluster.load_key("admin").principal)
    for name, key in keys.items():
        (tmp_path / f"{name}.pem").write_bytes(key.pem())

    def identity(signer: Path, *words: str) -> str:
        done = swoosh("identity", *words, "--key", signer, *cluster.build_client_options())
        assert done.returncode == 0, done
        return done.stdout

    async with cluster.open_client("operator") as operator, cluster.open_client("admin") as admin:
        await join_cluster(
            await find_repository_home(atlas.path),
            ClusterJoinOptions(tuple(cluster.endpoints), cluster.load_key("operator")),
        )
        board = Board(operator, "atlas")
        sure(await board.configure(TaskRules("main", check="true")))
        identity(cluster.keys / "admin.pem", "add", "second", keys["second"].principal, "--role", "admin")
        strict = {"name": "evidence_grammar", "value": "rust"}
        sure(await admin.propose("SETTING_SET", project=CLUSTER, inputs=strict, on_stale="resubmit"))
        identity(tmp_path / "second.pem", "add", "helper", keys["helper"].principal, "--role", "proposer:execution")
        ada, _ = await register_agent(await find_repository_home(atlas.path), "ada", admin, "atlas")
        helper = start("helper", "--key", tmp_path / "helper.pem", *cluster.build_client_options())

        async def merge(task: str) -> None:
            atlas.git("switch", "--quiet", "--create", f"swoosh/tasks/{task}", base)
            commit = atlas.commit({task: "text"})
            atlas.git("switch", "--quiet", "main")
            sure(await board.add([{"id": task, "title": task}]))
            async with Client(cluster.endpoints, key=ada) as writer, cluster.open_client("agent-1") as reviewer:
                sure(await Board(writer, "atlas").claim(task, agent="ada", seconds=60))
                sure(await Board(writer, "atlas").done(task, commit=commit, branch=f"swoosh/tasks/{task}"))
                sure(await Board(reviewer, "atlas").judge(task, commit, "approve", "It is fine."))
            await cluster.wait_for(f"the merge of {task}", all_are("MERGED", board))

        await merge("before")
        helper.wait_for_log_pattern("no admin has certified the keys of agent-1,")
        assert "agent-1" in identity(cluster.keys / "admin.pem", "certify", "--yes")
        assert "Certified now: 0" in identity(cluster.keys / "admin.pem", "certify")
        await merge("after")
    assert helper.signal_and_wait() == 0
    cluster.close()

    mirror = clone(atlas, "mirror", "--mirror")
    merges = (await asyncio.to_thread(report, mirror, *trust))["merges"]
    assert [(each["task"], each["verified"]) for each in merges] == [("before", False), ("after", True)]
    advice = re.findall(r"(--trust) '(.*)'", (await asyncio.to_thread(audit, mirror, *trust))[1])
    assert advice == [("--trust", f"{cluster.load_key('agent-1').principal}=agent")]
    assert await asyncio.to_thread(faults, mirror, *trust, *advice[0], "--approvals", "1") == []
    assert await asyncio.to_thread(faults, atlas.path, f"{DEFAULT_TARGET_BRANCH}~1..{DEFAULT_TARGET_BRANCH}") == [], (
        "joining has brought the admins"
    )


# --- histories --------------------------------------------------------------------------------------------------------


@pytest.fixture
def story(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> MergeProject:
    """Three tasks that were merged as one batch. The merger's key is trusted."""
    story = MergeProject(tmp_path)

    async def merge() -> None:
        await story.rules("PASSWORD=hunter2 true\ntrue")
        for name in ("one", "two", "three"):
            await story.work(name, {name: "text"}, note="a note of the agent")
        await story.merge()

    asyncio.run(merge())
    monkeypatch.setenv("SWOOSH_TRUST", story.world.solo.principals["pam"])
    return story


def test_a_branch_is_accepted_after_the_user_has_taken_the_work(story: MergeProject) -> None:
    atlas = story.atlas
    assert atlas.git("log", "-1", "--format=%(trailers:key=Checked)", DEFAULT_TARGET_BRANCH) == (
        "Checked: PASSWORD=*** true\\ntrue (in a batch, 3 of 3)"
    )
    assert "stops inside the batch" in audit(atlas.path, f"{DEFAULT_TARGET_BRANCH}~1")[1]
    assert faults(atlas.path, f"{story.base}..{DEFAULT_TARGET_BRANCH}", "--strict", "--approvals", "1") == []
    atlas.commit({"mine": "text"})
    asyncio.run(story.merge())
    atlas.commit({"mine": "more"})
    atlas.git("merge", "--quiet", "--no-edit", DEFAULT_TARGET_BRANCH)
    found = report(atlas.path, "main")
    assert found["ok"] and len({each["checked_at"] for each in found["merges"]}) == 1 and len(found["merges"]) == 3
    assert sorted(each["origin"] for each in found["others"]) == ["base_merge", "commit", "commit", "commit", "merge"]
    assert faults(atlas.path, f"{DEFAULT_TARGET_BRANCH}..main", "--strict") == ["no_receipt"]


def test_replace_refs_and_grafts_hide_no_change_and_a_shallow_clone_says_what_it_lacks(story: MergeProject) -> None:
    atlas = story.atlas
    real = story.atlas.git("rev-parse", DEFAULT_TARGET_BRANCH)
    shallow = clone(atlas, "shallow", "--depth", "1", "--branch", DEFAULT_TARGET_BRANCH)
    code, output = audit(shallow)
    assert code == 0 and "1 merge verified" in output and "git fetch --unshallow" in output
    assert faults(shallow, "--strict") == ["incomplete"]

    stored = atlas.git("cat-file", "commit", real) + "\n"
    changed = stored.replace(atlas.git("rev-parse", f"{real}^{{tree}}"), atlas.git("rev-parse", "main^{tree}"), 1)
    forged = atlas.git("hash-object", "-w", "-t", "commit", "--stdin", data=changed.encode())
    atlas.git("replace", forged, real)
    assert faults(atlas.path, forged) == ["altered"]
    on_top = atlas.git("commit-tree", f"{real}^{{tree}}", "-p", forged, "-m", "On t\u00f6p \x9b\u202e\n\n\n")
    (atlas.path / ".git" / "info" / "grafts").write_text(f"{on_top} {real}\n")
    assert faults(atlas.path, on_top) == ["altered"]
    assert '"On t\\u00f6p \\u009b\\u202e"' in audit(atlas.path, on_top, "-o", "json")[1]

    for words in (["nothing"], ["main...swoosh/merged"], ["--trust", "ada"], ["--", "--all"]):
        assert audit(atlas.path, *words)[0] == 2


def test_a_tag_with_the_name_of_a_branch_cannot_empty_the_range(story: MergeProject) -> None:
    atlas = story.atlas
    slipped_in = atlas.git("commit-tree", "main^{tree}", "-p", DEFAULT_TARGET_BRANCH, "-m", "Undo it all")
    atlas.git("tag", "origin/main", slipped_in)
    elsewhere = clone(atlas, "elsewhere")
    code, output = audit(elsewhere, "--strict", f"origin/main~0..{slipped_in}")
    assert code == 2 and "refs/remotes/origin/main or refs/tags/origin/main" in output
    assert faults(elsewhere, "--strict", f"refs/remotes/origin/main..{slipped_in}") == ["no_receipt"]


def test_missing_signatures_and_a_raised_rule_are_shown_and_fail_nothing(story: MergeProject) -> None:
    tip = story.atlas.git("rev-parse", DEFAULT_TARGET_BRANCH)

    async def merge() -> None:
        writer = story.board("alice")
        commit = story.atlas.git("commit-tree", "main^{tree}", "-p", tip, "-m", "Old")
        sure(await writer.add([{"id": "old", "title": "Old"}]))
        sure(await writer.claim("old", agent="ada", seconds=60))
        verdict = {"verdict": "approve", "signature": "0" * 128}
        for signer, step, more in (("alice", "TASK_DONE", {}), ("bob", "TASK_JUDGED", verdict)):
            inputs = {"task": "old", "commit": commit, **more}
            sure(await story.board(signer).client.propose(step, inputs=inputs, on_stale="resubmit"))
        # No merger would merge it under the raised rule, so git has been faster.
        story.atlas.git("branch", "--force", DEFAULT_TARGET_BRANCH, commit)
        sure(await story.board("op").configure(TaskRules("main", approvals=2)))
        await story.merge()
        task = (await writer.read()).tasks["old"]
        assert task.state == "MERGED" and task.unapproved, task

    asyncio.run(merge())
    code, output = audit(story.atlas.path, f"{DEFAULT_TARGET_BRANCH}~1..{DEFAULT_TARGET_BRANCH}")
    assert code == 0 and output.count("not signed: only the merger vouches for it") == 2, output
    assert "the rules required 2 when it was merged" in output and "the project had no check" in output


def test_a_submission_that_was_put_on_the_target_by_hand_gets_a_receipt_with_one_parent(story: MergeProject) -> None:
    tip = story.atlas.git("rev-parse", DEFAULT_TARGET_BRANCH)
    commit = asyncio.run(story.work("four", {"four": "text"}, after=tip))
    story.atlas.git("branch", "--force", DEFAULT_TARGET_BRANCH, commit)
    asyncio.run(story.merge())
    found = report(story.atlas.path, f"{tip}..{DEFAULT_TARGET_BRANCH}")
    assert found["ok"] and story.atlas.git("log", "-1", "--format=%P", DEFAULT_TARGET_BRANCH) == commit
    assert [each["submission"] for each in found["merges"]] == [each["commit"] for each in found["others"]] == [commit]
