"""Generates the reference pages of the manual from the code. `make docs` runs it as ``python -m docs.generate``.

Each page has a module of its name, and ``files`` lists them all. Only a page's introduction and explanations are
written here: names, values and defaults come from the code. A test fails while a committed page is out of date.
"""
