"""A council on the board pins and scans a commit without checking it out."""

import pytest

from cluster.agents.councils.interfaces import CommitMissing
from cluster.common.text import get_secret_scanner
from cluster.helper.git_content import GitContent
from swoosh.state import TaskRules
from tests.helpers.agents.workspaces import User
from tests.helpers.common.secrets import pem
from tests.helpers.core.restrictions import OWN_POLICY, OWN_SECRET


async def test_the_hash_follows_the_files_and_a_key_is_found(tmp_path, monkeypatch):
    user = User(tmp_path, monkeypatch)
    content = GitContent(await user.workspaces(), 60, print)
    rules = TaskRules(base="main")

    async def commit(script):
        user.sh(f"{script}; git add -A; git commit -q --allow-empty -m Change")
        return await content.find_start_commit_address(rules)

    first = await commit("true")
    (user.top / "test.pem").write_text(pem())
    with_key = await commit("ln -s readme link")
    without_key = await commit("rm test.pem link")
    hashes = [await content.fetch_and_hash_commit_files(each) for each in (first, with_key, without_key)]
    assert first != without_key and hashes[0] == hashes[2] != hashes[1]
    assert {each.location for each in await content.scan_for_secrets(with_key)} == {"test.pem:1"}
    assert not await content.scan_for_secrets(without_key)
    with pytest.raises(CommitMissing):
        await content.fetch_and_hash_commit_files("https://git.example/atlas")


@pytest.mark.slow
async def test_unchanged_files_are_scanned_again_under_a_new_policy(tmp_path, monkeypatch):
    user = User(tmp_path, monkeypatch)
    user.sh(f"echo {OWN_SECRET} > client; git add -A; git commit -q -m Change")
    content = GitContent(await user.workspaces(), 60, print)
    source = await content.find_start_commit_address(TaskRules(base="main"))
    assert not await content.scan_for_secrets(source)
    get_secret_scanner().use(OWN_POLICY)
    assert [each.rule for each in await content.scan_for_secrets(source)] == ["acme-key"]
