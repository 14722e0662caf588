"""What the work on a task changes, for the page and for the terminal.

    comparison   which two versions are compared
    files        the changed files, and which of them are folded
    edits, rows  the changed lines of a file; ``rendering`` makes the rows without holding up the event loop
    patch        the same change as text, for the terminal
    comments     where a comment belongs, and the code that it quotes

A submission must not be able to hide a change from its reviewer. So git compares in a repository without settings
and attributes (``isolated``), invisible characters are spelled out (``visible``), and what is folded says why.
"""
