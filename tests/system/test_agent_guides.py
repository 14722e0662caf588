"""Types commands of docs/agents.md, docs/review.md and docs/concepts.md, from a checklist to audited commits."""

import pytest

from chaos.live import find_free_port
from tests.docs.sections import read_section_blocks
from tests.helpers.system.machines import machine, until

__all__ = ["machine"]


@pytest.mark.extended
@pytest.mark.timeout(600)
def test_the_checklist_of_the_manual_is_done_read_taken_and_audited(machine):
    ada = machine("ada")
    ada.sh("git init -qb main atlas && cd atlas && touch README && git add . && git commit -qm Begin", ada.folder)
    (checklist,) = read_section_blocks("agents.md", "Give them tasks", "markdown")
    (ada.top / "PLAN.md").write_text(checklist)

    def type_first_block(page, title, options=""):
        return ada.sh(f"set -e\n{read_section_blocks(page, title)[0].rstrip()} {options}")

    type_first_block("agents.md", "Leave them overnight", f"--check true --sandbox off --port {find_free_port()}")
    until("all merges", lambda: list(ada.states().values()) == ["MERGED"] * 3, ada)
    assert "$50.00" in type_first_block("agents.md", "Budgets")
    assert "TASK_MERGED" in type_first_block("concepts.md", "The way of a task")
    assert "+Write the parser" in type_first_block("review.md", "Watch the agents")
    assert "3 merged" in ada.sh("swoosh stop")

    type_first_block("review.md", "Take the work")
    subjects = ada.sh("git log --reverse --format=%s").splitlines()
    assert subjects == ["Begin", "Read headings", "Write the parser", "Describe it"]
    assert "3 taken changes verified" in type_first_block("review.md", "Audit the history")

    type_first_block("start.md", "Clean up")
    assert ada.sh("git for-each-ref --format='%(refname)'").split() == ["refs/heads/main", "refs/swoosh/receipts"]
