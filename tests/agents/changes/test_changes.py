"""What a task's work changes, with real git: which versions are compared, the files, and comments on their lines."""

import os
import subprocess

import pytest
from msgspec.structs import replace

from cluster.agents.actions.verdicts import RawLineComment
from cluster.agents.changes.comments import add_code_quotes, locate_past_comments_in_diff
from cluster.agents.changes.comparison import (
    NoWorkToShow,
    ShownWorkKind,
    TaskCommitReader,
    list_verdicts_on_earlier_submissions,
)
from cluster.agents.changes.edits import load_file_diffs
from cluster.agents.changes.files import DiffCollapseReason, read_changed_files
from cluster.agents.changes.isolated import open_isolated_repository
from cluster.agents.changes.patch import format_diffstat, format_patch_for_pipe, read_raw_patch
from cluster.agents.changes.reply import EditableReviewText
from cluster.agents.changes.rows import build_diff_sections, build_diff_sides
from cluster.git.errors import RepositoryError
from cluster.local_cluster.home import RepositoryHome
from swoosh.state import Attempt, BoardTask, LineComment, PastVerdict, TaskRules
from tests.helpers.common.gits import Repository

pytestmark = pytest.mark.system

RULES = TaskRules(base="main", target="swoosh/merged")
BRANCH = "swoosh/tasks/parser"
TEXT = "".join(f"line {number}\n" for number in range(1, 31))


def changed(text=TEXT, **lines):
    """The text with other content for some lines: ``changed(at5="five")``."""
    for name, content in lines.items():
        text = text.replace(f"line {name[2:]}\n", f"{content}\n")
    return text


def rejection(commit, *comments, by="me"):
    return PastVerdict(1, commit, by, "reject", 0, "no", comments)


def submitted(commit, *verdicts, **more):
    return BoardTask("Parser", **{"state": "DONE", "commit": commit, "past_verdicts": verdicts, **more})


class Project(Repository):
    def __init__(self, path, files=None, **options):
        super().__init__(path, **options)
        self.home = RepositoryHome(path, path / ".git" / "swoosh")
        self.first = self.commit({"a.txt": TEXT, "b.txt": "b\n"} if files is None else files)

    def work(self, files, *, gone=(), on="main", branch=BRANCH):
        """A commit on a branch that begins anew."""
        self.git("switch", "--quiet", "--force-create", branch, on)
        commit = self.commit(files, gone=gone)
        self.git("switch", "--quiet", "main")
        return commit

    async def shown(self, task, **which):
        return await Shown.of(TaskCommitReader(self.home, RULES, "parser", task), **which)


class Shown:
    """All that a reviewer can see of a task. ``lines`` has the changed lines of each file."""

    @classmethod
    async def of(cls, work, **which):
        self = cls()
        self.comparison = await work.build_comparison(**which)
        with open_isolated_repository(work.home, self.comparison.commit) as git:
            files = await read_changed_files(git, self.comparison)
            self.files, self.patch = {each.name: each for each in files}, await read_raw_patch(git, self.comparison)
            self.comments = await locate_past_comments_in_diff(git, work, self.comparison, files)
            self.lines = {
                source.name: [
                    f"{'+' if row.new else '-'}{row.text}"
                    for section in build_diff_sections(*build_diff_sides(source.old, source.new), source.edits)
                    for row in section.rows
                    if not (row.old and row.new)
                ]
                for source in await load_file_diffs(git, [each for each in files if each.has_loadable_lines])
            }
        return self


@pytest.fixture
def project(tmp_path):
    return Project(tmp_path / "atlas")


@pytest.mark.parametrize("form", ["sha1", "sha256"])
async def test_a_submission_is_compared_with_the_point_where_it_left_the_target(tmp_path, form):
    project = Project(tmp_path / "atlas", form=form)
    commit = project.work({"a.txt": changed(at5="five")})
    project.commit({"b.txt": "somebody else\n"})
    assert (await project.shown(submitted(commit))).lines == {"a.txt": ["-line 5", "+five"]}
    assert not list(project.path.glob(".git/objects/tmp*"))


