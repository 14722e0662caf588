"""Gives different ids to plan items whose titles or names suggest the same one, such as "Support C++" and "Support C#".

An item takes its spare id only if it must, so that the ids of most tasks stay short. An item may therefore switch
between its two ids when other items come and go, and sync_matching.py finds its task under either.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from cluster.agents.policy.plans.model import JointlyMergedItems, Plan, PlanItem


def separate_items(items: Sequence[PlanItem]) -> list[PlanItem]:
    """Switch the items that share an id with a different item to their spare ids.

    An item without a spare id keeps the shared one. If there is no such item, the only open one does.
    """
    groups: dict[str, list[PlanItem]] = {}
    for item in items:
        groups.setdefault(item.id, []).append(item)
    switching = {name: _list_needed_spare_ids(group) for name, group in groups.items() if len(group) > 1}
    return [
        replace(item, id=item.spare_id, spare_id=item.id)
        if item.spare_id and item.spare_id in switching.get(item.id, ())
        else item
        for item in items
    ]


def _list_needed_spare_ids(group: Sequence[PlanItem]) -> set[str | None]:
    spare_ids = {item.spare_id for item in group}
    of_open_items = {item.spare_id for item in group if item.is_open}
    if len(spare_ids) == 1:
        return set()
    return spare_ids - of_open_items if None not in spare_ids and len(of_open_items) == 1 else spare_ids


def separate_plans(plans: Sequence[Plan]) -> list[Plan]:
    """Separate the items of several plans. What a plan says about its own items follows their new ids."""
    separated = iter(separate_items([item for plan in plans for item in plan.items]))
    return [_replace_items(plan, [next(separated) for _ in plan.items]) for plan in plans]


def _replace_items(plan: Plan, items: Sequence[PlanItem]) -> Plan:
    new_ids = {old.id: new.id for old, new in zip(plan.items, items, strict=True) if old.id != new.id}
    if not new_ids:
        return plan

    def rename(names: Sequence[str]) -> tuple[str, ...]:
        return tuple(new_ids.get(name, name) for name in names)

    return replace(
        plan,
        items=tuple(replace(item, after=rename(item.after)) for item in items),
        groups=tuple(JointlyMergedItems(rename(group.items), rename(group.tests)) for group in plan.groups),
    )
