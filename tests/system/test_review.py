"""`swoosh review` and `swoosh task diff`, on a pseudo-terminal and in a pipe, against a real `swoosh up`."""

import json
import os
import subprocess

import pytest

from cluster.chaos.programs import SWOOSH_COMMAND
from swoosh.client.tasks import Ending, Report
from swoosh.state import Choice, LineComment
from tests.helpers.system.page import Up, accepted
from tests.helpers.system.pseudo_terminal import Terminal

HOSTILE = "\x1b]0;pwned\x07\x1b[8m"
EDITOR = """#!/bin/sh
awk 'NR == 1 { print "Not yet." } { print } /\\+ +return None/ { print "Raise an error." }' "$1" > "$1.new"
mv "$1.new" "$1"
"""


@pytest.fixture(scope="module")
def up(tmp_path_factory):
    made = Up(tmp_path_factory.mktemp("up"), {"parser.py": "def parse():\n    pass\n"})
    (made.bin / "editor").write_text(EDITOR)
    (made.bin / "editor").chmod(0o755)
    made.variables |= {"GIT_EDITOR": "editor", "GIT_PAGER": "sed 's/^/paged:/'", "TERM": "xterm", "NO_COLOR": ""}
    try:
        yield made.start()
    finally:
        made.stop()


async def test_review_goes_through_questions_and_submissions(up):
    for name in ("asks", "permission"):
        await up.claim(name)
    async with up.board("ada") as board:
        accepted(await board.end_attempt("asks", Ending("question", "TOML or YAML?"), Report(1)))
        accepted(await board.request("permission", "permission", "May I?", choices=[Choice("once", "Allow")]))
    code = {"parser.py": f"def parse():\n    return None\n# {HOSTILE}\n", HOSTILE: "x\n"}
    first = await up.submit("parser", code, remarks=["It deletes a test"])
    await up.submit("replaced")
    await up.submit("later")

    with Terminal(up, "review") as terminal:
        assert "once: Allow" in await terminal.answers("[q]uit: ", "a")
        await terminal.answers("Your answer: ", "allow")
        assert "TOML or YAML?" in await terminal.answers("[q]uit: ", "a")
        await terminal.answers("Your answer: ", "TOML")

        shown = await terminal.answers("[q]uit: ", "r")
        assert "paged:Look at this: It deletes a test" in shown and "paged:\x1b[32m+    return None" in shown
        assert "parser.py:2: Raise an error." in await terminal.answers("[b]ack: ", "y")

        await terminal.shows("replaced - [a]pprove")
        async with up.board() as board:  # while the user reads, other work takes the place of what is on the screen
            accepted(await board.reopen("replaced", "again"))
        second = await up.submit("replaced", {"other.txt": "other\n"})
        await terminal.answers("[q]uit: ", "a")
        assert "That was not recorded" in await terminal.answers("later - [a]pprove", "s")
        await terminal.shows("other.txt")
        assert (await up.task("replaced")).state == "DONE"
        await terminal.answers("[q]uit: ", "a")
        await terminal.shows("You have skipped later.")
    assert "\x1b]" not in terminal.screen and "\x1b[8m" not in terminal.screen and "<ESC>" in terminal.screen

    assert (await up.task("permission")).request.answer == "once"
    assert (await up.task("asks")).answers[-1].answer == "TOML"
    (verdict,) = (await up.task("parser")).past_verdicts
    assert (verdict.commit, verdict.reason) == (first, "Not yet.")
    assert verdict.comments == (LineComment("parser.py", 2, "Raise an error.", "    return None"),)
    assert [(each.commit, each.verdict) for each in (await up.task("replaced")).past_verdicts] == [(second, "approve")]


async def test_a_pipe_gets_a_plain_patch_and_no_questions(up):
    def piped(*words):
        variables = {**os.environ, **up.variables}
        return subprocess.run(
            [*SWOOSH_COMMAND, *words], cwd=up.top, env=variables, capture_output=True, text=True, check=False
        )

    first = await up.submit("lexer", {"lexer.py": "one\n", "kept.py": "kept\n"})
    async with up.board() as board:
        accepted(await board.judge("lexer", first, "reject", "no"))
    second = await up.submit("lexer", {"lexer.py": f"two{HOSTILE}\n", "kept.py": "kept\n"})

    assert piped("task", "diff", "lexer", "--raw").stdout.strip() == up.repository.git("diff", "main", second)
    since = piped("task", "diff", "lexer", "--since-review")
    assert "-one\n+two<ESC>]0;" in since.stdout and "kept" not in since.stdout and "--raw" in since.stderr
    listed = json.loads(piped("task", "diff", "lexer", "--output", "json").stdout)
    assert (listed["commit"], [each["name"] for each in listed["files"]]) == (second, ["kept.py", "lexer.py"])
    refused = piped("review")
    assert refused.returncode == 1 and "swoosh task approve" in " ".join(refused.stderr.split())
    async with up.board() as board:
        accepted(await board.drop("lexer", "the other test expects no further work"))
