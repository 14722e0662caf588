"""Defines commits as values, and writes and reads the messages and trailers of SWOOSH's commits."""
