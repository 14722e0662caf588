"""Tells from the output of a failed check whether another program may have been in its way."""

import re

_BUSY_RESOURCE_PATTERN = re.compile(
    r"(?i)EADDRINUSE|AddrInUse|BindException|already (?:in use|used|allocated|running)"
    r"|port \d+ (?:is|was) (?:in use|busy)"
    r"|database (?:table )?is locked|SQLITE_BUSY|being accessed by other users|database \S+ already exists|deadlock"
    r"|(?:could not|failed to|unable to) (?:acquire|obtain) (?:\w+ )?lock|resource (?:busy|temporarily unavailable)"
)
_DATABASE_SERVER_PATTERN = re.compile(
    r"(?i)postgres|psycopg|asyncpg|PG::|pq: |mysql|mariadb|mongo|redis\b|SQLSTATE|PrismaClient|duplicate key"
    r"|(?:relation|database|column) \S+ (?:does not exist|already exists)"
)


def shows_signs_of_interference(output: str, *, has_own_database: bool) -> bool:
    """Return whether the output mentions a busy port or lock, or a database server that workspaces may share."""
    return bool(
        _BUSY_RESOURCE_PATTERN.search(output) or (not has_own_database and _DATABASE_SERVER_PATTERN.search(output))
    )
