"""Decides what must change on a board so that it follows plan files. The first add is a sync like any other.

The result depends on the files and the board, so a sync that was interrupted goes on at the next one. The rules:

- A field of a task changes only when the file changes it. So what a person has edited stays until then.
- A task whose item is ticked or removed is withdrawn: dropped, and opened again if the item comes back. A person's
  drop, and a person's retry of a withdrawn task, both stay.
- Work that has begun is neither reworded nor dropped. The user is told, and the change waits until it is open again.
- A task that was removed after the retention period still stands for its item, and never changes.
- A task follows the checkout that last changed its item. Another checkout, whose copy may be older, takes it over only
  by changing the item itself.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum

from msgspec.structs import astuple

from cluster.agents.policy.plans.model import Plan, PlanError, PlanItem, PlanItemState
from cluster.agents.policy.plans.sync_matching import (
    SYNCED_FIELDS,
    PlanItemOriginRecord,
    assign_ids_for_adding,
    assign_task_ids,
    compute_short_hash,
    hash_item_fields,
    map_tasks_to_item_ids,
    match_reworded_items,
    parse_origin_record,
    replace_item_ids,
    task_has_title,
    upgrade_stored_hashes,
)
from cluster.agents.policy.plans.sync_steps import (
    PlanSyncStep,
    TaskInputs,
    build_sync_steps,
    compute_changed_order_values,
    find_cycle_closing_edges,
)
from cluster.agents.policy.plans.tests_first import join_test_first_groups
from cluster.agents.policy.plans.validation import validate_plans
from cluster.agents.policy.tasks.dropping import format_dropped_dependency_warning
from cluster.common.text import format_name_list, get_secret_scanner
from cluster.shhh.report import select_quarantining_findings
from swoosh import limits
from swoosh.removed_tasks import outcome
from swoosh.state import PRIORITY_NORMAL, TASK_ORDER_SPACING, BoardTask, TaskState
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

PlanItemHashes = Mapping[str, tuple[str, ...]]
"""Maps the id of each open plan item, in plan order, to the hashes of the item's fields and dependencies."""

_UNSTARTED_STATES = (TaskState.OPEN, TaskState.STUCK)
_FIELDS_FROZEN_ONCE_STARTED = ("title", "text", "acceptance")
_FIELD_DEFAULTS = {"text": "", "after": (), "priority": PRIORITY_NORMAL, "labels": (), "files": (), "acceptance": ""}
_CLOSED_PHRASE_BY_STATE = {
    None: "removed from",
    PlanItemState.DONE: "ticked off in",
    PlanItemState.CANCELLED: "cancelled in",
    PlanItemState.DEFERRED: "put off in",
    PlanItemState.JOINED: "joined with other items of",
}
_STARTED_PHRASE_BY_STATE = {
    TaskState.CLAIMED: "an agent works on it",
    TaskState.DONE: "its work is submitted",
    TaskState.ACCEPTED: "its work is accepted and will be merged",
}


class SyncChangeKind(StrEnum):
    """Names the kind of change that syncing a plan file makes to a task on the board."""

    ADDED = "added"
    REOPENED = "reopened"
    CHANGED = "changed"
    MOVED = "moved"
    DROPPED = "dropped"


def build_plan_notice(
    text: str, about: str | None = None, task: str | None = None, command: str | None = None
) -> Problem:
    """Build a notice that says where the board differs from a plan file, and why.

    If the notice concerns one ``task``, ``command`` is the command line with which the user can apply the plan's change
    to that task.
    """
    return Problem(ProblemCode.PLAN_FILE, text, about=about, task=task, command=command)


def format_plan_notice(notice: Problem) -> str:
    """Format a plan notice as one line, with its command if it has one."""
    return f"{notice.text} To apply the change now: {notice.command}" if notice.command else notice.text


@dataclass(frozen=True, slots=True)
class PlanSourceCheckout:
    """Describes the git checkout whose copy of the plan files is synced to the board.

    Attributes:
        id: It distinguishes this checkout from the project's other checkouts.
        before: It holds the items' hashes from the last sync, or None if there was no earlier sync.
        unconfirmed: These plan files have uncommitted changes, so they may be cut off at the end of a line.
    """

    id: str
    before: PlanItemHashes | None = None
    unconfirmed: Collection[str] = ()


