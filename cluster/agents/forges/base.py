"""Provides the base class and the helpers that the clients of all forges share."""

import re
from abc import abstractmethod
from collections.abc import Callable, Iterable
from typing import ClassVar

from cluster.agents.forges.http import ForgeHttpClient, LocationCheck, RequestRejected
from cluster.agents.forges.interface import (
    TITLE_CHARS_MAX,
    Forge,
    ForgeAddress,
    ForgeError,
    ForgeItemNotFound,
    ForgeUnusable,
)
from cluster.agents.forges.policy.items import (
    ForgeComment,
    ForgeConversation,
    ForgeEvent,
    ForgePull,
    ForgeReview,
    ForgeReviews,
    RepositoryLocation,
    ReviewComment,
)
from cluster.agents.policy.lenient_json import GHOST_LOGIN, LenientJson
from cluster.runtime.clock import Clock
from swoosh.state import ForgeKind, PullState

WRITE_ACCESS_CACHE_SECONDS = 600.0
"""Sets how long the forge's answer about a person's write access is cached."""
LISTING_LAG_MS = 3_000
"""Sets how long a change may take to appear in a forge's lists.

The delay occurs while a list is being read, or while the forge's replicas catch up.
"""
LABEL_COLOR = "1f6feb"


class ForgeClient(Forge):
    """The base class of each forge's client.

    Attributes:
        HIDDEN_MS: for how long after one change of an item a second change may leave its timestamp unchanged.
        HIDDEN_STEP_MS: the steps in which ``updated_ms`` advances during that time.
        DRAFT_PREFIX: the prefix that SWOOSH puts before the title of a draft.
        DRAFT_TITLE: a pattern for all spellings of that prefix.
    """

    HIDDEN_MS: ClassVar[int] = 1_000
    HIDDEN_STEP_MS: ClassVar[int] = LISTING_LAG_MS
    DRAFT_PREFIX: ClassVar[str]
    DRAFT_TITLE: ClassVar[re.Pattern[str]]

    def __init__(self, address: ForgeAddress, http: ForgeHttpClient, clock: Clock) -> None:
        self.token_changes = 0
        self._address = address
        self._http = http
        self._clock = clock
        self._rights: dict[str, tuple[bool, float]] = {}
        http.on_token_change = self._forget_account
        self._former: tuple[str, ...] = ()

    @property
    def kind(self) -> ForgeKind:
        return self._address.kind

    def watch_token_file(self, read: Callable[[], str]) -> None:
        """Call ``read`` before each request, and look up the token again if the result differs from it."""
        self._http.watch_token_file(read)

    def _forget_account(self) -> None:
        self.token_changes += 1
        self._rights = {}

    async def look_up_repository(self, api_path: str) -> RepositoryLocation | None:
        """Return where the repository is that ``api_path`` leads to, or None if the token sees none there."""
        if (item := await self._http.look_up_repository(api_path)) is None:
            return None
        path = item["full_name"].text or item["path_with_namespace"].text
        url = item["html_url"].text or item["web_url"].text
        return RepositoryLocation(
            str(self._require_field(item, "id")["id"].number), path, url or f"{self._address.site}/{path}"
        )

    def set_location(self, api_path: str, former: tuple[str, ...]) -> None:
        """Send further requests to the repository at ``api_path``, which has had the addresses ``former``."""
        self._http.move_to(api_path)
        self._former = former

    def set_location_check(self, check: LocationCheck) -> None:
        """Await ``check`` around requests about the repository. It may call ``set_location``, or raise."""
        self._http.check_location = check

    async def has_write_access(self, login: str) -> bool:
        if login.lower() in (GHOST_LOGIN, ""):
            return False
        now = self._clock.monotonic()
        if (cached := self._rights.get(login)) is not None and now < cached[1]:
            return cached[0]
        try:
            may_write = await self._read_write_access(login)
        except ForgeItemNotFound:
            may_write = False
        self._rights = {name: each for name, each in self._rights.items() if now < each[1]}
        self._rights[login] = (may_write, now + WRITE_ACCESS_CACHE_SECONDS)
        return may_write

    def forget_write_access(self, login: str) -> None:
        self._rights.pop(login, None)

    async def open_pull_request(
        self, branch: str, base: str, title: str, text: str, *, is_draft: bool = False
    ) -> ForgePull:
        try:
            return await (self._create_draft_pull if is_draft else self._create_pull)(branch, base, title, text)
        except RequestRejected:
            for pull in await self.list_open_pulls():
                if is_pull_from_branch_into_base(pull, branch, base):
                    return pull
            raise

    async def set_pull_draft_state(self, number: int, *, is_draft: bool) -> None:
        pull = await self.read_pull_request(number)
        if pull.is_draft != is_draft:
            ready = self.DRAFT_TITLE.sub("", pull.title) or pull.branch
            await self._set_pull_title(number, self._format_draft_title(ready) if is_draft else ready)

    async def reply_on_pull(
        self, number: int, comment: ForgeComment | ReviewComment, text: str, standalone_text: str
    ) -> None:
        try:
            await self._reply_in_thread(number, comment, text, standalone_text)
        except ForgeUnusable:
            raise
        except ForgeError:  # the thread may have been deleted
            await self.comment_on_pull(number, standalone_text)

    async def _create_draft_pull(self, branch: str, base: str, title: str, text: str) -> ForgePull:
        return await self._create_pull(branch, base, self._format_draft_title(title), text)

    def _format_draft_title(self, title: str) -> str:
        return (self.DRAFT_PREFIX + title)[:TITLE_CHARS_MAX]

    def _is_draft_pull(self, item: LenientJson) -> bool:
        return bool(item["draft"] or self.DRAFT_TITLE.match(item["title"].text))

    @abstractmethod
    async def _reply_in_thread(
        self, number: int, comment: ForgeComment | ReviewComment, text: str, standalone_text: str
    ) -> None:
        """Post a reply as ``reply_on_pull`` does, or raise ``ForgeError``."""

    @abstractmethod
    async def _set_pull_title(self, number: int, title: str) -> None:
        """Replace only the title of a pull request."""

    @abstractmethod
    async def _read_write_access(self, login: str) -> bool:
        """Ask the forge whether the person ``login`` may write to the repository.

        An implementation may raise ``ForgeItemNotFound`` instead of returning False.
        """

    @abstractmethod
    async def _create_pull(self, branch: str, base: str, title: str, text: str) -> ForgePull:
        """Create a pull request.

        Raise ``RequestRejected`` if a pull request from ``branch`` into ``base`` is already open.
        """

    def _compute_updated_ms(self, item: LenientJson) -> int:
        """Compute the ``updated_ms`` of an issue or pull request that was just read.

        Callers poll for later changes from that time.

        The result is at least ``LISTING_LAG_MS`` before the forge's current time. So all earlier changes already appear
        in the forge's lists.
        """
        stamped = item["updated_at"].as_epoch_ms
        passed = max(self._http.now_ms - stamped, 0) - LISTING_LAG_MS
        return stamped and stamped + min(passed - passed % self.HIDDEN_STEP_MS, self.HIDDEN_MS)

    def _compute_earliest_ms(self, since_ms: int) -> int:
        """Return the earliest timestamp that a forge may show for an item that was changed at ``since_ms`` or later."""
        return max(since_ms - self.HIDDEN_MS + 1, 1)

    def _require_field(self, item: LenientJson, member: str) -> LenientJson:
        """Return the forge's JSON object ``item``, or raise ``ForgeError`` if it lacks the field ``member``."""
        if not item[member]:
            raise ForgeError(f"{self._http.name} has sent an answer without `{member}`. Check --forge-api.")
        return item


