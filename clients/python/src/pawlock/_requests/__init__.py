"""Sends requests to the server, within this process's limits."""
