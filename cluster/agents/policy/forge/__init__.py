"""What to do about each difference between a forge and the board, and what to write at the forge."""
