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

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum

from msgspec.structs import astuple

from cluster.agents.policy.notices import Notice, NoticeKind
from cluster.agents.policy.plans.model import ItemState, Plan, PlanError, PlanItem
from cluster.agents.policy.plans.sync_matching import (
    FIELDS,
    Recorded,
    current_version,
    has_title,
    hashes_of,
    items_of_tasks,
    recorded,
    recorded_ids,
    renamed,
    reworded,
    short_hash,
    task_ids,
)
from cluster.agents.policy.plans.sync_steps import Inputs, Step, closing_circles, in_steps, new_orders
from cluster.agents.policy.plans.tests_first import with_groups_joined
from cluster.agents.policy.plans.validation import validate
from cluster.agents.policy.tasks.dropping import drop_warning
from cluster.agents.policy.text import listed, scanner
from cluster.shhh.report import quarantining
from swoosh import limits
from swoosh.removed_tasks import outcome
from swoosh.state import ORDER_STEP, PRIORITY_NORMAL, BoardTask, TaskState

Versions = Mapping[str, tuple[str, ...]]
"""The open items of plans in their order, each with the hashes of its fields and of its dependencies."""

_UNBEGUN = (TaskState.OPEN, TaskState.STUCK)
_WORDS = ("title", "text", "acceptance")
_USUAL = {"text": "", "after": (), "priority": PRIORITY_NORMAL, "labels": (), "files": (), "acceptance": ""}
_WHY_CLOSED = {
    None: "removed from",
    ItemState.DONE: "ticked off in",
    ItemState.CANCELLED: "cancelled in",
    ItemState.DEFERRED: "put off in",
    ItemState.JOINED: "joined with other items of",
}
_BEGUN = {
    TaskState.CLAIMED: "an agent works on it",
    TaskState.DONE: "its work is submitted",
    TaskState.ACCEPTED: "its work is accepted and will be merged",
}


class Change(StrEnum):
    """What a sync does to a task."""

    ADDED = "added"
    REOPENED = "reopened"
    CHANGED = "changed"
    MOVED = "moved"
    DROPPED = "dropped"


def plan_notice(text: str, about: str | None = None, task: str | None = None, command: str | None = None) -> Notice:
    """Where the board does not follow a plan, and why. ``command`` makes it follow, if that is about one ``task``."""
    return Notice(NoticeKind.PLAN_FILE, text, about, task, command=command)


def notice_line(notice: Notice) -> str:
    """A ``plan_notice`` with its command."""
    return f"{notice.text} To apply the change now: {notice.command}" if notice.command else notice.text


@dataclass(frozen=True, slots=True)
class Checkout:
    """The checkout whose copy of the plans is synced.

    Attributes:
        id: tells it from the other checkouts of the project.
        before: the ``versions`` of its last sync; None if there was none.
        unconfirmed: the plans that may be cut off at the end of a line: files that are not committed as they are.
    """

    id: str
    before: Versions | None = None
    unconfirmed: Collection[str] = ()


@dataclass(slots=True)
class Sync:
    """What to do, and what to say.

    Attributes:
        items: all items, with the ids of their tasks.
        changes: the tasks that the steps change in a way that the user notices.
        notices: differences that stay, and need the user.
        remarks: what else may surprise the user.
        waiting: the tasks whose change waits until they are open again.
        outdated: those of them on which no further attempt should begin as they are.
        versions: for ``Checkout.before`` of the next sync.
    """

    items: list[PlanItem]
    steps: list[Step] = field(default_factory=list)
    changes: dict[Change, list[str]] = field(default_factory=lambda: {change: [] for change in Change})
    notices: list[Notice] = field(default_factory=list)
    remarks: list[str] = field(default_factory=list)
    waiting: list[str] = field(default_factory=list)
    outdated: list[str] = field(default_factory=list)
    versions: dict[str, tuple[str, ...]] = field(default_factory=dict)


def follow(plans: Sequence[Plan], board: Mapping[str, BoardTask], checkout: Checkout) -> Sync:
    """The sync that makes the board follow these plans.

    Raises:
        PlanError: they are not valid for this board.
    """
    return _Follower(with_groups_joined(plans, board), board, checkout).decide()


