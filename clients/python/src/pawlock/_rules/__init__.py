"""Decisions. They have no clock, thread or I/O."""
