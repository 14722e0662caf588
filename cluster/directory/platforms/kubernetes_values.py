"""Finds the values of the Helm chart that Kubernetes would refuse, or would silently ignore."""

import re
from collections.abc import Iterator, Mapping
from decimal import Decimal
from functools import reduce
from operator import getitem
from typing import Any
from zoneinfo import ZoneInfo

from cluster.directory.platforms.yaml_files import describe_unknown_key

CHOICES_BY_NAME = {
    "podAntiAffinity": ("hard", "soft"),
    "image.pullPolicy": ("IfNotPresent", "Always", "Never", ""),
    "persistence.accessMode": ("ReadWriteOncePod", "ReadWriteOnce", "ReadWriteMany"),
    "service.type": ("ClusterIP", "NodePort", "LoadBalancer", ""),
}
_FACTOR_BY_SUFFIX = {
    **{suffix: Decimal(1000) ** power for power, suffix in enumerate(("n", "u", "m", "", *"kMGTPE"), start=-3)},
    **{f"{prefix}i": Decimal(1024) ** power for power, prefix in enumerate("KMGTPE", start=1)},
}
_QUANTITY_PATTERN = re.compile(rf"\+?((?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d\d?)?)({'|'.join(_FACTOR_BY_SUFFIX)})")
_SCHEDULE_PATTERN = re.compile(r"@\w+( \w+)?|([\w*?/,-]+ +){4}[\w*?/,-]+")
_RESOURCE_SECTIONS = ("requests", "limits", "claims")
_RESOURCE_NAMES = ("cpu", "memory", "ephemeral-storage")


def merge_values(defaults: Mapping[str, Any], values: Mapping[str, Any]) -> dict[str, Any]:
    """Merge as Helm does: tables key by key, where null removes a key."""
    merged = dict(defaults)
    for key, value in values.items():
        if value is None:
            merged.pop(key, None)
        elif isinstance(value, dict) and isinstance(merged.get(key), dict):
            merged[key] = merge_values(merged[key], value)
        else:
            merged[key] = value
    return merged


def find_value_mistakes(values: Mapping[str, Any]) -> Iterator[str]:
    """Yield the mistakes in merged ``values``, whose types have been checked."""

    def get_value(name: str) -> Any:
        return reduce(getitem, name.split("."), values)

    for name, choices in CHOICES_BY_NAME.items():
        if get_value(name) not in choices:
            yield describe_choices(name)
    for name in ("persistence.size", "backup.persistence.size"):
        if not _parse_quantity(get_value(name)):
            yield f"{name}: expected a size such as 20Gi or 20G, not {get_value(name)!r}"
    for name in ("resources", "helper.resources", "backup.resources"):
        yield from _find_resource_mistakes(get_value(name), name)
    if not _SCHEDULE_PATTERN.fullmatch(get_value("backup.schedule").strip()):
        yield "backup.schedule: expected the five fields of cron, such as 0 3 * * *"
    try:
        ZoneInfo(get_value("backup.timeZone"))
    except KeyError, ValueError, OSError:
        yield "backup.timeZone: expected a name such as Etc/UTC or Australia/Melbourne"


def describe_choices(name: str) -> str:
    """Say which words a value in ``CHOICES_BY_NAME`` allows."""
    return f"{name} must be {' or '.join(filter(None, CHOICES_BY_NAME[name]))}"


def _find_resource_mistakes(resources: Mapping[str, Any], name: str) -> Iterator[str]:
    amounts: dict[tuple[str, str], Decimal] = {}
    for section, table in resources.items():
        if section not in _RESOURCE_SECTIONS:
            yield describe_unknown_key(name, section, _RESOURCE_SECTIONS)
        elif isinstance(table, dict):
            for resource, text in table.items():
                if resource not in _RESOURCE_NAMES and not re.match(r"hugepages-|.+/", str(resource)):
                    yield describe_unknown_key(f"{name}.{section}", resource, _RESOURCE_NAMES)
                elif (amount := _parse_quantity(text)) is not None:
                    amounts[section, resource] = amount
                elif text is not None:
                    yield f"{name}.{section}.{resource}: expected a quantity such as 2Gi or 500m, not {text!r}"
        elif section != "claims":
            yield f"{name}.{section}: expected a table such as {{memory: 2Gi}}"
    for (section, resource), amount in amounts.items():
        if section == "requests" and amount > amounts.get(("limits", resource), amount):
            limit = resources["limits"][resource]
            yield f"{name}.requests.{resource} is above its limit of {limit}; raise {name}.limits.{resource} too"


def _parse_quantity(value: object) -> Decimal | None:
    found = _QUANTITY_PATTERN.fullmatch(str(value))
    return Decimal(found[1]) * _FACTOR_BY_SUFFIX[found[2]] if found else None
