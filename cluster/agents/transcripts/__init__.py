"""Transcripts: what an agent was told, did and said, without secrets, in a file that people read while it grows."""
