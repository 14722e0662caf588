"""A repository at a forge, in memory, and what people do there.

It belongs to `ada`. `grace` may write to it, and `eve` is a stranger. People act as in `gitea.GiteaRepository`; `by` is
who does it. The APIs of GitHub and GitLab in this folder stand in front of it.
"""

import hashlib
import itertools
import subprocess
import tempfile
from dataclasses import dataclass, field

from cluster.runtime.clock import ManualClock


@dataclass
class Entry:
    """Something in the history of an item: `what` is comment, label, unlabel, close, reopen, title, text,
    enqueue or dequeue."""

    id: int
    what: str
    by: str | None
    at_ms: int
    text: str = ""
    edited_ms: int = 0
    first: int | None = None
    """At GitLab, the id of the comment to which this one replies."""


@dataclass
class Line:
    """A review's comment on a line, or on those from `start` on. A reply has the id of its thread's `first` comment."""

    id: int
    file: str
    line: int
    text: str
    start: int | None = None
    first: int | None = None
    is_resolved: bool = False
    edited_ms: int = 0


@dataclass
class Verdict:
    """A review: `what` is approve, request_changes, comment, dismissed or draft."""

    id: int
    what: str
    by: str
    at_ms: int
    text: str
    commit: str
    lines: list[Line]


@dataclass
class Item:
    """An issue, or a pull request if it has a `branch`. An author of None has deleted the account."""

    number: int
    by: str | None
    title: str
    text: str | None
    created_ms: int
    updated_ms: int
    is_open: bool = True
    labels: list[str] = field(default_factory=list)
    history: list[Entry] = field(default_factory=list)
    branch: str | None = None
    base: str = "main"
    head: str = ""
    merged: str | None = None
    merge_style: str | None = None
    is_from_fork: bool = False
    is_draft: bool = False
    reviews: list[Verdict] = field(default_factory=list)
    reviewers: list[str] = field(default_factory=list)


@dataclass
class Status:
    """A commit status, or a job of the forge's own CI if it has a `log`. Jobs with one `run` are of one workflow."""

    id: int
    commit: str
    name: str
    state: str
    summary: str
    url: str
    at_ms: int
    log: str | None = None
    may_fail: bool = False
    run: int = 0


@dataclass
class Protection:
    """The rules of a branch. At GitHub they are a ruleset, or else the older branch protection."""

    checks: tuple[str, ...] = ()
    signed: bool = False
    is_ruleset: bool = True
    other_rules: tuple[str, ...] = ()


