"""Recognizes a mention of SWOOSH's account, and chooses the collaborator whom SWOOSH mentions."""

import re
from collections.abc import Collection

from cluster.agents.forges.policy.comments import parse_comment_marker
from cluster.agents.forges.policy.items import ForgeConversation, ForgeEventKind, ForgeIssue
from cluster.agents.forges.policy.sign_offs import is_only_thanks, remove_sign_off

_MACHINE_ACCOUNT_PATTERN = re.compile(r"swoosh|^service_account_|(?<![a-z])(?:bot|robot|agents?)(?![a-z])")
_CODE_OR_QUOTATION_PATTERN = re.compile(
    r"(?s:(```|~~~).*?(?:\1|\Z)|<!--.*?(?:-->|\Z))|`[^`\n]+`|^ {0,3}>.*", re.MULTILINE
)
_LOGIN_PATTERN = re.compile(r"[\w.-]+")


def is_machine_account(login: str) -> bool:
    """Return whether the name shows that an account is no person's. Forges do not say that of an ordinary account."""
    return _MACHINE_ACCOUNT_PATTERN.search(login.lower()) is not None


def is_addressed_to_swoosh(comment: str, accounts: Collection[str]) -> bool:
    """Return whether a comment's own words mention one of SWOOSH's ``accounts``, and do more than thank it.

    The mention of a person whose token SWOOSH has is meant for that person.
    """
    names = [re.escape(each.removesuffix("[bot]")) for each in accounts if is_machine_account(each)]
    if not names or "@" not in comment:
        return False
    words = _CODE_OR_QUOTATION_PATTERN.sub(" ", remove_sign_off(comment))
    mention = rf"(?<![\w/])@(?:{'|'.join(names)})(?![\w/-]|\.\w)"
    rest, count = re.subn(mention, "", words, flags=re.IGNORECASE)
    return count > 0 and not is_only_thanks(rest)


def list_people_to_ask(
    issue: ForgeIssue, conversation: ForgeConversation, labels: Collection[str], own_account: str
) -> list[str]:
    """List who added one of the ``labels``, the author, and who has commented. The first collaborator must act."""
    added = [each for each in conversation.events if each.kind is ForgeEventKind.LABELLED and each.label in labels]
    commenters = [each.by for each in conversation.comments if parse_comment_marker(each) is None]
    logins = dict.fromkeys([*(each.by for each in added[-1:]), issue.author, *commenters])
    people = (each for each in logins if _LOGIN_PATTERN.fullmatch(each) and not is_machine_account(each))
    return [each for each in people if each != own_account]


def format_mention(collaborator: str | None) -> list[str]:
    """Return the paragraph that notifies ``collaborator``, if there is one."""
    return [f"@{collaborator}, please have a look."] if collaborator else []
