"""Reads Claude Code's own settings for the user's checkout: the permission rules, and the account that pays for the
model.

A workspace has the checkout's settings files, but Claude Code has never been told to trust the workspace. So Claude
Code ignores the allow rules of the shared settings file there, and no rule with the checkout's absolute path applies.
SWOOSH therefore passes both kinds of rules as flags.
"""

import json
import os
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from cluster.agents.adapters.base import BillingAccount
from cluster.agents.adapters.settings import (
    add_script_to_command,
    list_checkout_trust_paths,
    parse_settings_argument,
    read_settings_file,
)
from cluster.agents.adapters.structured import list_named_files
from cluster.agents.policy.attempts.permissions import CloudProvider, list_mentioned_clouds
from cluster.agents.policy.lenient_json import LenientJson
from cluster.runtime.paths import is_dir
from cluster.runtime.user import get_user_home_folder

_API_KEY_VARIABLE = "ANTHROPIC_API_KEY"
_KEY_SUFFIX_CHARS = 20
"""Is the number of trailing characters by which Claude Code identifies an API key that the user has approved or
declined.
"""
_CLOUDS_BY_VARIABLE = {
    "CLAUDE_CODE_USE_BEDROCK": CloudProvider.AWS,
    "CLAUDE_CODE_USE_MANTLE": CloudProvider.AWS,
    "CLAUDE_CODE_USE_ANTHROPIC_AWS": CloudProvider.AWS,
    "CLAUDE_CODE_USE_ANTHROPIC_GOOGLE_CLOUD": CloudProvider.GOOGLE,
    "CLAUDE_CODE_USE_VERTEX": CloudProvider.GOOGLE,
    "CLAUDE_CODE_USE_FOUNDRY": CloudProvider.AZURE,
}
_MANAGED_SETTINGS_FOLDERS = (Path("/etc/claude-code"), Path("/Library/Application Support/ClaudeCode"))


