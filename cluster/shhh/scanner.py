"""Finds the secrets in a value according to a policy, and redacts them.

A value is text, or JSON of any depth. Every string in it is scanned together with its field name, because the name can
reveal a secret that the string alone would not. Most values contain nothing that even begins like a secret, and for
them a scan is one pass over all strings at once. The same value gives the same findings in the same order on every
node.

A secret that was found must never leave this module.
"""

import re
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from cluster.shhh.pattern import TOKEN_CHAR_CLASS, CompiledPattern
from cluster.shhh.policy import FindingAction, SecretPolicy, SecretRule, SecretSeverity
from swoosh import limits
from swoosh.hashing import digest

REDACTED_PLACEHOLDER = "[REDACTED]"
LINE_FEED = "\n"
_SIGNATURE_CHARS = 86
_BASE64URL_REGEX = re.compile(f"{TOKEN_CHAR_CLASS}*+")
_PREFIX_STEM_CHARS = 8
"""Sets how many leading characters of each pattern's prefix a scan searches for first.

Prefixes that share these characters need only one search.
"""


class SecretFinding(NamedTuple):
    """Reports a secret that a rule has found, by its location (``inputs.brief``, ``evidence[2]``) and the hash of
    its value.
    """

    location: str
    rule: str
    severity: SecretSeverity
    verdict: FindingAction
    value_hash: str


_TextLeaf = tuple[str, str | int, str]
"""Holds one string found in a scanned JSON value: the path of its container, its field name or index in that
container, and the text to scan (``name=text`` for a field).
"""
_RulePattern = tuple[SecretRule, CompiledPattern]


class Scanner:
    """Scans values for secrets and redacts them, according to one policy.

    ``finds_own_tokens`` says whether SWOOSH's read tokens and invitations count now. A node leaves them out for as long
    as nodes of 0.14.0 may run beside it, so that all nodes decide alike.
    """

    def __init__(self, policy: SecretPolicy, finds_own_tokens: Callable[[], bool] = lambda: True) -> None:
        self._finds_own_tokens = finds_own_tokens
        self.use(policy)

    def use(self, policy: SecretPolicy) -> None:
        """Use ``policy`` for all further scans."""
        self.policy = policy
        armed = [each for each in policy.probes if policy.verdicts[each[0].name] is not FindingAction.ALLOW]
        self._plain = _group_by_prefix_stem(each for each in armed if not each[1].folds)
        self._folded = _group_by_prefix_stem(each for each in armed if each[1].folds)

    def scan(self, value: Any, at: str = "") -> tuple[SecretFinding, ...]:
        """Find the secrets in ``value`` that the policy redacts or quarantines.

        Return one finding for each pair of location and rule, sorted by location and then by rule. ``at`` is the
        location of ``value`` itself, with which the findings' locations begin.
        """
        suspects = self._select_candidate_patterns(_join_json_strings(value))
        if not suspects:
            return ()
        return _deduplicate_and_sort_findings(
            self._build_finding(_format_location(path, name), rule, text[start:end])
            for path, name, text in _collect_json_strings(value, at)
            for start, end, rule in _find_matches(text, suspects)
        )

    def scan_lines(self, text: str, name: str) -> tuple[SecretFinding, ...]:
        """Find the secrets in the text of a file. Their locations are ``name:line``."""
        return _deduplicate_and_sort_findings(
            self._build_finding(f"{name}:{text.count(LINE_FEED, 0, start) + 1}", rule, text[start:end])
            for start, end, rule in _find_matches(text, self._select_candidate_patterns(text))
        )

    def redact(self, value: Any) -> tuple[Any, tuple[str, ...]]:
        """Replace each secret in ``value`` that the policy redacts or quarantines with `REDACTED_PLACEHOLDER`.

        Return the new value and the locations of the secrets.

        A value without secrets is returned unchanged. A value with secrets is copied into new dicts and lists.
        """
        findings = self.scan(value)
        if not findings:
            return value, ()
        return self._redact_value(value, ""), tuple(dict.fromkeys(finding.location for finding in findings))

    def redact_text(self, text: str) -> str:
        """Return the text with every secret replaced that the policy redacts or quarantines."""
        suspects = self._select_candidate_patterns(text)
        return _redact_matches(text, 0, suspects) if suspects else text

    def redact_text_seen_as(self, text: str, view: str) -> str:
        """Redact ``text`` wherever ``view`` has a secret. That is a copy of equal length, with some parts blanked."""
        return _replace_matches(text, 0, _find_matches(view, self._select_candidate_patterns(view)))

    def redact_field(self, name: str, text: str) -> str:
        """Redact the text of a field, whose ``name`` may show that it is a secret. The name may be empty."""
        named = f"{name}={text}" if name else text
        return _redact_matches(named, len(named) - len(text), self._select_candidate_patterns(named))

    def begun(self, text: str) -> tuple[str, ...]:
        """Return the names of the rules for which ``text`` contains the beginning of a secret.

        This is meant for truncated text, because half a secret matches no full pattern.
        """
        return tuple(
            dict.fromkeys(
                rule.name for rule, probe in self._select_candidate_patterns(text) if probe.begun.search(text)
            )
        )

    def _build_finding(self, place: str, rule: SecretRule, value: str) -> SecretFinding:
        location = self.redact_text(place)[: limits.ADDRESS_CHARS_MAX]
        return SecretFinding(location, rule.name, rule.severity, self.policy.verdicts[rule.name], _hash_secret(value))

    def _redact_value(self, value: Any, name: str) -> Any:
        match value:
            case str() if not _is_signature_field(name, value):
                return self.redact_field(name, value)
            case dict():
                return {self.redact_text(str(key)): self._redact_value(inner, str(key)) for key, inner in value.items()}
            case list() | tuple():
                return [self._redact_value(inner, "") for inner in value]
            case _:
                return value

    def _select_candidate_patterns(self, text: str) -> list[_RulePattern]:
        """Return the patterns that may match, because the start of their prefix occurs in the text."""
        found = [each for stem, armed in self._plain.items() if stem in text for each in armed]
        folded = text.lower()
        found += [each for stem, armed in self._folded.items() if stem in folded for each in armed]
        if found and not self._finds_own_tokens():
            return [each for each in found if each not in self.policy.own_token_probes]
        return found


