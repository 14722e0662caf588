"""Finds what a text at a forge points to: pictures, addresses, issues, comments and people.

Only what is displayed counts. A quotation holds somebody else's words, so its links and names are not the writer's.
"""

import re
from dataclasses import dataclass
from functools import lru_cache
from urllib.parse import urlsplit

from cluster.agents.forges.policy.sign_offs import remove_sign_off

_CODE_PATTERN = re.compile(r"(?<!`)(?:(`{3,}+)(?s:.*?)\1|(`++).*?\2)")
_QUOTED_LINE_PATTERN = re.compile(r"^(?:[ \t]|- |[0-9]+\. )*+>.*", re.MULTILINE)
_LINK_PATTERN = re.compile(
    r"\[[^\[\]\n]*+\]\((?P<target>(?:[^\s()]|\([^\s()]*+\))++)\)|(?P<bare>https?://[^\s<>]+)"
    r"|(?<![\w&/.-])(?P<short>(?:[\w./-]*+#|GH-)[1-9][0-9]{0,8})(?![\w-])"
)
_SHORT_REFERENCE_PATTERN = re.compile(r"(?:(?P<repository>[\w.-]+(?:/[\w.-]+)*)?#|GH-)(?P<number>[1-9][0-9]{0,8})")
_ISSUE_PATH_PATTERN = re.compile(r"(?P<repository>/.+?)(?:/-)?/(?:issues|work_items)/(?P<number>[1-9][0-9]{0,8})/?")
_COMMENT_ANCHOR_PATTERN = re.compile(r"(?:issuecomment-|note_)([0-9]+)")


@dataclass(frozen=True, slots=True)
class TextReferences:
    """Holds the references of one text. A link is an address, or a short form such as ``#12``.

    ``words`` are the writer's own words, without code and addresses.
    """

    pictures: tuple[str, ...] = ()
    links: tuple[str, ...] = ()
    quoted_links: tuple[str, ...] = ()
    words: str = ""

    def mentions_account(self, login: str) -> bool:
        """Return whether the writer names an account with ``@``. Without that, a login may be an ordinary word."""
        name = re.escape(login.removesuffix("[bot]"))
        return re.search(rf"(?<![\w/.-])@{name}(?![\w/-]|\.\w)", self.words, re.IGNORECASE) is not None


@dataclass(frozen=True, slots=True)
class IssueLink:
    """Says to which issue a link leads, and perhaps to which of its comments."""

    number: int
    comment: str | None = None
    is_in_other_repository: bool = False


@lru_cache(maxsize=1_024)
def find_references(markdown: str) -> TextReferences:
    """Return what the Markdown of an issue or a comment points to."""
    from cluster.agents.forges.policy import visible_text  # most processes never need its parser

    visible = visible_text.extract_visible_text(markdown)
    written = remove_sign_off(markdown)
    unsigned = visible if written == markdown.rstrip() else visible_text.extract_visible_text(written)
    own = remove_quotations(_CODE_PATTERN.sub(" ", unsigned.text))
    links = _list_links(own)
    quoted_links = tuple(each for each in _list_links(_CODE_PATTERN.sub(" ", visible.text)) if each not in links)
    return TextReferences(visible.pictures, links, quoted_links, _LINK_PATTERN.sub(" ", own))


def remove_quotations(markdown: str) -> str:
    """Return a text without its quoted lines."""
    return _QUOTED_LINE_PATTERN.sub("", markdown)


def _list_links(text: str) -> tuple[str, ...]:
    found = _LINK_PATTERN.finditer(text)
    links = (each["target"] or each["short"] or each["bare"].rstrip(".,:;!?)]*'\"") for each in found)
    return tuple(dict.fromkeys(links))


def parse_issue_link(link: str, repository_url: str, own_number: int) -> IssueLink | None:
    """Return the issue to which a link on the issue ``own_number`` leads, or None if it leads to no issue."""
    repository = urlsplit(repository_url.lower())
    if short := _SHORT_REFERENCE_PATTERN.fullmatch(link):
        named = (short["repository"] or "").lower()
        is_own = not named or repository.path.endswith(f"/{named}")
        if not is_own and "/" not in named:  # a word such as PKCS#11
            return None
        return IssueLink(int(short["number"]), is_in_other_repository=not is_own)
    try:
        url = urlsplit(link.lower())
    except ValueError:
        return None
    anchor = _COMMENT_ANCHOR_PATTERN.fullmatch(url.fragment)
    comment = f"comment-{anchor[1]}" if anchor else None
    if comment and link.startswith("#"):
        return IssueLink(own_number, comment)
    if not (path := _ISSUE_PATH_PATTERN.fullmatch(url.path)):
        return None
    is_own = url.netloc in ("", repository.netloc) and path["repository"] == repository.path
    return IssueLink(int(path["number"]), comment, is_in_other_repository=not is_own)
