"""The nodes and teams that `swoosh up` starts."""

import asyncio
import json
from types import SimpleNamespace

from cluster.agents.local import nodes
from cluster.agents.local.teams import Agents
from cluster.runtime.clock import SystemClock
from cluster.runtime.together import end_all
from tests.helpers.scripted_claude import script
from tests.helpers.scripts import until


def test_workers_and_reviewers_with_the_same_command_share_a_launcher(tmp_path, monkeypatch):
    script(tmp_path / "claude", "")
    monkeypatch.setenv("PATH", str(tmp_path))
    for reviewer, launchers in (("claude", 1), ("claude --model opus", 2)):
        teams = Agents("claude", reviewer).teams(SimpleNamespace(folder=tmp_path), 1, SystemClock())
        assert len({team.launcher for team in teams}) == launchers


async def test_a_node_on_a_full_disk_waits_for_room(tmp_path, monkeypatch):
    node = {"id": "node-1", "http": "http://localhost:1", "peer": "localhost:2", "config": "node.toml"}
    (tmp_path / "cluster.json").write_text(json.dumps({"cluster_id": "c", "nodes": [node]}))
    room, started, said, looks = tmp_path / "room", tmp_path / "started", [], []
    script(tmp_path / "python", f"test -e {room} || exit 74; touch {started}; exec sleep 600")
    monkeypatch.setattr(nodes, "sys", SimpleNamespace(executable=str(tmp_path / "python")))
    monkeypatch.setattr(nodes, "PAUSE_SECONDS", 0.01)
    monkeypatch.setattr(nodes, "shortage", lambda _: looks.append(1) or (None if room.exists() else "the disk is full"))
    local = nodes.LocalNodes(tmp_path / "cluster.json", SystemClock(), said.append)
    running = asyncio.ensure_future(local.run())
    await until(lambda: len(looks) > nodes.QUICK_ENDS_MAX or running.done())
    assert [each.kind for each in local.notices.values()] == ["machine"]
    room.touch()
    await until(lambda: started.exists() or running.done())
    await end_all([running])
    assert not local.notices
    assert started.exists() and said == ["node-1 has stopped, and starts again once there is room: the disk is full"]
