"""Recognizes settings that name a database outside a workspace, and says how to give each workspace its own.

This goes by the usual names and URLs alone. Nothing connects to a database, and no result contains a password.
"""

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from cluster.agents.policy.applications.variables import WORKSPACE_NAME_VARIABLE, list_variables_with_workspace_name
from cluster.common.text import to_short_line

DATABASE_GUIDE = "docs/agents.md#a-database-for-each-workspace"
COPIED_DATABASE_CAUTION = (
    "If such a file names your database, agents and tests would change it; give each workspace its own with --env, "
    f"--setup and --teardown ({DATABASE_GUIDE})."
)
_SERVER_URL_PATTERN = re.compile(
    r"\b(?P<scheme>(?:jdbc:|r2dbc:)?(?:postgres(?:ql)?|postgis|pgsql|psql|cockroachdb|mysql2?|mariadb|trilogy|mssql"
    r"|sqlserver|oracle|mongodb|clickhouse|neo4j|libsql|ecto|(?P<numbered>rediss?|valkey))(?:\+\w+)?)://"
    r"(?P<login>.{0,500}@)?(?P<host>[\w.:,%${}\[\]-]*)(?:/(?P<name>[\w.${}-]*))?"
)
_OUTSIDE_FILE_URL_PATTERN = re.compile(r"\bsqlite3?(?:\+\w+)?:(?:///(?:/|~|\.\./)|/(?!/))[^\s\"'?]*")
_OUTSIDE_PATH_PATTERN = re.compile(r"(?:file:)?(?:/|~/|\$\{?HOME\b|\.\./)[^\s?;]*")
_INSIDE_PATH_PATTERN = re.compile(r":memory:|/|\.(?:db|sqlite3?)$")
_CONNECTION_STRING_PATTERN = re.compile(r"(?i)(?:^|[ ;\"])(?:dbname|database|initial catalog)=([\w.-]+)")
_SYSTEMS = "(?:DB|DATABASE|PG|POSTGRES(?:QL)?|MYSQL|MARIADB|MONGO(?:DB)?|MSSQL|SQL|TYPEORM)"
_DATABASE_VARIABLE_PATTERN = re.compile(rf"(?i)(?:\w+_)?{_SYSTEMS}_*(?:NAME|DB|DBNAME|DATABASE)")
_HOST_VARIABLE_PATTERN = re.compile(rf"(?i)(?:\w+_)?{_SYSTEMS}_*(?:HOST|HOSTNAME|SERVER)")
_SERVER_VARIABLE_PATTERN = re.compile(
    rf"(?i)(?:\w+_)?(?:{_SYSTEMS}|REDIS|ELASTICSEARCH|CASSANDRA)_*(?:HOST(?:NAME|ADDR)?|SERVER|SERVICE|UR[LI]|DSN)"
)
_FILE_VARIABLE_PATTERN = re.compile(r"(?i)(?:DB|DATABASE|SQLITE)(?:_(?:DB|PATH|FILE|FILENAME|URL))*")
_SERVER_SETTING_PATTERN = re.compile(
    r"""(?i)(?:db\.backends\.|\b(?:adapter|dialect|client|driver)["']? *[:=] *["']?)(postg|pg\b|mysql|mariadb)"""
)


@dataclass(frozen=True, slots=True)
class SharedDatabase:
    """Describes a setting through which all workspaces would reach the same database.

    Attributes:
        file: the file with the setting, or None for an inherited variable.
        variable: None for a file that consists of other things than variables.
        location: the database's name, path or URL, without its login.
        template: the value for ``--env`` that names a database for each workspace, if there is such a value.
    """

    file: str | None
    variable: str | None
    location: str
    template: str | None = None

    def __str__(self) -> str:
        source = " in ".join(filter(None, (self.variable, self.file or "the environment")))
        return to_short_line(f"{source} names {self.location}", 300)


def find_databases_in_variables(
    variables: Mapping[str, str], file: str | None, templates: Mapping[str, str]
) -> list[SharedDatabase]:
    """Find the databases in the ``variables`` of a file or of the environment, unless ``--env`` replaces them."""
    own = list_variables_with_workspace_name(templates)
    found = []
    for name, value in variables.items():
        if name in templates or {*own, WORKSPACE_NAME_VARIABLE} & {*re.findall(r"\$\{?(\w+)", value)}:
            continue
        if database := _recognize_variable(file, name, value):
            found.append(database)
    is_named = own or any(each.template for each in found) or any(map(_DATABASE_VARIABLE_PATTERN.fullmatch, templates))
    if is_named or file is None:
        return found
    return found + [  # the application has a default for the database's name
        SharedDatabase(file, name, "a database server")
        for name, value in variables.items()
        if value and name not in templates and _HOST_VARIABLE_PATTERN.fullmatch(name)
    ]


