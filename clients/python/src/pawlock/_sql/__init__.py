"""Fences a SQL transaction. It knows keys and tokens, but no lease."""
