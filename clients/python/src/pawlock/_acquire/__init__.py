"""Turns a claim or a handle into a lease."""
