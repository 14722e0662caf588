"""Administration: commands by path, facts, and orders to one node."""

import asyncio
import fcntl
import io
import json
import os
import tarfile
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import aiohttp
import pytest

from cluster.raft.driver import Role
from cluster.storage.history import History
from cluster.storage.snapshot_install import SnapshotFile
from cluster.storage.snapshot_server import SnapshotServer
from swoosh.snapshot import SnapshotManifest
from tests.helpers.node.unreplicated_node import KEYS, FakeShelf, UnreplicatedNode
from tests.http.conftest import Caller


def command(node: UnreplicatedNode, transition: str, inputs: dict[str, Any], by: str = "admin") -> dict[str, Any]:
    return node.signed(node.draft(transition, f"cmd:{transition}", by=by, project="@cluster", inputs=inputs))


async def test_a_setting_is_changed_by_a_signed_command(node: UnreplicatedNode, ask: Caller) -> None:
    reply = await ask.post("/admin/settings", command(node, "SETTING_SET", {"name": "max_skew_ms", "value": 750}))
    assert reply.status == 200 and reply.body["decision"]
    assert node.machine.registry.setting("max_skew_ms") == 750


async def test_a_dry_run_of_a_command_changes_nothing(node: UnreplicatedNode, ask: Caller) -> None:
    change = command(node, "SETTING_SET", {"name": "max_skew_ms", "value": 750})
    reply = await ask.post("/admin/settings?dry_run=true", change)
    assert reply.status == 200 and reply.body["changes"]
    assert node.machine.registry.setting("max_skew_ms") != 750


@pytest.mark.parametrize("path", ["/admin/snapshot", "/admin/facts", "/hmmm/messages", "/api/v1/projects"])
async def test_what_cannot_be_a_dry_run_is_not_done(node: UnreplicatedNode, ask: Caller, path: str) -> None:
    reply = await ask.post(f"{path}?dry_run=true", node.order("snapshot"))
    assert reply.status == 400 and "no dry run of this request" in reply.body["error"]
    assert node.snapshots.asked == 0


# --- orders -----------------------------------------------------------------------------------------------------------


async def test_a_key_of_one_project_neither_orders_nodes_nor_speaks_for_other_projects(
    node: UnreplicatedNode, ask: Caller
) -> None:
    about = {"name": "ada", "principal": KEYS["stranger"].principal, "roles": ["admin", "provider:health"]}
    added = command(node, "IDENTITY_ADDED", {**about, "projects": ["atlas"]})
    assert (await ask.post("/admin/identities", added)).status == 200
    refused = await ask.post("/admin/snapshot", node.order("snapshot", by="stranger"))
    assert refused.status == 403 and "only in atlas" in refused.body["error"] and node.snapshots.asked == 0
    facts = [node.fact("health", project, {"status": "red"}, by="stranger") for project in ("atlas", "apollo")]
    assert [(await ask.post("/admin/facts", fact)).status for fact in facts] == [200, 403]


async def test_an_admin_may_ask_for_a_snapshot(node: UnreplicatedNode, ask: Caller) -> None:
    reply = await ask.post("/admin/snapshot", node.order("snapshot"))
    assert reply.status == 200 and node.snapshots.asked == 1


class Empty(FakeShelf):
    def list_manifests(self) -> list[SnapshotManifest]:
        return []


class Vanishing(FakeShelf):
    async def read(self, index: int, name: str, offset: int, size: int) -> bytes:
        return self.content[:300] if offset == 0 else b""


class Unreadable(FakeShelf):
    async def list_files(self, index: int) -> tuple[SnapshotFile, ...]:
        raise OSError("the disk fails")


class Large(FakeShelf):
    """More than the buffers between two programs take."""

    content = bytes(32 << 20)

    async def read(self, index: int, name: str, offset: int, size: int) -> bytes:
        return self.content[offset : offset + size]


async def test_an_admin_gets_the_newest_snapshot_as_an_archive(node: UnreplicatedNode, ask: Caller) -> None:
    node.donor = SnapshotServer("n1", FakeShelf(), node.clock)
    for _ in range(2):
        reply = await ask.post("/admin/backup", node.order("backup"))
        with tarfile.open(fileobj=io.BytesIO(reply.text.encode())) as archive:
            head, file = archive.getmembers()
            found = [json.load(archive.extractfile(head) or io.BytesIO()), archive.extractfile(file)]
            assert found[0]["cluster_id"] == node.cluster_id
            assert found[1] is not None and found[1].read() == FakeShelf.content