class ForgeModel:
    """The repository.

    Attributes:
        step_ms: by how much each change moves the forge's time on, so that changes differ in time on a frozen clock.
        git: a bare repository that has the branches. Without one, commits are made up.
    """

    touch_ms = 0
    """For how long after a change a comment leaves the time of its item as it is."""

    def __init__(self, clock=None, git=None):
        self.clock = clock or ManualClock()
        self.git = git
        self.step_ms = 1_000
        self._ahead_ms = 0
        self.writers = {"ada", "grace"}
        self.roles = {}
        """The role of each further account, by the forge's own name for it."""
        self.items = {}
        self.statuses = []
        self.labels = []
        self.protections = {}
        self._numbers = itertools.count(1)
        self._ids = itertools.count(101)
        self._tips = {"main": self._made_up_commit()}

    @property
    def now_ms(self):
        return self.clock.wall_us() // 1000 + self._ahead_ms

    def pass_time(self, seconds):
        """Move only the forge's time on."""
        self._ahead_ms += round(seconds * 1000)

    def next_second(self):
        self.pass_time(1)

    def _step(self):
        self._ahead_ms += self.step_ms
        return self.now_ms

    def _touch(self, item, *, by_comment=False):
        now = self._step()
        if not by_comment or now - item.updated_ms >= self.touch_ms:
            item.updated_ms = now
        return now

    def _record(self, by, number, what, text=""):
        item = self.items[number]
        item.history.append(Entry(next(self._ids), what, by, self._touch(item, by_comment=what == "comment"), text))
        return item

    # --- issues, and what pull requests share with them ---------------------------------------------------------------

    def open_issue(self, by, title, text="", labels=()):
        number = next(self._numbers)
        now = self._step()
        item = self.items[number] = Item(number, by, title, text, now, now, labels=list(labels))
        item.history = [Entry(next(self._ids), "label", by, now, name) for name in labels]
        self.labels += [name for name in labels if name not in self.labels]
        return number

    def edit_issue(self, by, number, title=None, text=None):
        if title not in (None, self.items[number].title):
            self._record(by, number, "title").title = title
        if text not in (None, self.items[number].text):
            self._record(by, number, "text").text = text

    def delete_issue(self, number):
        del self.items[number]

    def label(self, by, number, name="swoosh"):
        self.labels += [] if name in self.labels else [name]
        self._record(by, number, "label", name).labels.append(name)

    def unlabel(self, by, number, name="swoosh"):
        self._record(by, number, "unlabel", name).labels.remove(name)

    def label_names(self):
        return list(self.labels)

    def comment(self, by, number, text):
        self._record(by, number, "comment", text)

    def edit_last_comment(self, by, number, text):
        entry = [each for each in self.items[number].history if each.what == "comment"][-1]
        entry.text, entry.edited_ms = text, self._step()

    def requested_reviewers(self, number):
        return sorted(self.items[number].reviewers)

    def comments(self, number):
        """Author and text of each."""
        return [(each.by, each.text) for each in self.items[number].history if each.what == "comment"]

    def close(self, by, number):
        if self.items[number].is_open:
            self.follow_branches()
            self._record(by, number, "close").is_open = False

    def reopen(self, by, number):
        self._record(by, number, "reopen").is_open = True

    def is_open(self, number):
        return self.items[number].is_open

    # --- branches and pull requests -----------------------------------------------------------------------------------

    def _made_up_commit(self):
        return hashlib.sha1(str(next(self._ids)).encode()).hexdigest()

    def _git(self, *words):
        who = ("-c", "user.name=Forge", "-c", "user.email=forge@example.invalid")
        return subprocess.run(["git", "-C", self.git, *who, *words], capture_output=True, text=True, check=True).stdout

    def follow_branches(self):
        """Open requests take up what was pushed to their branches."""
        if self.git:
            listed = self._git("for-each-ref", "--format=%(refname:lstrip=2) %(objectname)", "refs/heads")
            self._tips = dict(line.split() for line in listed.splitlines())
        for item in self.pulls():
            if item.is_open and not item.is_from_fork and self._tips.get(item.branch, item.head) != item.head:
                item.head = self._tips[item.branch]
                self._touch(item)

    def commit(self, by, branch, file="", text=""):
        """Push a made-up commit to a branch, and return it. With `git`, push there instead."""
        return self.push(branch, self._made_up_commit())

    def push(self, branch, commit):
        self._tips[branch] = commit
        if self.git:
            self._git("update-ref", f"refs/heads/{branch}", commit)
        self.follow_branches()
        return commit

    def tip(self, branch):
        self.follow_branches()
        return self._tips.get(branch)

    def delete_branch(self, branch):
        """This closes the requests from it and into it."""
        for item in self.pulls():
            if branch in (item.branch, item.base):
                self.close("ada", item.number)
        del self._tips[branch]
        if self.git:
            self._git("update-ref", "-d", f"refs/heads/{branch}")

    def require(self, branch="main", checks=(), *, signed=False, is_ruleset=True):
        """Protect a branch: these checks must pass, and perhaps commits must be signed."""
        self.protections[branch] = Protection(tuple(checks), signed, is_ruleset)

    def open_pull(self, by, branch, base="main", title="A change", text=""):
        head = self.tip(branch) or self.commit(by, branch)
        item = self.items[self.open_issue(by, title, text)]
        item.branch = branch
        item.base = base
        item.head = head
        return item.number

    def pulls(self):
        """All pull requests, oldest first."""
        return [each for each in self.items.values() if each.branch]

    def review(self, by, number, verdict, text="", lines=()):
        """`verdict` is approve, request_changes or comment. Each of `lines` is a file, a line, a text and perhaps the
        line on which it starts."""
        self.follow_branches()
        item = self.items[number]
        comments = [Line(next(self._ids), *each) for each in lines]
        at_ms = self._touch(item, by_comment=True)
        item.reviews.append(Verdict(next(self._ids), verdict, by, at_ms, text, item.head, comments))
        return item.reviews[-1]

    def reply_on(self, by, number, earlier, text):
        """Answer the comment on a line whose text is `earlier`. As at GitHub, that is a review of its own."""
        (line,) = (each for review in self.items[number].reviews for each in review.lines if each.text == earlier)
        self.reply_to_line(by, number, line, text)

    def find_first_line(self, number, comment):
        """Return the comment on a line that has this id and begins a thread, or None."""
        lines = (each for review in self.items[number].reviews for each in review.lines)
        return next((each for each in lines if each.id == comment and not each.first), None)

    def reply_to_line(self, by, number, line, text):
        (reply,) = self.review(by, number, "comment", lines=[(line.file, line.line, text, line.start)]).lines
        reply.first = line.first or line.id
        return reply

    def set_status(self, commit, state, name="ci", summary="", url="", *, log=None, may_fail=False, run=None):
        """It replaces an earlier status of this name, unless that is of another `run`.

        `state` is pending, success or failure. A job may also be cancelled, timed_out, no_runner, waiting (for a person
        to let it run), or unapproved or invalid (with all of its workflow).
        """
        number = next(self._ids)
        kept = (
            each for each in self.statuses if (each.commit, each.name) != (commit, name) or run not in (None, each.run)
        )
        new = Status(number, commit, name, state, summary, url, self._step(), log, may_fail, run or number)
        self.statuses = [*kept, new]

    def enqueue(self, by, number):
        """Add a request to the merge queue. It is not documented that this changes its time, so here it does not."""
        self.items[number].history.append(Entry(next(self._ids), "enqueue", by, self._step()))

    def dequeue(self, by, number, reason=""):
        self.items[number].history.append(Entry(next(self._ids), "dequeue", by, self._step(), reason))

    def merge(self, by, number, style="merge", *, delete_branch=False):
        """`style` is merge, squash or rebase. Returns the base's new commit."""
        item = self.items[number]
        self.close(by, number)
        item.merge_style = style
        if not self.git:
            item.merged = self._made_up_commit()
        elif style == "rebase":
            item.merged = self._rebased(item)
        else:
            tree = self._git("merge-tree", "--write-tree", item.base, item.head).strip()
            parents = ("-p", item.base) if style == "squash" else ("-p", item.base, "-p", item.head)
            item.merged = self._git("commit-tree", *parents, "-m", item.title, tree).strip()
        self.push(item.base, item.merged)
        if delete_branch:
            self.delete_branch(item.branch)
        return item.merged

    def _rebased(self, item):
        """As at GitHub, every commit is made anew, and merge commits are left out with all that only they have."""
        with tempfile.TemporaryDirectory() as folder:
            self._git("worktree", "add", "--quiet", "--detach", folder, item.head)
            try:
                self._git("-C", folder, "rebase", "--quiet", "--force-rebase", "--no-gpg-sign", item.base)
                return self._git("-C", folder, "rev-parse", "HEAD").strip()
            finally:
                self._git("worktree", "remove", "--force", folder)
