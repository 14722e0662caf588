"""Tools with which a coding agent in an interactive session takes part, over the Model Context Protocol."""
