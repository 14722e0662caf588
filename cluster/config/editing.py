"""Changes single keys in the text of a `swoosh.toml`, and keeps its comments and layout."""

from collections.abc import Mapping

import tomlkit


def set_toml_keys(text: str, table: str, values: Mapping[str, str | list[str] | None]) -> str:
    """Return the TOML ``text`` with the keys in ``values`` set in ``table``. A value of None removes its key.

    The table "" is the top level of the file.
    """
    document = tomlkit.parse(text)
    keys = document.setdefault(table, {}) if table else document
    for key, value in values.items():
        if value is None:
            keys.pop(key, None)
        else:
            keys[key] = value
    return document.as_string()
