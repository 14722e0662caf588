"""Generates the reference of the replicated settings, from swoosh/settings.py."""

import json
import re

from docs.generate.markdown import render_page
from swoosh.settings import SETTINGS, Setting

_SET_A_SETTING = """\
```sh
swoosh propose SETTING_SET --project @cluster --inputs '{"name": "max_skew_ms", "value": 1000}' --key admin.pem
```
"""


def render_settings_page() -> str:
    """List every setting with its default."""
    return render_page(
        "# Settings\n",
        "Settings are the values that affect whether a proposal is accepted. All nodes must agree on them, so they",
        "are stored in the replicated log, and not in a node's [configuration file](configuration.md). An admin",
        "changes a setting for the whole cluster with the command [`SETTING_SET`](statechart.md#setting_set):\n",
        _SET_A_SETTING,
        "Each setting is shown with its default and its allowed values. HLC is the hybrid logical clock that",
        "timestamps proposals. [Facts](facts.md), [BACKBEAT and windows](../deploy.md#beats-backbeat), and",
        "[UCXL addresses](records.md) are explained on their own pages.\n",
        *(_render_setting(name, setting) for name, setting in SETTINGS.items()),
    )


def _render_setting(name: str, setting: Setting) -> str:
    takes = re.sub(r"an integer from (\d+) to (\d+)", r"\1–\2", setting.check(None) or "")
    notes = " ".join(filter(None, (takes, setting.unit)))
    return f"- `{name} = {json.dumps(setting.default)}` ({notes}): {setting.meaning}"
