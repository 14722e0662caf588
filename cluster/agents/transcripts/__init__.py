"""Writes and reads transcripts. A transcript has an agent's prompt, actions and output, with secrets removed."""
