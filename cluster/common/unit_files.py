"""Quotes text for systemd's unit files."""

_ESCAPES = str.maketrans({"\\": "\\\\", '"': '\\"', "\n": "\\n", "\r": "\\r", "%": "%%", "$": "$$"})


def quote_command_word(word: str) -> str:
    """Quote a word of ``ExecStart``, in which systemd would expand specifiers and variables."""
    return f'"{word.translate(_ESCAPES)}"'