@dataclass(slots=True)
class PlanSyncDecision:
    """Holds the steps that a plan sync must send to the board, and the messages for the user.

    Attributes:
        items: It lists all plan items, with the ids of their tasks.
        changes: It lists the tasks that the steps change in a way that the user notices.
        notices: They describe differences between plan and board that remain and need the user.
        remarks: They describe anything else that may surprise the user.
        waiting: The changes to these tasks are postponed until the tasks are open again.
        outdated: These waiting tasks should get no further attempt before they are changed.
        versions: These hashes of the items become ``PlanSourceCheckout.before`` of the next sync.
    """

    items: list[PlanItem]
    steps: list[PlanSyncStep] = field(default_factory=list)
    changes: dict[SyncChangeKind, list[str]] = field(default_factory=lambda: {change: [] for change in SyncChangeKind})
    notices: list[Problem] = field(default_factory=list)
    remarks: list[str] = field(default_factory=list)
    waiting: list[str] = field(default_factory=list)
    outdated: list[str] = field(default_factory=list)
    versions: dict[str, tuple[str, ...]] = field(default_factory=dict)


def decide_plan_sync(
    plans: Sequence[Plan], board: Mapping[str, BoardTask], checkout: PlanSourceCheckout
) -> PlanSyncDecision:
    """Decide which tasks to add, revise or drop so that ``board`` matches ``plans``.

    Raises:
        PlanError: The plans are not valid for this board.
    """
    return _PlanSyncDecisionBuilder(join_test_first_groups(plans, board), board, checkout).build_sync_decision()


def decide_add_only_sync(plans: Sequence[Plan], board: Mapping[str, BoardTask]) -> PlanSyncDecision:
    """Decide which open items of ``plans`` to add to ``board``, without changing any existing task.

    The new tasks do not follow later edits of the plan files.

    Raises:
        PlanError: The plans are not valid for this board.
    """
    plans = join_test_first_groups(plans, board)
    sync = PlanSyncDecision(
        _validate_plans_for_board(replace_item_ids(plans, assign_ids_for_adding(plans, board)), board, may_revise=False)
    )
    new = [item for item in sync.items if item.is_open and item.id not in board]
    _raise_if_items_contain_secret(new)
    tasks = [_build_new_task_inputs(item, item.after) for item in new]
    sync.steps = build_sync_steps(tasks)
    sync.changes[SyncChangeKind.ADDED] = [item.id for item in new]
    existing = [item for item in sync.items if item.is_open and item.id in board]
    sync.remarks += _describe_finished_items([item.id for item in existing], board, all_of_them=bool(new))
    if others := [
        item.id for item in existing if board[item.id].state in _UNSTARTED_STATES and board[item.id].title != item.title
    ]:
        sync.remarks.append(
            f"On the board with another title: {format_name_list(others)}. `swoosh task edit` changes a task."
        )
    sync.remarks += _describe_possible_duplicates(new, board, {item.id for item in sync.items})
    return sync


