"""Twelve tasks, six agents, three nodes, and much that goes wrong: each task is merged once, and nothing is lost."""

import subprocess
from pathlib import Path

import pytest

from chaos.demo.book import CHAPTERS, COVER, Book, write_book_under_faults

pytestmark = pytest.mark.timeout(400)


@pytest.mark.extended
async def test_agents_write_a_book_while_much_goes_wrong(tmp_path: Path) -> None:
    told: list[str] = []
    book = Book(tmp_path, told.append)
    try:
        seen = await write_book_under_faults(book, told.append)
    finally:
        book.close()
    assert {task.state for task in seen.tasks.values()} == {"MERGED"} and len(seen.tasks) == 12
    target = seen.rules.target
    merged = book.run_git(
        "log", "--first-parent", "--format=%(trailers:key=Task,valueonly,separator=)", f"main..{target}"
    )
    assert sorted(merged.split()) == sorted(seen.tasks), "each task is merged once"

    for name, task in seen.tasks.items():
        assert book.run_git("merge-base", task.commit, target) == task.commit, f"the work on {name} is in the result"
        done_by = book.run_git("log", "-1", "--format=%(trailers:key=Done-by,valueonly)", task.merged)
        assert done_by == task.agent, "the history says who did it"  # a killed agent may have written the commit
    assert any("lacks its heading" in reason for reason in seen.tasks["chapter-7"].reasons)
    assert any("conflicts with" in reason for name in COVER for reason in seen.tasks[name].reasons)

    book.run_git("switch", "--quiet", "--detach", target)
    subprocess.run(["make", "test"], cwd=book.top, check=True)
    assert len((book.top / "contents").read_text().splitlines()) == 1 + len(CHAPTERS)
    assert sorted((book.top / "cover").read_text().splitlines()) == [
        "Name the author on the cover",
        "Put a motto on the cover",
    ]
