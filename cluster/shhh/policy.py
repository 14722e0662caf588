"""Defines the scanner's policy, which consists of rules and the action to take on each rule's findings.

A policy is a value with a version and a hash. It always includes five built-in families of secrets. A policy file adds
rules of its own, and verdict lines that say, by rule or tag and from which severity on, whether a finding is allowed,
redacted or quarantined. The first matching line decides, and the built-in lines come after those of the file. A rule
that no line matches is refused as a mistake, so that nothing passes because somebody forgot it.
"""

from collections.abc import Iterator
from enum import StrEnum
from typing import Annotated, Any

import msgspec
from msgspec import Meta

from cluster.shhh.pattern import CompiledPattern, compile_assignment_pattern, compile_token_pattern
from swoosh import limits
from swoosh.errors import Malformed
from swoosh.hashing import digest
from swoosh.inputs import check_names
from swoosh.settings_errors import convert_settings

PATTERNS_MAX = 32
BUILT_IN_POLICY_VERSION = "built-in"

PolicyName = Annotated[str, Meta(min_length=1, max_length=limits.NAME_CHARS_MAX)]
PolicyStringList = Annotated[tuple[str, ...], Meta(max_length=PATTERNS_MAX)]


class SecretSeverity(StrEnum):
    """Says how harmful the leak of a secret is. The members are ordered from the least to the most severe."""

    LOW = "low"
    MEDIUM = "medium"
    HIGH = "high"
    CRITICAL = "critical"

    @property
    def rank(self) -> int:
        """Return the position in the order of severities, with 0 for the least severe."""
        return tuple(SecretSeverity).index(self)


class FindingAction(StrEnum):
    """Says what is done about a secret that the scanner has found.

    The secret is allowed, or it is redacted from outgoing data, or the request is refused and its project is
    quarantined.
    """

    ALLOW = "allow"
    REDACT = "redact"
    QUARANTINE = "quarantine"


