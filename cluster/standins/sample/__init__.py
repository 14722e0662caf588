"""Contains the sample project of `swoosh dev --sample`: a small repository with a design brief, and a scripted
agent.
"""
