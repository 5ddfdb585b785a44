"""Delivers events to an observer."""
