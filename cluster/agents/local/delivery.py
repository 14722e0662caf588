"""Handles accepted work for `swoosh up`: it merges the work, or opens pull requests and syncs the issues.

The merger follows the project's delivery rule by itself. This module gives the merger a forge client whenever the rule
asks for a forge and a token is available.
"""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import suppress

from msgspec import UNSET
from msgspec.structs import replace

from cluster.agents.checks.running import store_check_timeout
from cluster.agents.forges.discovery import find_forge_remote
from cluster.agents.forges.interface import Forge
from cluster.agents.forges.policy.polling import compute_poll_interval_seconds
from cluster.agents.local import project
from cluster.agents.local.drivers import ProjectDrivers
from cluster.agents.local.forge_use import ForgeConnector, is_set_by_forge_option
from cluster.agents.local.sharing import start_sharing_branches_on_remote
from cluster.agents.merging.interfaces import CheckFinder, MergeRepository
from cluster.agents.policy.rules import CHECK_SECONDS
from cluster.agents.policy_board import PolicyAdoptingBoard
from cluster.common.text import format_name_list
from cluster.runtime.clock import Clock
from cluster.runtime.paths import exists
from cluster.runtime.together import run_until_first_ends
from swoosh.client import Board, ClientError
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import Delivery, TaskRules
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem


class AcceptedWorkDeliverer:
    """Runs the merger for `swoosh up`. If a forge is in use, it also runs the sync of issues and tasks."""

    def __init__(
        self,
        board: Board,
        repository: MergeRepository,
        use: ForgeConnector,
        clock: Clock,
        say: Callable[[str], None],
        check_seconds: float = CHECK_SECONDS,
    ) -> None:
        self._board = PolicyAdoptingBoard(board.client, board.project)
        self._repository = repository
        self._use = use
        self._clock = clock
        self._say = say
        self._check_seconds = check_seconds
        self._drivers: ProjectDrivers | None = None
        self._rule: Delivery | None = None
        self.has_compared = asyncio.Event()
        """Is set once the board has what people did at the forge before the start, if ``run`` was asked for that."""

    @property
    def is_following_blocked(self) -> bool:
        """Return whether the merger currently cannot make the target branch follow the user's branch."""
        return self._drivers is not None and self._drivers.merger.is_following_blocked

    def list_user_notices(self) -> Iterator[Problem]:
        """Yield the reasons why issues are not being synced."""
        if self._drivers:
            yield from self._drivers.list_notices()
        home = self._use.home
        should_follow = exists(home.nodes_folder) or not home.remote  # a colleague's machine needs no token
        if (
            should_follow
            and is_set_by_forge_option(self._rule)
            and (why := format_missing_forge_warning(self._use, self._rule))
        ):
            yield Problem(ProblemCode.ISSUES, why)

    async def run(self, rule: Delivery | None, *, compare_first: bool, check_finder: CheckFinder | None = None) -> None:
        """Run the merger and the issue sync until cancelled.

        ``rule`` is the delivery rule that the user has already been told about, so only changes to it are announced.
        With ``compare_first``, first catch up with what people did at the forge, and only then set ``has_compared``.
        """
        store_check_timeout(self._use.home, self._check_seconds)
        while True:
            self._rule, forge = rule, self._get_forge_client(rule)
            drivers = self._drivers = ProjectDrivers(
                self._board,
                self._repository,
                self._clock,
                self._say,
                check_seconds=self._check_seconds,
                forge=forge,
                reports_events=False,
                check_finder=check_finder,
            )
            if compare_first:
                await drivers.sync_issues_now()
            if compare_first and (forge or self._use.options.wanted is False):  # tasks may wait for what is over now
                await drivers.merger.process_pending_work()
            self.has_compared.set()
            changing = asyncio.ensure_future(self._wait_for_rule_change(rule, forge))
            await run_until_first_ends(changing, drivers.run())
            rule = changing.result()
            compare_first = False
            if warning := format_missing_forge_warning(self._use, rule):
                self._say(warning)
            elif self._get_forge_client(rule):
                self._say("This machine follows the issues and opens pull requests from now on.")

    async def publish_final_state_to_forge(self) -> None:
        """Publish the final state of the tasks at the forge, such as a question that an agent has just asked."""
        if self._drivers:
            await self._drivers.sync_issues_now()

    def _get_forge_client(self, rule: Delivery | None) -> Forge | None:
        return self._use.get_client_for_rule(rule) if self._use.home.remote else None

    async def _wait_for_rule_change(self, rule: Delivery | None, forge: Forge | None) -> Delivery | None:
        """Wait until the project's delivery rule differs from ``rule``, or a forge client becomes available for it.

        Return the current rule.
        """
        began = self._clock.monotonic()
        while True:
            await self._clock.sleep(compute_poll_interval_seconds(self._clock.monotonic() - began))
            with suppress(ClientError):
                current = (await self._board.read()).rules.delivery or None
                if is_set_by_forge_option(current) and not forge:
                    self._use.follow_repository_of(self._board, self._say)
                await self._use.connect_if_required(current)
                if current != rule or self._get_forge_client(current) is not forge:
                    return current


