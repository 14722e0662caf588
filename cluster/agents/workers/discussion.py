"""Gives the runs of one attempt or review the material of their task's issue and pull request.

The process that runs the agent reads the discussion with its own token, before each run. So none of it goes into the
log, and a process without a token can give its agents only the messages on the board.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace

from cluster.agents.forges.interface import Forge, ForgeError, ForgeUnusable, TokenRefused
from cluster.agents.forges.policy.attachments import DownloadFailure
from cluster.agents.forges.policy.material import (
    SHORTENED_NOTE,
    Material,
    Omission,
    OmissionCause,
    Part,
    PartKind,
    has_outside_text,
)
from cluster.agents.interfaces import DISCUSSION_FOLDER, Workspace
from cluster.agents.issues.discussion_reader import DiscussionReader
from cluster.agents.issues.policy.discussion import Discussion
from cluster.agents.issues.policy.discussion_files import FILE_BYTES_MAX, FILES_MAX, CheckedFile, check_attachment
from cluster.agents.issues.policy.issue_tasks import hash_title_and_text
from cluster.agents.issues.policy.wanted_files import WantedFile
from cluster.agents.policy.attempts.supervision import StopRunOrder
from cluster.agents.policy.issue_notes import read_passed_edit
from cluster.agents.workers.background import TaskIssue, find_task_issue
from cluster.agents.workers.discussion_prompt import (
    DiscussionFormatter,
    DiscussionPrompt,
    format_missing_discussion,
)
from cluster.agents.workers.pull_request_material import PullRequestMaterial, read_pull_request_material
from cluster.agents.workers.stored_material import list_stored_parts
from cluster.agents.workers.supervisor import await_unless_stopped
from cluster.common.received_text import sanitize_text
from cluster.common.text import format_name_list
from cluster.git.credentials import FORGE_CREDENTIALS
from cluster.network.repositories import normalize_repository_address
from cluster.runtime.clock import Clock
from swoosh import limits
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import BoardTask, Delivery

FORGE_WAIT_SECONDS_MAX = 15.0
"""A run waits this long for a forge that is down, and then begins without the discussion."""
DOWNLOAD_SECONDS_MAX = 120.0
"""After this time, no further download begins for a run."""

ForgeLookup = Callable[[Delivery | None], Forge | None]
"""Returns this process's client for the forge of a project with the given rule, or None if it has no token."""


def find_no_forge(_rule: Delivery | None) -> None:
    """Serve as the ``ForgeLookup`` of a process that has no token."""


