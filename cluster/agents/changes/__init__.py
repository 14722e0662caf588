"""Shows the diff of a task's work, on the page and in the terminal.

comparison.py decides which two versions are compared, and files.py lists the changed files. edits.py and rows.py find
the changed lines, and rendering.py builds the rows without blocking the event loop. patch.py gives the same diff as
text. comments.py finds the line to which a comment belongs.

A submission must not be able to hide a change from its reviewer. So git compares in a repository without settings and
attributes (isolated.py), invisible characters are escaped (visible.py), and a folded file says why it is folded.
"""
