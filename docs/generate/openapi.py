"""Reads docs/openapi.yaml, and converts it to the JSON that nodes serve, so that they need not parse YAML."""

from __future__ import annotations

import json
from typing import Any

import yaml

from docs.generate.paths import DOCS


def read_openapi() -> dict[str, Any]:
    return dict(yaml.CSafeLoader((DOCS / "openapi.yaml").read_text(encoding="utf-8")).get_single_data())


def render_openapi_json(api: dict[str, Any]) -> str:
    return json.dumps(api, indent=1, ensure_ascii=False) + "\n"
