"""Provides the requests that apply and revert an effect at a receiver."""

from typing import Any

UP: dict[str, Any] = {
    "cluster_id": "swoosh-1",
    "project": "atlas",
    "asset": "vm-1",
    "kind": "vm",
    "units": 4,
    "effect": "e1",
    "action": "provision",
    "term": 5,
    "index": 100,
}
DOWN = UP | {"effect": "e2", "action": "revert", "index": 120}