async def test_a_merged_task_shows_what_its_merge_brought(project):
    commit = project.work({"a.txt": changed(at5="five"), "b.txt": "both\n"})
    project.commit({"a.txt": changed(at20="twenty"), "b.txt": "both\n"})
    project.git("merge", "--quiet", "--no-edit", commit)
    shown = await project.shown(submitted(commit, state="MERGED", merged=project.git("rev-parse", "HEAD")))
    assert (shown.comparison.work, shown.lines) == (ShownWorkKind.MERGED, {"a.txt": ["-line 5", "+five"]})


async def test_work_that_was_fast_forwarded_is_shown_from_the_base_of_its_attempt(project):
    project.commit({"one": "1\n"})
    commit = project.commit({"two": "2\n"})
    task = submitted(commit, state="MERGED", merged=commit)
    attempt = Attempt(1, "work", "ada", "key", "submitted", 0, 0, base=project.first)
    assert list((await project.shown(replace(task, attempts=(attempt,)))).files) == ["one", "two"]
    unknown = await project.shown(task)
    assert list(unknown.files) == ["two"] and "Only its last commit" in unknown.comparison.notices[0]


async def test_without_a_submission_the_saved_work_is_shown_and_no_other_commit(project):
    task = BoardTask("Parser")
    with pytest.raises(NoWorkToShow, match="no saved work yet"):
        await project.shown(task)
    saved = project.work({"b.txt": "half\n"}, branch="swoosh/kept/parser/1")
    shown = await project.shown(task)
    assert (shown.comparison.work, shown.comparison.commit, list(shown.files)) == (
        ShownWorkKind.SAVED,
        saved,
        ["b.txt"],
    )
    private = project.work({"secret": "mine\n"}, branch="private")
    for which in ({"commit": private}, {"commit": "private"}, {"commit": "--output=x"}, {"since": private}):
        with pytest.raises(NoWorkToShow):
            await project.shown(task, **which)
    with pytest.raises(RepositoryError, match="not in this repository"):
        await project.shown(submitted("private"))


async def test_nothing_makes_git_leave_a_change_out(project, monkeypatch, tmp_path):
    attributes = "a.txt -diff linguist-generated\nb.txt diff=quiet\n"
    modules = '[submodule "lib"]\npath = lib\nignore = all\n'
    project.work({"a.txt": changed(at5="evil"), "b.txt": "b \n", ".gitattributes": attributes, ".gitmodules": modules})
    project.git("switch", "--quiet", BRANCH)
    project.git("update-index", "--add", "--cacheinfo", f"160000,{project.first},lib")
    commit = project.git("commit-tree", project.git("write-tree"), "-p", project.first, "-m", "hidden")
    project.git("replace", commit, project.first)
    settings = tmp_path / "settings"
    settings.write_text(
        '[diff]\nexternal = true\nignoreSubmodules = all\n[diff "quiet"]\ntextconv = true\nbinary = true\n'
    )
    project.git("config", "include.path", str(settings))
    (project.path / ".git" / "info" / "attributes").write_text("* -diff\n")
    (tmp_path / "git").mkdir()
    (tmp_path / "git" / "attributes").write_text("* -diff\n")
    variables = {"GIT_CONFIG_GLOBAL": settings, "XDG_CONFIG_HOME": tmp_path, "GIT_DIFF_OPTS": "-u9"}
    for name, value in {**variables, "GIT_EXTERNAL_DIFF": "true"}.items():
        monkeypatch.setenv(name, str(value))

    shown = await project.shown(submitted(commit))
    assert (shown.lines["a.txt"], shown.lines["b.txt"]) == (["-line 5", "+evil"], ["-b", "+b "])
    assert not any(each.fold for each in shown.files.values())
    assert shown.files["lib"].notes == (f"Submodule at commit {project.first[:10]}",)
    assert all(line in shown.patch for line in ("\n+evil\n", "\n+b \n", "\n+Subproject commit"))