async def apply_delivery_options(board: Board, use: ForgeConnector, say: Callable[[str], None]) -> TaskRules:
    """Store the rule that --forge, --stack or their opposites ask for, and prepare this clone.

    Return the project's rules.

    Raises:
        ValueError: the cluster has refused the rule.
        RepositoryError: the branches cannot be shared at the forge.
    """
    before = await board.read()
    rule = stored = before.rules.delivery or None
    if use.options.wanted is not None:
        kind = use.connection.address.kind.value if use.options.wanted and use.connection else None
        stacks = stored.stacks if stored else True
        rule = Delivery(kind, stacks=stacks) if kind else None
    if use.options.stacks is not None:
        if rule is None:
            raise ValueError("--stack and --no-stack are about pull requests; add --forge")
        rule = replace(rule, stacks=use.options.stacks or UNSET)
    if rule != stored:
        if rule is None:
            option = "--no-forge"
        elif use.options.stacks is None:
            option = "--forge"
        else:
            option = "--stack"
        project.raise_unless_options_stored(option, await board.set_delivery(rule))
        rule = (await board.read()).rules.delivery or None
        if rule is None:
            say(_format_forge_disabled_message(before))
    if not is_set_by_forge_option(rule) and (use.options.token_file or use.options.api):
        say("--forge-token-file and --forge-api are ignored, because this project was not started with --forge.")
    if use.options.wanted is False:
        use.forget_saved_settings()
    if is_set_by_forge_option(rule):
        use.follow_repository_of(board, say)
    await use.connect_if_required(rule, before.rules.base)
    if is_set_by_forge_option(rule) and not use.home.remote:
        remote = await find_forge_remote(use.home.git_folder, "", before.rules.base)
        use.home = await start_sharing_branches_on_remote(use.home, board, say, remote.name)
    return replace(before.rules, delivery=rule or UNSET)


def format_missing_forge_warning(use: ForgeConnector, rule: Delivery | None) -> str | None:
    """Return a warning if the project delivers pull requests and this machine cannot open them."""
    if rule is None:
        return None
    waits = "Agents work here, and nothing is merged: accepted work waits for"
    if not is_set_by_forge_option(rule):
        return (
            f"This project delivers pull requests. {waits} `swoosh helper --forge`. To open them here, add --forge. To "
            "merge here again, stop that helper and add --no-forge."
        )
    if not use.home.remote:
        return "This project delivers pull requests now. Stop `swoosh up` and start it again, so that it takes part."
    if use.connection is None:
        why = str(use.why_not).rstrip(".")
        return f"This machine opens no pull requests and follows no issues: {why}. {waits} a machine that does."
    return None


def _format_forge_disabled_message(board: BoardSnapshot) -> str:
    """Return the message for --no-forge, which says that SWOOSH merges accepted work itself again, and what happens
    to the open pull requests.
    """
    text = f"Accepted work is merged into {board.rules.target} again, and issues are no longer followed."
    if urls := [task.open_pull_request.url for task in board.tasks.values() if task.open_pull_request]:
        text += (
            " That includes the work in these pull requests, whatever their reviews say. SWOOSH no longer reads or "
            f"closes them: {format_name_list(urls)}"
        )
    return text