class SecretRule(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Describes one kind of secret to look for: values that match ``patterns``, and values assigned to names that
    end in one of ``names`` (pattern.py).
    """

    name: PolicyName
    severity: SecretSeverity
    patterns: PolicyStringList = ()
    names: PolicyStringList = ()
    tags: PolicyStringList = ()

    def compile_patterns(self) -> Iterator[CompiledPattern]:
        """Yield the rule's compiled patterns.

        Raises:
            Malformed: a pattern or name has an invalid form.
        """
        yield from map(compile_token_pattern, self.patterns)
        yield from map(compile_assignment_pattern, self.names)


class VerdictLine(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Holds one line of the secret scanner's policy, which says what to do with certain findings.

    The line applies to the scanner rule named ``rule``, or to all rules with the tag ``tag``. Findings whose severity
    is at least ``severity`` get the action ``verdict``.
    """

    verdict: FindingAction
    rule: PolicyName | None = None
    tag: PolicyName | None = None
    severity: SecretSeverity = SecretSeverity.LOW

    def applies_to_rule(self, rule: SecretRule) -> bool:
        """Return whether this line decides what is done about the rule's findings."""
        is_meant = rule.name == self.rule if self.tag is None else self.tag in rule.tags
        return is_meant and rule.severity.rank >= self.severity.rank


class PolicyDocument(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Holds the contents of a policy file."""

    version: PolicyName
    rules: tuple[SecretRule, ...] = ()
    verdicts: tuple[VerdictLine, ...] = ()


_PEM_KEY_LABELS = tuple(kind + "PRIVATE KEY" for kind in ("", "RSA ", "EC ", "DSA ", "OPENSSH ", "ENCRYPTED "))
_PEM_LINE_BREAK_PATTERN = r"[\s\\nr]{1,8}"  # written out as \n where a key is a text of JSON or of a program
_PEM_BODY_PATTERN = f"-----{_PEM_LINE_BREAK_PATTERN}[A-Za-z0-9+/=]{{40}}[^-]{{0,6800}}"
_PEM_ENCRYPTION_HEADERS_PATTERN = (
    f"-----{_PEM_LINE_BREAK_PATTERN}Proc-Type: 4,ENCRYPTED{_PEM_LINE_BREAK_PATTERN}DEK-Info: [A-Z0-9-]{{3,20}},"
)
# The headers, if there are any. They may contain a hyphen.
_PGP_HEADER_LINES_PATTERN = rf"[^\n\\]{{1,200}}{_PEM_LINE_BREAK_PATTERN}" * 3

BUILT_IN_RULES = (
    SecretRule(
        name="bearer-token",
        severity=SecretSeverity.HIGH,
        patterns=tuple(
            # The JSON of a JWT begins with alg, typ or kid.
            rf"{head}[A-Za-z0-9_-]{{4,400}}\.eyJ[A-Za-z0-9_-]{{8,1600}}\.[A-Za-z0-9_-]{{8,512}}"
            for head in ("eyJhbGciOi", "eyJ0eXAiOi", "eyJraWQiOi")
        ),
        names=("bearer",),
        tags=("secret",),
    ),
    SecretRule(
        name="api-key",
        severity=SecretSeverity.HIGH,
        patterns=(
            "AKIA[0-9A-Z]{16}",
            "ASIA[0-9A-Z]{16}",
            "AIza[0-9A-Za-z_-]{35}",
            "ghp_[A-Za-z0-9]{36}",
            "github_pat_[A-Za-z0-9_]{82}",
            "glpat-[A-Za-z0-9_-]{20,64}",
            "npm_[A-Za-z0-9]{36}",
            "sk_live_[A-Za-z0-9]{20,128}",
            "rk_live_[A-Za-z0-9]{20,128}",
            "sk-ant-[A-Za-z0-9_-]{20,200}",
        ),
        names=("api_key", "secret_access_key"),
        tags=("secret",),
    ),
    SecretRule(
        name="oauth-token",
        severity=SecretSeverity.HIGH,
        patterns=(
            "gho_[A-Za-z0-9]{36}",
            "ghs_[A-Za-z0-9]{36}",
            "ghu_[A-Za-z0-9]{36}",
            "ghr_[A-Za-z0-9]{36}",
            "ghr_[A-Za-z0-9]{76}",
            "xox[abeoprs]-[0-9]{6,14}-[A-Za-z0-9-]{10,200}",
            r"ya29\.[A-Za-z0-9_-]{20,512}",
            "GOCSPX-[A-Za-z0-9_-]{28}",
        ),
        names=("access_token", "auth_token", "refresh_token", "client_secret"),
        tags=("secret",),
    ),
    SecretRule(
        name="private-key",
        severity=SecretSeverity.CRITICAL,
        patterns=(
            *(f"-----BEGIN {kind}{_PEM_BODY_PATTERN}" for kind in _PEM_KEY_LABELS),
            *(
                f"-----BEGIN {kind}{_PEM_ENCRYPTION_HEADERS_PATTERN}[0-9A-F]{{16,32}}[^-]{{40,6800}}"
                for kind in _PEM_KEY_LABELS[1:4]
            ),
            *(
                f"-----BEGIN PGP PRIVATE KEY BLOCK-----{_PEM_LINE_BREAK_PATTERN}{lines}[^-]{{40,7000}}"
                for lines in ("", _PGP_HEADER_LINES_PATTERN)
            ),
            "AGE-SECRET-KEY-1[0-9A-Z]{58}",
        ),
        tags=("secret",),
    ),
    SecretRule(
        name="openai-secret",
        severity=SecretSeverity.CRITICAL,
        patterns=(
            "sk-[A-Za-z0-9]{48}",
            "sk-proj-[A-Za-z0-9_-]{20,256}",
            "sk-svcacct-[A-Za-z0-9_-]{20,256}",
            "sk-admin-[A-Za-z0-9_-]{20,256}",
        ),
        tags=("secret",),
    ),
)
_OWN_TOKEN_PATTERNS = {
    "bearer-token": ("swoosh-read-[0-9a-f]{192,208}",),
    # An invitation is an array of seven or eight fields in MessagePack, and the first field is a private key.
    "private-key": tuple(f"swoosh-invite-{head}[A-Za-z0-9_-]{{43,400}}" for head in ("l8Qg", "mMQg")),
}
"""Adds SWOOSH's own read tokens and invitations to the built-in rules with these names.

A policy's hash leaves these patterns out, so that it equals the hash on nodes of 0.14.0 during an upgrade.
"""
DEFAULT_VERDICT_LINES = (
    VerdictLine(FindingAction.QUARANTINE, tag="secret", severity=SecretSeverity.HIGH),
    VerdictLine(FindingAction.REDACT, tag="secret"),
)


class SecretPolicy:
    """Holds a compiled policy: its ``version``, its ``hash``, its ``rules`` and the verdict for each rule.

    Args:
        document: is the contents of the policy file, or None for the built-in policy.

    Raises:
        Malformed: a rule cannot be matched safely, occurs twice, or has no verdict line; or a line names an unknown
            rule.
    """

    def __init__(self, document: PolicyDocument | None = None) -> None:
        contents = self.document = document or PolicyDocument(BUILT_IN_POLICY_VERSION)
        self.version = contents.version
        self.rules = (*BUILT_IN_RULES, *contents.rules)
        lines = (*contents.verdicts, *DEFAULT_VERDICT_LINES)
        _validate_rules_and_verdicts(self.rules, lines)
        self.own_token_probes = tuple(
            (rule, compile_token_pattern(pattern))
            for rule in BUILT_IN_RULES
            for pattern in _OWN_TOKEN_PATTERNS.get(rule.name, ())
        )
        listed = ((rule, probe) for rule in self.rules for probe in rule.compile_patterns())
        self.probes = (*listed, *self.own_token_probes)
        self.verdicts = {rule.name: _find_rule_verdict(rule, lines) for rule in self.rules}
        everything = {"version": contents.version, "rules": self.rules, "verdicts": lines}
        self.hash = digest("policy", msgspec.to_builtins(everything))

    def __eq__(self, other: object) -> bool:
        return isinstance(other, SecretPolicy) and self.hash == other.hash

    def __hash__(self) -> int:
        return hash(self.hash)

    @property
    def quarantining_rules(self) -> tuple[str, ...]:
        """Return the names of the scanner rules whose findings quarantine a project.

        The transition POLICY_UPDATED takes these names as an input.
        """
        return tuple(name for name, verdict in self.verdicts.items() if verdict is FindingAction.QUARANTINE)


def decode_policy(document: Any) -> SecretPolicy:
    """Build a policy from the parsed contents of a policy file.

    Raises:
        Malformed: the policy is invalid, or has unknown, missing or wrongly typed fields.
    """
    try:
        parsed = convert_settings(document, PolicyDocument)
    except ValueError as error:
        raise Malformed(f"policy: {error}") from None
    return SecretPolicy(parsed)


def _validate_rules_and_verdicts(rules: tuple[SecretRule, ...], lines: tuple[VerdictLine, ...]) -> None:
    names = [rule.name for rule in rules]
    if len(names) > limits.POLICY_RULES_MAX:
        raise Malformed(f"{len(names)} rules; at most {limits.POLICY_RULES_MAX}")
    for rule in rules:
        try:
            check_names("rule", rule.name, *rule.tags)
        except ValueError as error:
            raise Malformed(str(error)) from None
        if names.count(rule.name) > 1:
            raise Malformed(
                f"rule {rule.name} is there twice; {', '.join(f.name for f in BUILT_IN_RULES)} are built in"
            )
        if not rule.patterns and not rule.names:
            raise Malformed(f"rule {rule.name} has neither patterns nor names")
    tags = {tag for rule in rules for tag in rule.tags}
    for line in lines:
        if (line.rule is None) == (line.tag is None):
            raise Malformed("a verdict is about a rule or a tag, one of them")
        if line.rule is not None and line.rule not in names:
            raise Malformed(f"a verdict names the rule {line.rule}, which is not there")
        if line.tag is not None and line.tag not in tags:
            raise Malformed(
                f"a verdict names the tag {line.tag}, which no rule has; known tags: {', '.join(sorted(tags))}"
            )


def _find_rule_verdict(rule: SecretRule, lines: tuple[VerdictLine, ...]) -> FindingAction:
    for line in lines:
        if line.applies_to_rule(rule):
            return line.verdict
    raise Malformed(f"no verdict for rule {rule.name} of severity {rule.severity}: add [[verdicts]], or the tag secret")


BUILT_IN = SecretPolicy()