async def test_undoing_one_of_two_merge_bases_is_shown(project):
    fix = project.work({"b.txt": "fixed\n"}, branch="fix")
    other = project.work({"c.txt": "c\n"}, branch="other")
    project.git("merge", "--quiet", "--no-edit", "--no-ff", fix, other)
    commit = project.git("commit-tree", f"{other}^{{tree}}", "-p", other, "-p", fix, "-m", "undo")
    assert (await project.shown(submitted(commit))).lines == {"b.txt": ["-fixed", "+b"]}


async def test_each_kind_of_file_says_what_happened_to_it(tmp_path):
    pointer = "version https://git-lfs.github.com/spec/v1\noid sha256:{}\nsize {}\n".format
    before = {"old.txt": TEXT, "run": "go\n", "link": "text\n", "logo.png": b"\0\1", "gone": "x\n"}
    attributes = "api.py linguist-generated\nown.lock -linguist-generated\n"
    project = Project(tmp_path / "atlas", {**before, "film": pointer("a" * 64, 5), ".gitattributes": attributes})
    project.git("switch", "--quiet", "--create", BRANCH)
    (project.path / "run").chmod(0o755)
    (project.path / "link").unlink()
    (project.path / "link").symlink_to("../outside")
    files = {
        **{"new.txt": changed(at1="one"), "logo.png": b"\0" * 2_000, "film": pointer("b" * 64, 3_500_000), "empty": ""},
        **{"api.py": "a\n", "uv.lock": "b\n", "own.lock": "c\n", "app.js": "f();" * 3_000, "rows": "1\n" * 10_001},
    }
    commit = project.commit(files, gone=["old.txt", "gone"])

    shown = await project.shown(submitted(commit))
    assert {name: (each.status, each.counts, each.fold, *each.notes) for name, each in shown.files.items()} == {
        "api.py": ("added", (1, 0), DiffCollapseReason.GENERATED, "2 Bytes"),
        "app.js": ("added", (1, 0), DiffCollapseReason.MINIFIED, "12.0 kB"),
        "empty": ("added", (0, 0), None, "Empty file"),
        "film": ("modified", (2, 2), DiffCollapseReason.LFS, "5 Bytes → 3.5 MB"),
        "gone": ("deleted", (0, 1), None),
        "link": ("modified", (1, 1), None, "Was a file, is now a symbolic link"),
        "logo.png": ("modified", None, DiffCollapseReason.BINARY, "2 Bytes → 2.0 kB"),
        "new.txt": ("renamed", (1, 1), None),
        "own.lock": ("added", (1, 0), None),
        "rows": ("added", (10_001, 0), DiffCollapseReason.LARGE, "20.0 kB"),
        "run": ("modified", (0, 0), None, "Now executable", "Same content"),
        "uv.lock": ("added", (1, 0), DiffCollapseReason.LOCK_FILE, "2 Bytes"),
    }
    assert shown.lines["link"] == ["-text", "+../outside"] and shown.lines["logo.png"][0] == "-<NUL><U+0001>"
    lines = [" ".join(line.split()) for line in format_diffstat(list(shown.files.values()), colour=False).splitlines()]
    assert {"old.txt => new.txt | 2 +-", "logo.png | Bin (2 Bytes → 2.0 kB)"} < set(lines)


