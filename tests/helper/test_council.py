"""The environment that the helper provides: the files of the pinned version, in a folder."""

import os
from pathlib import Path

import pytest

from chaos.workload import steer
from cluster.helper.common import WorkerStep, WorkerWait
from cluster.helper.content import EXECUTABLE, FILE, SYMLINK, ContentTreeEntry
from cluster.helper.corpus import Corpus
from cluster.helper.council import FolderEnvironmentWorker
from cluster.helper.ingest import IngestionWorker
from cluster.network.repositories import parse_repository_address
from swoosh.outcome import Accepted
from tests.helpers.agents.worker_world import World, seen
from tests.helpers.common.gits import Repository, git


@pytest.fixture
def upstream(tmp_path: Path) -> Repository:
    made = Repository(tmp_path / "upstream")
    made.commit({"BRIEF.md": "- [ ] Do it\n", "src/main.py": "print()\n"})
    return made


@pytest.mark.slow
async def test_the_files_of_the_pinned_version_are_the_environment(upstream: Repository, tmp_path: Path) -> None:
    world = World()
    corpus = Corpus(tmp_path / "content")
    folder = tmp_path / "content" / "files"
    part = FolderEnvironmentWorker("default", corpus, folder)
    world.busy = False
    steer.drive(world.solo, lambda regions: regions.boot.phase == "LICENSED")
    assert isinstance(await part.decide(seen(world)), WorkerWait)
    await world.run(
        "ivy",
        lambda client: IngestionWorker(client, git(), corpus, repository=parse_repository_address(str(upstream.path))),
    )
    due = await part.decide(seen(world))
    assert isinstance(due, WorkerStep)
    assert isinstance(world.solo.propose(due.transition, due.inputs), Accepted)
    assert (folder / "src" / "main.py").read_text() == "print()\n"
    waits = await part.decide(seen(world))
    assert isinstance(waits, WorkerWait) and str(folder) in waits.what


def test_a_folder_holds_one_version_at_a_time(tmp_path: Path) -> None:
    corpus = Corpus(tmp_path / "content")
    folder = tmp_path / "files"
    for files in ({"a": "one", "run": "exit"}, {"b/c": "two"}):
        entries = [
            ContentTreeEntry(name.encode(), EXECUTABLE if name == "run" else FILE, corpus.store_document(text.encode()))
            for name, text in files.items()
        ]
        entries.append(ContentTreeEntry(b"link", SYMLINK, corpus.store_document(b"a")))
        version = corpus.store_tree(entries)
        corpus.check_out_tree(version, folder)
        found = {str(path.relative_to(folder)) for path in folder.rglob("*") if not path.is_dir()}
        assert found == {*files, "link"} and os.readlink(folder / "link") == "a"
        assert all(os.access(folder / name, os.X_OK) is (name == "run") for name in files)
        (folder / "mine").touch()
        corpus.check_out_tree(version, folder)
        assert (folder / "mine").exists(), "nothing is made anew without need"
