"""Tests a submission before its review: the check on old and new files, and the acceptance command."""