async def test_odd_names_and_content_are_spelled_out_and_the_patch_still_applies(project):
    names = ["new\nline", "-rf", ":(exclude)*", "tab\there", os.fsdecode(b"caf\xe9"), "gpj.\u202eexe", "\x1b[2J"]
    files = {name: f"{number}\n" for number, name in enumerate(names)}
    lookalike = "diff --git a/0 b/0\n@@ -1 +1 @@\n"
    commit = project.work({**files, "b.txt": b"\xef\xbb\xbfb\r\ncaf\xe9", "patch": lookalike})
    shown = await project.shown(submitted(commit))
    spelled = ["new<LF>line", "-rf", ":(exclude)*", "tab\there", "caf<0xE9>", "gpj.<U+202E>exe", "<ESC>[2J"]
    assert shown.lines == {
        **{name: [f"+{number}"] for number, name in enumerate(spelled)},
        "b.txt": ["-b", "+<U+FEFF>b<CR>", "+caf<0xE9>"],
        "patch": ["+diff --git a/0 b/0", "+@@ -1 +1 @@"],
    }
    project.git("apply", "--index", data=shown.patch.encode(errors="surrogateescape"))
    assert project.git("write-tree") == project.git("rev-parse", f"{commit}^{{tree}}")
    assert format_patch_for_pipe(shown.patch) == shown.patch.replace("\u202e", "<U+202E>")


async def test_since_a_review_leaves_out_what_others_have_merged(project):
    first = project.work({"a.txt": changed(at5="five", at10="ten"), "kept": "k\n", "dropped": "d\n", "b.txt": "mine\n"})
    project.commit({"a.txt": changed(at20="theirs"), "theirs": "t\n", "b.txt": "theirs\n"})
    second = project.work({"a.txt": changed(at5="five", at10="TEN", at20="theirs"), "kept": "k\n", "b.txt": "both\n"})
    shown = await project.shown(submitted(second, rejection(first)), since=first)
    assert shown.lines == {"a.txt": ["-ten", "+TEN"], "b.txt": ["-theirs", "+both"], "dropped": ["-d"]}
    assert shown.comparison.since == first and "merged since in b.txt." in shown.comparison.notices[0]


def test_the_usual_review_to_compare_with_is_the_users_latest():
    one, two, three, four = (digit * 40 for digit in "1234")
    task = submitted(four, rejection(one), rejection(two), rejection(three, by="bot"), rejection(four))
    assert [each.commit for each in list_verdicts_on_earlier_submissions(task, four, "me")] == [two, one, three]
    assert [each.commit for each in list_verdicts_on_earlier_submissions(task, four, None)] == [three, two, one]
    assert [each.commit for each in list_verdicts_on_earlier_submissions(task, two, "me")] == [one]


@pytest.mark.parametrize("options", [(), ("--filter=blob:none",)], ids=["whole clone", "partial clone"])
async def test_work_from_another_machine_is_fetched_and_stays_for_the_next_review(project, tmp_path, options):
    project.git("config", "uploadpack.allowFilter", "true")
    project.git("clone", "--quiet", *options, f"file://{project.path}", str(tmp_path / "clone"))
    home = RepositoryHome(tmp_path / "clone", tmp_path / "clone" / ".git" / "swoosh", "origin")

    async def shown(task, **which):
        return await Shown.of(TaskCommitReader(home, RULES, "parser", task), **which)

    first = project.work({"b.txt": "first\n"})
    assert (await shown(submitted(first))).lines == {"b.txt": ["-b", "+first"]}
    second = project.work({"b.txt": "second\n"})
    project.git("reflog", "expire", "--expire=now", "--all")
    for folder in (project.path, home.top):
        subprocess.run(["git", "gc", "--quiet", "--prune=now"], cwd=folder, check=True)
    task = submitted(second, rejection("f" * 40), rejection(first))
    assert (await shown(task, since=first)).lines == {"b.txt": ["-first", "+second"]}
    gone = await shown(task, since="f" * 40)
    assert gone.lines == {"b.txt": ["-b", "+second"]} and "ffffffffff is gone" in gone.comparison.notices[0]


