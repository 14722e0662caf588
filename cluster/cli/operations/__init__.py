"""Implements the commands with which an operator creates, runs and changes a cluster."""