async def test_a_backup_ends_with_the_history(node: UnreplicatedNode, ask: Caller, tmp_path: Path) -> None:
    (tmp_path / "0-0").mkdir()
    (tmp_path / "0-0" / "state.gz").write_text("every project")
    node.donor, node.look_back = (
        SnapshotServer("n1", FakeShelf(), node.clock),
        SimpleNamespace(history=History(tmp_path)),
    )
    reply = await ask.post("/admin/backup", node.order("backup"))
    with tarfile.open(fileobj=io.BytesIO(reply.text.encode())) as archive:
        kept = archive.extractfile("history/0-0/state.gz")
        assert kept is not None and kept.read() == b"every project"


async def test_a_backup_does_not_wait_while_old_history_is_removed(
    node: UnreplicatedNode, ask: Caller, tmp_path: Path
) -> None:
    node.donor, node.look_back = (
        SnapshotServer("n1", FakeShelf(), node.clock),
        SimpleNamespace(history=History(tmp_path)),
    )
    remover = os.open(tmp_path, os.O_RDONLY)
    fcntl.flock(remover, fcntl.LOCK_EX)
    reply = await ask.post("/admin/backup", node.order("backup"))
    assert reply.status == 503 and "try again in a moment" in reply.text
    os.close(remover)
    assert (await ask.post("/admin/backup", node.order("backup"))).status == 200


async def test_a_snapshot_that_is_lent_or_missing_is_not_sent(node: UnreplicatedNode, ask: Caller) -> None:
    node.donor = SnapshotServer("n1", Empty(), node.clock)
    assert (await ask.post("/admin/backup", node.order("backup"))).status == 404
    node.donor = SnapshotServer("n1", FakeShelf(), node.clock)
    assert await node.donor.reserve_for_download("n2", 7)
    assert (await ask.post("/admin/backup", node.order("backup"))).status == 503


async def test_a_caller_notices_that_a_backup_is_cut(node: UnreplicatedNode, ask: Caller) -> None:
    node.donor = SnapshotServer("n1", Vanishing(), node.clock)
    with pytest.raises(aiohttp.ClientPayloadError):
        await ask.post("/admin/backup", node.order("backup"))


@pytest.mark.parametrize("shelf", [Vanishing, Unreadable])
async def test_a_backup_that_failed_does_not_block_the_next(
    shelf: type[FakeShelf], node: UnreplicatedNode, ask: Caller
) -> None:
    node.donor = SnapshotServer("n1", shelf(), node.clock)
    with suppress(aiohttp.ClientPayloadError):
        assert (await ask.post("/admin/backup", node.order("backup"), checked=False)).status == 500
    assert node.donor.active_download is None


async def test_a_backup_whose_caller_left_does_not_block_the_next(node: UnreplicatedNode, ask: Caller) -> None:
    node.donor = SnapshotServer("n1", Large(), node.clock)
    async with ask.session.post(f"{ask.base}/admin/backup", json=node.order("backup")) as reply:
        await reply.content.readany()
        assert (await ask.post("/admin/backup", node.order("backup"))).status == 503
    async with asyncio.timeout(10):
        while node.donor.active_download is not None:
            await asyncio.sleep(0.01)


async def test_an_admin_can_transfer_leadership(node: UnreplicatedNode, ask: Caller) -> None:
    reply = await ask.post("/admin/transfer-leadership", node.order("transfer-leadership", to="n3"))
    assert reply.status == 200 and reply.body["leader"] == "n3"
    again = await ask.post("/admin/transfer-leadership", node.order("transfer-leadership"))
    assert (again.status, again.body["code"]) == (503, "NO_LEADER") and node.raft.role is Role.FOLLOWER


async def test_a_transfer_that_may_still_happen_is_answered_as_unknown(
    node: UnreplicatedNode, ask: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def asked(to: str | None) -> None:
        """The chosen successor was asked to start an election, and does not react."""

    monkeypatch.setattr(node.raft, "transfer_leadership", asked)
    reply = await ask.post("/admin/transfer-leadership", node.order("transfer-leadership"))
    assert (reply.status, reply.body["code"], reply.body["admitted"]) == (503, "OUTCOME_UNKNOWN", True)
    assert "/health" in reply.body["help"], "an order has no idem_key to repeat it under"