async def test_earlier_comments_follow_their_lines(project):
    first = project.work({"a.txt": changed(at5="five", at10="ten"), "dropped": "d\n"})
    comments = [
        ("a.txt", 5, False),
        ("a.txt", 10, False),
        ("a.txt", 10, True),
        ("a.txt", 0, False),
        ("dropped", 1, False),
    ]
    verdict = rejection(first, *(LineComment(file, line, "no", removed=removed) for file, line, removed in comments))
    task = submitted(project.work({"a.txt": "new\n" + changed(at5="five", at10="TEN")}), verdict)
    whole = await project.shown(task)
    since = await project.shown(task, since=first)
    assert [each[2:] for each in whole.comments] == [
        *((0, 6, False), (0, 0, False), (0, 10, True), (0, 0, False), (None, 0, False))
    ]
    assert [each[2:] for each in since.comments] == [
        *((0, 6, False), (0, 10, True), (0, 0, False), (0, 0, False), (1, 1, True))
    ]


async def test_a_comment_quotes_its_line_or_is_refused(project):
    task = submitted(project.work({"moved.txt": changed(at5="five\x1b\r"), "dir/c": "x" * 2_000}, gone=["a.txt"]))

    async def quotes(*comments):
        return [each.quote for each in await add_code_quotes(project.home, RULES, "parser", task, comments)]

    assert await quotes(
        LineComment("./moved.txt", 5, "new"),
        LineComment("moved.txt", 5, "old", removed=True),
        LineComment("moved.txt", 0, "file"),
        LineComment("b.txt", 1, "unchanged"),
        LineComment("dir/c", 1, "long"),
    ) == ["five<ESC>", "line 5", "", "b", "x" * 2_000]
    for file, line, why in (("moved.txt", 31, "no line 31"), ("dir", 1, "no file dir"), ("../b.txt", 1, "no file")):
        with pytest.raises(ValueError, match=why):
            await quotes(LineComment(file, line, "no"))


def test_a_secret_in_a_quote_does_not_reach_the_board():
    key = "ghp_" + "aB3dE6gH9" * 4
    comment = RawLineComment("a.py", 1, "Remove it", f"{' ' * 970}token = '{key}'").to_line_comment()
    assert RawLineComment("a.py", 1, "Too long", "x" * 2_000).to_line_comment().quote == "x" * 1_000
    assert key[:12] not in comment.text + comment.quote and "Remove" in comment.text


@pytest.mark.parametrize(
    ("line", "quote"),
    [
        ("DB_PASSWORD=correct-horse", "DB_PASSWORD=[REDACTED]"),
        ('\turl = "amqp://ada:horse@db/"', '\turl = "amqp://ada:[REDACTED]@db/"'),
        ("aB3dE6gH" * 8, "[REDACTED]"),  # a line of a private key
        ("\tkey = keys[0]", "\tkey = keys[0]"),
    ],
)
def test_a_quote_is_scrubbed_as_a_transcript_is(line, quote):
    assert RawLineComment(".env", 1, "Do not commit this", line).to_line_comment().quote == quote


async def test_a_reply_is_read_although_quoted_lines_were_deleted(project):
    commit = project.work(
        {"a.txt": changed(at5="five", at20=""), "c.txt": "same\n", "d.txt": "same\n", "e.lock": "e\n"}
    )
    files = list((await project.shown(submitted(commit))).files.values())
    with open_isolated_repository(project.home, commit) as git:
        reply = await EditableReviewText.from_changed_files(git, files)
    assert reply.parse_edited_text(reply.initial_text) == ("", [])
    below = {"- line 5": "Why?\n\n> you said so", "20 +": "Blank", "> e.lock": "Leave it"}
    lines = ["Not yet."]
    for line in map(str.rstrip, reply.initial_text.split("\n")):
        lines += [line] * ("line 6" not in line) + [text for end, text in below.items() if line.endswith(end)]
    lines.insert(lines.index("> d.txt") + 2, "Twice")
    assert reply.parse_edited_text("\n".join(lines)) == (
        "Not yet.",
        [
            LineComment("a.txt", 5, "Why?\n\n> you said so", "line 5", removed=True),
            LineComment("a.txt", 20, "Blank"),
            LineComment("d.txt", 1, "Twice", "same"),
            LineComment("e.lock", 0, "Leave it"),
        ],
    )