class _PlanSyncDecisionBuilder:
    """Computes the changes that make a board match its plan files, for ``decide_plan_sync``.

    Within this class, the id of each plan item is replaced with the id of the item's task.
    """

    def __init__(self, plans: Sequence[Plan], board: Mapping[str, BoardTask], checkout: PlanSourceCheckout) -> None:
        self.board = board
        self.checkout = checkout
        self.before = {item: upgrade_stored_hashes(stored) for item, stored in (checkout.before or {}).items()}
        ids = assign_task_ids(plans, board, checkout.before)
        own = map_tasks_to_item_ids(plans, board)
        self.plans = replace_item_ids(plans, ids, board)
        self.sync = PlanSyncDecision(_validate_plans_for_board(self.plans, board, may_revise=True))
        self.items = {item.id: item for item in self.sync.items}
        self.item_ids = own | {name: item for item, name in ids.items()}
        self.plan_of = {item.id: plan.name for plan in self.plans for item in plan.items if item.is_open}
        self.closed = [name for name in own if name not in self.plan_of and not board[name].removed]
        """The tasks from these plans whose items are gone, or not open."""
        self.records: dict[str, PlanItemOriginRecord] = {}
        """For each open item whose task exists and follows this checkout, what the file said before."""
        self.elsewhere: list[str] = []
        """The tasks that differ from this checkout's copy, because they follow another."""
        self.revisions: dict[str, TaskInputs] = {}

    def build_sync_decision(self) -> PlanSyncDecision:
        sync = self.sync
        board = self.board
        still_open = [item for item in sync.items if item.is_open]
        for item in still_open:
            sync.versions[self.item_ids[item.id]] = (*hash_item_fields(item), compute_short_hash(item.after))
            if item.id in board and not board[item.id].removed and (record := self._find_previous_origin_record(item)):
                self.records[item.id] = record
        new = [item for item in still_open if item.id not in board]
        graph, from_file = self._compute_dependencies(new)
        for name, record in self.records.items():
            self._prepare_task_revision(self.items[name], record, graph[name], from_file.get(name))
        self._drop_tasks_of_closed_items()
        orders = self._compute_new_task_orders(still_open)
        self._check_secrets_and_task_limit(new)
        additions = [
            _build_new_task_inputs(item, graph[item.id])
            | {
                "order": orders[item.id],
                "origin": self._build_item_origin(item, from_file[item.id], self._get_field_hashes(item)),
            }
            for item in new
        ]
        sync.changes[SyncChangeKind.ADDED] = [item.id for item in new]
        if additions or self.revisions:
            sync.steps = build_sync_steps(
                additions, [{"id": name} | each for name, each in self.revisions.items()], graph
            )
        self._add_sync_remarks(new)
        self._warn_of_dropped_dependencies()
        return sync

    def _get_field_hashes(self, item: PlanItem) -> tuple[str, ...]:
        return self.sync.versions[self.item_ids[item.id]][: len(SYNCED_FIELDS)]

    def _find_previous_origin_record(self, item: PlanItem) -> PlanItemOriginRecord | None:
        """Return the details of ``item`` that its task recorded at the previous sync.

        Return None if the task follows the plan file of another checkout.
        """
        task = self.board[item.id]
        hashes = self._get_field_hashes(item)
        record = parse_origin_record(task)
        if record is None:  # it is adopted: the words are the file's, and the hints are if the file has some
            return PlanItemOriginRecord(
                self.checkout.id, 0, "", hash_item_fields(PlanItem(item.id, task.title, task.text))
            )
        if record.checkout == self.checkout.id:
            return record
        is_withdrawn = bool(task.origin and task.origin.withdrawn)
        after = task.after[: record.dependencies]
        if not is_withdrawn and record.hashes == hashes and after == item.after:
            return None
        before = self.before.get(self.item_ids[item.id])
        version = self.sync.versions[self.item_ids[item.id]]
        if is_withdrawn:
            if before is None and self.checkout.before is not None:
                return record
        elif (before := before or self.before.get(record.item or item.id)) and before != version:
            compared = zip(record.hashes, before, hashes, strict=False)  # only what has changed here is applied
            return record._replace(hashes=tuple(now if old == now else there for there, old, now in compared))
        if not task.is_finished or (is_withdrawn and task.state == TaskState.DROPPED):
            self.elsewhere.append(item.id)
        return None

    def _will_reopen_task(self, name: str) -> bool:
        task = self.board[name]
        return name in self.records and task.state == TaskState.DROPPED and bool(task.origin and task.origin.withdrawn)

    def _compute_dependencies(self, new: Sequence[PlanItem]) -> tuple[dict[str, Sequence[str]], dict[str, int]]:
        """Compute the dependencies that tasks will have after the sync.

        Return two mappings. The first gives each task's dependencies. The second gives, for each task that can be
        changed, how many of them come from the plan file.

        A dependency from the plan is postponed if it would form a cycle with a task that cannot be changed. If a
        dependency that an agent has added causes the cycle, that dependency is removed instead.
        """
        graph: dict[str, Sequence[str]] = {name: task.after for name, task in self.board.items()}
        graph |= {item.id: item.after for item in new}
        changeable = [
            name for name in self.records if self.board[name].state in _UNSTARTED_STATES or self._will_reopen_task(name)
        ]
        optional = [(item.id, other) for item in new for other in item.after]
        of_agents: list[tuple[str, str]] = []
        for name in changeable:
            after = self.board[name].after
            count = self.records[name].dependencies
            wanted = self.items[name].after
            if after != wanted:
                known = set(after)
                planned = set(wanted)
                others = [each for each in after[count:] if each not in planned]
                graph[name] = (*wanted, *others)[: limits.DEPENDENCIES_MAX]
                optional += [(name, each) for each in wanted if each not in known]
                of_agents += [(name, each) for each in others]
        from_file = {name: len(self.items[name].after) for name in (*changeable, *(item.id for item in new))}
        for name, other in sorted(find_cycle_closing_edges(graph, optional + of_agents) if optional else ()):
            graph[name] = [each for each in graph[name] if each != other]
            if other in self.items[name].after:
                from_file[name] -= 1
                if not self.board.get(other, BoardTask("")).is_finished:
                    self.sync.notices.append(
                        build_plan_notice(
                            f"{name} cannot wait for {other} as the plan says: on the board, {other} waits for it.",
                            f"cycle:{name}:{other}",
                        )
                    )
            else:
                self.sync.remarks.append(f"{name} no longer waits for {other}, since the plan has the opposite order.")
        return graph, from_file

    def _prepare_task_revision(
        self, item: PlanItem, record: PlanItemOriginRecord, after: Sequence[str], from_file: int | None
    ) -> None:
        """Prepare the revision that makes a task match its open plan ``item``.

        ``from_file`` counts the dependencies in ``after`` that come from the plan file. It is None if the task's text
        and dependencies cannot change now.
        """
        name = item.id
        task = self.board[item.id]
        is_changeable = from_file is not None
        revision = TaskInputs()
        hashes = list[str]()
        pending = list[str]()
        for member, old, new in zip(SYNCED_FIELDS, record.hashes, self._get_field_hashes(item), strict=True):
            differs = old != new and getattr(item, member) != _get_task_field(task, member)
            waits = differs and not is_changeable and (member in _FIELDS_FROZEN_ONCE_STARTED or task.is_finished)
            hashes.append(old if waits else new)
            if waits:
                pending.append(member)
            elif differs:
                revision[member] = _convert_tuple_to_list(getattr(item, member))
        if tuple(after) != task.after:
            revision["after"] = list(after)
        if self._will_reopen_task(name):
            revision["reopen"] = f"it is open again in {self.plan_of[name]}"
        if revision:
            self.sync.changes[SyncChangeKind.REOPENED if "reopen" in revision else SyncChangeKind.CHANGED].append(name)
        origin = self._build_item_origin(item, record.dependencies if from_file is None else from_file, hashes)
        if not task.origin or origin != _build_origin_inputs(*astuple(task.origin)):
            revision["origin"] = origin
        if revision:
            self.revisions[name] = revision
        if not is_changeable and (pending or task.after[: record.dependencies] != item.after):
            self._postpone_task_change(item, pending)

    def _postpone_task_change(self, item: PlanItem, pending: Sequence[str]) -> None:
        name = item.id
        task = self.board[item.id]
        plan = self.plan_of[item.id]
        self.sync.waiting.append(name)
        if task.is_finished:
            if pending:
                self.sync.outdated.append(name)
            if "title" in pending:
                text = (
                    f"{name} has another title in {plan}, but is {task.state.lower()} already. "
                    "If nothing is left to do, tick the item."
                )
                self.sync.notices.append(
                    build_plan_notice(text, f"finished:{task.since_ms}", name, f"swoosh task retry {name}")
                )
            return
        unmet = [each for each in item.after if each not in task.after and self._will_task_be_unfinished(each)]
        unmet_dependencies = [f"dependency on {format_name_list(unmet, 5)}"] if unmet else []
        differences = [*pending, *unmet_dependencies]
        if differences:
            command = "release" if task.state == TaskState.CLAIMED else "retry"
            self._report_outdated_started_task(
                name, f"has changed in {plan} (its {' and '.join(differences)})", command
            )

    def _will_task_be_unfinished(self, name: str) -> bool:
        return name not in self.board or not self.board[name].is_finished or self._will_reopen_task(name)

    def _report_outdated_started_task(self, name: str, what: str, command: str) -> None:
        why = _STARTED_PHRASE_BY_STATE[TaskState(self.board[name].state)]
        self.sync.outdated.append(name)
        text = f"{name} {what}, but {why}. The board follows when the task is open again."
        self.sync.notices.append(
            build_plan_notice(text, f"outdated:{self.board[name].claims}", name, f"swoosh task {command} {name}")
        )

    def _build_item_origin(self, item: PlanItem, dependencies: int, hashes: Sequence[str]) -> TaskInputs:
        item_id = self.item_ids[item.id]
        record = PlanItemOriginRecord(
            self.checkout.id, dependencies, "" if item_id == item.id else item_id, tuple(hashes)
        )
        return _build_origin_inputs(self.plan_of[item.id], record.digest, item.phase[: limits.NAME_CHARS_MAX])

    def _drop_tasks_of_closed_items(self) -> None:
        """Drop the tasks whose plan items were removed or are no longer open."""
        due = []
        for name in self.closed:
            task = self.board[name]
            record = parse_origin_record(self.board[name])
            if not task.origin or not record or task.origin.withdrawn or task.state == TaskState.DROPPED:
                continue
            if record.checkout == self.checkout.id or (record.item or name) in self.before:
                due.append((name, task, task.origin, record._replace(checkout=self.checkout.id)))
            elif not task.is_finished:
                self.elsewhere.append(name)
        spared = self._find_items_possibly_cut_off(
            [name for name, task, *_ in due if name not in self.items and not task.is_finished]
        )
        for name, task, origin, record in due:
            why = f"was {_CLOSED_PHRASE_BY_STATE[self.items[name].state if name in self.items else None]} {origin.file}"
            withdrawn = _build_origin_inputs(origin.file, record.digest, origin.phase, withdrawn=True)
            if task.is_finished:  # so that it is not dropped if a person opens it again
                self.revisions[name] = {"origin": withdrawn}
            elif name not in spared and task.state in _UNSTARTED_STATES:
                self.revisions[name] = {"drop": f"it {why}", "origin": withdrawn}
                self.sync.changes[SyncChangeKind.DROPPED].append(name)
            else:
                if record.digest != origin.digest:
                    self.revisions[name] = {"origin": _build_origin_inputs(origin.file, record.digest, origin.phase)}
                if name not in spared:
                    self.sync.waiting.append(name)
                    self._report_outdated_started_task(name, why, "drop")

    def _warn_of_dropped_dependencies(self) -> None:
        """Add a remark about tasks that can now begin because the sync drops one of their unfinished dependencies.

        Add no remark if a new task replaces that dependency.
        """
        dropped = set(self.sync.changes[SyncChangeKind.DROPPED])
        covered = (PlanItemState.DONE, PlanItemState.JOINED)
        undone = {name for name in dropped if name not in self.items or self.items[name].state not in covered}
        freed = [
            name
            for name, task in (self.board.items() if undone else ())
            if task.state in _UNSTARTED_STATES and name not in dropped and not undone.isdisjoint(task.after)
            if all(each in self.board for each in self.revisions.get(name, {}).get("after", ()))
        ]
        if freed:
            lost = undone.intersection(each for name in freed for each in self.board[name].after)
            self.sync.remarks.append(
                f"{format_dropped_dependency_warning(format_name_list(sorted(lost)), freed)} "
                "`swoosh task stop` holds one back."
            )

    def _find_items_possibly_cut_off(self, removed: Sequence[str]) -> set[str]:
        """Return the items in ``removed`` that may be missing only because an uncommitted plan file was cut off.

        That is suspected if several items at the very end of the file are missing. Add a notice for each such file.
        """
        found = set[str]()
        for plan in self.plans:
            still_open = [item.id for item in plan.items if item.is_open]
            if plan.name not in self.checkout.unconfirmed or (still_open and still_open[-1] not in self.board):
                continue
            end = max((self.board[name].effective_order for name in still_open if name in self.board), default=0)
            last = [
                name
                for name in removed
                if (origin := self.board[name].origin) and origin.file == plan.name
                if self.board[name].effective_order > end
            ]
            if len(last) > 1:
                found.update(last)
                self.sync.notices.append(
                    build_plan_notice(
                        f"{plan.name} may be cut off: "
                        f"its last {len(last)} items are missing ({format_name_list(last, 5)}). "
                        "Their tasks stay. To drop them, commit the file, or tick the items instead of removing them.",
                        f"cut_off:{plan.name}:{last[0]}",
                    )
                )
        return found

    def _compute_new_task_orders(self, still_open: Sequence[PlanItem]) -> dict[str, int]:
        """Move the tasks whose order on the board differs from the plan.

        Return the order values of the moved tasks and of the new tasks.
        """
        names = [item.id for item in still_open if self._will_task_be_unfinished(item.id)]
        orders = {name: self.board[name].effective_order for name in names if name in self.board}
        common = [item for item in self.before if item in self.sync.versions]
        is_reordered = common != [item for item in self.sync.versions if item in self.before]
        if not is_reordered and any(name not in self.records for name in orders):  # another checkout has its say, too
            ranked = iter(sorted(orders, key=orders.__getitem__))
            names = [next(ranked) if name in orders else name for name in names]
        found = compute_changed_order_values(names, orders, len(self.board) * TASK_ORDER_SPACING)
        for name in (name for name in found if name in orders):
            self.revisions.setdefault(name, {})["order"] = found[name]
            self.sync.changes[SyncChangeKind.MOVED].append(name)
        return found

    def _check_secrets_and_task_limit(self, new: Sequence[PlanItem]) -> None:
        """Raise ``PlanError`` if a new or changed item contains a secret, or if reopened tasks would exceed the board's
        task limit.

        The board itself would refuse these changes only after some steps of the sync had been applied.
        """
        changes = self.sync.changes
        _raise_if_items_contain_secret([*new, *(self.items[name] for name in self.revisions if name in self.plan_of)])
        more = [*new, *(self.items[name] for name in changes[SyncChangeKind.REOPENED])]
        if changes[SyncChangeKind.REOPENED] and _count_tasks_against_limit(self.board) + len(more) > limits.TASKS_MAX:
            cause = f"a board may have {limits.TASKS_MAX:,} unfinished tasks; open {more[-1].id} when tasks are merged"
            raise PlanError(more[-1].file, more[-1].line, cause)

    def _add_sync_remarks(self, new: Sequence[PlanItem]) -> None:
        sync = self.sync
        board = self.board
        existing = [name for name in self.plan_of if name in board and not self._will_reopen_task(name)]
        removed = (name for name in existing if board[name].removed and board[name].origin)
        retitled = dict.fromkeys(name for name in removed if not task_has_title(board[name], self.items[name].title))
        existing = [name for name in existing if name not in retitled]
        if self.checkout.before is not None:  # an item that was open before is no request to do its task again
            seen = {name for name in existing if {self.item_ids[name], self.items[name].spare_id} & self.before.keys()}
            unseen = [name for name in existing if name not in seen and name not in sync.waiting]
            sync.remarks += _describe_finished_items(unseen, board, all_of_them=True)
        else:
            sync.remarks += _describe_finished_items(existing, board, all_of_them=bool(new))
        if retitled:
            sync.remarks.append(
                f"These items had other titles when their tasks were finished: {format_name_list([*retitled])}. "
                "The tasks "
                "were removed after the retention period. To have an item done, give it another {#name}; else tick it."
            )
        sync.remarks += _describe_possible_duplicates(new, board, self.item_ids)
        recorded_here = set(self.closed)
        ticked = [name for name, item in self.items.items() if not item.is_open and name not in recorded_here]
        if ticked := [name for name in ticked if name in board and not board[name].is_finished]:
            sync.remarks.append(
                f"Not open in the plan, but added to the board in another way: {format_name_list(ticked)}. "
                "`swoosh task drop` takes a task off the board."
            )
        if self.elsewhere:
            sync.remarks.append(
                "These tasks follow the plan in another checkout, which differs from yours: "
                f"{format_name_list(self.elsewhere)}. "
                "Pull to get its changes. An item that you change here is followed from here."
            )