def only_add(plans: Sequence[Plan], board: Mapping[str, BoardTask]) -> Sync:
    """A sync that adds the open items that the board lacks, as tasks that follow no file.

    Raises:
        PlanError: the plans are not valid for this board.
    """
    plans = with_groups_joined(plans, board)
    sync = Sync(_validated(renamed(plans, recorded_ids(plans, board)), board))
    new = [item for item in sync.items if item.is_open and item.id not in board]
    _refuse_secrets(new)
    tasks = [_new_task(item, item.after) for item in new]
    sync.steps, sync.changes[Change.ADDED] = in_steps(tasks), [item.id for item in new]
    held = [item for item in sync.items if item.is_open and item.id in board]
    sync.remarks += _finished_already([item.id for item in held], board, all_of_them=bool(new))
    if others := [item.id for item in held if board[item.id].state in _UNBEGUN and board[item.id].title != item.title]:
        sync.remarks.append(f"On the board with another title: {listed(others)}. `swoosh task edit` changes a task.")
    sync.remarks += _look_alike(new, board, {item.id for item in sync.items})
    return sync


class _Follower:
    """The work of ``follow``. Items have the ids of their tasks here."""

    def __init__(self, plans: Sequence[Plan], board: Mapping[str, BoardTask], checkout: Checkout) -> None:
        self.board, self.checkout = board, checkout
        self.before = {item: current_version(stored) for item, stored in (checkout.before or {}).items()}
        ids, own = task_ids(plans, board, self.before), items_of_tasks(plans, board)
        self.plans = renamed(plans, ids, board)
        self.sync = Sync(_validated(self.plans, board))
        self.items = {item.id: item for item in self.sync.items}
        self.item_ids = own | {name: item for item, name in ids.items()}
        self.plan_of = {item.id: plan.name for plan in self.plans for item in plan.items if item.is_open}
        self.closed = [name for name in own if name not in self.plan_of and not board[name].removed]
        """The tasks from these plans whose items are gone, or not open."""
        self.records: dict[str, Recorded] = {}
        """For each open item whose task exists and follows this checkout, what the file said before."""
        self.elsewhere: list[str] = []
        """The tasks that differ from this checkout's copy, because they follow another."""
        self.revisions: dict[str, Inputs] = {}

    def decide(self) -> Sync:
        sync, board = self.sync, self.board
        still_open = [item for item in sync.items if item.is_open]
        for item in still_open:
            sync.versions[self.item_ids[item.id]] = (*hashes_of(item), short_hash(item.after))
            if item.id in board and not board[item.id].removed and (record := self._record(item)):
                self.records[item.id] = record
        new = [item for item in still_open if item.id not in board]
        graph, from_file = self._dependencies(new)
        for name, record in self.records.items():
            self._revise(self.items[name], record, graph[name], from_file.get(name))
        self._withdraw()
        orders = self._reorder(still_open)
        self._check(new)
        additions = [
            _new_task(item, graph[item.id])
            | {"order": orders[item.id], "origin": self._origin(item, from_file[item.id], self._hashes(item))}
            for item in new
        ]
        sync.changes[Change.ADDED] = [item.id for item in new]
        if additions or self.revisions:
            sync.steps = in_steps(additions, [{"id": name} | each for name, each in self.revisions.items()], graph)
        self._remark(new)
        self._warn_of_drops()
        return sync

    def _hashes(self, item: PlanItem) -> tuple[str, ...]:
        return self.sync.versions[self.item_ids[item.id]][: len(FIELDS)]

    def _record(self, item: PlanItem) -> Recorded | None:
        """What the file said about an open item before, or None if its task follows another checkout."""
        task, hashes = self.board[item.id], self._hashes(item)
        record = recorded(task)
        if record is None:  # it is adopted: the words are the file's, and the hints are if the file has some
            return Recorded(self.checkout.id, 0, "", hashes_of(PlanItem(item.id, task.title, task.text)))
        if record.checkout == self.checkout.id:
            return record
        is_withdrawn, after = bool(task.origin and task.origin.withdrawn), task.after[: record.dependencies]
        if not is_withdrawn and record.hashes == hashes and after == item.after:
            return None
        before, version = self.before.get(self.item_ids[item.id]), self.sync.versions[self.item_ids[item.id]]
        if is_withdrawn:
            if before is None and self.checkout.before is not None:
                return record
        elif (before := before or self.before.get(record.item or item.id)) and before != version:
            compared = zip(record.hashes, before, hashes, strict=False)  # only what has changed here is applied
            return record._replace(hashes=tuple(now if old == now else there for there, old, now in compared))
        if not task.is_finished or (is_withdrawn and task.state == TaskState.DROPPED):
            self.elsewhere.append(item.id)
        return None

    def _reopens(self, name: str) -> bool:
        task = self.board[name]
        return name in self.records and task.state == TaskState.DROPPED and bool(task.origin and task.origin.withdrawn)

    def _dependencies(self, new: Sequence[PlanItem]) -> tuple[dict[str, Sequence[str]], dict[str, int]]:
        """The dependencies that each task will have; and for those that can get others, how many are the file's.

        Tasks that cannot be changed may have dependencies that the plan has turned around. The plan's dependency then
        has to wait. One that an agent has added gives way.
        """
        graph: dict[str, Sequence[str]] = {name: task.after for name, task in self.board.items()}
        graph |= {item.id: item.after for item in new}
        changeable = [name for name in self.records if self.board[name].state in _UNBEGUN or self._reopens(name)]
        optional = [(item.id, other) for item in new for other in item.after]
        of_agents: list[tuple[str, str]] = []
        for name in changeable:
            after, count, wanted = self.board[name].after, self.records[name].dependencies, self.items[name].after
            if after != wanted:
                known, planned = set(after), set(wanted)
                others = [each for each in after[count:] if each not in planned]
                graph[name] = (*wanted, *others)[: limits.DEPENDENCIES_MAX]
                optional += [(name, each) for each in wanted if each not in known]
                of_agents += [(name, each) for each in others]
        from_file = {name: len(self.items[name].after) for name in (*changeable, *(item.id for item in new))}
        for name, other in sorted(closing_circles(graph, optional + of_agents) if optional else ()):
            graph[name] = [each for each in graph[name] if each != other]
            if other in self.items[name].after:
                from_file[name] -= 1
                if not self.board.get(other, BoardTask("")).is_finished:
                    self.sync.notices.append(
                        plan_notice(
                            f"{name} cannot wait for {other} as the plan says: on the board, {other} waits for it.",
                            f"cycle:{name}:{other}",
                        )
                    )
            else:
                self.sync.remarks.append(f"{name} no longer waits for {other}, since the plan has the opposite order.")
        return graph, from_file

    def _revise(self, item: PlanItem, record: Recorded, after: Sequence[str], from_file: int | None) -> None:
        """Make a task follow its open item. ``from_file`` is None if its words and dependencies cannot change now."""
        name, task, is_changeable = item.id, self.board[item.id], from_file is not None
        revision, hashes, pending = Inputs(), list[str](), list[str]()
        for member, old, new in zip(FIELDS, record.hashes, self._hashes(item), strict=True):
            differs = old != new and getattr(item, member) != _member(task, member)
            waits = differs and not is_changeable and (member in _WORDS or task.is_finished)
            hashes.append(old if waits else new)
            if waits:
                pending.append(member)
            elif differs:
                revision[member] = _sent(getattr(item, member))
        if tuple(after) != task.after:
            revision["after"] = list(after)
        if self._reopens(name):
            revision["reopen"] = f"it is open again in {self.plan_of[name]}"
        if revision:
            self.sync.changes[Change.REOPENED if "reopen" in revision else Change.CHANGED].append(name)
        origin = self._origin(item, record.dependencies if from_file is None else from_file, hashes)
        if not task.origin or origin != _origin(*astuple(task.origin)):
            revision["origin"] = origin
        if revision:
            self.revisions[name] = revision
        if not is_changeable and (pending or task.after[: record.dependencies] != item.after):
            self._postpone(item, pending)

    def _postpone(self, item: PlanItem, pending: Sequence[str]) -> None:
        name, task, plan = item.id, self.board[item.id], self.plan_of[item.id]
        self.sync.waiting.append(name)
        if task.is_finished:
            self.sync.outdated += [name] * bool(pending)
            if "title" in pending:
                text = (
                    f"{name} has another title in {plan}, but is {task.state.lower()} already. "
                    "If nothing is left to do, tick the item."
                )
                self.sync.notices.append(
                    plan_notice(text, f"finished:{task.since_ms}", name, f"swoosh task retry {name}")
                )
            return
        unmet = [each for each in item.after if each not in task.after and self._will_be_unfinished(each)]
        differences = [*pending, *[f"dependency on {listed(unmet, 5)}"] * bool(unmet)]
        if differences:
            command = "release" if task.state == TaskState.CLAIMED else "retry"
            self._tell_of_begun(name, f"has changed in {plan} (its {' and '.join(differences)})", command)

    def _will_be_unfinished(self, name: str) -> bool:
        return name not in self.board or not self.board[name].is_finished or self._reopens(name)

    def _tell_of_begun(self, name: str, what: str, command: str) -> None:
        why = _BEGUN[TaskState(self.board[name].state)]
        self.sync.outdated.append(name)
        text = f"{name} {what}, but {why}. The board follows when the task is open again."
        self.sync.notices.append(
            plan_notice(text, f"outdated:{self.board[name].claims}", name, f"swoosh task {command} {name}")
        )

    def _origin(self, item: PlanItem, dependencies: int, hashes: Sequence[str]) -> Inputs:
        item_id = self.item_ids[item.id]
        record = Recorded(self.checkout.id, dependencies, "" if item_id == item.id else item_id, tuple(hashes))
        return _origin(self.plan_of[item.id], record.digest, item.phase[: limits.NAME_CHARS_MAX])

    def _withdraw(self) -> None:
        """Drop the tasks whose items are gone, or not open any more."""
        due = []
        for name in self.closed:
            task, record = self.board[name], recorded(self.board[name])
            if not task.origin or not record or task.origin.withdrawn or task.state == TaskState.DROPPED:
                continue
            if record.checkout == self.checkout.id or (record.item or name) in self.before:
                due.append((name, task, task.origin, record._replace(checkout=self.checkout.id)))
            elif not task.is_finished:
                self.elsewhere.append(name)
        spared = self._maybe_cut_off(
            [name for name, task, *_ in due if name not in self.items and not task.is_finished]
        )
        for name, task, origin, record in due:
            why = f"was {_WHY_CLOSED[self.items[name].state if name in self.items else None]} {origin.file}"
            withdrawn = _origin(origin.file, record.digest, origin.phase, withdrawn=True)
            if task.is_finished:  # so that it is not dropped if a person opens it again
                self.revisions[name] = {"origin": withdrawn}
            elif name not in spared and task.state in _UNBEGUN:
                self.revisions[name] = {"drop": f"it {why}", "origin": withdrawn}
                self.sync.changes[Change.DROPPED].append(name)
            else:
                if record.digest != origin.digest:
                    self.revisions[name] = {"origin": _origin(origin.file, record.digest, origin.phase)}
                if name not in spared:
                    self.sync.waiting.append(name)
                    self._tell_of_begun(name, why, "drop")

    def _warn_of_drops(self) -> None:
        """Name the tasks that lose a dependency whose work is not done, unless a new task takes its place."""
        dropped = set(self.sync.changes[Change.DROPPED])
        covered = (ItemState.DONE, ItemState.JOINED)
        undone = {name for name in dropped if name not in self.items or self.items[name].state not in covered}
        freed = [
            name
            for name, task in (self.board.items() if undone else ())
            if task.state in _UNBEGUN and name not in dropped and not undone.isdisjoint(task.after)
            if all(each in self.board for each in self.revisions.get(name, {}).get("after", ()))
        ]
        if freed:
            lost = undone.intersection(each for name in freed for each in self.board[name].after)
            self.sync.remarks.append(f"{drop_warning(listed(sorted(lost)), freed)} `swoosh task stop` holds one back.")

    def _maybe_cut_off(self, removed: Sequence[str]) -> set[str]:
        """The removed items that were the last ones of an unconfirmed file, if they are several.

        A file that was cut off at the end of a line looks exactly like that.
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
                    plan_notice(
                        f"{plan.name} may be cut off: its last {len(last)} items are missing ({listed(last, 5)}). "
                        "Their tasks stay. To drop them, commit the file, or tick the items instead of removing them.",
                        f"cut_off:{plan.name}:{last[0]}",
                    )
                )
        return found

    def _reorder(self, still_open: Sequence[PlanItem]) -> dict[str, int]:
        """Move the tasks that are out of order. Returns the places of those and of the new tasks."""
        names = [item.id for item in still_open if self._will_be_unfinished(item.id)]
        orders = {name: self.board[name].effective_order for name in names if name in self.board}
        common = [item for item in self.before if item in self.sync.versions]
        is_reordered = common != [item for item in self.sync.versions if item in self.before]
        if not is_reordered and any(name not in self.records for name in orders):  # another checkout has its say, too
            ranked = iter(sorted(orders, key=orders.__getitem__))
            names = [next(ranked) if name in orders else name for name in names]
        found = new_orders(names, orders, len(self.board) * ORDER_STEP)
        for name in (name for name in found if name in orders):
            self.revisions.setdefault(name, {})["order"] = found[name]
            self.sync.changes[Change.MOVED].append(name)
        return found

    def _check(self, new: Sequence[PlanItem]) -> None:
        """Refuse what the board would refuse only after a part of the steps."""
        changes = self.sync.changes
        _refuse_secrets([*new, *(self.items[name] for name in self.revisions if name in self.plan_of)])
        more = [*new, *(self.items[name] for name in changes[Change.REOPENED])]
        if changes[Change.REOPENED] and _count_against_limit(self.board) + len(more) > limits.TASKS_MAX:
            cause = f"a board may have {limits.TASKS_MAX:,} unfinished tasks; open {more[-1].id} when tasks are merged"
            raise PlanError(more[-1].file, more[-1].line, cause)

    def _remark(self, new: Sequence[PlanItem]) -> None:
        sync, board = self.sync, self.board
        held = [name for name in self.plan_of if name in board and not self._reopens(name)]
        removed = (name for name in held if board[name].removed and board[name].origin)
        retitled = dict.fromkeys(name for name in removed if not has_title(board[name], self.items[name].title))
        held = [name for name in held if name not in retitled]
        if self.checkout.before is not None and any(map(self._will_be_unfinished, self.plan_of)):
            unseen = [name for name in held if self.item_ids[name] not in self.before and name not in sync.waiting]
            sync.remarks += _finished_already(unseen, board, all_of_them=True)
        else:
            sync.remarks += _finished_already(held, board, all_of_them=bool(new))
        if retitled:
            sync.remarks.append(
                f"These items had other titles when their tasks were finished: {listed([*retitled])}. The tasks "
                "were removed after the retention period. To have an item done, give it another {#name}; else tick it."
            )
        sync.remarks += _look_alike(new, board, self.item_ids)
        recorded_here = set(self.closed)
        ticked = [name for name, item in self.items.items() if not item.is_open and name not in recorded_here]
        if ticked := [name for name in ticked if name in board and not board[name].is_finished]:
            sync.remarks.append(
                f"Not open in the plan, but added to the board in another way: {listed(ticked)}. "
                "`swoosh task drop` takes a task off the board."
            )
        if self.elsewhere:
            sync.remarks.append(
                f"These tasks follow the plan in another checkout, which differs from yours: {listed(self.elsewhere)}. "
                "Pull to get its changes. An item that you change here is followed from here."
            )


def _validated(plans: Sequence[Plan], board: Mapping[str, BoardTask]) -> list[PlanItem]:
    return validate(plans, board, _count_against_limit(board))


def _count_against_limit(board: Mapping[str, BoardTask]) -> int:
    return sum(task.counts_against_limit for task in board.values())


def _refuse_secrets(items: Sequence[PlanItem]) -> None:
    """A request with a secret would quarantine the project, and so stop all agents."""

    def broken_rules(some: Sequence[PlanItem]) -> list[str]:
        lines = (line for it in some for line in (it.title, it.text, it.phase, it.acceptance, *it.labels, *it.files))
        return [finding.rule for finding in quarantining(scanner().scan("\n".join(lines)))]

    for item in items if broken_rules(items) else ():
        for rule in broken_rules([item]):
            raise PlanError(item.file, item.line, f"{item.id[:20]} seems to contain a secret ({rule}); take it out")


def _new_task(item: PlanItem, after: Sequence[str]) -> Inputs:
    """Members with their usual value are left out, so that more tasks fit into a request."""
    members = {name: getattr(item, name) for name in FIELDS} | {"after": tuple(after)}
    return {"id": item.id} | {name: _sent(value) for name, value in members.items() if value != _USUAL.get(name)}


def _sent(value: object) -> object:
    return list(value) if isinstance(value, tuple) else value


def _member(task: BoardTask, name: str) -> object:
    return task.effective_priority if name == "priority" else getattr(task, name) or _USUAL.get(name)


def _origin(file: str, digest: str, phase: str, withdrawn: bool = False) -> Inputs:
    """An origin as it is sent."""
    members = {"file": file, "digest": digest, "phase": phase, "withdrawn": withdrawn}
    return {name: value for name, value in members.items() if value}


def _finished_already(names: Sequence[str], board: Mapping[str, BoardTask], *, all_of_them: bool) -> Iterator[str]:
    """Names the open items whose tasks are finished. Every plan in use has some, so without ``all_of_them`` they are
    named only if nothing else is left to do."""
    over = [name for name in names if board[name].is_finished]
    if not all_of_them and len(over) < len(names):
        return
    if kept := [f"{name} ({board[name].state})" for name in over if not board[name].removed]:
        yield f"already on the board: {listed(kept)}; `swoosh task retry` it, or give it another {{#name}}"
    if removed := [f"{name} ({outcome(board[name])})" for name in over if board[name].removed]:
        advice = "tick it, or give it another {#name}"
        yield f"finished, and removed after the retention period: {listed(removed)}; {advice}"


def _look_alike(new: Sequence[PlanItem], board: Mapping[str, BoardTask], planned: Collection[str]) -> Iterator[str]:
    """Names the new items that may be rewordings of tasks which no plan may change."""
    others = {name: task for name, task in board.items() if name not in planned and not task.is_finished}
    for item, name in reworded(new, others).items():
        yield f"{item} looks like {name}, which is still on the board; `swoosh task drop {name}` if it replaces that"
