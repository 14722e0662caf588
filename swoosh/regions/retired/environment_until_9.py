"""Holds the rules of the region environment that no statechart after version 9 names. Never edit them."""

from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from swoosh.catalog import Context, retired


@retired("effect", until=9)
def record_environment(c: Context) -> Mapping[str, Any]:
    """Record the hash of the environment that was built."""
    return _replace_environment_fields(c, environment_hash=c.inputs.environment_hash)


def _replace_environment_fields(c: Context, **changes: Any) -> Mapping[str, Any]:
    return {"environment": replace(c.regions.environment, **changes)}
