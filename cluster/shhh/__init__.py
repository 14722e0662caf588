"""Implements SHHH, the secret scanner: its rules, the policy that says what to do with findings, and the scanner that
finds and redacts secrets.

Values go in and findings come out. The scanner reads no files, remembers nothing that it has seen, and never passes on
a value that it found. The rules are SWOOSH's own (docs/security.md). A finding has the hash and the location of
a value, but never the value.
"""
