"""Runs any agent that speaks the Agent Client Protocol. Import it late, since its SDK takes a second to load."""
