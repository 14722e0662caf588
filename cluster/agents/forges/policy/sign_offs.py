"""Removes what a mail program or politeness adds below a comment. Any other text stays, since it may be a condition."""

import re

_THANKS_PATTERN = re.compile(
    r"[\s,]*(?:(?:many )?thanks(?: a lot)?|thank you(?: (?:very|so) much)?|thx|cheers)[\s,.!🙏👍]*", re.IGNORECASE
)
_PRAISE_PATTERN = re.compile(
    r"(?:(?:(?:this|that|it|all|everything|overall) )?(?:(?:looks?|looking|seems|sounds|is) )?(?:all |really |very )?"
    r"(?:good|great|fine|nice|perfect|excellent|awesome|ok|okay)(?: (?:work|job|catch|one|to me|now|overall))*"
    r"|lgtm|sgtm|\+1|:\+1:|:tada:|:shipit:|ship it|approved|well done|no (?:further |more )?(?:comments|objections)"
    r"|(?:many )?thanks(?: a lot)?|thank you(?: (?:very|so) much)?|thx|cheers|[\s,.!🙏👍🎉🚀✅💯])++",
    re.IGNORECASE,
)
_MENTION_PATTERN = re.compile(r"(?<![\w/])@\w[\w-]*[\s,.!]*")
_ATTRIBUTION_PATTERN = re.compile(
    r"^(?:On (?=.*\d).{1,200}\n?.{0,100}wrote|(?=.*\d:\d\d).{1,200}@[\w.*-]+>.{0,30}):\s*\n(?=>)", re.MULTILINE
)
"""Matches the line above a quoted mail. Mail programs wrap it, and in other languages it has a time and an address."""
MAIL_HEADER_PATTERN = re.compile(
    r"^(?:_{10,}|-+ ?Original Message ?-+)\s*\nFrom: .*\n(?:Sent|Date): ", re.MULTILINE | re.IGNORECASE
)
"""Matches the start of a mail that Outlook quotes, without marking its lines."""
_SIGNATURE_PATTERN = re.compile(r"^-- ?(?:\n.*){0,10}\Z", re.MULTILINE)


def remove_sign_off(comment: str) -> str:
    """Return a comment without the quoted mail, the delimited signature and the line of thanks at its end."""
    text = comment.replace("\r\n", "\n").rstrip()
    text = _cut_at(text, MAIL_HEADER_PATTERN.search(text))
    text = _remove_quoted_mail(text)
    text = _cut_at(text, _SIGNATURE_PATTERN.search(text))
    above, _, last = text.rpartition("\n")
    return above.rstrip() if above.strip() and is_only_thanks(last) else text


def is_only_thanks(text: str) -> bool:
    """Return whether ``text`` is a plain word of thanks."""
    return _THANKS_PATTERN.fullmatch(text) is not None


def is_only_praise(text: str) -> bool:
    """Return whether ``text`` only approves or thanks, as "Looks good to me" and "Nice work, @ada" do."""
    return _PRAISE_PATTERN.fullmatch(_MENTION_PATTERN.sub("", remove_sign_off(text))) is not None


def _remove_quoted_mail(text: str) -> str:
    if not (attribution := _ATTRIBUTION_PATTERN.search(text)):
        return text
    mail = _SIGNATURE_PATTERN.sub("", text[attribution.end() :])
    own_lines = [line for line in mail.split("\n") if line.strip() and not line.startswith(">")]
    return _cut_at(text, attribution) if all(map(is_only_thanks, own_lines)) else text


def _cut_at(text: str, found: re.Match[str] | None) -> str:
    if found is None:
        return text
    above = text[: found.start()]
    is_in_code = above.count("```") % 2 or above.count("~~~") % 2
    return text if is_in_code or not above.strip() else above.rstrip()
