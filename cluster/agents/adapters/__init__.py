"""What SWOOSH knows about each kind of coding agent, one file for each."""
