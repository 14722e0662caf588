"""Lets a council of coding agents work on the task board.

It assigns the members' seats, and takes the steps of the project's life cycle.
"""