class ClaudeSettings:
    """Holds the settings with which Claude Code would run in ``checkout``.

    If ``checkout`` is None, it holds only the user's personal settings, and no project settings. ``given`` are the
    values of its flag ``--settings``.
    """

    def __init__(self, checkout: Path | None, given: Sequence[str] = ()) -> None:
        named = os.environ.get("CLAUDE_CONFIG_DIR")
        self._checkout = checkout
        self._folder = Path(named or get_user_home_folder() / ".claude")
        self._state = read_settings_file(Path(named or get_user_home_folder()) / ".claude.json")
        self._user = read_settings_file(self._folder / "settings.json")
        self._shared = read_settings_file(checkout / ".claude" / "settings.json") if checkout else LenientJson()
        self._local = read_settings_file(checkout / ".claude" / "settings.local.json") if checkout else LenientJson()
        flagged = (parse_settings_argument(each, checkout or Path()) for each in given)
        managed = (read_settings_file(folder / "managed-settings.json") for folder in _MANAGED_SETTINGS_FOLDERS)
        self._all = (self._user, self._shared, self._local, *flagged, *managed)

    def list_allow_rules(self, workspace: Path) -> list[str]:
        """Return the project's allow rules, rewritten to apply in the workspace."""
        return [
            self._rewrite_rule_for_workspace(rule, workspace) for rule in self._list_project_permission_entries("allow")
        ]

    def list_deny_rules(self, workspace: Path) -> list[str]:
        """Return the rules that deny something or require a person's approval, rewritten to apply in the workspace."""

        def rules(*files: LenientJson) -> Iterator[str]:
            return (rule for file in files for kind in ("deny", "ask") for rule in file["permissions"][kind].as_strings)

        moved = [
            new for rule in rules(*self._all) if (new := self._rewrite_rule_for_workspace(rule, workspace)) != rule
        ]
        return [*rules(self._local), *moved]

    def list_additional_folders(self) -> list[Path]:
        """Return the folders outside the checkout that the project's ``additionalDirectories`` setting lets Claude Code
        use.

        The paths are made absolute, because a relative path such as ``../docs`` does not exist beside a workspace.
        """
        if (checkout := self._checkout) is None:
            return []
        found = (
            (checkout / os.path.expanduser(each)).resolve()
            for each in self._list_project_permission_entries("additionalDirectories")
        )
        return [each for each in found if is_dir(each) and not each.is_relative_to(checkout)]

    def dump_local_settings_without_permissions(self) -> str | None:
        """Return the checkout's ``settings.local.json`` as JSON without its ``permissions`` section, or None if the
        file has no such section.

        That section lists everything that the user has ever allowed permanently.
        """
        rest = {name: value for name, value in self._local.as_dict.items() if name != "permissions"}
        return json.dumps(rest) if self._local["permissions"] else None

    @property
    def has_sandbox(self) -> bool:
        """Return whether Claude Code runs commands in its own sandbox."""
        given = (file["sandbox"]["enabled"].value for file in reversed(self._all))
        return next((each for each in given if each is not None), False) is True

    def detect_account(self) -> BillingAccount:
        """Return the account that pays for Claude Code's requests to the model.

        If the user has declined an API key, the result lists its environment variable, so that the agent does not get
        it. Otherwise `claude -p` would prefer that key to the login.
        """
        account = self._detect_payer()
        if helper := next(filter(None, (file["apiKeyHelper"].text for file in reversed(self._all))), None):
            clouds = list_mentioned_clouds(add_script_to_command(helper, self._checkout or Path()))
            files = list_named_files(helper.split())
            return replace(account, clouds=(*account.clouds, *clouds), is_external=True, files=files)
        return account

    def _detect_payer(self) -> BillingAccount:
        configured = {name: str(value) for file in self._all for name, value in file["env"].as_dict.items()}
        variables = {**os.environ, **configured}
        for name, cloud in _CLOUDS_BY_VARIABLE.items():
            if variables.get(name, "").lower() in ("1", "true", "yes", "on"):
                return BillingAccount.for_cloud(cloud)
        if variables.get("ANTHROPIC_AUTH_TOKEN"):
            return BillingAccount("the token in ANTHROPIC_AUTH_TOKEN", is_external=True)
        login = (
            "the subscription in CLAUDE_CODE_OAUTH_TOKEN"
            if variables.get("CLAUDE_CODE_OAUTH_TOKEN")
            else self._describe_login()
        )
        if any(file["apiKeyHelper"] for file in self._all):
            login = "the API key from its apiKeyHelper"
        if not (key := variables.get(_API_KEY_VARIABLE)):
            return BillingAccount(login) if login else BillingAccount()
        if (
            login
            and _API_KEY_VARIABLE not in configured
            and key[-_KEY_SUFFIX_CHARS:] in self._state["customApiKeyResponses"]["rejected"].as_strings
        ):
            return BillingAccount(
                f"{login}, and not {_API_KEY_VARIABLE}, which you have declined", declined=(_API_KEY_VARIABLE,)
            )
        return BillingAccount(
            f"the API key in {_API_KEY_VARIABLE}" + (f"; unset it to use {login}" if login else ""),
            is_external=bool(variables.get("ANTHROPIC_BASE_URL")),
        )

    def _describe_login(self) -> str | None:
        plan = read_settings_file(self._folder / ".credentials.json")["claudeAiOauth"]
        who = f" ({address})" if (address := self._state["oauthAccount"]["emailAddress"].text) else ""
        if plan:
            return f"your {(plan['subscriptionType'].text or 'Claude').capitalize()} subscription{who}"
        return f"your login{who}" if who or self._state["primaryApiKey"] else None

    def _list_project_permission_entries(self, kind: str) -> list[str]:
        """Return the entries under the key ``kind`` in the ``permissions`` section of the project's settings files.

        As in an interactive session, the shared settings file counts only if the user has told Claude Code to trust the
        checkout.
        """
        names = (
            [*list_checkout_trust_paths(self._checkout), *map(str, self._checkout.parents)] if self._checkout else []
        )
        is_trusted = any(self._state["projects"][name]["hasTrustDialogAccepted"] for name in names)
        files = (self._shared, self._local) if is_trusted else (self._local,)
        return [each for file in files for each in file["permissions"][kind].as_strings]

    def _rewrite_rule_for_workspace(self, rule: str, workspace: Path) -> str:
        """Replace the checkout's path in a permission rule with the workspace's path.

        In Claude Code's rules, an absolute path begins with ``//``.
        """
        if self._checkout is None:
            return rule
        spelled = re.sub(
            r"^(?!Bash)(\w+\()~(?=/)", lambda found: f"{found[1]}/{get_user_home_folder().resolve()}", rule
        )
        moved = re.sub(rf"{re.escape(str(self._checkout))}(?=[/) ])", lambda _: str(workspace), spelled)
        return rule if moved == spelled else moved
