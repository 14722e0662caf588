"""What the clients of all forges have in common."""

from __future__ import annotations

import re
from abc import abstractmethod
from collections.abc import Iterable
from typing import ClassVar

from cluster.agents.forges.documents import GHOST, Document
from cluster.agents.forges.http import ForgeHttp, Rejected
from cluster.agents.forges.interface import TITLE_CHARS_MAX, Forge, ForgeAddress, ForgeError, NotFound
from cluster.agents.forges.policy.items import Comment, Conversation, Event, Pull, Review, ReviewComment, Reviews
from cluster.runtime.clock import Clock
from swoosh.state import ForgeKind, PullState

RIGHTS_SECONDS = 600.0
"""For how long a person's rights are remembered."""
LAG_MS = 3_000
"""How long a change may take to show in a list, while the list is read or the forge's replicas catch up."""
LABEL_COLOR = "1f6feb"


class ForgeClient(Forge):
    """The base of each forge's client.

    Attributes:
        HIDDEN_MS: for how long after a change of an item another one may leave its time as it is.
        HIDDEN_STEP_MS: in which steps ``updated_ms`` moves on meanwhile.
        DRAFT_PREFIX: what the title of a draft begins with.
        DRAFT_TITLE: all spellings of that.
    """

    HIDDEN_MS: ClassVar[int] = 1_000
    HIDDEN_STEP_MS: ClassVar[int] = LAG_MS
    DRAFT_PREFIX: ClassVar[str]
    DRAFT_TITLE: ClassVar[re.Pattern[str]]

    def __init__(self, address: ForgeAddress, http: ForgeHttp, clock: Clock) -> None:
        self._address, self._http, self._clock = address, http, clock
        self._rights: dict[str, tuple[bool, float]] = {}

    @property
    def kind(self) -> ForgeKind:
        return self._address.kind

    async def has_rights(self, login: str) -> bool:
        if login.lower() in (GHOST, ""):
            return False
        now = self._clock.monotonic()
        if (known := self._rights.get(login)) is not None and now < known[1]:
            return known[0]
        try:
            may_write = await self._may_write(login)
        except NotFound:
            may_write = False
        self._rights = {name: each for name, each in self._rights.items() if now < each[1]}
        self._rights[login] = (may_write, now + RIGHTS_SECONDS)
        return may_write

    async def open_pull(self, branch: str, base: str, title: str, text: str, *, is_draft: bool = False) -> Pull:
        try:
            return await (self._create_draft if is_draft else self._create_pull)(branch, base, title, text)
        except Rejected:
            for pull in await self.open_pulls():
                if is_between(pull, branch, base):
                    return pull
            raise

    async def set_draft(self, number: int, *, is_draft: bool) -> None:
        pull = await self.pull(number)
        if pull.is_draft != is_draft:
            ready = self.DRAFT_TITLE.sub("", pull.title) or pull.branch
            await self._set_title(number, self._draft_title(ready) if is_draft else ready)

    async def _create_draft(self, branch: str, base: str, title: str, text: str) -> Pull:
        return await self._create_pull(branch, base, self._draft_title(title), text)

    def _draft_title(self, title: str) -> str:
        return (self.DRAFT_PREFIX + title)[:TITLE_CHARS_MAX]

    def _is_draft(self, item: Document) -> bool:
        return bool(item["draft"] or self.DRAFT_TITLE.match(item["title"].text))

    @abstractmethod
    async def _set_title(self, number: int, title: str) -> None:
        """Replace only the title of a pull request."""

    @abstractmethod
    async def _may_write(self, login: str) -> bool:
        """Ask the forge for ``has_rights``. It may raise ``NotFound`` for a person who has none."""

    @abstractmethod
    async def _create_pull(self, branch: str, base: str, title: str, text: str) -> Pull:
        """Raises ``Rejected`` if one is open already."""

    def _updated_ms(self, item: Document) -> int:
        """The ``updated_ms`` of an item that was just read. It is never later than the forge's time less ``LAG_MS``,
        so no change before it is still to come."""
        stamped = item["updated_at"].time_ms
        passed = max(self._http.now_ms - stamped, 0) - LAG_MS
        return stamped and stamped + min(passed - passed % self.HIDDEN_STEP_MS, self.HIDDEN_MS)

    def _earliest_ms(self, since_ms: int) -> int:
        """The earliest time that a forge may show for an item that was changed at ``since_ms`` or later."""
        return max(since_ms - self.HIDDEN_MS + 1, 1)

    def _whole(self, item: Document, member: str) -> Document:
        """An item that was asked for by itself, and must at least have this member."""
        if not item[member]:
            raise ForgeError(f"{self._http.name} has sent an answer without `{member}`. Check --forge-api.")
        return item


def is_between(pull: Pull, branch: str, base: str) -> bool:
    """Whether a request merges the repository's own ``branch`` into ``base``."""
    return (pull.branch, pull.base) == (branch, base) and not pull.is_from_fork


def newest_between(pulls: Iterable[Pull], branch: str, base: str) -> Pull | None:
    """The open request between these branches, or else the newest."""
    found = (pull for pull in pulls if is_between(pull, branch, base))
    return max(found, key=lambda pull: (pull.state is PullState.OPEN, pull.number), default=None)


def conversation(events: Iterable[Event], comments: Iterable[Comment]) -> Conversation:
    """Events and comments, oldest first."""
    return Conversation(tuple(sorted(events, key=_time)), tuple(sorted(comments, key=_time)))


def reviews(verdicts: Iterable[Review], comments: Iterable[ReviewComment]) -> Reviews:
    """Reviews and their comments, oldest first."""
    return Reviews(tuple(sorted(verdicts, key=_time)), tuple(sorted(comments, key=_time)))


def _time(item: Event | Comment | Review | ReviewComment) -> int:
    return item.at_ms


def number_in(item_id: str) -> int:
    """The forge's own number in an id such as ``comment-41``."""
    return int(item_id.rpartition("-")[2])


def is_same_second_or_later(time_ms: int, than_ms: int) -> bool:
    """Whether something may have happened after ``than_ms``, as far as whole seconds tell. So may what has no time."""
    return not time_ms or time_ms // 1000 >= than_ms // 1000