def is_pull_from_branch_into_base(pull: ForgePull, branch: str, base: str) -> bool:
    """Return whether a pull request merges the repository's own ``branch`` into ``base``."""
    return (pull.branch, pull.base) == (branch, base) and not pull.is_from_fork


def find_open_or_newest_pull(pulls: Iterable[ForgePull], branch: str, base: str) -> ForgePull | None:
    """Return the open pull request from ``branch`` into ``base``.

    If none is open, return the newest pull request between those branches, or None.
    """
    matching = (pull for pull in pulls if is_pull_from_branch_into_base(pull, branch, base))
    return max(matching, key=lambda pull: (pull.state is PullState.OPEN, pull.number), default=None)


def build_sorted_conversation(events: Iterable[ForgeEvent], comments: Iterable[ForgeComment]) -> ForgeConversation:
    """Return a conversation with these events and comments, sorted oldest first."""
    return ForgeConversation(
        tuple(sorted(events, key=_get_item_time_ms)), tuple(sorted(comments, key=_get_item_time_ms))
    )


def build_sorted_reviews(verdicts: Iterable[ForgeReview], comments: Iterable[ReviewComment]) -> ForgeReviews:
    """Return these reviews and their comments, sorted oldest first."""
    return ForgeReviews(tuple(sorted(verdicts, key=_get_item_time_ms)), tuple(sorted(comments, key=_get_item_time_ms)))


def _get_item_time_ms(item: ForgeEvent | ForgeComment | ForgeReview | ReviewComment) -> int:
    return item.at_ms


def parse_item_number(item_id: str) -> int:
    """Return the forge's own number from an id such as ``comment-41``."""
    return int(item_id.rpartition("-")[2])


def is_same_second_or_later(time_ms: int, than_ms: int) -> bool:
    """Return whether ``time_ms`` is in the same second as ``than_ms`` or later.

    Also return True if ``time_ms`` is 0, which means that the time is unknown.
    """
    return not time_ms or time_ms // 1000 >= than_ms // 1000
