"""Locates the manual in the source tree."""

from pathlib import Path

DOCS = Path(__file__).resolve().parents[1]