def _validate_plans_for_board(
    plans: Sequence[Plan], board: Mapping[str, BoardTask], *, may_revise: bool
) -> list[PlanItem]:
    return validate_plans(plans, board, _count_tasks_against_limit(board), board=board, may_revise=may_revise)


def _count_tasks_against_limit(board: Mapping[str, BoardTask]) -> int:
    return sum(task.counts_against_limit for task in board.values())


def _raise_if_items_contain_secret(items: Sequence[PlanItem]) -> None:
    """Raise ``PlanError`` if one of the plan ``items`` contains a secret.

    Sending a secret to the cluster would quarantine the project, and so stop all agents.
    """

    def broken_rules(some: Sequence[PlanItem]) -> list[str]:
        lines = (line for it in some for line in (it.title, it.text, it.phase, it.acceptance, *it.labels, *it.files))
        return [finding.rule for finding in select_quarantining_findings(get_secret_scanner().scan("\n".join(lines)))]

    for item in items if broken_rules(items) else ():
        for rule in broken_rules([item]):
            raise PlanError(item.file, item.line, f"{item.id[:20]} seems to contain a secret ({rule}); take it out")


def _build_new_task_inputs(item: PlanItem, after: Sequence[str]) -> TaskInputs:
    """Build the inputs that add an item as a task.

    Leave out fields with their default value, so that more tasks fit into a request.
    """
    members = {name: getattr(item, name) for name in SYNCED_FIELDS} | {"after": tuple(after)}
    return {"id": item.id} | {
        name: _convert_tuple_to_list(value) for name, value in members.items() if value != _FIELD_DEFAULTS.get(name)
    }


