"""What Claude Code's own files say about the user's checkout: its permissions there, and the account that pays.

A workspace has the checkout's settings files, but Claude Code has never been told to trust it. So it ignores what the
shared file allows, and no rule with the checkout's absolute path applies. Both are passed as flags.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator
from pathlib import Path

from cluster.agents.adapters.base import Account
from cluster.agents.adapters.settings import Settings, project_names
from cluster.agents.policy.attempts.permissions import Cloud

_KEY = "ANTHROPIC_API_KEY"
_KEY_CHARS = 20
"""Claude Code remembers a key that the user has approved or declined by so many of its last characters."""
_CLOUDS = {
    "CLAUDE_CODE_USE_BEDROCK": Cloud.AWS,
    "CLAUDE_CODE_USE_VERTEX": Cloud.GOOGLE,
    "CLAUDE_CODE_USE_FOUNDRY": Cloud.AZURE,
}


class ClaudeSettings:
    """The settings with which Claude Code would run in ``checkout``. Without one, only the user's own."""

    def __init__(self, checkout: Path | None) -> None:
        named, self._checkout = os.environ.get("CLAUDE_CONFIG_DIR"), checkout
        self._folder = Path(named or Path.home() / ".claude")
        self._state = Settings.read(Path(named or Path.home()) / ".claude.json")
        self._user = Settings.read(self._folder / "settings.json")
        self._shared = Settings.read(checkout / ".claude" / "settings.json") if checkout else Settings()
        self._local = Settings.read(checkout / ".claude" / "settings.local.json") if checkout else Settings()
        self._all = (self._user, self._shared, self._local)

    def allowed(self, workspace: Path) -> list[str]:
        """The project's rules that allow something, as they apply in a workspace."""
        return [self._moved(rule, workspace) for rule in self._granted("allow")]

    def denied(self, workspace: Path) -> list[str]:
        """The rules that forbid something, or that need a person's answer, as they apply in a workspace."""

        def rules(*files: Settings) -> Iterator[str]:
            return (rule for file in files for kind in ("deny", "ask") for rule in file["permissions"][kind].texts)

        moved = [new for rule in rules(*self._all) if (new := self._moved(rule, workspace)) != rule]
        return [*rules(self._local), *moved]

    def further_folders(self) -> list[Path]:
        """The folders that the project adds, such as ``../docs``, which is not beside a workspace."""
        if (checkout := self._checkout) is None:
            return []
        found = ((checkout / os.path.expanduser(each)).resolve() for each in self._granted("additionalDirectories"))
        return [each for each in found if each.is_dir() and not each.is_relative_to(checkout)]

    def local_without_permissions(self) -> str | None:
        """The rest of the local file, if that has permissions. They are all that the user has ever allowed for good."""
        rest = {name: value for name, value in self._local.table.items() if name != "permissions"}
        return json.dumps(rest) if self._local["permissions"] else None

    @property
    def has_sandbox(self) -> bool:
        """Whether Claude Code runs commands in a sandbox of its own."""
        given = (file["sandbox"]["enabled"].value for file in reversed(self._all))
        return next((each for each in given if each is not None), False) is True

    def account(self) -> Account:
        """Who pays. `claude -p` prefers a key to a login even if the user has declined it, so that one is removed."""
        configured = {name: str(value) for file in self._all for name, value in file["env"].table.items()}
        variables = {**os.environ, **configured}
        for name, cloud in _CLOUDS.items():
            if variables.get(name, "").lower() in ("1", "true", "yes", "on"):
                return Account.at(cloud)
        if variables.get("ANTHROPIC_AUTH_TOKEN"):
            return Account("the token in ANTHROPIC_AUTH_TOKEN")
        login = (
            "the subscription in CLAUDE_CODE_OAUTH_TOKEN" if variables.get("CLAUDE_CODE_OAUTH_TOKEN") else self._login()
        )
        if any(file["apiKeyHelper"] for file in self._all):
            login = "the API key from its apiKeyHelper"
        if not (key := variables.get(_KEY)):
            return Account(login) if login else Account()
        if (
            login
            and _KEY not in configured
            and key[-_KEY_CHARS:] in self._state["customApiKeyResponses"]["rejected"].texts
        ):
            return Account(f"{login}, and not {_KEY}, which you have declined", declined=(_KEY,))
        return Account(f"the API key in {_KEY}" + (f"; unset it to use {login}" if login else ""))

    def _login(self) -> str | None:
        plan = Settings.read(self._folder / ".credentials.json")["claudeAiOauth"]
        who = f" ({address})" if (address := self._state["oauthAccount"]["emailAddress"].text) else ""
        if plan:
            return f"your {(plan['subscriptionType'].text or 'Claude').capitalize()} subscription{who}"
        return f"your login{who}" if who or self._state["primaryApiKey"] else None

    def _granted(self, kind: str) -> list[str]:
        """As by hand, the shared file grants something only once the user has trusted the checkout."""
        names = [*project_names(self._checkout), *map(str, self._checkout.parents)] if self._checkout else []
        is_trusted = any(self._state["projects"][name]["hasTrustDialogAccepted"] for name in names)
        files = (self._shared, self._local) if is_trusted else (self._local,)
        return [each for file in files for each in file["permissions"][kind].texts]

    def _moved(self, rule: str, workspace: Path) -> str:
        """The rule with the workspace in the place of the checkout. In a rule, an absolute path begins with ``//``."""
        if self._checkout is None:
            return rule
        spelled = re.sub(r"^(?!Bash)(\w+\()~(?=/)", lambda found: f"{found[1]}/{Path.home().resolve()}", rule)
        moved = re.sub(rf"{re.escape(str(self._checkout))}(?=[/) ])", lambda _: str(workspace), spelled)
        return rule if moved == spelled else moved