def _hash_secret(value: str) -> str:
    """Hash a secret, so that it can be distinguished from others without being revealed."""
    return digest("secret", value)


def _deduplicate_and_sort_findings(findings: Iterable[SecretFinding]) -> tuple[SecretFinding, ...]:
    """Keep the first finding for each pair of location and rule, and sort the findings by location and then by rule."""
    found: dict[tuple[str, str], SecretFinding] = {}
    for finding in findings:
        found.setdefault((finding.location, finding.rule), finding)
    return tuple(found[key] for key in sorted(found))


def _group_by_prefix_stem(armed: Iterable[_RulePattern]) -> dict[str, list[_RulePattern]]:
    """Group the patterns by their stem, so that a scan searches for each stem only once.

    A stem is the first few characters of the literal text with which a pattern begins. If one stem contains a shorter
    stem, its patterns join the shorter stem's group.
    """
    found: dict[str, list[_RulePattern]] = {}
    for rule, probe in sorted(armed, key=lambda each: len(each[1].prefix)):
        letters = probe.prefix[:_PREFIX_STEM_CHARS]
        found.setdefault(next((stem for stem in found if stem in letters), letters), []).append((rule, probe))
    return found


def _join_json_strings(value: Any) -> str:
    """Join the distinct texts that `_collect_json_strings` collects, without working out their locations."""
    texts: dict[str, None] = {}
    waiting = [value]
    for node in waiting:
        if isinstance(node, str):
            texts[node] = None
        elif isinstance(node, dict):
            for name, child in node.items():
                if not isinstance(child, str):
                    waiting += (f"{name}", child)
                elif name != "signature" or not _is_signature_field(name, child):
                    texts[f"{name}={child}"] = None
        elif isinstance(node, list | tuple):
            waiting += node
    return LINE_FEED.join(texts)


def _collect_json_strings(value: Any, at: str) -> list[_TextLeaf]:
    """Collect every string in the JSON ``value``, together with its field name, for scanning.

    ``at`` is the location of ``value`` itself.

    If a field's value is not a string, the field's name alone is collected.
    """
    if isinstance(value, str):
        return [(at, "", value)]
    found: list[_TextLeaf] = []
    waiting: list[tuple[Any, str]] = [(value, at)]
    while waiting:
        node, path = waiting.pop()
        if isinstance(node, dict):
            for name, child in node.items():
                if isinstance(child, str):
                    if not _is_signature_field(name, child):
                        found.append((path, name, f"{name}={child}"))
                else:
                    found.append((path, name, f"{name}"))
                    waiting.append((child, _format_location(path, name)))
        elif isinstance(node, list | tuple):
            for position, child in enumerate(node):
                if isinstance(child, str):
                    found.append((path, position, child))
                else:
                    waiting.append((child, f"{path}[{position}]"))
    return found


def _format_location(path: str, name: str | int) -> str:
    if isinstance(name, int):
        return f"{path}[{name}]"
    return f"{path}.{name}" if path and name else path or name


def _is_signature_field(name: str, text: str) -> bool:
    """Return whether the field ``name`` with the value ``text`` is an Ed25519 signature.

    Signatures are not scanned, because their 64 random bytes would sooner or later match a secret's pattern by chance.
    """
    return name == "signature" and len(text) == _SIGNATURE_CHARS and _BASE64URL_REGEX.fullmatch(text) is not None


def _find_matches(text: str, suspects: list[_RulePattern]) -> list[tuple[int, int, SecretRule]]:
    """Return the start, end and rule of each match, sorted by position."""
    found = [(*match.span(1), rule) for rule, probe in suspects for match in probe.regex.finditer(text)]
    return sorted(found, key=lambda match: (match[0], match[1], match[2].name))


def _redact_matches(text: str, start: int, suspects: list[_RulePattern]) -> str:
    """Return the text from the offset `start` on, with every match of the patterns ``suspects`` replaced by the
    placeholder.
    """
    return _replace_matches(text, start, _find_matches(text, suspects))


def _replace_matches(text: str, start: int, matches: list[tuple[int, int, SecretRule]]) -> str:
    """Return the text from the offset `start` on, with one placeholder for each run of overlapping ``matches``."""
    kept: list[str] = []
    at = start
    for first, last, _ in matches:
        if last <= at:
            continue
        if first >= at:
            kept.append(text[at:first])
        if first >= at or not kept:
            kept.append(REDACTED_PLACEHOLDER)
        at = last
    return "".join([*kept, text[at:]])