def _convert_tuple_to_list(value: object) -> object:
    return list(value) if isinstance(value, tuple) else value


def _get_task_field(task: BoardTask, name: str) -> object:
    return task.effective_priority if name == "priority" else getattr(task, name) or _FIELD_DEFAULTS.get(name)


def _build_origin_inputs(file: str, digest: str, phase: str, withdrawn: bool = False) -> TaskInputs:
    """Build a task's origin as it is sent to the board, without empty fields."""
    members = {"file": file, "digest": digest, "phase": phase, "withdrawn": withdrawn}
    return {name: value for name, value in members.items() if value}


def _describe_finished_items(
    names: Sequence[str], board: Mapping[str, BoardTask], *, all_of_them: bool
) -> Iterator[str]:
    """Yield remarks about open plan items whose tasks are already finished. ``names`` holds the ids to examine.

    Every plan in use has such items. So the remarks appear only if ``all_of_them`` is set, or if all tasks in ``names``
    are finished.
    """
    over = [name for name in names if board[name].is_finished]
    if not all_of_them and len(over) < len(names):
        return
    if kept := [f"{name} ({board[name].state})" for name in over if not board[name].removed]:
        advice = "tick it. To have it done again, `swoosh task retry` it, or give it another {#name}"
        yield f"already on the board: {format_name_list(kept)}; {advice}"
    if removed := [f"{name} ({outcome(board[name])})" for name in over if board[name].removed]:
        advice = "tick it, or give it another {#name}"
        yield f"finished, and removed after the retention period: {format_name_list(removed)}; {advice}"


def _describe_possible_duplicates(
    new: Sequence[PlanItem], board: Mapping[str, BoardTask], planned: Collection[str]
) -> Iterator[str]:
    """Yield a remark for ``new`` plan items that may duplicate existing tasks.

    An item may be a duplicate if it looks like a rewording of an unfinished task from outside the synced plans.
    """
    others = {name: task for name, task in board.items() if name not in planned and not task.is_finished}
    for item, name in match_reworded_items(new, others).items():
        yield f"{item} looks like {name}, which is still on the board; `swoosh task drop {name}` if it replaces that"