class AttemptDiscussion:
    """Reads the discussion for the runs of one attempt, and remembers what the agent has got of it."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._discussion: Discussion | None = None
        self._files: dict[WantedFile, CheckedFile | OmissionCause | DownloadFailure] = {}
        self._pull = PullRequestMaterial()
        self._has_pull_failed = False
        self._failure: str | None = None
        """Says why the latest read has failed."""
        self._given: set[str] | None = None
        """Identifies the material of the agent's earlier runs. It is None before the first."""
        self._messages: int | None = None
        """The task had this many messages when the discussion was last read."""
        self.has_outside_material = False
        """Says whether a run has got, or is about to get, anything from an outsider."""

    async def read_unless_stopped(
        self,
        name: str,
        board: BoardSnapshot,
        find_forge: ForgeLookup,
        say: Callable[[str], None],
        find_stop_reason: Callable[[], StopRunOrder | None],
    ) -> None:
        """Read the discussion and download its files, if the task ``name`` has an issue and this process a token.

        If the forge fails, keep what was read before. Raise ``WorkStopped`` if the attempt must stop meanwhile.
        """
        forge = find_forge(board.rules.delivery or None)
        task = board.tasks[name]
        issue = find_task_issue(name, board) if forge else None
        if forge is None or not (issue or task.pull_request):
            return
        self._messages = task.messages_sent
        try:
            if issue:
                await await_unless_stopped(self._clock, self._read(forge, issue, task), find_stop_reason)
        except ForgeError as error:
            self._failure = "SWOOSH could not read the issue at the forge"
            say(f"goes on without the current discussion of {name}: {error}")
        if task.pull_request:
            others = self._discussion.quotable if self._discussion else ()
            reading = read_pull_request_material(forge, task.pull_request.number, task, others)
            try:
                self._pull = await await_unless_stopped(self._clock, reading, find_stop_reason)
                self._has_pull_failed = False
            except ForgeError as error:
                self._has_pull_failed = True
                say(f"goes on with only the stored feedback at the pull request of {name}: {error}")

    def may_get_while_running(self, message: str) -> bool:
        """Return whether the running agent may get a message. An outsider's words must wait for a limited run."""
        return self.has_outside_material or not has_outside_text(message)

    def may_lack_message(self, number: int) -> bool:
        """Return whether the task's message with this number has arrived after the discussion was last read."""
        return self._messages is not None and number > self._messages

    async def _read(self, forge: Forge, issue: TaskIssue, task: BoardTask) -> None:
        discussion = await self._read_with_retries(forge, issue)
        self._discussion = discussion and _add_long_edit(discussion, task)
        self._failure = None if self._discussion else "the issue is in another repository"
        if self._discussion:
            await self._download_files(forge, self._discussion)

    async def _read_with_retries(self, forge: Forge, issue: TaskIssue) -> Discussion | None:
        deadline = self._clock.monotonic() + FORGE_WAIT_SECONDS_MAX
        while True:
            try:
                return await _read_discussion(forge, issue)
            except ForgeUnusable as error:
                seconds = max(error.wait_seconds, 1.0)
                if isinstance(error, TokenRefused) or self._clock.monotonic() + seconds > deadline:
                    raise
            await self._clock.sleep(seconds)

    async def _download_files(self, forge: Forge, discussion: Discussion) -> None:
        deadline = self._clock.monotonic() + DOWNLOAD_SECONDS_MAX
        earlier = self._files
        self._files = {}
        for position, each in enumerate(discussion.files):
            if position >= FILES_MAX:
                self._files[each] = OmissionCause.TOO_MANY_FILES
            elif earlier.get(each) not in (None, DownloadFailure.FORGE_FAILED, OmissionCause.TOO_MANY_FILES):
                self._files[each] = earlier[each]
            elif self._clock.monotonic() > deadline:
                self._files[each] = DownloadFailure.FORGE_FAILED
            else:
                self._files[each] = await _download_and_check(forge, each)

    def list_new_material(self) -> list[str]:
        """Name what has been read since the agent's last run, apart from what messages have given it."""
        if self._given is None:
            return []
        return list(dict.fromkeys(name for key, name in self._map_material().items() if key not in self._given))

    def _map_material(self) -> dict[str, str]:
        """Name what a message to a running agent cannot have given it."""
        material = dict.fromkeys(self._pull.long_remarks, "a long remark at the pull request")
        if (discussion := self._discussion) is None:
            return material
        is_outside_task = discussion.own_text is not None and discussion.own_text.is_outside
        for each in discussion.texts:
            key = f"{each.number} {each.comment}"
            if each.part.kind is PartKind.EDIT:
                material[each.part.text] = "the edited text of the issue"
            elif each.is_outside or not each.comment or len(each.part.text) > limits.TEXT_CHARS_MAX:
                material[key] = each.name
            elif each.part.quotations and not is_outside_task:
                material[key] = each.part.quotations[0].name
        return material | {each.file.id: each.part.name for each, _ in self._list_downloads()}

    def _list_downloads(self) -> list[tuple[WantedFile, CheckedFile]]:
        return [(wanted, result) for wanted, result in self._files.items() if isinstance(result, CheckedFile)]

    def collect_material(self, name: str, board: BoardSnapshot) -> Material:
        """Return everything that the next run of the task ``name`` gets from the forge, directly or by the board."""
        discussion = self._discussion
        own = [discussion.own_text.part] if discussion and discussion.own_text else []
        files = (
            wanted.part
            if isinstance(result, CheckedFile)
            else Part.withhold(PartKind.ATTACHMENT, Omission(wanted.address, result))
            for wanted, result in self._files.items()
        )
        stored = list_stored_parts(name, board)
        return Material.collect(stored, own, discussion.parts if discussion else (), files, self._pull.parts)

    def decide_limited_permissions(self, name: str, board: BoardSnapshot) -> bool:
        """Return whether the next run has limited permissions. Later runs then have too, since agents remember."""
        self.has_outside_material |= self.collect_material(name, board).limits_permissions
        return self.has_outside_material

    def build_prompt_for_run(self, name: str, board: BoardSnapshot, workspace: Workspace) -> DiscussionPrompt:
        """Build the paragraphs and files for the next run in ``workspace``, and record that the agent gets them."""
        formatter = DiscussionFormatter(workspace.scratch_folder / DISCUSSION_FOLDER, FORGE_CREDENTIALS.tokens)
        material = self.collect_material(name, board)
        prompt = formatter.format(material, self._discussion, self._list_downloads(), self._pull.long_remarks)
        paragraphs = [*prompt.paragraphs, *self._list_notes(find_task_issue(name, board))]
        self._given = {*(self._given or ()), *self._map_material()}
        is_limited = self.decide_limited_permissions(name, board)
        return replace(prompt, paragraphs=paragraphs, has_outside_material=is_limited)

    def _list_notes(self, issue: TaskIssue | None) -> Iterator[str]:
        if issue and self._discussion is None:
            yield format_missing_discussion(
                issue.url, self._failure or "SWOOSH has no token for the forge where you run"
            )
        elif self._failure:
            yield f"Newer comments may be missing, because {self._failure} again."
        if self._has_pull_failed:
            yield "SWOOSH could not read the pull request at the forge, so you lack the rest of any shortened remark."
        if new := self.list_new_material():
            yield f"Of the discussion, this is new since your last run: {format_name_list(new)}."


def _add_long_edit(discussion: Discussion, task: BoardTask) -> Discussion:
    """Add the issue's whole text, if a message has passed on the edit that made it, and had to be shortened."""
    edit = read_passed_edit(task)
    text = discussion.own_text
    if not (edit and text):
        return discussion
    is_whole = any(each.number == edit.message and SHORTENED_NOTE not in each.text for each in task.messages or ())
    if is_whole or edit.text_hash != hash_title_and_text(sanitize_text(text.part.title), sanitize_text(text.part.text)):
        return discussion
    if sanitize_text(text.part.text) == task.text:
        return discussion
    return replace(discussion, texts=(replace(text, part=replace(text.part, kind=PartKind.EDIT)), *discussion.texts))


async def _read_discussion(forge: Forge, issue: TaskIssue) -> Discussion | None:
    """Read the discussion of an issue, or return None if the issue is not in the repository of ``forge``."""
    repository = await forge.read_repository()
    places = map(normalize_repository_address, (repository.url, *repository.former))
    if normalize_repository_address(issue.repository_url) not in places:
        return None
    return await DiscussionReader(forge, repository).read_discussion(issue.number, is_outside_task=issue.is_outside)


async def _download_and_check(forge: Forge, wanted: WantedFile) -> CheckedFile | OmissionCause | DownloadFailure:
    result = await forge.attachments.download(wanted.file, wanted.text.number, wanted.text.comment, FILE_BYTES_MAX)
    return result if isinstance(result, DownloadFailure) else check_attachment(wanted, result, FORGE_CREDENTIALS.tokens)