def is_database_variable(name: str, value: str) -> bool:
    """Return whether the variable names a database, or the server of one."""
    return bool(_recognize_variable(None, name, value) or _SERVER_VARIABLE_PATTERN.fullmatch(name))


def find_databases_in_settings(text: str, file: str, templates: Mapping[str, str]) -> list[SharedDatabase]:
    """Find the databases in a file such as ``database.yml``, unless the file reads the workspace's own name."""
    if any(name in text for name in (*list_variables_with_workspace_name(templates), WORKSPACE_NAME_VARIABLE)):
        return []
    lines = [line for line in text.splitlines() if not line.lstrip().startswith(("#", "//", ";"))]
    if found := [each for line in lines if (each := _recognize_address(file, None, line))]:
        return list(dict.fromkeys(found))
    return [SharedDatabase(file, None, "a database server")] if any(map(_SERVER_SETTING_PATTERN.search, lines)) else []


def _recognize_variable(file: str | None, name: str, value: str) -> SharedDatabase | None:
    if database := _recognize_address(file, name, value):
        return database
    is_name = _DATABASE_VARIABLE_PATTERN.fullmatch(name)
    if (is_name or _FILE_VARIABLE_PATTERN.fullmatch(name)) and (path := _OUTSIDE_PATH_PATTERN.match(value)):
        prefix = "file:" if value.startswith("file:") else ""
        return SharedDatabase(file, name, path[0], prefix + "{workspace}.db")
    if is_name and value and not _INSIDE_PATH_PATTERN.search(value):
        return SharedDatabase(file, name, f"the database {value}", "{workspace}")
    return None


def _recognize_address(file: str | None, variable: str | None, text: str) -> SharedDatabase | None:
    if url := _SERVER_URL_PATTERN.search(text):
        if re.search(r"[?;&]\w+=", url["login"] or ""):  # the @ is in a parameter, which may be the password
            return SharedDatabase(file, variable, f"a {url['scheme']} server")
        template = f"{url['scheme']}://{'USER:PASSWORD@' if url['login'] else ''}{url['host']}/{{workspace}}"
        location = f"{url['scheme']}://{url['host']}/{url['name'] or ''}"
        return SharedDatabase(file, variable, location, None if url["numbered"] else template)
    if url := _OUTSIDE_FILE_URL_PATTERN.search(text):
        return SharedDatabase(file, variable, url[0], f"{url[0].partition(':')[0]}:///{{workspace}}.db")
    if (name := _CONNECTION_STRING_PATTERN.search(text)) and re.search(r"(?i)\b(?:host|server|source|dbname)=", text):
        return SharedDatabase(file, variable, f"the database {name[1]}")
    return None


def format_shared_database_warning(databases: Sequence[SharedDatabase]) -> str:
    """Say which databases all workspaces would share, and which options separate them."""
    lines = (
        "Agents and tests would share a database outside their workspaces, and may change or empty it:",
        *(f"  {each}" for each in databases),
        f"To give each workspace its own, start `swoosh up` with options like these ({DATABASE_GUIDE}):",
        *(f"  {each}" for each in dict.fromkeys(_suggest_options(databases))),
    )
    return "\n".join(lines)


def _suggest_options(databases: Sequence[SharedDatabase]) -> Iterator[str]:
    for each in databases:
        if each.variable and each.template:
            yield f"--env {shlex.quote(f'{each.variable}={each.template}')}"
        elif each.variable:
            yield f"--env '{each.variable}=OTHER', or set the variable for the database's name to {{workspace}}"
        else:
            yield f"--env 'DB_NAME={{workspace}}', and let {to_short_line(str(each.file))} read that variable"
    yield f"--setup 'INSTALL THE PACKAGES && CREATE THE DATABASE ${WORKSPACE_NAME_VARIABLE}'"
    yield f"--teardown 'DROP THE DATABASE ${WORKSPACE_NAME_VARIABLE}'"
